"""`replace-member` deletes a member's data only after etcd has removed it, and never stays half done."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

import pytest

from hardway.chaos.faults import daemons, disks, members
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.targets import Target
from tests.support.privatemachine import skipped_sleeps


class Killed(BaseException):
    """The command has died: it takes no further step."""


@dataclass
class Etcd:
    """It refuses the first changes of its members. A `lost` response belongs to a change that took effect."""

    folder: Path
    refusals: int = 0
    lost: bool = False
    has_quorum: bool = True
    calls_until_killed: int = 10_000
    member: str | None = "old"  # then None, "added" and "joined"
    runs: bool = True
    changes: list[str] = field(default_factory=list)

    @property
    def has_old_data(self) -> bool:
        return (self.folder / "data/db").exists()

    def count_call(self) -> None:
        self.calls_until_killed -= 1
        if self.calls_until_killed < 0:
            raise Killed

    def etcdctl(self, cluster: object, endpoints: object, noun: str, verb: str, *rest: str) -> str:
        self.count_call()
        if not self.has_quorum:
            raise FaultError("context deadline exceeded")
        if noun == "get" or verb == "list":
            urls = [] if self.member == "added" else ["https://one:2379"]
            listed = {"ID": 1, "peerURLs": ["https://one:2380"], "clientURLs": urls}
            return json.dumps({"members": [listed] if self.member else []})
        is_refused = self.refusals > 0
        self.refusals -= 1
        if self.lost or not is_refused:
            self.member = "added" if verb == "add" else None
            self.changes.append(verb)
        if is_refused:
            raise FaultError("etcdserver: unhealthy cluster")
        return ""

    def stop(self, *_: object) -> None:
        self.count_call()
        self.runs = False

    def start(self, *_: object, flags: object = None, wrap: object = ()) -> None:
        self.count_call()
        if self.member == "added" and flags and not self.has_old_data:
            self.member = "joined"
        self.runs = self.member in ("old", "joined")

    def fault(self) -> Fault:
        cluster = SimpleNamespace(hosts=lambda _: ["one", "two", "three"], address=str, folder=self.folder)
        return members.replaced(cluster, (Target("one"),), {}, "key")


@pytest.fixture
def etcd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Etcd]:
    made = Etcd(tmp_path)
    (tmp_path / "data").mkdir()
    (tmp_path / "data/db").touch()
    monkeypatch.setattr(members, "etcdctl", made.etcdctl)
    monkeypatch.setattr(disks, "data", lambda cluster, host: tmp_path / "data")
    monkeypatch.setattr(daemons, "stop", made.stop)
    monkeypatch.setattr(daemons, "start", made.start)
    monkeypatch.setattr(daemons, "start_as_before", made.start)
    monkeypatch.setattr(daemons, "definition", lambda *_: SimpleNamespace(wrap=()))
    with skipped_sleeps():
        yield made


@pytest.mark.parametrize("lost", [False, True])
def test_a_refused_change_is_tried_again(etcd: Etcd, lost: bool) -> None:
    etcd.refusals, etcd.lost = 3, lost
    etcd.fault().apply()
    assert (etcd.changes, etcd.member, etcd.runs) == (["remove", "add"], "joined", True)


def test_a_finished_replacement_leaves_nothing_to_undo(etcd: Etcd) -> None:
    fault = etcd.fault()
    fault.apply()
    fault.undo()
    assert (etcd.changes, etcd.member, fault.applied) == (["remove", "add"], "joined", False)


@pytest.mark.parametrize(("has_quorum", "cause"), [(True, "unhealthy cluster"), (False, "has a quorum")])
def test_a_member_that_stays_keeps_its_data(etcd: Etcd, has_quorum: bool, cause: str) -> None:
    etcd.refusals, etcd.has_quorum = 1000, has_quorum
    fault = etcd.fault()
    with pytest.raises(FaultError, match=cause):
        fault.apply()
    assert (etcd.changes, etcd.runs, etcd.has_old_data, fault.applied) == ([], True, True, False)


@pytest.mark.parametrize("calls", range(11))
def test_another_process_makes_the_member_whole_after_a_kill_at_any_step(etcd: Etcd, calls: int) -> None:
    etcd.calls_until_killed = calls
    with pytest.raises(Killed):
        etcd.fault().apply()
    wanted = "joined" if etcd.changes else "old"
    etcd.calls_until_killed = 10_000
    of_watchdog = etcd.fault()
    of_watchdog.adopt()
    of_watchdog.undo()
    assert (etcd.member, etcd.runs, etcd.has_old_data) == (wanted, True, wanted == "old")
    assert not list(etcd.folder.glob("replacement-*"))
