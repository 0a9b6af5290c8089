"""Each flag of the scheduler has its effect. See `tests/support/wholedaemon`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from apimachinery.objects import Object
from kubeclient.resources import NODES, PODS
from scheduler import app
from tests.support.wholedaemon import shared
from tests.support.wholedaemon.daemon import Daemon, untested

pytestmark = pytest.mark.medium
SHARED = (*shared.MANAGER, shared.tracing_file)


def pod(name: str, scheduler: str = "default-scheduler") -> Object:
    spec = {"containers": [{"name": "c", "image": "i"}], "schedulerName": scheduler}
    return {"metadata": {"name": name, "namespace": "default"}, "spec": spec, "status": {"phase": "Pending"}}


@pytest.fixture
def daemon(tmp_path: Path) -> Daemon:
    made = Daemon(app.main, tmp_path)
    made.flags += [f"--kubeconfig={made.files.kubeconfig()}", "--secure-port=0"]
    room = {"cpu": "1", "memory": "1Gi", "pods": "100"}
    made.api.put(NODES, {"metadata": {"name": "n1"}, "spec": {}, "status": {"allocatable": room}})
    made.add_work = lambda name: made.api.put(PODS, pod(name))
    return made


@pytest.mark.parametrize("check", SHARED)
def test_shared_flags(check: Callable[[Daemon], None], daemon: Daemon) -> None:
    check(daemon)


def test_the_configuration_file_names_the_profiles_and_the_api(daemon: Daemon) -> None:
    config = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": str(daemon.files.kubeconfig("other", "http://other.test"))},
        "profiles": [{"schedulerName": "mine"}],
    }
    daemon.api.put(PODS, pod("usual"))
    daemon.api.put(PODS, pod("special", "mine"))
    daemon.run_for(5, f"--config={daemon.files.write('scheduler.yaml', config)}", "--kube-api-qps=5")
    assert [each["metadata"]["name"] for each in daemon.api.bodies("POST", "/binding")] == ["special"]
    assert [each["reason"] for each in daemon.api.bodies("POST", "/events")] == ["Scheduled"]
    assert {each.host for each in daemon.api.sent} == {"other.test"}
    assert "--kube-api-qps has no effect" in daemon.log


def test_every_flag_has_a_test() -> None:
    assert not untested(app.declare_flags(), __file__, *SHARED)
