"""Errors of consensus.

ConsensusError
├── NoLeader          nobody to propose to or to read from; nothing was proposed, safe to retry
├── ProposalDropped   the leader refused the proposal (leadership transfer, backlog full); safe to retry
├── TooLarge          the proposal is over `max_request_bytes`
├── DiskFull      the disk is too full for the log or a snapshot; safe to retry elsewhere
├── Stopped           the member is shutting down or has failed
│   └── Removed       it was removed from the cluster
├── DeadlineExceeded  the wait timed out; a proposal may still commit
└── BadChange         a membership change that Raft must not make (unknown member, not a learner, ...)

ConfigurationError    flags that contradict each other or the data directory; raised at start
"""

from __future__ import annotations


class ConsensusError(Exception):
    """Base of the errors that callers of consensus get."""


class NoLeader(ConsensusError):
    """There is no leader now. Nothing was proposed."""


class ProposalDropped(ConsensusError):
    """The proposal did not enter the log."""


class DiskFull(ConsensusError):
    """The disk is full, so the log cannot grow or a snapshot cannot be installed. Nothing was proposed."""


class TooLarge(ConsensusError):
    """The proposal is larger than a request may be."""


class Stopped(ConsensusError):
    """The member is not running."""


class Removed(Stopped):
    """The member is no longer in its cluster."""


class DeadlineExceeded(ConsensusError):
    """No response in time. The outcome of a proposal is unknown."""


class BadChange(ConsensusError):
    """The membership change is refused; the message says why."""


class ConfigurationError(Exception):
    """The member cannot start with these flags on this data directory."""
