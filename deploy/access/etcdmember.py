"""Asks an etcd member for its status, through etcd's JSON gateway."""

from __future__ import annotations

import json
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from componentbase import tlsutil
from deploy.access import probes

NO_LEADER = "no leader"


@dataclass(frozen=True)
class MemberStatus:
    """The response to Maintenance/Status. `leader` is the leader's ID, or 0. `size` is in bytes."""

    id: int = 0
    leader: int = 0
    term: int = 0
    index: int = 0
    applied: int = 0
    revision: int = 0
    size: int = 0
    is_learner: bool = False
    errors: tuple[str, ...] = ()

    @classmethod
    def from_json(cls, status: Mapping[str, Any]) -> MemberStatus:
        """Parse the JSON from etcd's gateway or `etcdctl endpoint status`. Both omit fields that are 0."""
        header = status.get("header", {})
        return cls(
            id=int(header.get("member_id", 0)),
            leader=int(status.get("leader", 0)),
            term=int(status.get("raftTerm", 0)),
            index=int(status.get("raftIndex", 0)),
            applied=int(status.get("raftAppliedIndex", 0)),
            revision=int(header.get("revision", 0)),
            size=int(status.get("dbSize", 0)),
            is_learner=bool(status.get("isLearner")),
            errors=tuple(status.get("errors") or ()),
        )

    @property
    def role(self) -> str:
        if not self.leader:
            return NO_LEADER
        return "leader" if self.leader == self.id else "learner" if self.is_learner else "follower"


class Member(NamedTuple):
    """The result of querying one host's etcd member: its status, or the error if it did not respond."""

    host: str
    status: MemberStatus | None = None
    error: str = ""

    @property
    def has_leader(self) -> bool:
        return self.status is not None and self.status.leader != 0

    @property
    def works(self) -> bool:
        errors = self.status.errors if self.status else ()
        return self.has_leader and not any("alarm:" in error for error in errors)


def client_context(pki: Path) -> ssl.SSLContext:
    """Load the etcd client credentials from a cluster's certificate folder. Raises OSError."""
    return tlsutil.client_context(*(pki / f"etcd-{name}.pem" for name in ("ca", "client", "client-key")))


def ask(host: str, connect: probes.Connect, address: str, context: ssl.SSLContext | None) -> Member:
    """Query an etcd member's status through `connect`. Its certificate must be valid for `address`."""
    reply = probes.ask(connect, address, "/v3/maintenance/status", context, b"{}")
    if reply.problem:
        return Member(host, error=reply.problem)
    try:
        return Member(host, MemberStatus.from_json(json.loads(reply.body)))
    except ValueError, TypeError, AttributeError:
        return Member(host, error="its response is not the status of an etcd member")
