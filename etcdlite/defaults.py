"""Defaults that flags, settings and tools share. Times are seconds, sizes are bytes.

They are etcd's, unless a comment says otherwise.
"""

from componentbase.wellknown import ETCD_PEER_PORT, ETCD_PORT

NAME = "default"
CLIENT_URL = f"http://localhost:{ETCD_PORT}"
PEER_URL = f"http://localhost:{ETCD_PEER_PORT}"
CLUSTER_TOKEN = "etcd-cluster"  # noqa: S105 -- etcd's name for a namespace, not a secret
CLUSTER_STATE = "new"
HEARTBEAT_INTERVAL = 0.1
ELECTION_TIMEOUT = 1.0
# Lower than in etcd. Entries use memory until the log is compacted, and a compaction writes only a marker.
SNAPSHOT_COUNT = 1_000
CATCH_UP_ENTRIES = 5_000
SEGMENT_BYTES = 16 << 20
MAX_REQUEST_BYTES = 1_572_864
MAX_STREAMS = 10_000
PRE_VOTE = True
LEASE_READS = True


def request_timeout(election_timeout: float) -> float:
    """The time that a request may take, which includes two elections."""
    return 5.0 + 2 * election_timeout
