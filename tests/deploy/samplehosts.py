"""A host of each kind, with sample units, for the contract of `ClusterHost`.

The kinds "machine" and "bare" need no systemd. They are simulated hosts that `Machine` and `BareHost` reach
in their usual ways: ssh is a script, and `systemctl` is ours. The "real-" kinds boot the real systemd.
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import yaml

from deploy import ROOT, topology
from deploy.access.control import HostDown
from deploy.access.host import ClusterHost, HostUnreachable, LocalHost
from deploy.bare import installed, layout
from deploy.hostkinds import access_to, local_access_to
from deploy.hosts import solo
from deploy.plan.state import State
from deploy.system import cgroups
from deploy.topology import Host, Topology
from tests.bare.hosts import raised
from tests.deploy.machines import DOCUMENT, HOSTS, python_script
from tests.machines.world import machines
from tests.support.fakehost import FakeHost

PORT = 8099
CONFIG, CONFIG_TEXT = "/etc/sample.conf", "mode: sample\n"
FIRST_LINES = ["first line", "second line", "zwölf"]
# It logs FIRST_LINES and its pid, and serves PORT. At SIGUSR2 it exits slowly, like a daemon that cleans up.
DAEMON = f"""\
import os, signal, socket, sys, time
def leave(*_):
    time.sleep(0.2)
    print(os.getpid(), "got signal", signal.SIGUSR2.value, flush=True)
    sys.exit()
signal.signal(signal.SIGUSR2, leave)
signal.signal(signal.SIGWINCH, lambda number, _: print(os.getpid(), "got signal", number, flush=True))
server = socket.create_server(("127.0.0.1", {PORT}))
print(*{FIRST_LINES!a}, "ready as %d" % os.getpid(), sep="\\n", flush=True)
while True:
    server.accept()[0].sendall(b"hello")
"""
UNIT = """\
[Unit]
StartLimitIntervalSec=0
[Service]
ExecStart=%s
Restart=always
RestartSec=1
"""
# ssh for a simulated host. The file beside it, named after the address, has the command line that enters it.
SSH = """
import os, shlex, sys
forwards = "-W" in sys.argv
address = sys.argv[-1 if forwards else -2].rpartition("@")[2]
try:
    enter = shlex.split(open(os.path.join(os.path.dirname(sys.argv[0]), address)).read())
except FileNotFoundError:
    print(f"root@{address}: Permission denied (publickey).", file=sys.stderr)
    sys.exit(255)
command = ["sh", "-c", sys.argv[-1]]
if forwards:
    target = sys.argv[sys.argv.index("-W") + 1]
    command = ["bash", "-c", "head -c 5 < /dev/tcp/" + target.replace(":", "/")]
os.execvp(enter[0], [*enter, *command])
"""
JOURNALCTL = """\
#!/bin/sh
for word; do
    case $word in --lines=*) lines=${word#*=};; _SYSTEMD_UNIT=*) unit=${word#*=};; esac
done
tail -n "$lines" "/var/log/${unit%.service}.log" 2> /dev/null || true
"""
FAR = topology.parse(DOCUMENT)
LOCAL: dict[str, object] = {
    **solo.DOCUMENT,
    "hosts": [
        *solo.DOCUMENT["hosts"],
        *(
            {"name": name, "role": "worker", "address": f"10.240.0.{n}", "podCIDR": f"10.200.{n}.0/24"}
            for n, name in enumerate(("simulated", "machine", "node-0"), 21)
        ),
    ],
}


@dataclass(frozen=True)
class Sample:
    """A host with three units: kubeproxy is DAEMON, kubelet exits at once, and containerd only sleeps.

    `absent` is another host of its kind, for which all requests raise `absent_error`.
    """

    host: ClusterHost
    absent: ClusterHost
    absent_error: type[Exception]


def _must(host: ClusterHost, *command: str, stdin: str = "") -> None:
    done = host.run(command, stdin)
    assert done.returncode == 0, done.stderr


def _write(host: ClusterHost, path: str, text: str) -> None:
    _must(host, "sh", "-c", 'rm -f "$0" && cat > "$0" && chmod 755 "$0"', path, stdin=text)


def _install_units(host: ClusterHost, proxy: str, *, to_files: bool = False) -> None:
    """`proxy` is the name of the daemon on this host. Only a bare host's units log to the journal."""
    _write(host, CONFIG, CONFIG_TEXT)
    _write(host, "/etc/sample.py", DAEMON)
    commands = {
        proxy: "/usr/bin/env python3 -IS -X utf8 /etc/sample.py",
        "kubelet": "/bin/false",
        "containerd": "/bin/sleep infinity",
    }
    for name, command in commands.items():
        output = f"StandardOutput=append:/var/log/{name}.log\n" if to_files else ""
        _write(host, f"/etc/systemd/system/{name}.service", UNIT % command + output)
    _must(host, "systemctl", "daemon-reload")
    _must(host, "systemctl", "start", proxy, "containerd")


class _FakeWithUnits(FakeHost):
    """Does what the sample programs do."""

    def start_unit(self, unit: str, *, fresh: bool = False) -> None:
        was_running = self._status(unit).is_running
        super().start_unit(unit)
        if unit == "kubelet":
            self.crash(unit)
        elif not was_running:
            self.write_log(unit, *FIRST_LINES, f"ready as {self.statuses[unit].pid}")

    def inspect(self, argument: str, timeout: float) -> str:
        return json.dumps({"processes": [{"pid": self.units()["kubeproxy"].pid, "ports": [PORT]}]})

    def signal(self, unit: str, number: int) -> None:
        self.write_log(unit, f"{self._status(unit).pid} got signal {number}")
        super().signal(unit, number)

    def stop_unit(self, unit: str, number: int = 15) -> None:
        if self._status(unit).is_running:
            self.write_log(unit, f"{self._status(unit).pid} got signal {number}")
        super().stop_unit(unit, number)


@contextlib.contextmanager
def _fake(folder: Path) -> Iterator[Sample]:
    host, absent = (
        _FakeWithUnits("fake", folder / "up", ["kubeproxy", "kubelet", "containerd"]),
        FakeHost("x", folder / "x"),
    )
    host.allow("sh", "printf", "sleep")
    (host.root / "etc").mkdir()
    (host.root / CONFIG[1:]).write_text(CONFIG_TEXT)
    host.restart_unit("kubeproxy")
    absent.go_down()
    with socket.create_server(("127.0.0.1", 0)) as server:
        host.ports[PORT] = server.getsockname()[1]
        greet = f"import socket; socket.socket(fileno={server.fileno()}).accept()[0].sendall(b'hello')"
        with subprocess.Popen([sys.executable, "-ISc", greet], pass_fds=[server.fileno()]) as greeter:
            try:
                yield Sample(host, absent, HostDown)
            finally:
                greeter.kill()


@contextlib.contextmanager
def _simulated_host(folder: Path, name: str) -> Iterator[tuple[Topology, State, LocalHost]]:
    """Start one host of LOCAL without daemons. A child does that, because it needs a single thread."""
    file, cluster = folder / "topology.yaml", topology.parse(LOCAL)
    file.write_text(yaml.safe_dump(LOCAL))
    state = State(cluster.name, folder / "state")
    hosts = [sys.executable, "-m", "tests.deploy.bare", str(file), str(state.root)]
    try:
        subprocess.run([*hosts, "up", name], check=True, cwd=ROOT)
        yield cluster, state, local_access_to(cluster, state, cluster.host(name))
    finally:
        subprocess.run([*hosts, "down"], check=True, cwd=ROOT)


@contextlib.contextmanager
def _local(folder: Path, name: str, proxy: str) -> Iterator[Sample]:
    with _simulated_host(folder, name) as (cluster, state, host):
        _install_units(host, proxy)
        never_started = State(state.name, folder / "other")
        yield Sample(host, access_to(cluster, never_started, cluster.host(name)), HostDown)


@contextlib.contextmanager
def _over_ssh(folder: Path, ssh: str) -> Iterator[Sample]:
    """worker-0 of FAR, with this script as ssh."""
    (folder / "ssh").write_text(ssh)
    (folder / "ssh").chmod(0o755)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
        state = State(FAR.name, folder / "far")
        host, absent = (access_to(FAR, state, FAR.host(name)) for name in ("worker-0", "worker-1"))
        _install_units(host, "kubeproxy", to_files=True)
        yield Sample(host, absent, HostUnreachable)


@contextlib.contextmanager
def _machine(folder: Path) -> Iterator[Sample]:
    with _simulated_host(folder, "machine") as (_, _, behind):
        _must(behind, "ip", "address", "add", f"{HOSTS['worker-0']}/32", "dev", "lo")
        (folder / HOSTS["worker-0"]).write_text(shlex.join(behind.command([])))
        with _over_ssh(folder, python_script(SSH)) as sample:
            yield sample


@contextlib.contextmanager
def _real_machine(folder: Path) -> Iterator[Sample]:
    """No machine has the address of worker-1."""
    with machines({"worker-0": HOSTS["worker-0"]}) as world:
        ssh = f'#!/bin/sh\nexec nsenter --net=/proc/{world.supervisor}/ns/net {world.folder}/bin/ssh "$@"\n'
        with _over_ssh(folder, ssh) as sample:
            yield sample


def _bare_sample(state: State) -> Sample:
    cluster = installed.topology(state)
    node: Host = cluster.host("node-0")
    never_started = replace(state, root=state.root.with_name("other"))
    return Sample(access_to(cluster, state, node), access_to(cluster, never_started, node), HostDown)


@contextlib.contextmanager
def _bare(folder: Path) -> Iterator[Sample]:
    with _simulated_host(folder, "node-0") as (_, state, behind):
        # These are the signs by which `BareHost` finds a systemd, its cgroup and its own files.
        _must(behind, "mkdir", "-p", "/run/systemd")
        _write(behind, "/run/systemd/private", "")
        _write(behind, str(layout.PID_FILE), "1")
        _write(behind, "/usr/local/bin/journalctl", JOURNALCTL)
        hierarchies, group = cgroups.find(), layout.cgroup(state, behind.host)
        cgroups.make(hierarchies, group, controllers=False)
        for root in hierarchies.others:
            (root / group.lstrip("/")).mkdir(parents=True, exist_ok=True)
        sample = _bare_sample(state)
        _install_units(sample.host, "kube-proxy")
        for path in (CONFIG, "/etc/systemd/system/kube-proxy.service", "/etc/systemd/system/kubelet.service"):
            own = state.host(behind.host) / "own" / path[1:]
            own.parent.mkdir(parents=True, exist_ok=True)
            own.write_bytes((behind.root / path[1:]).read_bytes())
        yield sample


@contextlib.contextmanager
def _real_bare(folder: Path) -> Iterator[Sample]:
    with raised(folder) as hosts:
        sample = _bare_sample(hosts.state)
        _install_units(sample.host, "kube-proxy")
        yield sample


KINDS: dict[str, Callable[[Path], contextlib.AbstractContextManager[Sample]]] = {
    "fake": _fake,
    "simulated": lambda folder: _local(folder, "simulated", "kubeproxy"),
    "lab00": lambda folder: _local(folder, solo.NAME, "kube-proxy"),
    "machine": _machine,
    "bare": _bare,
    "real-machine": _real_machine,
    "real-bare": _real_bare,
}
