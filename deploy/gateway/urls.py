"""Finds the URLs at which the machine can reach Services, for `hardway open` and `hardway status`."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from deploy import ExpectedError
from deploy.access.api import Api, APIError, Unreachable
from deploy.advice import hardway, kubectl
from deploy.gateway import ports
from deploy.gateway.plan import REGISTRY_REPORT, REPORT
from deploy.gateway.services import HOST_PORT, ON_LOCALHOST, Row
from deploy.plan.state import State
from deploy.system import polling
from deploy.topology import ROUTER

WAIT_TIMEOUT = 15.0  # seconds to wait for a new Service
POLL = 0.2
SERVICE_KINDS = ("svc", "service", "services")


class NotReachable(ExpectedError):
    """A Service cannot be reached from the machine. The message gives the reason and a fix."""


def _reported(state: State, path: str) -> Any:
    """Read a JSON report that the gateway writes. Returns None if it is missing or invalid."""
    try:
        return json.loads((state.host(ROUTER) / "var-lib" / path.rpartition("/")[2]).read_bytes())
    except OSError, ValueError:
        return None


def reachable(state: State) -> list[Row]:
    """Return the port forwards that the gateway reports, or an empty list if there is no gateway."""
    return _reported(state, REPORT) or []


def has_report(state: State) -> bool:
    """Return True once the gateway has reported its port forwards, even if there are none."""
    return _reported(state, REPORT) is not None


def registry_problem(state: State, name: str) -> str | None:
    """Return the local registry's problem, "" if it works, or None if the gateway has not reported on it."""
    report = _reported(state, REGISTRY_REPORT) or {}
    return str(report["problem"]) if report.get("name") == name else None


def host_ports_problem(state: State) -> str | None:
    """Return None once the gateway has tried to open the topology's `hostPorts`. See also `conflicts`."""
    is_reported = any(row["kind"] == HOST_PORT for row in reachable(state))
    return None if is_reported else "the gateway has not opened them yet"


def table_rows(state: State) -> list[tuple[str, ...]]:
    """Return one table row per port forward: Service, type, URL and any problem."""
    return [
        (
            row["service"],
            row["kind"],
            "-" if row["problem"] else row["url"],
            row.get("conflict")
            or row["problem"]
            or ("" if row["pods"] or row["kind"] == HOST_PORT else "no pod is ready"),
        )
        for row in reachable(state)
    ]


def conflicts(state: State) -> Iterator[tuple[str, bool]]:
    """Yield a description of each port conflict, and whether the port is closed because of it."""
    for row in reachable(state):
        if conflict := row.get("conflict"):
            instead = "" if row["problem"] else f", so it is open at {row['url']} instead"
            is_fatal = bool(row["problem"]) and row["kind"] != ON_LOCALHOST  # that is only a second address
            yield f"{row['kind']} {row['service']}: {conflict}{instead}", is_fatal


def parse_service(text: str) -> str:
    """Parse `[svc/][namespace/]name` into namespace/name. Raises ValueError."""
    parts = text.split("/")
    if len(parts) > 1 and parts[0] in SERVICE_KINDS:
        parts = parts[1:]
    if not 1 <= len(parts) <= 2 or not all(parts):
        raise ValueError(f"{text!r} is not [svc/][namespace/]name")
    return "/".join(parts if len(parts) == 2 else ["default", *parts])


def choose(rows: list[Row], service: str) -> Row | None:
    """Pick a Service's best port forward, preferring working ones, load balancers, and ports 80 and 443."""
    mine = [row for row in rows if row["service"] == service]
    first = {80: 0, 443: 1}
    mine.sort(
        key=lambda row: (bool(row["problem"]), row["kind"] != "LoadBalancer", first.get(row["port"], 2))
    )
    return mine[0] if mine else None


def find(state: State, service: str, why_not: Callable[[], str]) -> Row:
    """Wait until a Service has a working port forward, and return it. Raises NotReachable on timeout."""
    for _ in polling.attempts(WAIT_TIMEOUT, POLL):
        row = choose(reachable(state), service)
        if row is not None and ports.is_lost(address := row["socket"][1]):
            raise NotReachable(f"service {service}: {ports.lost(address)}. {ports.NEW_ADDRESS}")
        if row is not None and not row["problem"] and row["pods"] and ports.has_listener(*row["socket"]):
            return row
    if row is None:
        raise NotReachable(f"service {service} is not reachable from this machine: {why_not()}")
    raise NotReachable(f"service {service}, {row['url']}: {row['problem'] or 'no pod behind it is ready'}")


def show(url: str) -> bool:
    """Open the URL in a browser if there is a desktop session. Returns True if a browser was launched."""
    opener = shutil.which("xdg-open")
    if opener is None or not (os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY")):
        return False
    quiet = subprocess.DEVNULL
    subprocess.Popen([opener, url], stdin=quiet, stdout=quiet, stderr=quiet, start_new_session=True)
    return True


def why_not_open(admin: Path, service: str, publishes_node_ports: bool = True) -> str:
    """Explain why a Service has no URL on this machine. `admin` is the administrator's kubeconfig."""
    namespace, _, name = service.partition("/")
    api = Api.from_kubeconfig(admin)
    try:
        kind = api.get(f"/api/v1/namespaces/{namespace}/services/{name}")["spec"].get("type")
    except (Unreachable, APIError) as error:
        return str(error)
    if not publishes_node_ports:
        forward = kubectl("-n", namespace, "port-forward", f"service/{name}", "PORT")
        return f"this cluster does not publish node ports. To reach it, run: {forward}"
    if kind in ("LoadBalancer", "NodePort"):
        return f"it has no address yet; `{hardway('logs router gateway')}` may say why"
    patch = kubectl("-n", namespace, "patch", "service", name, "-p", '{"spec": {"type": "LoadBalancer"}}')
    return f"its type is {kind}, which is only reachable inside the cluster. To expose it, run: {patch}"
