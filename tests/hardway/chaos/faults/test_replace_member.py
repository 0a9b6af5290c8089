"""`replace-member` deletes a member's data only after etcd has removed that member."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

import pytest

from hardway.chaos.faults import daemons, disks
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.targets import Target

CLUSTER = SimpleNamespace(hosts=lambda role: ["one", "two", "three"], address=lambda host: host)


@dataclass
class Etcd:
    """It refuses the first changes of its members. A `lost` response belongs to a change that took effect."""

    refusals: int
    lost: bool = False
    has_member: bool = True
    steps: list[str] = field(default_factory=list)

    def etcdctl(self, cluster: object, endpoints: object, noun: str, verb: str, *rest: str) -> str:
        if verb == "list":
            members = [{"ID": 1, "peerURLs": ["https://one:2380"]}] if self.has_member else []
            return json.dumps({"members": members})
        is_refused = self.refusals > 0
        self.refusals -= 1
        if self.lost or not is_refused:
            self.has_member = verb == "add"
            self.steps.append(verb)
        if is_refused:
            raise FaultError("etcdserver: unhealthy cluster")
        return ""


def replace(etcd: Etcd, data: Path, patch: pytest.MonkeyPatch) -> None:
    (data / "db").touch()
    patch.setattr(disks, "etcdctl", etcd.etcdctl)
    patch.setattr(disks, "data", lambda cluster, host: data)
    patch.setattr(disks, "CHANGE_INTERVAL", 0)
    patch.setattr(daemons, "stop", lambda *_: etcd.steps.append("stop"))
    patch.setattr(daemons, "start", lambda *_, **__: etcd.steps.append("start"))
    disks.replaced(CLUSTER, (Target("one"),), {}, "key").apply()


@pytest.mark.parametrize("lost", [False, True])
def test_a_refused_change_is_tried_again(lost: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    etcd = Etcd(refusals=3, lost=lost)
    replace(etcd, tmp_path, monkeypatch)
    assert etcd.steps == ["stop", "remove", "add", "start"]
    assert list(tmp_path.iterdir()) == []


def test_a_member_that_stays_keeps_its_data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    etcd = Etcd(refusals=1000)
    monkeypatch.setattr(disks, "CHANGE_TIMEOUT", 0)
    with pytest.raises(FaultError, match="unhealthy cluster"):
        replace(etcd, tmp_path, monkeypatch)
    assert etcd.steps == ["stop", "start"]
    assert (tmp_path / "db").exists()
