"""Runs the inspection on hosts of any kind: simulated, bare, or machines over ssh."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from deploy.access.control import Control, HostDown, Refused
from deploy.bare.access import BareHost
from deploy.gateway.plan import router_host
from deploy.hosts import inspection
from deploy.machines import ssh
from deploy.plan.state import State
from deploy.plan.units import ROUTER_NETNS
from deploy.topology import ROUTER, Host, Topology
from hardway.probes.facts import Attempt, HostFacts, PodNetwork, Process

TIMEOUT = 20.0
AT_ONCE = 32


class NotInspected(Exception):
    """A host could not be looked at; the message says why."""


@dataclass
class Request:
    """What one inspection does besides its usual facts: attempts, and the addresses of pods to describe."""

    attempts: list[Attempt] = field(default_factory=list)
    pods: list[str] = field(default_factory=list)


def all_hosts(topology: Topology) -> list[Host]:
    """List the hosts, and the router if the packets between pods pass ours."""
    has_router = not topology.on_machines and not topology.is_bare
    return [*topology.hosts, *([router_host(topology)] if has_router else [])]


def inspect(topology: Topology, state: State, host: Host, request: Request | None = None) -> HostFacts:
    """Read the facts of one host. Raises NotInspected."""
    request = request or Request()
    network = ROUTER_NETNS if host.role == ROUTER else ""
    address = host.address if topology.on_machines else ""  # ssh may lead anywhere
    argument = json.dumps(
        {"attempts": request.attempts, "pods": request.pods, "network": network, "address": address}
    )
    try:
        output = _run(topology, state, host, argument)
    except (TimeoutError, subprocess.TimeoutExpired):
        raise NotInspected(f"it has not responded within {TIMEOUT:g} s") from None
    except (HostDown, Refused, ssh.MachineError, OSError) as error:
        raise NotInspected(str(error)) from error
    last_line = output.strip().rpartition("\n")[2]
    try:
        return parse(host.name, json.loads(last_line), request.attempts)
    except (ValueError, LookupError, TypeError):
        raise NotInspected(last_line[:200] or "the inspection has printed nothing") from None


def _run(topology: Topology, state: State, host: Host, argument: str) -> str:
    """Returns the output of the inspection, or else its errors."""
    if topology.is_bare:
        command = [sys.executable, "-I", "-S", inspection.__file__, argument]
        done = BareHost(state, host.name).run(command, timeout=TIMEOUT)
        return done.stdout or done.stderr
    if topology.on_machines:
        command = ssh.command_line(host, shlex.join(["python3", "-", argument]))
        source = Path(inspection.__file__).read_text()
        done = subprocess.run(
            command, input=source, capture_output=True, errors="replace", timeout=TIMEOUT, check=False
        )
        return done.stdout or ssh.explain(ssh.user_of(host), done.stderr)
    return Control(host.name, state.socket(host.name)).inspect(argument, TIMEOUT)


def parse(host: str, printed: dict[str, Any], attempts: Sequence[Attempt] = ()) -> HostFacts:
    """Make facts of what the inspection has printed."""
    typed = {
        "processes": [Process(**each) for each in printed["processes"]],
        "pods": {address: PodNetwork(**each) for address, each in printed["pods"].items()},
        "outcomes": dict(zip(attempts, printed["outcomes"], strict=True)),
    }
    return HostFacts(host, **(printed | typed))


def inspect_all(
    topology: Topology, state: State, hosts: Sequence[Host], requests: Mapping[str, Request]
) -> tuple[dict[str, HostFacts], dict[str, str]]:
    """Inspect hosts side by side. Returns their facts, and for each of the others why there are none."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        jobs = {
            host.name: pool.submit(inspect, topology, state, host, requests.get(host.name)) for host in hosts
        }
    facts, missed = {}, {}
    for name, job in jobs.items():
        try:
            facts[name] = job.result()
        except NotInspected as error:
            missed[name] = str(error)
    return facts, missed
