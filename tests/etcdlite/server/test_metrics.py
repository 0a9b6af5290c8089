"""The metrics have etcd's names, labels and buckets, and count what etcd counts."""

from __future__ import annotations

import contextlib
import random
import signal
from collections import Counter
from pathlib import Path

import grpc
import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from etcdlite.pb import rpc_pb2 as rpc
from tests.e2e.cluster import eventually
from tests.etcdlite.server.members import MemberProcess, running, running_cluster
from tests.etcdlite.snapshot.history import Session
from tests.support.needs import version_of

pytestmark = pytest.mark.medium

EQUAL = (
    "grpc_server_started_total",
    "grpc_server_handled_total",
    "grpc_server_handling_seconds_count",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_server_proposals_failed_total",
    *(f"etcd_mvcc_{kind}_total" for kind in ("put", "delete", "txn")),
    "etcd_debugging_mvcc_keys_total",
    "etcd_debugging_mvcc_current_revision",
)
CHANGED_AFTER_3_5 = ("etcd_cluster_version", "etcd_server_feature_enabled", "etcd_network_known_peers")
Series = dict[tuple[str, str], float]  # by name and labels


def scrape(member: MemberProcess) -> Series:
    text = httpx.get(f"{member.metrics_url}/metrics", trust_env=False, timeout=60).text
    samples = (sample for family in text_string_to_metric_families(text) for sample in family.samples)
    return {(sample.name, str(sorted(sample.labels.items()))): sample.value for sample in samples}


def total(series: Series, name: str, label: str = "") -> float:
    return sum(value for key, value in series.items() if key[0] == name and label in key[1])


def after_a_load(kind: str, folder: Path) -> Series:
    folder.mkdir()
    with (
        running(kind, folder, extra=["--metrics=extensive"]) as member,
        contextlib.closing(Session(member.client_url)) as session,
    ):
        session.write(random.Random(1), 50)
        session.compact(5)
        session.read()
        eventually("the watch ends", lambda: total(scrape(member), "grpc_server_handled_total", "Watch"))
        return scrape(member)


@pytest.mark.slow
@pytest.mark.needs("etcd>=3.5")
def test_the_same_load_gives_the_same_numbers(tmp_path: Path) -> None:
    ours = after_a_load("etcdlite", tmp_path / "ours")
    real = after_a_load("etcd", tmp_path / "real")
    assert Counter({key: ours[key] for key in ours if key[0] in EQUAL}) == Counter(
        {key: real[key] for key in real if key[0] in EQUAL}
    )
    sent = "etcd_network_client_grpc_sent_bytes_total"
    assert total(ours, sent) == pytest.approx(total(real, sent), rel=0.001)  # ids have other lengths
    others = ours.keys() - real.keys()
    if version_of("etcd>=3.5") < (3, 7):
        others = {key for key in others if key[0] not in CHANGED_AFTER_3_5 and "RangeStream" not in key[1]}
    unknown = {name for name, labels in others if name.startswith("etcd_") or "KV" in labels}
    assert unknown <= {"etcd_server_id", "etcd_server_version", "etcd_network_known_peers"}


ABSENT = rpc.Compare(key=b"k", target="MOD", mod_revision=0)
PRESENT = rpc.Compare(key=b"k", target="MOD", result="GREATER", mod_revision=0)
GET = rpc.RequestOp(request_range=rpc.RangeRequest(key=b"k"))
PUT = rpc.RequestOp(request_put=rpc.PutRequest(key=b"k"))
TOUCH = rpc.RequestOp(request_put=rpc.PutRequest(key=b"k", ignore_value=True))
DELETE = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"k"))
OPERATIONS = [  # in order, with the increase of: range, put, delete, txn
    ("Txn", rpc.TxnRequest(compare=[ABSENT], success=[PUT], failure=[GET]), [1, 1, 0, 0]),
    ("Txn", rpc.TxnRequest(compare=[ABSENT], success=[PUT], failure=[GET]), [2, 0, 0, 0]),
    ("Txn", rpc.TxnRequest(compare=[PRESENT], success=[GET]), [2, 0, 0, 1]),
    ("Txn", rpc.TxnRequest(compare=[PRESENT, PRESENT], success=[PUT, GET, GET]), [4, 1, 0, 2]),
    ("Txn", rpc.TxnRequest(success=[TOUCH]), [2, 1, 0, 1]),
    ("Txn", rpc.TxnRequest(compare=[PRESENT], success=[DELETE]), [1, 0, 1, 0]),
    ("Range", rpc.RangeRequest(key=b"k"), [1, 0, 0, 0]),
    ("Put", rpc.PutRequest(key=b"k", prev_kv=True), [1, 1, 0, 1]),
    ("DeleteRange", rpc.DeleteRangeRequest(key=b"k", prev_kv=True), [1, 0, 1, 1]),
    ("DeleteRange", rpc.DeleteRangeRequest(key=b"k"), [0, 0, 1, 0]),
]


@pytest.mark.parametrize(
    "kind", ["etcdlite", pytest.param("etcd", marks=[pytest.mark.slow, pytest.mark.needs("etcd>=3.5")])]
)
def test_the_operations_of_the_store(kind: str, tmp_path: Path) -> None:
    def counts() -> list[float]:
        text = httpx.get(f"{member.metrics_url}/metrics", trust_env=False, timeout=60).text
        values = dict(line.split() for line in text.splitlines() if line.startswith("etcd_mvcc_"))
        return [float(values[f"etcd_mvcc_{name}_total"]) for name in ("range", "put", "delete", "txn")]

    with running(kind, tmp_path) as member, contextlib.closing(Session(member.client_url)) as session:
        before = counts()
        for method, request, increase in OPERATIONS:
            session.call(f"KV.{method}", request)
            after = counts()
            assert [new - old for old, new in zip(before, after, strict=True)] == increase, request
            before = after


def test_each_write_is_counted(tmp_path: Path) -> None:
    series = after_a_load("etcdlite", tmp_path / "ours")
    assert total(series, "etcd_disk_wal_fsync_duration_seconds_bucket", "+Inf") >= 50
    assert total(series, "etcd_disk_backend_commit_duration_seconds_sum") > 0
    assert total(series, "grpc_server_handled_total", "OutOfRange") == 4
    assert total(series, "grpc_server_handled_total") == total(series, "grpc_server_started_total")
    assert total(series, "process_resident_memory_bytes") > 0


@pytest.mark.slow
def test_peers_and_the_loss_of_the_quorum(tmp_path: Path) -> None:
    with (
        running_cluster(tmp_path) as (last, *others),
        contextlib.closing(Session(last.client_url)) as session,
    ):
        session.call("KV.Put", rpc.PutRequest(key=b"k", value=bytes(100_000)))
        trips = "etcd_network_peer_round_trip_time_seconds_count"
        eventually("both peers echo", lambda: total(scrape(last), trips) >= 2)
        before = scrape(last)
        assert total(before, "etcd_network_peer_sent_bytes_total") > 100_000
        assert sum(total(scrape(peer), "etcd_network_peer_received_bytes_total") for peer in others) > 100_000
        for peer in others:
            peer.stop(signal.SIGKILL)
        with pytest.raises(grpc.RpcError):
            session.call("KV.Put", rpc.PutRequest(key=b"k"))
        after = scrape(last)
    assert total(after, "etcd_server_proposals_failed_total") == 1
    assert total(after, "grpc_server_handled_total", "Unavailable") == 1
    failures = "etcd_network_peer_sent_failures_total"
    assert total(after, failures) > total(before, failures)
