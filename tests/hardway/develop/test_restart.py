"""`restart` and `debug` on the units of hosts: what they stop, what they wait for, and what they refuse."""

from __future__ import annotations

import contextlib
import itertools
import signal
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from componentbase import stacks
from deploy.access.control import HostDown
from deploy.gateway.plan import ACCOUNTS_VARIABLE
from deploy.hosts import staticpods
from deploy.system.importcheck import BrokenCode
from hardway.develop import debug
from hardway.develop.restart import Restart
from hardway.probes import health, placement
from pki import layout
from tests.hardway.status.servers import serving, tls
from tests.hardway.supervisors import MemoryPlan, running, sized
from tests.support.privatemachine import skipped_sleeps

pytestmark = pytest.mark.medium
SMALL, WITH_PODS = sized(1, 2), sized(1, 1, controlPlane="pods")
RESTARTS = [f"{verb} worker-{number}/kubeproxy" for number in range(2) for verb in ("TERM", "start")]


@pytest.fixture
def plan(tmp_path: Path) -> MemoryPlan:
    return running(SMALL, tmp_path)


def break_code(plan: MemoryPlan) -> None:
    for host in plan.hosts.values():
        host.code["edited"] = ["toy/app.py"]
        Path(host.code["root"], "toy/app.py").write_text("def (")


def test_instances_restart_one_after_another(plan: MemoryPlan, capsys: pytest.CaptureFixture[str]) -> None:
    blocked, host = {}, plan.hosts["worker-1"]
    host.on_request = lambda command: blocked.update({command: signal.pthread_sigmask(signal.SIG_BLOCK, ())})
    Restart(plan, "kube-proxy", stop_signal=signal.SIGQUIT, fresh=True).run()
    assert (plan.journal, plan.stopped()) == ([line.replace("TERM", "QUIT") for line in RESTARTS], [])
    assert (host.requests["stop"]["signal"], host.requests["start"]["fresh"]) == (signal.SIGQUIT, True)
    assert signal.SIGINT in blocked["start"] - signal.pthread_sigmask(signal.SIG_BLOCK, ())
    assert capsys.readouterr().out.count("restarted") == 2


def test_a_stopped_unit_starts_only_if_its_host_is_named(
    plan: MemoryPlan, capsys: pytest.CaptureFixture[str]
) -> None:
    plan.hosts["worker-0"].entries["kubeproxy"]["state"] = "stopped"
    Restart(plan, "kubeproxy").run()
    assert plan.stopped() == ["worker-0/kubeproxy"]
    assert "kubeproxy on worker-0: skipped, because it is stopped" in capsys.readouterr().out
    plan.hosts["worker-1"].is_down = True
    with pytest.raises(ValueError, match="no running instance"):
        Restart(plan, "kubeproxy").run()
    plan.hosts["worker-0"].after_start = {"failures": 1}  # a single unit is not awaited
    Restart(plan, "kubeproxy", SMALL.host("worker-0")).run()
    assert plan.stopped() == []


@pytest.mark.parametrize("fields", [{"failures": 1}, {"failed": True}])
def test_code_that_exits_costs_only_one_instance(plan: MemoryPlan, fields: dict[str, object]) -> None:
    plan.hosts["worker-0"].after_start = fields | {"last_exit": "exit code 3"}
    plan.state.log("worker-0", "kubeproxy").write_text("the cause\n")
    with pytest.raises(health.NotWorking, match=r"(?s)has exited \(exit code 3\).*the cause"):
        Restart(plan, "kubeproxy").run()
    assert plan.journal == RESTARTS[:2]


@pytest.mark.parametrize(
    ("age", "message", "hangs"),
    [(20, stacks.STALLED, True), (1, stacks.STALLED, False), (20, "A sync failed", False)],
)
def test_code_that_hangs_for_long_costs_only_one_instance(
    plan: MemoryPlan, age: int, message: str, hangs: bool
) -> None:
    then = f"{datetime.fromtimestamp(time.time() - age, UTC):%Y-%m-%dT%H:%M:%SZ}"
    plan.state.log("worker-0", "kubeproxy").write_text(
        f'{then} ERROR {message}\n    File "a", line 1, in f\n'
    )
    if hangs:
        with pytest.raises(health.NotWorking, match="kubeproxy on worker-0 hangs"):
            Restart(plan, "kubeproxy").run()
    else:
        Restart(plan, "kubeproxy").run()
    assert plan.journal == RESTARTS[: 2 if hangs else 4]


def test_a_unit_without_a_health_endpoint_must_run_for_two_seconds(plan: MemoryPlan) -> None:
    host, ages = plan.hosts["controller-0"], itertools.count(-2)
    entry = host.entries["addonmanager"]
    host.on_request = lambda command: entry.update({"seconds": next(ages)} if command == "status" else {})
    Restart(plan, "addonmanager").run()
    assert entry["seconds"] == 2


def test_code_that_does_not_import_stops_nothing(plan: MemoryPlan) -> None:
    break_code(plan)
    with pytest.raises(BrokenCode):
        Restart(plan, "kubeproxy").run()
    with pytest.raises(BrokenCode):
        debug.run(plan, "kubeproxy", None, 0)
    assert plan.journal == []


@pytest.mark.parametrize(
    ("name", "host", "is_up", "message"),
    [
        ("nothing", None, True, "no running host has a daemon 'nothing' .*clusterdns.*kubeproxy"),
        ("scheduler", "worker-0", True, r"no unit 'scheduler' \(there are .*kubelet"),
        ("clusterdns", "worker-0", True, "no unit 'clusterdns'"),
        ("kubelet", None, False, "the cluster is not up"),
        ("clusterdns", None, False, "the cluster is not up"),
        ("clusterdns", None, True, "--signal: clusterdns runs in pods"),
    ],
)
def test_a_restart_that_is_refused_changes_nothing(
    plan: MemoryPlan, name: str, host: str | None, is_up: bool, message: str
) -> None:
    if not is_up:
        plan.state.router_netns.unlink()
    with pytest.raises(ValueError, match=message):
        Restart(plan, name, SMALL.host(host) if host else None, signal.SIGKILL).run()
    assert plan.journal == []


@pytest.mark.parametrize(
    ("name", "flags", "check"),
    [
        (
            "scheduler",
            ["--secure-port=1", "--bind-address=10.0.0.1", "-v"],
            (1, "/healthz", True, "10.0.0.1"),
        ),
        ("scheduler", [], (10259, "/healthz", True, "127.0.0.1")),
        ("kubelet", ["--healthz-port=2", "--bind-address=10.0.0.1"], (2, "/healthz", False, "127.0.0.1")),
        ("kubeproxy", ["--policy-metrics-port=3"], (3, "/healthz", False, "127.0.0.1")),
    ],
)
def test_flags_move_a_health_endpoint(name: str, flags: list[str], check: tuple[object, ...]) -> None:
    assert health.check_of(name, flags) == check


@pytest.mark.needs("root")
@pytest.mark.parametrize(("host", "name"), [("worker-0", "kubeproxy"), ("controller-0", "apiserver")])
def test_a_restart_waits_until_the_daemon_is_healthy(plan: MemoryPlan, host: str, name: str) -> None:
    plan.hosts["worker-1"].is_down, codes, context = True, [200, 500], None
    if name == "apiserver":
        layout.generate(plan.state.root, SMALL.cluster_names())
        context = tls(plan.state.root / "pki" / "apiserver.pem")
    with serving(lambda path: (codes.pop(), ""), context) as port:
        plan.change(host, name, arguments=(f"--secure-port={port}",))
        Restart(plan, name).run()
    assert codes == []


class Edits:
    """Takes the user's part during `--watch`: saves a file when it is told to wait, and then types Ctrl-C."""

    def __init__(self, plan: MemoryPlan, texts: list[str]) -> None:
        self.file, self.texts, self.written = (
            Path(plan.hosts["worker-0"].code["root"], "toy/app.py"),
            texts,
            "",
        )

    def write(self, text: str) -> None:
        self.written += text
        if text.startswith("Watching"):
            if not self.texts:
                raise KeyboardInterrupt
            self.file.write_text(self.texts.pop(0))

    def flush(self) -> None:
        """Nothing is buffered."""


@pytest.fixture
def _no_sleeps() -> Iterator[None]:
    with skipped_sleeps():
        yield


@pytest.mark.usefixtures("_no_sleeps")
def test_a_watch_restarts_after_each_save_and_survives_a_failure(
    plan: MemoryPlan, capsys: pytest.CaptureFixture[str]
) -> None:
    plan.hosts["worker-0"].after_start, user = {"failures": 1}, Edits(plan, ["a = 1"])
    with contextlib.redirect_stdout(user), pytest.raises(KeyboardInterrupt):
        Restart(plan, "kubeproxy").watch(lambda: contextlib.nullcontext(plan))
    assert plan.journal == RESTARTS[:2] * 2
    assert "toy/app.py changed" in user.written and capsys.readouterr().err.count("has exited") == 2


def test_a_watch_refuses_a_unit_whose_code_is_unknown(plan: MemoryPlan) -> None:
    plan.hosts["worker-0"].code["packages"] = {}
    with pytest.raises(
        ValueError, match="--watch: kubeproxy on worker-0 is not running from Hardway's Python sources"
    ):
        Restart(plan, "kubeproxy").watch(lambda: contextlib.nullcontext(plan))


def test_debug_refuses_what_does_not_run_our_sources(plan: MemoryPlan) -> None:
    plan.change("balancer", "haproxy", package=None, program="haproxy")
    for name, message in (("webui", "only in pods"), ("haproxy", "Python sources")):
        with pytest.raises(ValueError, match=message):
            debug.run(plan, name, None, 0)
    assert plan.journal == []


def test_debug_prefers_a_worker_and_gives_the_unit_back_after_an_error(tmp_path: Path) -> None:
    plan = running(WITH_PODS, tmp_path)

    def fail_to_enter(command: str) -> None:
        if command == "pid":
            raise HostDown("it has just stopped")

    for host in plan.hosts.values():
        host.on_request = fail_to_enter
    with pytest.raises(HostDown):
        debug.run(plan, "kubeproxy", None, 0)
    assert (plan.journal, plan.stopped(), plan.reserved()) == (["TERM worker-0/kubeproxy"], [], [])


def test_a_debugged_static_pod_has_its_manifest_and_the_variables_of_the_terminal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = running(WITH_PODS, tmp_path)
    manifest = plan.state.host("controller-0") / staticpods.manifest_path("scheduler")[1:]
    manifest.write_text(
        "spec: {containers: [{command: [x, --a], args: [--b], env: [{name: OWN, value: c}]}]}"
    )
    plan.hosts["controller-0"].environment = {
        "LANG": "C",
        "TERM": "dumb",
        "HOME": "/",
        ACCOUNTS_VARIABLE: "3",
    }
    for name in debug.TERMINAL_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("TERM", "xterm")
    [instance] = placement.find(plan, "kube-scheduler")
    unit = placement.describe(plan, instance)
    assert unit.argv == ("--a", "--b")
    expected = {"HOME": "/", "OWN": "c", "TERM": "xterm", "PYTHONPATH": str(tmp_path)}
    assert debug._environment(plan, instance, unit, tmp_path) == expected
    manifest.unlink()
    with pytest.raises(ValueError, match="no running instance"):
        Restart(plan, "scheduler", instance.host).run()
