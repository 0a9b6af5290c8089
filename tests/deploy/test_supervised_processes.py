"""The supervisor starts, restarts and stops real processes, on a private machine."""

from __future__ import annotations

import fcntl
import os
import signal
import socket
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from deploy import systemd
from deploy.access.control import Control, Refused
from deploy.hosts import inhibitors, programs, supervisor
from deploy.hosts.restarts import HOLD
from deploy.hosts.supervisor import Supervisor
from deploy.plan.units import Rules, Unit
from deploy.systemd import services
from tests.deploy.clock import Time
from tests.support.polling import poll
from tests.support.privatemachine import PrivateMachine

pytestmark = [
    pytest.mark.medium,
    pytest.mark.needs("root"),
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
]
SOCKET = Path("/run/init.sock")
# It logs its arguments and $COLOR. It ignores SIGTERM if it has an argument "stubborn".
DAEMON = """case "$*" in *stubborn*) trap "" TERM;; esac; echo "ready $$" $* $COLOR; exec sleep 600"""


def unit(name: str, *arguments: str, **fields: Any) -> Unit:
    return Unit(name=name, program="/run/daemon", arguments=arguments, **fields)


class Host:
    """Drives a supervisor without its loop, on a clock that only the test moves."""

    def __init__(self, listener: socket.socket) -> None:
        self.listener, self.time = listener, Time()
        self.supervisor = Supervisor("host", [], listener)

    def boot(self, *units: Unit, **options: Any) -> None:
        self.supervisor = Supervisor("host", units, self.listener, clock=self.time, **options)
        self.supervisor.boot()

    def ask(self, command: str, unit: str = "", **fields: object) -> dict[str, Any]:
        return self.supervisor.command({"command": command, "unit": unit, **fields})

    def status(self, name: str) -> dict[str, Any]:
        return self.ask("status")["units"][name]

    def states(self) -> dict[str, str]:
        return {name: entry["state"] for name, entry in self.ask("status")["units"].items()}

    def started_with(self, name: str) -> str:
        """Wait until the unit's process is ready, and return what it has logged."""
        log, prefix = Path(f"/var/log/{name}.log"), f"ready {self.status(name)['pid']}"
        poll(lambda: prefix in log.read_text(), 30, what=prefix, pause=0.005)
        return log.read_text().rpartition(prefix)[2].strip()

    def exited(self, name: str) -> dict[str, Any]:
        """Wait until the unit's process has exited, and return the unit's status."""
        pid = self.status(name)["pid"]
        poll(
            lambda: os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT | os.WNOHANG), 30, what=name, pause=0.005
        )
        self.supervisor.reap()
        return self.status(name)

    def kill(self, name: str, command: str = "stop") -> dict[str, Any]:
        self.ask(command, name, signal=signal.SIGKILL)
        return self.exited(name)

    def wait(self, seconds: float) -> None:
        self.time.sleep(seconds)
        self.supervisor.tick()


@pytest.fixture
def host(machine: PrivateMachine) -> Iterator[Host]:
    machine.empty("/etc", "/var/lib", "/var/log")
    machine.install("/run/daemon", DAEMON)
    machine.write("/etc/hardway/host.env")
    Path(systemd.WANTS).mkdir(parents=True)
    with socket.create_server(str(SOCKET), family=socket.AF_UNIX) as listener:
        made = Host(listener)
        yield made
        for life in made.supervisor.lives.values():
            if life.pid:
                os.kill(life.pid, signal.SIGKILL)
                os.waitpid(life.pid, 0)


def service(name: str, *lines: str, requires: str = "", is_enabled: bool = False) -> None:
    file = Path(systemd.DIRECTORY, f"{name}.service")
    head = [f"[Unit]\nRequires={requires}.service"] if requires else []
    file.write_text("\n".join([*head, "[Service]", "ExecStart=/run/daemon", "Restart=always", *lines, ""]))
    if is_enabled:
        Path(systemd.WANTS, file.name).symlink_to(file)


def test_a_unit_that_dies_starts_again_after_a_delay(host: Host, capfd: pytest.CaptureFixture[str]) -> None:
    host.boot(unit("a", "first", environment={"COLOR": "red"}))
    first = host.status("a")["pid"]
    assert host.started_with("a") == "first red" and os.getsid(first) == first
    assert host.supervisor.timeout() == supervisor.LOG_CHECK
    assert host.kill("a", "signal")["last_exit"] == "killed by SIGKILL"
    assert host.ask("signal", "a") == {"error": "unit a is waiting, there is nothing to signal"}
    assert host.supervisor.timeout() == pytest.approx(0.1)
    host.wait(0)
    assert host.states() == {"a": "waiting"}
    host.time.sleep(0.1)
    assert host.supervisor.timeout() == 0
    host.wait(0)
    assert host.started_with("a") == "first red" and host.status("a")["restarts"] == 1
    second, size = host.status("a")["pid"], len(f"ready {first} first red\n")
    assert host.kill("a")["state"] == "stopped"
    assert [line.partition("supervisor a: ")[2] for line in capfd.readouterr().out.splitlines()] == [
        f"started as {first}, logs from byte 0",
        "died (killed by SIGKILL), starts again in 0.1 s (restart 1)",
        f"started as {second}, logs from byte {size}",
        "stopped (killed by SIGKILL)",
    ]


def test_a_unit_that_ignores_a_stop_is_killed_after_its_grace(
    host: Host, capfd: pytest.CaptureFixture[str]
) -> None:
    host.boot(unit("a", "stubborn", grace=4))
    host.started_with("a")
    assert host.ask("stop", "a")["state"] == "stopping"
    assert host.ask("start", "a") == {"error": "unit a is still stopping"}
    host.wait(4)
    assert host.exited("a")["last_exit"] == "killed by SIGKILL"
    assert "a: did not exit in 4 s, killed" in capfd.readouterr().out
    assert host.ask("stop", "a")["state"] == "stopped"


def test_the_changes_of_a_start_last_until_the_next_start(host: Host) -> None:
    host.boot(unit("a", "usual", flags={"v": "1"}))
    pid = host.status("a")["pid"]
    assert host.ask("start", "a", arguments=["ignored"])["pid"] == pid
    host.kill("a")
    host.ask("start", "a", arguments=["other"], flags={"x": "2"}, wrap=["env", "COLOR=blue"])
    host.kill("a", "signal")
    host.wait(1)
    assert host.started_with("a") == "other --v=1 --x=2 blue"
    assert host.ask("describe", "a")["unit"]["arguments"] == ("other",)
    host.kill("a")
    host.ask("start", "a")
    assert host.started_with("a") == "usual --v=1"


def test_a_unit_inherits_only_its_own_descriptors(host: Host, machine: PrivateMachine) -> None:
    with machine.write("/run/given", "content").open() as given:
        script = f"echo ready $$ $(cat /proc/self/fd/{given.fileno()}) $PYTHONBREAKPOINT; exec sleep 600"
        machine.install("/run/daemon", script)
        host.boot(unit("a", inherits=(given.fileno(),)))
        assert host.started_with("a") == "content 0"


@pytest.mark.parametrize(
    ("failing", "last_exit"),
    [
        (Unit(name="a", program="/absent"), "exit code 127"),
        (unit("a", rules=Rules(before=(("/bin/false",),))), "exit code 1"),
    ],
)
def test_a_unit_that_cannot_run_exits(host: Host, failing: Unit, last_exit: str) -> None:
    host.boot(failing)
    assert host.exited("a")["last_exit"] == last_exit


def test_a_unit_without_a_log_is_tried_again(host: Host, capfd: pytest.CaptureFixture[str]) -> None:
    Path("/var/log/a.log").mkdir()
    host.boot(unit("a"))
    assert "a: failed to start ([Errno 21]" in capfd.readouterr().out
    Path("/var/log/a.log").rmdir()
    host.wait(1)
    assert host.states() == {"a": "running"}


def test_a_unit_that_does_not_start_at_boot_waits_for_its_own_start(host: Host) -> None:
    host.boot(unit("a", held=True, starts_at_boot=False), unit("b", held=True))
    host.wait(10 * HOLD)
    assert host.states() == {"a": "stopped", "b": "running"}


def test_large_logs_are_rotated_now_and_then(host: Host, machine: PrivateMachine) -> None:
    host.boot(unit("a", held=True), unit("b", held=True))
    logs = [machine.write(f"/var/log/{name}.log") for name in "ab"]
    for more, log in enumerate(logs):
        os.truncate(log, supervisor.LOG_LIMIT + more)
    host.wait(supervisor.LOG_CHECK - 1)
    assert logs[1].stat().st_size
    host.wait(1)
    assert [log.stat().st_size for log in logs] == [supervisor.LOG_LIMIT, 0]


def test_a_log_on_a_full_disk_stays_whole(machine: PrivateMachine, capfd: pytest.CaptureFixture[str]) -> None:
    machine.empty("/var/log", options="size=4k")
    log = machine.write("/var/log/a.log", "line\n" * 100)
    assert not supervisor.rotate(log, limit=10)
    assert list(log.parent.iterdir()) == [log] and log.read_text() == "line\n" * 100
    assert "not rotated: No space left" in capfd.readouterr().out


def test_a_boot_starts_enabled_services_after_those_that_they_require(
    host: Host, capfd: pytest.CaptureFixture[str]
) -> None:
    service("web", requires="db", is_enabled=True)
    service("db", "Type=notify", requires="disk")
    service("disk", requires="web")
    service("disabled")
    service("orphan", requires="absent", is_enabled=True)
    host.boot(unit("planned", held=True))
    assert host.states() == {"planned": "waiting", "orphan": "stopped"} | dict.fromkeys(
        ("web", "db", "disk"), "running"
    )
    said = [line.partition("supervisor ")[2] for line in capfd.readouterr().out.splitlines()]
    assert [line.split(":")[0] for line in said if "started as" in line] == ["disk", "db", "web"]
    assert [line for line in said if "started as" not in line] == [
        "orphan: cannot be started: Failed to start orphan.service: Unit absent.service not found.",
        "db: Type=notify has no effect here: a unit counts as started once its process runs",
    ]
    assert "absent.service not found" in host.ask("start", "orphan")["error"]


def test_a_restart_reads_the_environment_file_again(host: Host, machine: PrivateMachine) -> None:
    service("a", "EnvironmentFile=/etc/color")
    machine.write("/etc/color", "COLOR=red\n")
    host.boot()
    host.ask("start", "a")
    assert host.started_with("a") == "red"
    machine.write("/etc/color", "COLOR=blue\n")
    host.kill("a", "signal")
    host.wait(5)
    assert host.started_with("a") == "blue"
    Path("/etc/color").unlink()
    host.kill("a", "signal")
    host.wait(5)
    assert (
        host.exited("a")["last_exit"] == "exit code 78" and "/etc/color" in Path("/var/log/a.log").read_text()
    )


def test_a_reload_forgets_only_stopped_services_whose_files_are_gone(host: Host) -> None:
    for name in ("runs", "stopped", "broken"):
        service(name, is_enabled=True)
    host.boot(unit("planned"))
    for name in ("stopped", "broken", "planned"):
        host.kill(name)
    for name in ("runs", "stopped"):
        Path(systemd.DIRECTORY, f"{name}.service").unlink()
    service("broken", "Chroot=yes")
    assert host.ask("reload")["error"].count("Chroot") == 1
    assert list(host.states()) == ["planned", "broken", "runs"]
    for name in ("planned", "broken"):
        host.ask("start", name)
        assert host.started_with(name) == "", "it runs as before"


def test_a_planned_unit_fails_until_its_file_is_back(host: Host, machine: PrivateMachine) -> None:
    planned, file = unit("haproxy", "planned"), Path(systemd.DIRECTORY, "haproxy.service")
    machine.write("/etc/kubernetes/admin.kubeconfig")
    host.boot(planned, has_files=True)
    assert host.exited("haproxy")["last_exit"] == "exit code 78"
    assert Path("/etc/kubernetes/admin.conf").is_symlink() and programs.LINKED.exists()
    file.write_text(services.text(planned))
    assert host.ask("reload") == {}
    host.ask("start", "haproxy", arguments=["changed"])
    assert host.started_with("haproxy") == "changed"
    file.unlink()
    assert host.ask("reload") == {}
    host.kill("haproxy", "signal")
    host.wait(5)
    assert host.exited("haproxy")["last_exit"] == "exit code 78"
    host.ask("stop", "haproxy")
    assert host.ask("reload") == {} and host.states() == {"haproxy": "stopped"}


def test_bad_commands_get_an_error(host: Host) -> None:
    service("bad", "Chroot=yes")
    service("good")
    host.boot(unit("a", held=True))
    assert "Chroot" in host.ask("start", "bad")["error"]
    for command, name in (("start", "absent"), ("start", "../system/good"), ("stop", "good")):
        assert host.ask(command, name) == {"error": f"no unit {name!r} (there are a)"}
    assert host.ask("dance", "a") == {"error": "unknown command 'dance'"}
    assert host.ask("refresh") == {}


def test_a_host_that_shuts_down_restarts_nothing(host: Host) -> None:
    host.boot(unit("a", held=True))
    host.ask("shutdown")
    host.wait(1000)
    assert host.states() == {"a": "waiting"}


# -- the loop ----------------------------------------------------------------------------------------------


def serve(host: Host, units: list[Unit], client: Callable[[Control], None]) -> None:
    """Run the supervisor's loop until the client has finished, and then send it SIGTERM."""

    def work() -> None:
        try:
            client(control)
        finally:
            if not host.supervisor.shutting_down:
                signal.raise_signal(signal.SIGTERM)

    control, host.supervisor = Control("host", SOCKET), Supervisor("host", units, host.listener)
    handlers = {number: signal.getsignal(number) for number in supervisor.HANDLED}
    signal.signal(signal.SIGTERM, lambda *_: None)  # until the supervisor has its own handler
    try:
        with ThreadPoolExecutor(1) as pool:
            done = pool.submit(work)
            host.supervisor.run()
        done.result()
    finally:
        os.close(signal.set_wakeup_fd(-1))
        for number, handler in handlers.items():
            signal.signal(number, handler)


def until(condition: Callable[[], object]) -> None:
    poll(condition, 20, what="the supervisor", pause=0.01)


def test_the_loop_restarts_units_and_stops_them_at_its_end(
    host: Host, capfd: pytest.CaptureFixture[str]
) -> None:
    def client(control: Control) -> None:
        for request in (b"", b"[]\n", b"no JSON\n"):
            with socket.socket(socket.AF_UNIX) as raw:
                raw.connect(str(SOCKET))
                raw.sendall(request)
                raw.shutdown(socket.SHUT_WR)
                assert raw.recv(22) == (b'{"error": "bad request' if request else b"")
        first = control.units()["a"].pid
        assert first
        os.kill(first, signal.SIGKILL)
        until(lambda: host.supervisor.lives["a"].pid not in (None, first))  # no request wakes the loop
        assert host.started_with("a") == host.started_with("b") == ""

    serve(host, [unit("a"), unit("b")], client)
    assert host.states() == {"a": "stopped", "b": "stopped"}
    assert host.status("a")["last_exit"] == "killed by SIGTERM"
    said = [line.partition("supervisor ")[2] for line in capfd.readouterr().out.splitlines()]
    assert (said[-4], said[-1]) == ("shutting down", "stopped")


def test_a_shutdown_waits_for_the_kubelets_inhibitor(host: Host, machine: PrivateMachine) -> None:
    def client(control: Control) -> None:
        assert control.units() and host.started_with("kubelet") == ""
        with machine.write(inhibitors.INHIBITORS / "kubelet").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            control.call("shutdown")
            until(inhibitors.SCHEDULED.exists)
            assert control.is_shutting_down() and control.units()["kubelet"].is_running

    machine.write(inhibitors.INHIBITORS / "of-a-dead-process")
    serve(host, [unit("kubelet")], client)
    assert host.states() == {"kubelet": "stopped"} and inhibitors.SCHEDULED.read_text() == "MODE=poweroff\n"


def test_a_reserved_unit_comes_back_as_it_was_when_its_client_has_gone(host: Host) -> None:
    def client(control: Control) -> None:
        control.stop("b")
        for name in "ab":
            with control.reserve(name, undo=["touch", f"/run/undone-{name}"]):
                assert control.units()[name].reserved
                with pytest.raises(Refused, match="in use by"), control.reserve(name):
                    pass
                control.stop(name)
                with pytest.raises(Refused, match="in use by"):
                    control.call("start", unit=name)
                control.call("start", unit=name, has_reserved=True, arguments=["debugged"])
                assert host.started_with(name) == "debugged"
            until(Path(f"/run/undone-{name}").exists)
        with control.reserve("no unit"):
            pass
        units = control.units()
        assert host.started_with("a") == "usual" and units["b"].is_stopped and not units["a"].reserved
        assert control.call("describe", unit="b")["unit"]["arguments"] == []
        with control.reserve("a", undo=["touch", "/run/undone-at-shutdown"]):
            control.stop("a")
            control.call("shutdown")
            until(Path("/run/undone-at-shutdown").exists)

    serve(host, [unit("a", "usual"), unit("b")], client)
    assert host.states() == {"a": "stopped", "b": "stopped"} and not inhibitors.SCHEDULED.exists()


@pytest.mark.parametrize("module", ["kubelet.stoppods", "deploy.hosts.nfsflush"])
def test_only_the_program_that_stops_pods_is_forked_for_a_client(
    host: Host, monkeypatch: pytest.MonkeyPatch, module: str
) -> None:
    def main(arguments: list[str]) -> int:
        os.write(1, os.read(0, 100) + " ".join(arguments).encode())
        return 0

    def ask() -> bytes:
        with Control("host", SOCKET).fork(module, ["a", "b"]) as connection:
            connection.sendall(b"got ")
            return connection.recv(100)

    monkeypatch.setitem(sys.modules, module, SimpleNamespace(main=main))
    with ThreadPoolExecutor() as pool:
        response = pool.submit(ask)
        host.supervisor.serve_one()
    if module == "kubelet.stoppods":
        assert (response.result(), os.wait()[1]) == (b"got a b", 0)
    else:
        assert isinstance(response.exception(), Refused)
