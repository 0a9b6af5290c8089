"""Runs the inspection script on any kind of host: simulated, bare, or a machine reached over ssh."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

from deploy.access.host import HOST_ERRORS, HostUnreachable
from deploy.hostkinds import Chooser, access_to
from deploy.hosts.inspection import RESPONSE_TIMEOUT, Attempt, Reply
from deploy.plan.state import State
from deploy.plan.units import ROUTER_NETNS
from deploy.topology import ROUTER, Host, Topology
from hardway.probes.facts import HostFacts, ImageVolume, PodNetwork, Process

TIMEOUT = 20.0  # seconds, not counting the wait for an HTTP response
AT_ONCE = 32


class NotInspected(Exception):
    """Raised when a host cannot be inspected. The message gives the reason."""


@dataclass
class Request:
    """Optional extra work for a host inspection: connections to attempt, and pod IPs to inspect."""

    attempts: list[Attempt] = field(default_factory=list)
    pods: list[str] = field(default_factory=list)


def inspect(
    topology: Topology, state: State, host: Host, request: Request | None = None, chooser: Chooser = access_to
) -> HostFacts:
    """Inspect one host and return its facts. Raises NotInspected if the inspection fails or times out."""
    request = request or Request()
    network = ROUTER_NETNS if host.role == ROUTER else ""
    argument = json.dumps(
        {"attempts": request.attempts, "pods": request.pods, "network": network, "address": ""}
    )
    timeout = TIMEOUT + RESPONSE_TIMEOUT * any(each.request for each in request.attempts)
    try:
        output = chooser(topology, state, host).inspect(argument, timeout)
    except subprocess.TimeoutExpired:
        raise NotInspected(f"it has not responded within {timeout:g} s") from None
    except HostUnreachable as error:
        raise NotInspected(error.cause) from error
    except (*HOST_ERRORS, OSError) as error:
        raise NotInspected(str(error)) from error
    last_line = output.strip().rpartition("\n")[2]
    try:
        return parse(host.name, json.loads(last_line), request.attempts)
    except ValueError, LookupError, TypeError:
        raise NotInspected(last_line[:200] or "the inspection script printed nothing") from None


def parse(host: str, printed: dict[str, Any], attempts: Sequence[Attempt] = ()) -> HostFacts:
    """Convert the JSON output of the inspection script to HostFacts."""
    typed: dict[str, Any] = {
        "processes": [Process(**each) for each in printed["processes"]],
        "pods": {address: PodNetwork(**each) for address, each in printed["pods"].items()},
        "image_volumes": [ImageVolume(*each) for each in printed.get("image_volumes", ())],
        "replies": {
            attempt: Reply(*each) for attempt, each in zip(attempts, printed["replies"], strict=True)
        },
    }
    return HostFacts(host, **(printed | typed))


def inspect_all(
    topology: Topology,
    state: State,
    hosts: Sequence[Host],
    requests: Mapping[str, Request],
    chooser: Chooser = access_to,
) -> tuple[dict[str, HostFacts], dict[str, str]]:
    """Inspect hosts in parallel. Return the facts by host, and the error of each host that failed."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        jobs = {
            host.name: pool.submit(inspect, topology, state, host, requests.get(host.name), chooser)
            for host in hosts
        }
    facts, missed = {}, {}
    for name, job in jobs.items():
        try:
            facts[name] = job.result()
        except NotInspected as error:
            missed[name] = str(error)
    return facts, missed
