"""The page /metrics. It has all series that the alerts and the dashboard of etcd's contrib/mixin query.

Names, labels and buckets are etcd's. Labels hold only names of the API and numbers, so need no escapes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import accumulate
from typing import Final

from componentbase import metrics as process_metrics
from componentbase.grpcwire.status import Code
from etcdlite import measures, otherflags
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import callcounts
from etcdlite.server.context import Member
from etcdlite.server.watch import WatchService
from etcdlite.version import API_VERSION, SERVER_VERSION

_CODE_NAMES: Final = {code: code.name.title().replace("_", "") for code in Code}
_CODE_NAMES.update({Code.OK: "OK", Code.CANCELLED: "Canceled"})
# `rate` misses the first increase of a series that it has not seen at zero. An outage brings these codes.
_SHOWN_AT_ZERO: Final = (Code.OK, Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.RESOURCE_EXHAUSTED)


def render(member: Member, watch: WatchService) -> str:
    """The page, in the text format of Prometheus."""
    lines: list[str] = []
    for name, value in _counters(member).items():
        lines += _family(name, "counter", {"": value})
    for name, value in _gauges(member, watch).items():
        lines += _family(name, "gauge", {"": value})
    lines += _identity(member)
    lines += _health(member)
    lines += _histogram("etcd_disk_wal_fsync_duration_seconds", {"": measures.WAL_SYNCS})
    lines += _histogram("etcd_disk_backend_commit_duration_seconds", {"": measures.BACKEND_COMMITS})
    lines += _peers()
    lines += _calls()
    lines += _client_versions()
    return "\n".join(lines) + "\n" + process_metrics.render().decode()


def _counters(member: Member) -> dict[str, int]:
    methods = callcounts.METHODS.values()
    return {
        "etcd_server_leader_changes_seen_total": member.state_machine.leader_changes,
        "etcd_server_proposals_failed_total": member.requests.failed,
        "etcd_network_client_grpc_received_bytes_total": sum(method.received_bytes for method in methods),
        "etcd_network_client_grpc_sent_bytes_total": sum(method.sent_bytes for method in methods),
        **{f"etcd_server_health_{outcome}": count for outcome, count in measures.HEALTH_CHECKS.items()},
        **{f"etcd_mvcc_{kind}_total": count for kind, count in member.state_machine.store.operations.items()},
    }


def _gauges(member: Member, watch: WatchService) -> dict[str, int]:
    status = member.requests.consensus.status()
    state_machine = member.state_machine
    synced, unsynced = state_machine.hub.count
    return {
        "etcd_server_has_leader": status.leader_id != 0,
        "etcd_server_is_leader": status.is_leader,
        "etcd_server_is_learner": status.is_learner,
        "etcd_server_proposals_committed_total": status.commit_index,
        "etcd_server_proposals_applied_total": state_machine.applied_index,
        "etcd_server_proposals_pending": member.requests.waiting,
        "etcd_server_quota_backend_bytes": state_machine.quota_bytes,
        "etcd_mvcc_db_total_size_in_bytes": state_machine.backend.size(),
        "etcd_mvcc_db_total_size_in_use_in_bytes": state_machine.backend.size_in_use(),
        "etcd_disk_defrag_inflight": state_machine.is_defragmenting,
        "etcd_debugging_mvcc_keys_total": state_machine.store.index.existing,
        "etcd_debugging_mvcc_current_revision": state_machine.store.revision,
        "etcd_debugging_mvcc_compact_revision": state_machine.store.compacted,
        "etcd_debugging_mvcc_watcher_total": synced + unsynced,
        "etcd_debugging_mvcc_slow_watcher_total": unsynced,
        "etcd_debugging_mvcc_watch_stream_total": watch.streams,
    }


def _identity(member: Member) -> Iterator[str]:
    status = member.requests.consensus.status()
    facts = {
        "server_id": f"{status.member_id:x}",
        "server_version": SERVER_VERSION,
        "cluster_version": API_VERSION,
    }
    for label, value in facts.items():
        yield from _family(f"etcd_{label}", "gauge", {f'{label}="{value}"': 1})
    peers = {f'Local="{status.member_id:x}",Remote="{peer:x}"': 1 for peer in status.members}
    yield from _family("etcd_network_known_peers", "gauge", peers)
    enabled = {name: gate.default for name, gate in otherflags.GATES.items()} | member.settings.feature_gates
    gates = {f'name="{name}",stage="{gate.stage}"': enabled[name] for name, gate in otherflags.GATES.items()}
    yield from _family("etcd_server_feature_enabled", "gauge", gates)


def _health(member: Member) -> Iterator[str]:
    alarms = {
        f'alarm_type="{rpc.AlarmType.Name(alarm)}",server_id="{member_id:x}"': 1
        for member_id, alarm in sorted(member.state_machine.alarms)
    }
    yield from _family("etcd_debugging_server_alarms", "gauge", alarms)
    last: dict[str, int] = {}
    totals: dict[str, int] = {}
    for (probe, name), check in measures.PROBE_CHECKS.items():
        last[f'name="{name}",type="{probe}"'] = check.passed
        for status, count in check.counts.items():
            totals[f'name="{name}",status="{status}",type="{probe}"'] = count
    yield from _family("etcd_server_healthcheck", "gauge", last)
    yield from _family("etcd_server_healthchecks_total", "counter", totals)


def _peers() -> Iterator[str]:
    to_peers = {f'To="{member_id:x}"': peer for member_id, peer in measures.PEERS.items()}
    counters = {
        "sent_bytes": {labels: peer.sent_bytes for labels, peer in to_peers.items()},
        "sent_failures": {labels: peer.unsent_messages for labels, peer in to_peers.items()},
        "received_bytes": {
            f'From="{sender:x}"': peer.received_bytes for sender, peer in measures.PEERS.items()
        },
    }
    for name, series in counters.items():
        yield from _family(f"etcd_network_peer_{name}_total", "counter", series)
    round_trips = {labels: peer.round_trips for labels, peer in to_peers.items()}
    yield from _histogram("etcd_network_peer_round_trip_time_seconds", round_trips)


def _calls() -> Iterator[str]:
    started: dict[str, int] = {}
    handled: dict[str, int] = {}
    durations: dict[str, measures.Durations] = {}
    for counts in callcounts.METHODS.values():
        labels = f'grpc_method="{counts.method}",grpc_service="{counts.service}",grpc_type="{counts.type}"'
        started[labels] = sum(counts.started.values())
        for code, name in _CODE_NAMES.items():
            if counts.handled[code] or code in _SHOWN_AT_ZERO:
                handled[f'grpc_code="{name}",{labels}'] = counts.handled[code]
        if counts.started:
            durations[labels] = counts.durations
    yield from _family("grpc_server_started_total", "counter", started)
    yield from _family("grpc_server_handled_total", "counter", handled)
    yield from _histogram("grpc_server_handling_seconds", durations)


def _client_versions() -> Iterator[str]:
    requests: Counter[str] = Counter()
    for counts in callcounts.METHODS.values():
        kind = "unary" if counts.type == "unary" else "stream"
        for version, count in counts.started.items():
            requests[f'client_api_version="{version}",type="{kind}"'] += count
    return _family("etcd_server_client_requests_total", "counter", requests)


def _family(name: str, kind: str, series: Mapping[str, int]) -> Iterator[str]:
    """`series` has the value for each text of labels."""
    yield f"# TYPE {name} {kind}"
    for labels, value in series.items():
        yield _sample(name, labels, int(value))


def _histogram(name: str, series: Mapping[str, measures.Durations]) -> Iterator[str]:
    yield f"# TYPE {name} histogram"
    for labels, durations in series.items():
        bounds = [f"{bound:g}" for bound in durations.bounds] + ["+Inf"]
        totals = list(accumulate(durations.counts))
        for bound, total in zip(bounds, totals, strict=True):
            yield _sample(f"{name}_bucket", f'{labels},le="{bound}"'.removeprefix(","), total)
        yield _sample(f"{name}_sum", labels, durations.seconds)
        yield _sample(f"{name}_count", labels, totals[-1])


def _sample(name: str, labels: str, value: float) -> str:
    return f"{name}{{{labels}}} {value}" if labels else f"{name} {value}"
