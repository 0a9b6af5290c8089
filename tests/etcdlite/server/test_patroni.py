"""Patroni uses etcdlite as its store through both etcd APIs, and survives the loss of an etcd member.

A run tests one API. With HARDWAY_LONG=1 it tests both, and also the real etcd.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.etcdlite.server import members, patroni
from tests.etcdlite.server.patroni import Chroot, Patroni
from tests.support.polling import poll
from tests.support.seeds import IS_LONG, sample

pytestmark = [pytest.mark.needs("root", "patroni-image"), pytest.mark.minutes(3), pytest.mark.timeout(600)]

STORES = [
    "etcdlite",
    *([pytest.param(members.OLD_ETCD, marks=pytest.mark.needs("etcd>=3.5"))] if IS_LONG else []),
]


@pytest.fixture(scope="module")
def chroot(tmp_path_factory: pytest.TempPathFactory) -> Chroot:
    return Chroot.unpack(tmp_path_factory.mktemp("patroni"))


def wait_until(what: str, probe: Callable[[], Any]) -> Any:
    return poll(probe, 120, what=what, pause=1, ignoring=(httpx.HTTPError, KeyError, AssertionError))


def wait_for_roles(pair: Sequence[Patroni]) -> tuple[Patroni, Patroni]:
    """Return the primary and the replica, once the store names the replica as synchronous."""
    [replica] = wait_until("a replica", lambda: [each for each in pair if each.status().get("sync_standby")])
    [primary] = (each for each in pair if each is not replica)
    return primary, replica


def check_store_works(primary: Patroni, replica: Patroni, value: int) -> None:
    """A setting that one member writes to the store must reach the PostgreSQL of the other."""
    # A write fails while etcd elects a new leader, so it is repeated.
    parameters = {"default_statistics_target": value}
    wait_until("a write to the store", lambda: primary.try_configure(postgresql={"parameters": parameters}))
    wait_until("the new setting", lambda: replica.sql("SHOW default_statistics_target") == [str(value)])


def raft_leader(etcds: Sequence[members.MemberProcess]) -> members.MemberProcess | None:
    for etcd in etcds:
        if "\netcd_server_is_leader 1" in httpx.get(f"{etcd.metrics_url}/metrics", trust_env=False).text:
            return etcd
    return None


@pytest.mark.parametrize("kind", STORES)
@pytest.mark.parametrize("api", sample(["etcd", "etcd3"], 1))
def test_patroni_survives_the_loss_of_an_etcd_member(
    chroot: Chroot, tmp_path: Path, api: str, kind: str
) -> None:
    with (
        members.running_cluster(tmp_path, kind=kind, extra=["--enable-v2"]) as etcds,
        patroni.running_pair(chroot, tmp_path, api, [etcd.client_url for etcd in etcds]) as pair,
    ):
        primary, replica = wait_for_roles(pair)
        primary.sql("CREATE TABLE rows (number int)")

        # Each member is lost once, so Patroni loses the member that it is connected to.
        for number, etcd in enumerate(etcds, start=1):
            etcd.kill()
            check_store_works(primary, replica, number)
            primary.sql(f"INSERT INTO rows VALUES ({number})")
            etcd.start()
            health = f"{etcd.metrics_url}/health"
            wait_until("the member", lambda url=health: httpx.get(url, trust_env=False).is_success)

        # The primary keeps its leader key for longer than the key's TTL after etcd has lost its leader.
        wait_until("etcd's leader", lambda: raft_leader(etcds)).kill()
        expiry = time.time() + patroni.TTL
        wait_until("the end of the TTL", lambda: replica.status()["dcs_last_seen"] > expiry + 5)
        assert [(each.status()["role"], each.status()["timeline"]) for each in (primary, replica)] == [
            ("primary", 1),
            ("replica", 1),
        ]
        assert "demot" not in primary.log.read_text().lower()

        # The two remaining members expire the key of a dead primary, so the replica takes over.
        primary.kill()
        wait_until("the failover", lambda: replica.sql("SELECT pg_is_in_recovery()") == ["f"])
        assert replica.sql("SELECT number FROM rows ORDER BY 1") == ["1", "2", "3"]
