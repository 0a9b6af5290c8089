"""Each flag of the cloud controller manager has its effect. See `tests/support/wholedaemon`."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import httpx
import pytest

from cloudcontroller import app
from cloudcontroller.lab.router import NODE_ROUTES
from componentbase import programs
from kubeclient.resources import NODES, SERVICES
from tests.cloudcontroller.world import node, service
from tests.support.wholedaemon import shared
from tests.support.wholedaemon.api import gaps
from tests.support.wholedaemon.daemon import Daemon, untested

pytestmark = pytest.mark.medium
ROUTES = ("--controllers=route", "--allocate-node-cidrs=true", "--cluster-cidr=10.201.0.0/16")
Commands = list[tuple[float, str]]


@pytest.fixture
def router(monkeypatch: pytest.MonkeyPatch) -> Commands:
    """The commands for the router, with their times. It has two routes, whatever they change."""
    commands: Commands = []

    async def run(command: Sequence[str], _: bytes | None) -> tuple[int, bytes, str]:
        assert list(command[:2]) == ["nsenter", "--net=my-router"]
        commands.append((time.monotonic(), " ".join(command[2:])))
        routes = [{"dst": f"10.{net}.7.0/24", "gateway": "10.240.0.27"} for net in (200, 201)]
        is_for_nodes = "route show" in commands[-1][1] and command[-1] == NODE_ROUTES
        return 0, json.dumps(routes if is_for_nodes else []).encode(), ""

    monkeypatch.setattr(programs, "run", run)
    return commands


@pytest.fixture
def daemon(tmp_path: Path, router: Commands) -> Daemon:
    made = Daemon(app.main, tmp_path)
    cloud = {
        "router": {"netns": "my-router"},
        "balancers": {"pool": "10.240.1.0/27"},
        "instances": [{"name": "n1", "address": "10.240.0.21", "providerID": "lab://t/n1"}],
    }
    made.flags += [f"--kubeconfig={made.files.kubeconfig()}", "--secure-port=0", "--cloud-provider=lab"]
    made.flags += [f"--cloud-config={made.files.write('cloud.yaml', cloud)}"]
    made.add_work = lambda name: made.api.put(SERVICES, service(name))
    return made


@pytest.mark.parametrize("check", shared.MANAGER)
def test_shared_flags(check: Callable[[Daemon], None], daemon: Daemon) -> None:
    check(daemon)


def test_stale_routes_in_the_cluster_range_are_deleted_in_each_period(
    daemon: Daemon, router: Commands
) -> None:
    daemon.run_for(40, *ROUTES, "--route-reconciliation-period=13s")
    deletions = [(at, command.split()[3]) for at, command in router if "route del" in command]
    assert deletions == [(at, "10.201.7.0/24") for at in (0, 13, 26, 39)]


@pytest.mark.parametrize("flag", ["--configure-cloud-routes=false", "--allocate-node-cidrs=false"])
def test_routes_can_be_left_alone(flag: str, daemon: Daemon, router: Commands) -> None:
    daemon.run_for(5, *ROUTES, flag)
    assert not router


def test_only_the_selected_controllers_run(daemon: Daemon) -> None:
    daemon.api.put(SERVICES, service())
    daemon.api.put(NODES, node("n1", "10.240.0.99"))
    daemon.run_for(5, "--controllers=cloud-node")
    assert daemon.api.times("PATCH", "/nodes/n1") and not daemon.api.times("PATCH", "/services/")


def test_the_addresses_of_nodes_are_corrected_in_each_period(daemon: Daemon) -> None:
    async def scenario() -> None:
        for _ in range(40):
            daemon.api.put(NODES, node("n1", "10.240.0.99"))
            await asyncio.sleep(1)

    daemon.run(scenario, "--controllers=cloud-node", "--node-status-update-frequency=17s")
    assert gaps(daemon.api.times("PATCH", "/nodes/n1/status")) == [17, 17]


def test_silent_nodes_are_checked_in_each_period(daemon: Daemon, router: Commands) -> None:
    daemon.api.put(NODES, node("n1", ready="Unknown"))
    daemon.run_for(20, "--controllers=cloud-node-lifecycle", "--node-monitor-period=7s")
    assert gaps(at for at, command in router if "link show" in command) == [7, 7]


def test_silent_nodes_are_checked_concurrently(daemon: Daemon) -> None:
    for number in range(5):
        daemon.api.put(NODES, node(f"gone-{number}", ready="Unknown"))
    daemon.api.hangs = lambda sent: sent.method == "DELETE"
    daemon.run_for(5, "--controllers=cloud-node-lifecycle", "--concurrent-node-lifecycle-syncs=3")
    assert len(daemon.api.hanging) == 3


def test_services_are_synced_concurrently(daemon: Daemon) -> None:
    for number in range(5):
        daemon.api.put(SERVICES, service(f"web-{number}"))
    daemon.api.hangs = lambda sent: "/services/" in sent.path
    daemon.run_for(5, "--concurrent-service-syncs=3")
    assert len(daemon.api.hanging) == 3


@pytest.mark.parametrize("elects", ["true", "false"])
def test_the_cloud_checks_the_nodes_of_its_balancers(
    elects: str, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = []

    async def refuse(_: object, request: httpx.Request) -> None:
        asked.append(request.url.host)
        raise httpx.ConnectError("refused")

    monkeypatch.setattr(httpx.AsyncHTTPTransport, "handle_async_request", refuse)
    daemon.api.put(NODES, node("n1", "10.240.0.21"))
    daemon.api.put(SERVICES, service())
    daemon.run_for(1, f"--leader-elect={elects}")
    assert set(asked) == {"10.240.0.21"}


def test_the_cluster_name_has_no_effect(daemon: Daemon) -> None:
    daemon.run_for(0, "--cluster-name=other")
    assert "--cluster-name has no effect" in daemon.log


def test_half_a_certificate_is_refused(daemon: Daemon) -> None:
    assert daemon.exit_status("--tls-cert-file=cert.pem") == 2
    assert "go together" in daemon.log


def test_every_flag_has_a_test() -> None:
    assert not untested(app.declare_flags(), __file__, *shared.MANAGER)
