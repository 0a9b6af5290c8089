"""Chooses the container runtime: containerd if root and its packages are available, else the embedded one."""

from __future__ import annotations

from dataclasses import dataclass, replace

from deploy.advice import hardway
from deploy.plan.state import State
from deploy.system import packages, rootless
from deploy.topology import Topology, TopologyError

# The annotation in which a kubelet reports what its runtime does not isolate (kubelet.embedded).
NOT_ISOLATED = "hardway.dev/not-isolated"


@dataclass(frozen=True, slots=True)
class Choice:
    """The chosen container runtime, with the reason if it was picked as a fallback."""

    name: str
    why: str = ""


def choose(asked: str, *, root: bool, absent: tuple[str, ...]) -> Choice:
    """Choose the container runtime for the topology's setting `asked`.

    `absent` lists the packages that containerd needs and that are missing. Raises TopologyError if the
    topology specifies containerd without root.
    """
    if asked == "embedded":
        return Choice("embedded")
    if not root:
        if asked == "containerd":
            raise TopologyError(
                "runtime: containerd needs root; use sudo, or set the runtime to embedded or auto"
            )
        return Choice("embedded", "the command is not running as root")
    if asked == "auto" and absent:
        return Choice("embedded", f"{', '.join(absent)} {'is' if len(absent) == 1 else 'are'} not installed")
    return Choice("containerd")


def absent_for_containerd() -> tuple[str, ...]:
    """Return the missing packages that only containerd requires."""
    wanted = ("containerd", "containernetworking-plugins")
    return tuple(package.name for package in packages.missing() if package.name in wanted)


def settled(topology: Topology, state: State) -> tuple[Topology, Choice]:
    """Resolve the topology's container runtime. A running cluster keeps the runtime it was started with."""
    raised = _started_with(state)
    if raised and topology.runtime == "auto":
        return replace(topology, runtime=raised), Choice(raised)
    if raised and raised != topology.runtime:
        raise TopologyError(
            f"runtime: the cluster is running with {raised}, but the topology specifies {topology.runtime}; "
            f"run `{hardway('down')}` first"
        )
    choice = choose(topology.runtime, root=not rootless.inside(), absent=absent_for_containerd())
    return replace(topology, runtime=choice.name), choice


def remember(state: State, topology: Topology) -> None:
    """Record which container runtime the cluster uses, for as long as it is up."""
    (state.run / "runtime").write_text(topology.runtime)


def _started_with(state: State) -> str:
    try:
        return (state.run / "runtime").read_text()
    except OSError:
        return ""
