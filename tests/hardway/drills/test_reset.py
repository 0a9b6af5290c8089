"""The end of a drill: the files that hosts get back, the pods at risk, and commands in two terminals."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest

from deploy.access.api import Api
from deploy.access.unitstatus import Phase, UnitStatus
from deploy.hosts.edits import Edits
from deploy.hosts.files import write_unedited
from deploy.plan.lock import Busy
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES
from hardway.cli import drills
from hardway.cli.context import Context
from hardway.drills import engine, hostfiles
from hardway.drills.records import FOLDER, REPAIRED, SHOWN, TRIED, Current, Records
from hardway.drills.schema import DrillError
from tests.hardway.drills.examples import SHIPPED, TOPOLOGY
from tests.support.fakehost import FakeHost

CONFIG = "/etc/kubernetes/kubelet-config.yaml"
DROP_IN = "/etc/systemd/system/kubelet.service.d/mine.conf"
CURRENT = Current("one", "drill", "worker-0", is_secret=False, is_planted=True)


class Host:
    """A fake host, with one file that `up` has written."""

    def __init__(self, folder: Path) -> None:
        self.access = FakeHost("worker-0", folder, ["containerd", "kubelet", "kubeproxy"])
        self.root, self.aside = self.access.root, folder / "aside"
        self.config = self.root / CONFIG[1:]
        self.up("planned")

    def up(self, text: str) -> None:
        write_unedited(Edits(self.root, runs=True), {CONFIG: (text.encode(), 0o600)})

    def reset(self, before: hostfiles.Before) -> dict[str, str]:
        """Restore the files. Returns those that were put aside."""
        hostfiles.restore_files(self.access, before, self.aside)
        files = (path for path in self.aside.rglob("*") if path.is_file())
        return {f"/{path.relative_to(self.aside / 'worker-0')}": path.read_text() for path in files}


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path)


def test_edits_are_put_aside_and_harmless_new_files_stay(host: Host) -> None:
    before, notes, drop_in = (
        hostfiles.remember(host.access),
        host.config.with_name("notes"),
        host.root / DROP_IN[1:],
    )
    drop_in.parent.mkdir(parents=True)
    for path in (host.config, notes, drop_in):
        path.write_text("mine")
    assert host.reset(before) == {CONFIG: "mine", DROP_IN: "mine"}
    assert (host.config.read_text(), notes.exists(), drop_in.exists()) == ("planned", True, False)


def test_a_file_gets_its_mode_back(host: Host) -> None:
    before = hostfiles.remember(host.access)
    host.config.chmod(0o666)
    assert host.reset(before) == {}
    assert host.config.stat().st_mode & 0o777 == 0o600


def test_a_file_of_a_newer_topology_stays(host: Host) -> None:
    before = hostfiles.remember(host.access)
    host.up("newer")
    assert host.reset(before) == {}
    assert host.config.read_text() == "newer"


def test_an_edit_from_before_the_drill_comes_back_after_up_has_written_the_file_anew(host: Host) -> None:
    host.config.write_text("mine")
    before = hostfiles.remember(host.access)
    host.config.unlink()
    host.up("planned")
    host.reset(before)
    assert host.config.read_text() == "mine"


def test_a_unit_that_was_disabled_during_the_drill_is_enabled_again(host: Host) -> None:
    host.access.enable_unit("kubelet")
    before = hostfiles.remember(host.access)
    (link,) = host.root.glob("etc/systemd/system/*.wants/*")
    link.unlink()
    host.reset(before)
    assert (list(link.parent.iterdir()), host.access.reloads) == ([link], 1)


@pytest.mark.parametrize(
    ("only_stopped", "restarted"), [(True, {"kubelet"}), (False, {"kubelet", "kubeproxy"})]
)
def test_the_units_that_ran_before_the_drill_run_again(
    host: Host, only_stopped: bool, restarted: set[str]
) -> None:
    fake = host.access
    fake.statuses["stopped-before"] = UnitStatus("stopped-before", Phase.STOPPED, "stopped")
    fake.statuses["etcd"] = UnitStatus("etcd", Phase.RUNNING, "running", supervised=False)
    before = hostfiles.remember(fake)
    fake.stop_unit("kubelet")
    fake.restart_unit("kubeproxy")
    fake.change("etcd", phase=Phase.STOPPED)
    during = fake.units()
    hostfiles.restart_units(fake, before, only_stopped=only_stopped)
    after = fake.units()
    assert {name for name in after if after[name] != during[name]} == restarted
    assert {name for name in after if after[name].is_running} == {"containerd", "kubelet", "kubeproxy"}


def test_a_pod_is_at_risk_unless_an_owner_controls_it() -> None:
    def pod(name: str, *owners: dict[str, bool]) -> dict[str, Any]:
        meta = {"namespace": "a", "name": name, "ownerReferences": list(owners)}
        return {"metadata": meta, "spec": {"nodeName": "n"}}

    pods = [pod("bare"), pod("owned", {"controller": False}), pod("controlled", {"controller": True})]
    assert engine._bare_pods(cast(Api, Mock(get=lambda path: {"items": pods}))) == {
        "n": ["a/bare", "a/owned"]
    }


@pytest.fixture
def records(tmp_path: Path, run_folder: Path) -> Records:
    """The records of a cluster on which a drill runs."""
    made = Records(State("lab", tmp_path))
    made.begin(CURRENT, SHIPPED[0], engine.Memory(hosts={}, node={}))
    return made


def command(records: Records, action: str) -> int:
    given = {"action": action, "wait": 0, "name": None, "state": None, "topology": TOPOLOGIES / "lab.yaml"}
    return drills.drill(Context(TOPOLOGY, records.state, argparse.Namespace(**given)))


def check(records: Records, monkeypatch: pytest.MonkeyPatch, meanwhile: Callable[[], None]) -> int:
    """Run a `check` that passes."""

    def evaluate(run: engine.Run) -> engine.CheckResult:
        meanwhile()
        return engine.CheckResult(["it works"])

    monkeypatch.setattr(engine.Run, "evaluate", evaluate)
    return command(records, "check")


@pytest.mark.parametrize(
    ("meanwhile", "after"),
    [
        (replace(CURRENT, hints=2), replace(CURRENT, hints=2, result=REPAIRED)),
        (replace(CURRENT, result=SHOWN), replace(CURRENT, result=SHOWN)),
    ],
)
def test_a_check_keeps_what_happened_while_it_waited(
    records: Records, monkeypatch: pytest.MonkeyPatch, meanwhile: Current, after: Current
) -> None:
    assert check(records, monkeypatch, lambda: records.save(meanwhile)) == 0
    assert records.current() == after


def test_a_check_does_not_bring_back_a_drill_that_has_ended(
    records: Records, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(DrillError, match="another drill was started"):
        check(records, monkeypatch, lambda: records.save(replace(CURRENT, name="two")))
    with pytest.raises(DrillError, match="no drill is running"):
        check(records, monkeypatch, records.end)
    assert records.current() is None


def test_a_check_stores_nothing_while_another_command_changes_the_cluster(
    records: Records, monkeypatch: pytest.MonkeyPatch
) -> None:
    with contextlib.ExitStack() as other, pytest.raises(Busy):
        check(records, monkeypatch, lambda: other.enter_context(records.state.lock()))
    assert (records.current(), records.progress()) == (CURRENT, {})


def test_the_work_of_an_unfinished_reset_is_no_repair(
    records: Records, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine.Run, "heal", Mock(side_effect=DrillError("not healthy yet")))
    with pytest.raises(DrillError, match="not healthy yet"):
        command(records, "reset")
    with pytest.raises(DrillError, match="reset` to stop it"):
        check(records, monkeypatch, lambda: None)
    assert records.progress()["one"]["result"] == TRIED


def test_the_advice_for_a_damaged_memory_leads_out(records: Records) -> None:
    folder = records.state.root / FOLDER / "run"
    for damage in (lambda file: file.write_text("["), Path.unlink):
        damage(folder / "before.json")
        with pytest.raises(DrillError, match=f"^{folder} is damaged"):
            records.before()
