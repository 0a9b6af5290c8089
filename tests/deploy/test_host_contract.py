"""The contract of `ClusterHost`. Every kind of host passes it, and so does the fake of the other tests."""

from __future__ import annotations

import json
import pickle
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest

from deploy import ROOT
from deploy.access.control import HostDown, Refused
from deploy.access.host import ClusterHost, HostUnreachable
from deploy.access.unitstatus import Phase, UnitStatus
from deploy.hosts import solo
from hardway.observe.mergedlogs import MergedLogs
from tests.deploy.samplehosts import CONFIG, CONFIG_TEXT, FIRST_LINES, KINDS, PORT, Sample
from tests.machines import tree
from tests.support.polling import poll

TIMEOUT = 600
pytestmark = pytest.mark.timeout(TIMEOUT)

IN_NAMESPACES = [pytest.mark.slow, pytest.mark.needs("root", "ip", "nsenter")]
MARKS = {
    "fake": [],
    **dict.fromkeys(("simulated", "lab00", "machine", "bare"), IN_NAMESPACES),
    "real-machine": [pytest.mark.cluster, pytest.mark.needs("root", "systemd", tree.SSHD, "ssh")],
    "real-bare": [pytest.mark.cluster, pytest.mark.needs("root")],
}
DEADLINE = 60


@pytest.fixture(scope="module", params=[pytest.param(kind, marks=MARKS[kind]) for kind in KINDS])
def sample(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sample]:
    with KINDS[request.param](tmp_path_factory.mktemp("host")) as made:
        yield made


@pytest.fixture
def host(sample: Sample) -> ClusterHost:
    return sample.host


@pytest.fixture
def daemon(host: ClusterHost) -> str:
    """The name of the sample daemon, which runs and handles its signals."""
    name = host.unit_name("kubeproxy")
    if not (unit := host.units()[name]).is_running:
        host.start_unit(name)
        unit = host.units()[name]
    await_log(host, name, f"ready as {unit.pid}")
    return name


def await_log(host: ClusterHost, unit: str, *lines: str) -> None:
    """Wait until the log has these lines, one after another."""
    wanted = "".join(f"{line}\n" for line in lines)
    poll(lambda: wanted in "\n".join([*host.log_tail(unit, 20), ""]), DEADLINE, what=wanted, pause=0.2)


def test_a_program_gets_its_arguments_and_its_input_unchanged(host: ClusterHost) -> None:
    words = ["a b", "$HOME", "'\"; exit 9", "*", "", "zwölf"]
    assert host.run(["printf", "%s\\n", *words]).stdout.splitlines() == words
    done = host.run(["sh", "-c", 'read -r line; echo "$line"; printf error >&2'], stdin="input\n")
    assert (done.returncode, done.stdout, done.stderr) == (0, "input\n", "error")


@pytest.mark.parametrize("code", [1, 255])
def test_the_failure_of_a_program_is_not_a_failure_of_the_host(host: ClusterHost, code: int) -> None:
    """ssh has the same message and the exit code 255 for a key that is refused."""
    done = host.run(["sh", "-c", f"echo Permission denied >&2; exit {code}"])
    assert (done.returncode, done.stderr) == (code, "Permission denied\n")


def test_a_missing_program_has_the_exit_code_of_a_shell(host: ClusterHost) -> None:
    assert host.run(["no-such-program"]).returncode == 127


def test_a_program_that_hangs_times_out(host: ClusterHost) -> None:
    with pytest.raises(subprocess.TimeoutExpired):
        host.run(["sleep", "20"], timeout=0.5)


def test_a_started_program_has_its_errors_in_its_output(host: ClusterHost) -> None:
    with host.start(["sh", "-c", "echo error >&2; exit 3"]) as process:
        assert (process.communicate()[0], process.returncode) == ("error\n", 3)


@pytest.mark.parametrize("call", ["execute(['sh'])", "shell()"])
def test_a_users_command_has_our_input_and_output(host: ClusterHost, call: str) -> None:
    """A child makes the call, because the command may replace the process."""
    child = f"import pickle, sys; sys.exit(pickle.loads({pickle.dumps(host)!r}).{call})"
    script = "echo $((6 * 7)); exit 3\n"
    done = subprocess.run(
        [sys.executable, "-c", child], input=script, capture_output=True, text=True, cwd=ROOT
    )
    assert (done.returncode, done.stdout.split()[-1:]) == (3, ["42"]), done.stderr


def test_a_configuration_file_is_read(host: ClusterHost) -> None:
    assert (host.read_config(CONFIG), host.read_config("/etc/missing.conf")) == (CONFIG_TEXT, None)


def test_a_daemon_is_found_by_both_of_its_names(host: ClusterHost) -> None:
    name = host.unit_name("kubeproxy")
    assert name == host.unit_name("kube-proxy")
    assert name in host.units() and name in host.log_names()


def test_a_unit_stays_stopped_until_it_is_started(host: ClusterHost, daemon: str) -> None:
    before = host.units()[daemon]
    assert (before.name, before.phase, before.failed) == (daemon, Phase.RUNNING, False)
    assert before.pid and before.seconds is not None and 0 <= before.seconds < TIMEOUT
    host.start_unit(daemon)
    assert host.units()[daemon].pid == before.pid

    host.stop_unit(daemon)
    stopped = host.units()[daemon]
    assert (stopped.phase, stopped.pid, stopped.seconds, stopped.failed) == (Phase.STOPPED, None, None, False)
    host.stop_unit(daemon, signal.SIGKILL)
    with pytest.raises(Refused, match=host.host):
        host.signal(daemon, signal.SIGTERM)

    host.start_unit(daemon)
    after = host.units()[daemon]
    assert after.is_running and after.pid != before.pid


def test_a_signal_reaches_the_main_process(host: ClusterHost, daemon: str) -> None:
    host.signal(daemon, signal.SIGWINCH)
    await_log(host, daemon, f"{host.units()[daemon].pid} got signal {signal.SIGWINCH}")


@pytest.mark.parametrize("verb", ["stop", "restart"])
def test_stop_and_restart_send_the_given_signal(host: ClusterHost, daemon: str, verb: str) -> None:
    """The daemon takes a moment to log that signal, and SIGTERM would kill it meanwhile."""
    pid = host.units()[daemon].pid
    (host.stop_unit if verb == "stop" else host.restart_unit)(daemon, signal.SIGUSR2)
    after = host.units()[daemon]
    assert (after.is_running, after.pid == pid) == (verb == "restart", False)
    await_log(host, daemon, f"{pid} got signal {signal.SIGUSR2}")


def test_a_unit_that_is_stopped_with_sigkill_stays_stopped(host: ClusterHost, daemon: str) -> None:
    host.stop_unit(daemon, signal.SIGKILL)
    assert host.units()[daemon].is_stopped


def test_a_killed_unit_is_restarted_and_does_not_count_as_crashing(host: ClusterHost) -> None:
    def restarted() -> UnitStatus | None:
        unit = host.units()["containerd"]
        return unit if unit.pid not in (None, before.pid) else None

    before = host.units()["containerd"]
    host.signal("containerd", signal.SIGKILL)
    after = poll(restarted, DEADLINE, pause=0.2)
    assert (after.is_running, after.is_crashing, before.restarts, after.restarts) == (True, False, 0, 1)


def test_a_unit_that_exits_again_and_again_is_crashing(host: ClusterHost) -> None:
    def is_reported() -> bool:
        unit = host.units()["kubelet"]
        return unit.is_crashing and unit.phase is Phase.WAITING and unit.last_exit.endswith("code 1")

    host.start_unit("kubelet")
    poll(is_reported, DEADLINE, pause=0.2)
    host.stop_unit("kubelet")
    stopped = host.units()["kubelet"]
    assert stopped.is_stopped and not stopped.is_crashing


def test_a_log_is_read_alone_and_merged(host: ClusterHost) -> None:
    host.restart_unit(daemon := host.unit_name("kubeproxy"))
    last_lines = [FIRST_LINES[-1], f"ready as {host.units()[daemon].pid}"]
    await_log(host, daemon, *last_lines)
    assert [host.log_tail(daemon, count) for count in (0, 2)] == [[], last_lines]
    assert host.log_tail("missing", 5) == []
    lines = MergedLogs(host.log_sources([daemon]), None, pytest.fail).past(2)
    assert [line[1:] for line in lines] == [(host.host, daemon, text) for text in last_lines]


def test_a_port_of_the_hosts_loopback_is_reached(host: ClusterHost, daemon: str) -> None:
    with host.dial(PORT, DEADLINE) as connection:
        assert connection.recv(5) == b"hello"


def test_the_inspection_sees_the_process_of_a_unit(host: ClusterHost, daemon: str) -> None:
    processes = json.loads(host.inspect(solo.INSPECTION, DEADLINE))["processes"]
    assert [each["pid"] for each in processes if PORT in each["ports"]] == [host.units()[daemon].pid]


UNIT_REQUESTS: dict[str, Callable[[ClusterHost, str], object]] = {
    "signal": lambda host, unit: host.signal(unit, signal.SIGCONT),
    "stop": lambda host, unit: host.stop_unit(unit),
    "stop with a signal": lambda host, unit: host.stop_unit(unit, signal.SIGKILL),
    "start": lambda host, unit: host.start_unit(unit),
    "restart": lambda host, unit: host.restart_unit(unit),
}
REQUESTS = UNIT_REQUESTS | {
    "units": lambda host, _: host.units(),
    "run": lambda host, _: host.run(["sh", "-c", ""]),
    "inspect": lambda host, _: host.inspect("{}", DEADLINE),
}


@pytest.mark.parametrize("action", UNIT_REQUESTS)
def test_a_unit_that_does_not_exist_is_refused_by_name(host: ClusterHost, action: str) -> None:
    with pytest.raises(Refused, match="missing"):
        UNIT_REQUESTS[action](host, "missing")


@pytest.mark.parametrize("action", REQUESTS)
def test_a_host_is_either_down_or_unreachable(sample: Sample, action: str) -> None:
    with pytest.raises((HostDown, HostUnreachable), match=sample.absent.host) as raised:
        REQUESTS[action](sample.absent, "kubelet")
    assert raised.type is sample.absent_error
