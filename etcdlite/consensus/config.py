"""Settings of one member. Field names follow etcd's flags; times are seconds, sizes are bytes."""

from __future__ import annotations

import random
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from etcdlite import defaults
from etcdlite.consensus.engine import WAL_FOLDER, EngineConfig
from etcdlite.consensus.membership import Membership
from etcdlite.consensus.timers import LEASE, microseconds
from etcdlite.raft.state import RaftConfig
from etcdlite.raft.types import NodeId
from etcdlite.wal.codec import Metadata


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsensusConfig:
    """Settings with which a member takes part in its cluster.

    `initial_cluster` maps member names to peer URLs (`https://10.240.0.10:2380`) and must contain `name`. It
    is read only when `data_dir` holds no log yet; a restart takes the membership from disk.
    """

    name: str
    data_dir: Path
    wal_dir: Path | None = None  # an absolute path; without it, the log is in `data_dir`
    initial_cluster: Mapping[str, Sequence[str]]
    initial_cluster_token: str = defaults.CLUSTER_TOKEN
    # "new", or "existing": without a log in data_dir, the peers are asked.
    initial_cluster_state: str = defaults.CLUSTER_STATE
    restored: bool = False  # the names in the log come from a restore, so `name` need not fit them
    force_new_cluster: bool = False
    advertise_client_urls: Sequence[str] = ()  # published to the other members
    # Required for https:// peers.
    peer_client_tls: ssl.SSLContext | None = field(default=None, repr=False)
    heartbeat_interval: float = defaults.HEARTBEAT_INTERVAL
    election_timeout: float = defaults.ELECTION_TIMEOUT
    snapshot_count: int = defaults.SNAPSHOT_COUNT  # applied entries between two compactions of the log
    catch_up_entries: int = defaults.CATCH_UP_ENTRIES  # kept behind a compaction for slow followers
    max_request_bytes: int = defaults.MAX_REQUEST_BYTES
    wal_segment_bytes: int = defaults.SEGMENT_BYTES  # a start reads each segment whole into memory
    pre_vote: bool = defaults.PRE_VOTE
    lease_reads: bool = defaults.LEASE_READS  # a leader may serve reads alone (raft/lease.py)

    @property
    def wal_folder(self) -> str:
        """The log's path for a `Disk` on `data_dir`."""
        return str(self.wal_dir or WAL_FOLDER)

    def of_engine(self, ids: Metadata, initial_members: Membership | None) -> EngineConfig:
        """The settings of the member's engine. `initial_members` is None unless it starts a cluster."""
        return EngineConfig(
            metadata=ids,
            raft=RaftConfig(
                id=NodeId(ids.member_id),
                random=random.Random().randrange,
                election_ticks=max(2, round(self.election_timeout / self.heartbeat_interval)),
                pre_vote=self.pre_vote,
                clock=microseconds,
                lease=round(LEASE * 1e6),
                lease_reads=self.lease_reads,
            ),
            bootstrap=initial_members,
            wal_folder=self.wal_folder,
            force_new=self.force_new_cluster,
            snapshot_count=self.snapshot_count,
            catch_up_entries=self.catch_up_entries,
            segment_bytes=self.wal_segment_bytes,
        )
