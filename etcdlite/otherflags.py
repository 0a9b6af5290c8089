"""The feature gates of etcd 3.7, and the flags of etcd 3.4 to 3.7 that do not work here.

`componentbase.flags` describes the tables.
"""

from __future__ import annotations

from typing import NamedTuple

from componentbase import commonflags
from componentbase import gates as feature_gates
from componentbase.flags import Flags


class Gate(NamedTuple):
    default: bool
    stage: str
    is_fixed: bool = True  # it can only have its default


GATES = {
    "CompactHashCheck": Gate(False, "ALPHA"),
    "InitialCorruptCheck": Gate(False, "ALPHA", is_fixed=False),
    "LeaseCheckpoint": Gate(False, "ALPHA"),
    "LeaseCheckpointPersist": Gate(False, "ALPHA"),
    "PriorityRequest": Gate(False, "ALPHA"),
    "SetMemberLocalAddr": Gate(False, "ALPHA"),
    "StopGRPCServiceOnDefrag": Gate(False, "ALPHA"),
    # These choose between two ways of etcd's own code, so both values hold here.
    "FastLeaseKeepAlive": Gate(True, "BETA", is_fixed=False),
    "TxnModeWriteWithSharedBuffer": Gate(True, "BETA", is_fixed=False),
}


def gates(items: list[str]) -> dict[str, bool]:
    """The values of `--feature-gates`. Raises ValueError."""
    given = feature_gates.parse(items)
    for name, state in given.items():
        if name not in GATES:
            raise ValueError(f"unrecognized feature gate: {name}")
        if state is not (GATES[name].default if GATES[name].is_fixed else bool(state)):
            raise ValueError(f"{name} cannot be set to {str(state).lower() or 'nothing'}")
    return {name: bool(state) for name, state in given.items()}


def declare(flags: Flags) -> None:
    flags.strings("feature-gates", [], "Only InitialCorruptCheck has an effect.", check=gates)
    _ignored(flags)
    _refused(flags)


def _ignored(flags: Flags) -> None:
    flags.ignore(commonflags.NO_PROFILER, "enable-pprof=false|false")
    flags.ignore(
        commonflags.GO_TUNING,
        """backend-batch-interval= backend-batch-limit=0 backend-bbolt-freelist-type=map
        experimental-backend-bbolt-freelist-type=array experimental-txn-mode-write-with-shared-buffer=true
        initial-election-tick-advance=true max-snapshots=5 max-wals=5 raft-read-timeout=5s
        raft-write-timeout=5s""",
    )
    for prefix in ("", "experimental-"):
        flags.ignore(
            commonflags.GO_TUNING,
            f"""{prefix}bootstrap-defrag-threshold-megabytes=0 {prefix}compaction-batch-limit=1000
            {prefix}compaction-sleep-interval=10ms {prefix}downgrade-check-time=5s {prefix}memory-mlock=false
            {prefix}warning-apply-duration=100ms {prefix}warning-unary-request-duration=300ms""",
        )
        flags.ignore(
            "a peer's address is never compared with its certificate",
            f"{prefix}peer-skip-client-san-verification=false|true",
        )
    flags.ignore("there is one logger", "logger=zap|zap log-package-levels=")
    flags.ignore("the same metrics are always served", "metrics=basic|basic|extensive")
    flags.ignore("writes are always synced", "unsafe-no-fsync=false|false")
    flags.ignore(
        "the feature that it tunes is not supported",
        """discovery-fallback=proxy discovery-proxy= discovery-srv-name=
        experimental-compact-hash-check-time=1m proxy-dial-timeout=1000 proxy-failure-wait=5000
        proxy-read-timeout=0 proxy-refresh-interval=30000 proxy-write-timeout=5000
        compact-hash-check-time=1m discovery-cacert= discovery-cert=
        discovery-dial-timeout=2s discovery-insecure-skip-tls-verify=false discovery-insecure-transport=true
        discovery-keepalive-time=2s discovery-keepalive-timeout=6s discovery-key= discovery-password=
        discovery-request-timeout=5s discovery-user=""",
    )


def _refused(flags: Flags) -> None:
    flags.refuse(
        """auth-token=simple bcrypt-cost=10 cors=*| discovery= discovery-endpoints= discovery-srv=
        discovery-token= experimental-compact-hash-check-enabled=false
        experimental-enable-lease-checkpoint=false experimental-enable-lease-checkpoint-persist=false
        experimental-enable-v2v3= experimental-stop-grpc-service-on-defrag=false proxy=off
        socket-reuse-address=false socket-reuse-port=false
        v2-deprecation=write-only|not-yet|write-only-skip-check"""
    )
