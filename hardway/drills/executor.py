"""Runs the steps of a drill on the hosts of a local cluster."""

from __future__ import annotations

import contextlib
import re
import subprocess
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from componentbase import interrupts
from deploy import advice
from deploy.access.host import LocalHost
from deploy.hostkinds import local_access_to
from deploy.hosts.access import kill_group
from deploy.plan.state import State
from deploy.topology import Host, Topology
from hardway.drills.schema import DrillError, Step
from pki.layout import INSIDE_KUBECONFIG

HELPERS = Path(__file__).parent / "helpers.sh"
STEP_TIMEOUT = 240.0
TIMED_OUT = 124  # the exit code of timeout(1)
SHOWN_LINES = 5
VARIABLE = re.compile(r"\$(?:([A-Z_]+)\b|\{([A-Z_]+)\})")
# The user may have changed the context in a host's kubeconfig, so each step receives our own kubeconfig on
# its standard input and keeps it open. This leaves no credentials on the host, and works with a full disk.
TAKE_KUBECONFIG = "exec 9<&0 </dev/null; export KUBECONFIG=/proc/$$/fd/9"


@dataclass(frozen=True)
class Executor:
    """Runs the scripts of one drill on a cluster, with the namespace and the worker chosen for that drill."""

    topology: Topology
    state: State
    namespace: str
    worker: str
    chooser: Callable[[Topology, State, Host], LocalHost] = local_access_to

    def access(self, host: Host) -> LocalHost:
        return self.chooser(self.topology, self.state, host)

    def hosts(self, place: str) -> Sequence[Host]:
        """Return the hosts that a step's `place` selects. An empty place selects the first controller."""
        controllers = self.topology.by_role("controller")
        return {
            "": controllers[:1],
            "controller": controllers[:1],
            "last-controller": controllers[-1:],
            "other-controllers": controllers[1:],
            "controllers": controllers,
            "worker": [host for host in self.topology.hosts if host.name == self.worker],
            "nodes": self.topology.nodes,
            "balancer": self.topology.by_role("balancer"),
        }[place]

    def variables(self, host: Host | None = None) -> dict[str, str]:
        """Return the variables for a drill's scripts and texts, with HOST and ADDRESS if `host` is set."""
        network = self.topology.network
        found = {
            "NS": self.namespace,
            "WORKER": self.worker,
            "DNS": network.cluster_dns,
            "DOMAIN": network.cluster_domain,
            "KUBELET_CONFIG": self.access(self.topology.hosts[0]).kubelet_config,
        }
        found["CONTROLLER_ADDRESSES"] = " ".join(each.address for each in self.hosts("controllers"))
        named = {
            place.upper().replace("-", "_"): place for place in ("controller", "last-controller", "balancer")
        }
        for name, place in named.items():
            for each in self.hosts(place):
                found |= {name: each.name, f"{name}_ADDRESS": each.address}
        return found | ({"HOST": host.name, "ADDRESS": host.address} if host else {})

    def fill(self, text: str, host: Host | None = None) -> str:
        """Replace the drill's variables in a text or script with their values."""
        values = self.variables(host)
        return VARIABLE.sub(lambda match: values.get(match[1] or match[2], match[0]), text).strip()

    def prose(self, text: str) -> str:
        """Fill in a text for the learner, whose commands must select this cluster."""
        return advice.filled(self.fill(text))

    def _command(self, script: str, host: Host) -> list[str]:
        variables = self.variables(host)
        variables["KUBERC"] = "off"  # a kuberc file could set another --server
        # Each step starts kubectl several times, which is quick only with a cache.
        variables["KUBECACHEDIR"] = "/tmp/drill-kubectl"
        command = ["env", *(f"{name}={value}" for name, value in variables.items())]
        # Variables are substituted into the script, as `solve` shows it, so they also work in single quotes.
        command += [
            "sh",
            "-ec",
            f'{TAKE_KUBECONFIG}; eval "$1"; eval "$2"',
            "drill",
            HELPERS.read_text(),
            self.fill(script, host),
        ]
        return self.access(host).command(command)

    def attempt(self, script: str, host: Host, timeout: float = STEP_TIMEOUT) -> tuple[int, str]:
        """Run a script on a host, and return its exit code and output. Raises HostDown."""
        command = self._command(script, host)
        with contextlib.ExitStack() as cleanup:
            kubeconfig = cleanup.enter_context((self.state.root / "pki" / INSIDE_KUBECONFIG).open("rb"))
            with interrupts.deferred():
                process = subprocess.Popen(
                    command,
                    stdin=kubeconfig,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.STDOUT,
                    encoding="utf-8",
                    errors="replace",
                    start_new_session=True,
                )
                cleanup.enter_context(process)
                cleanup.callback(kill_group, process)
            try:
                output = process.communicate(timeout=timeout)[0]
            except subprocess.TimeoutExpired:
                return TIMED_OUT, f"no response in {timeout:.0f} s"
        return process.returncode, output.strip()

    def must(self, script: str, host: Host, field: str) -> str:
        """Run a script and return its output. Raises HostDown, or DrillError if the script fails.

        `field` is the field of the drill's file that the script comes from, for the error message.
        """
        exit_code, output = self.attempt(script, host)
        if exit_code:
            said = "".join(f"\n    {line}" for line in output.splitlines()[-SHOWN_LINES:])
            raise DrillError(f"a step of `{field}` failed on {host.name}{':' if said else ''}{said}")
        return output

    def run(self, steps: Iterable[Step], field: str) -> None:
        """Run each step on its hosts, one host after another. Raises DrillError, HostDown."""
        for step in steps:
            for host in self.hosts(step.place):
                self.must(step.script, host, field)
