"""`status` and `why` on scripted machines print what `recordings/machines.yaml` has."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from deploy.machines import plan
from kubeclient.resources import NODES
from tests.hardway.status.machines import RunningMachines
from tests.hardway.status.recording import Recording, result_of
from tests.hardway.why import cluster

pytestmark = pytest.mark.slow

STATUS, WHY = "status -o json", "why node/worker-0 -o json"


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RunningMachines]:
    made = RunningMachines(tmp_path)
    monkeypatch.setenv("PATH", f"{made.ssh}:{os.environ['PATH']}")
    with made.running():
        yield made


def stop_kubelet(machines: RunningMachines) -> None:
    machines.set_unit("worker-0", "kubelet", "dead")
    machines.api.objects[0] = cluster.made(NODES, "worker-0", status=cluster.conditions(Ready="Unknown"))


def lose_quorum(machines: RunningMachines) -> None:
    machines.set_unit("controller-0", "etcdlite", "auto-restart", restarts=7)
    machines.unhealthy["controller-0/apiserver"] = "[+]ping ok\n[-]etcd failed"
    machines.api.failure = 500, {"message": "etcdserver: request timed out"}


def stop_renewing(machines: RunningMachines) -> None:
    machines.api.objects[1] = cluster.lease("kube-scheduler", 600)


def stop_all(machines: RunningMachines, state: str = "dead") -> None:
    for host in machines.topology.hosts:
        for unit in plan.units(machines.topology, host):
            machines.set_unit(host.name, unit.name, state)


def uninstall(machines: RunningMachines) -> None:
    stop_all(machines, "not-found")
    for host in machines.topology.hosts:
        (machines.folder(host.name) / "manifest.json").unlink()


def stop_all_and_unplug_one(machines: RunningMachines) -> None:
    stop_all(machines)
    machines.unplug("controller-0")


SITUATIONS: dict[str, tuple[Callable[[RunningMachines], object], tuple[str, ...]]] = {
    "healthy": (lambda machines: None, (STATUS, WHY)),
    "kubelet stopped": (stop_kubelet, (STATUS, WHY)),
    "no quorum": (lose_quorum, (STATUS, WHY)),
    "scheduler without lease": (stop_renewing, (STATUS,)),
    "worker unreachable": (lambda machines: machines.unplug("worker-0"), (STATUS, WHY)),
    "key refused": (RunningMachines.refuse_key, (STATUS, WHY)),
    "down": (stop_all, (STATUS,)),
    "down, one unreachable": (stop_all_and_unplug_one, (STATUS,)),
    "not installed": (uninstall, (STATUS,)),
}


@pytest.mark.parametrize("situation", SITUATIONS)
def test_the_output_is_as_recorded(
    machines: RunningMachines, capsys: pytest.CaptureFixture[str], situation: str
) -> None:
    recording, (cause, lines) = Recording("machines"), SITUATIONS[situation]
    cause(machines)
    for line in lines:
        code = machines.hardway(*line.split())
        recording.keep(f"{situation}: {line}", result_of(code, *capsys.readouterr()))
    recording.compare()
