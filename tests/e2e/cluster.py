"""The cluster under test, used as a user would: with the `hardway` command and unmodified clients."""

from __future__ import annotations

import contextlib
import json
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from apimachinery.objects import Object
from deploy import ROOT
from deploy.access.control import Control, HostDown
from deploy.plan.state import State
from deploy.system import namespaces
from deploy.topology import TOPOLOGIES
from tests.support.polling import poll
from tests.support.ports import free_port

CONTROLLERS = ("controller-0", "controller-1", "controller-2")
SMALL = ("controller-0", "worker-0", "worker-1", "balancer")
ONE_CONTROLLER = (*SMALL, "worker-2")
DAEMONS = (
    "apiserver",
    "cloudcontroller",
    "controllers",
    "kubelet",
    "kubeproxy",
    "metricsserver",
    "scheduler",
)
DEBUG_LOGS = {"etcdlite": {"flags": {"log-level": "debug"}}} | {name: {"flags": {"v": 4}} for name in DAEMONS}
"""The `units` of a topology in which every log call runs."""
RUNTIMES = ("containerd", "embedded")
"""Some tests of images sample one. Half of them reverse the order first, so that each run has both."""
SELECTION = re.compile(
    r"(?<=[`\"' ]hardway)( --(name|topology|state) \S+)+(?= [a-z])|(?<=[` ]kubectl) --kubeconfig \S+"
)
LOG_LINE = re.compile(r"^[EW]\d{4} \d\d:\d\d:\d\d\.\d+ .*\n?", re.MULTILINE)


def without_selection(text: str) -> str:
    """Remove the options that select a cluster from the commands in a message."""
    return SELECTION.sub("", text)


class CommandFailed(AssertionError):
    """A command exited with an unexpected exit status. The text has its output."""


@dataclass(frozen=True)
class Cluster:
    topology: Path
    state: Path
    front: tuple[str, ...] = ()  # where and as whom `hardway` is run

    @property
    def kubeconfig(self) -> Path:
        return self.state / "pki" / "admin.kubeconfig"

    def hardway(self, *arguments: str, timeout: float = 300, code: int | None = 0) -> str:
        """Run a command. Its advice is returned as the manual shows it for the default cluster."""
        where = ["--topology", str(self.topology), "--state", str(self.state)]
        command = [*self.front, sys.executable, "-m", "hardway", *where, *arguments]
        return without_selection(run(command, timeout=timeout, code=code))

    @contextlib.contextmanager
    def console(self, *options: str) -> Iterator[str]:
        """The address of the page. `hardway console` is started as by a user, and stopped with Ctrl-C."""
        where = ["--topology", str(self.topology), "--state", str(self.state)]
        command = [sys.executable, "-m", "hardway", *where, "console", "--port", "0", *options]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout is not None
            try:
                address = re.search(r"http://\S+", process.stdout.readline())
                assert address is not None, "the console did not say where it is"
                yield address.group()
            finally:
                process.send_signal(signal.SIGINT)
                assert process.wait(60) == 0

    def on_host(self, host: str, *command: str, timeout: float = 60, code: int | None = 0) -> str:
        """Run a command on a host as `hardway exec` does, but without its start, which takes a second."""
        try:
            pid = Control(host, State("e2e", self.state).socket(host)).pid()
        except HostDown:
            return self.hardway("exec", host, "--", *command, timeout=timeout, code=code)
        return run(namespaces.inside(pid, command), timeout=timeout, code=code)

    def python_with_tests(self, host: str) -> list[str]:
        """Copy the tests' modules to a host, which does not see them, and return a Python that finds them."""
        root = Path(f"/proc/{Control(host, State('e2e', self.state).socket(host)).pid()}/root")
        for module in (ROOT / "tests").rglob("*.py"):
            copy = root / "tmp/modules" / module.relative_to(ROOT)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(module.read_bytes())
        return ["env", f"PYTHONPATH=/tmp/modules:{ROOT}", sys.executable]

    def kubectl(
        self, *arguments: str, stdin: str | None = None, timeout: float = 120, code: int | None = 0
    ) -> str:
        """Run kubectl and return its output, including warnings of the server.

        kubectl's own log lines are left out. For example, a first `exec` logs an error before it has a
        stream, also with a real server.
        """
        argv = ["kubectl", "--kubeconfig", str(self.kubeconfig), *arguments]
        return LOG_LINE.sub("", run(argv, stdin=stdin, timeout=timeout, code=code))

    @property
    def outside(self) -> str:
        """The address and port of the API on this machine."""
        return str(yaml.safe_load(self.topology.read_text())["outside"])

    def get(self, *arguments: str) -> Object:
        argv = ["kubectl", "--kubeconfig", str(self.kubeconfig), "get", *arguments, "-o", "json"]
        found: Object = json.loads(run(argv, warnings=False))
        return found

    def etcdctl(self, host: str, *arguments: str, code: int | None = 0, timeout: float = 60) -> str:
        tls = ["--cacert=/etc/etcd/ca.pem", "--cert=/etc/etcd/peer.pem", "--key=/etc/etcd/peer-key.pem"]
        return self.on_host(
            host, "env", "ETCDCTL_API=3", "etcdctl", *tls, *arguments, code=code, timeout=timeout
        )


def small_topology(folder: Path, name: str, source: Path = TOPOLOGIES / "lab.yaml") -> Path:
    """One controller and two workers, since the smoke test needs traffic between hosts.

    No runtime is configured.
    """
    document = yaml.safe_load(source.read_text())
    document["name"], document["outside"] = name, f"127.0.0.1:{free_port()}"
    document["hosts"] = [host for host in document["hosts"] if host["name"] in SMALL]
    assert document["runtime"] == "auto"
    topology = folder / f"{name}.yaml"
    topology.write_text(yaml.safe_dump(document))
    topology.chmod(0o644)
    return topology


def run(
    argv: Sequence[str],
    *,
    stdin: str | None = None,
    timeout: float = 120,
    code: int | None = 0,
    warnings: bool = True,
) -> str:
    """Run a command that must exit with `code` (None: any), and return its standard output.

    With `warnings`, its standard error follows.
    """
    done = subprocess.run(argv, input=stdin, capture_output=True, text=True, timeout=timeout, check=False)
    text = done.stdout + done.stderr
    if code is not None and done.returncode != code:
        raise CommandFailed(f"{' '.join(argv)}\nended with {done.returncode}, not {code}:\n{text}")
    return text if warnings else done.stdout


def eventually(what: str, probe: Callable[[], object], timeout: float = 60, pause: float = 0.2) -> None:
    """Wait until the probe is true. A failing assertion inside it means "not yet".

    A probe starts programs, which take CPU time from the cluster. So the pauses grow during a long wait.
    """
    not_yet = (AssertionError, KeyError, IndexError, ValueError)
    poll(probe, timeout, what=what, pause=pause, longest_pause=3, ignoring=not_yet)
