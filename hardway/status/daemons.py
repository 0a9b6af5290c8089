"""Finds the daemons that run and do not work: by their health endpoints, leases and logs."""

from __future__ import annotations

import contextlib
import http.client
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from apimachinery import objects as o
from componentbase.log import one_line
from deploy.access import probes
from deploy.access.api import Api
from deploy.access.control import Control, HostDown, Refused
from deploy.bringup.checkresult import CheckResult
from deploy.bringup.plan import Plan
from deploy.plan.state import State
from deploy.topology import Topology
from hardway.develop import daemons, health, tracebacks
from hardway.develop.daemons import Instance
from hardway.probes.daemons import OUR_NAMES, arguments, real_name

TIMEOUT = 5.0
ELECTED = ("controllers", "scheduler")
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
_WITH_OWN_SECTION = ("etcdlite", "apiserver")


def unhealthy(topology: Topology, state: State, running: Iterable[Instance]) -> list[CheckResult]:
    """Ask all at once, since each one that hangs takes the whole timeout."""

    def ask(instance: Instance) -> CheckResult | None:
        name = OUR_NAMES.get(instance.name, instance.name)
        if name not in health.CHECKS or name in _WITH_OWN_SECTION:
            return None
        argv: Sequence[str] = ()
        with contextlib.suppress(HostDown, Refused, ValueError, OSError):  # then the usual port is tried
            argv = () if topology.is_bare else daemons.describe(Plan(topology, state), instance).argv
        control = Control(instance.host.name, state.socket(instance.host.name))
        problem = problem_of(control, health.check_of(name, argv))
        if problem is None:
            return None
        return CheckResult("health", False, f"{instance}: {problem}", _logs_command(instance))

    with ThreadPoolExecutor(16) as pool:
        return [result for result in pool.map(ask, running) if result is not None]


def problem_of(control: Control, check: health.Check) -> str | None:
    """What is wrong at a health endpoint, or None."""
    context = health.unverified_context() if check.has_tls else None
    try:
        with control.dial(check.port, TIMEOUT, check.address) as connection:
            code, body = probes.get(connection, check.address, check.path, context)
    except TimeoutError:
        return f"{check.path} does not respond within {TIMEOUT:g} s"
    except (HostDown, Refused, OSError, http.client.HTTPException):
        # A configuration file may move the port or close it. That of a daemon that hangs stays open.
        return None
    if code < http.HTTPStatus.INTERNAL_SERVER_ERROR:  # it may refuse anonymous requests
        return None
    failed = [line for line in body.decode(errors="replace").splitlines() if not line.startswith("[+]")]
    return one_line(f"{check.path} responds {code}: {' '.join(failed)[:160]}")


def leaderless(state: State, api: Api, units: Sequence[Sequence[str]]) -> Iterator[CheckResult]:
    """Find the daemons that have run long enough to take their lease, and have not. Raises as `api` does."""
    leases = {o.name(each): each for each in api.get(LEASES)["items"]}
    for host, _, unit, unit_state, age, *_ in units:
        lease = leases.get(real_name(unit))
        if unit not in ELECTED or unit_state != "running" or lease is None or not age.endswith("s"):
            continue
        # A new process first waits for the lease's whole duration.
        patience = 2 * max(o.spec(lease).get("leaseDurationSeconds", 0), TIMEOUT)
        silence = api.date - o.parse_time(o.spec(lease).get("renewTime"))
        if min(float(age[:-1]), silence) > patience and "--leader-elect=false" not in arguments(
            state, host, unit
        ):
            detail = f"{host}: {real_name(unit)} runs, but nobody has renewed its lease for {silence:.0f} s"
            yield CheckResult("health", False, detail, f"hardway logs {host} {unit}")


def exceptions(topology: Topology, state: State) -> Iterator[CheckResult]:
    """A warning for each daemon that has logged a traceback."""
    for instance, records in tracebacks.of_cluster(topology, state):
        last = records[-1]
        age = max(time.time() - last.time, 0)
        detail = one_line(f"{instance}, {age:.0f} s ago: {last.traceback[-1][:160]} (at {last.place})")
        yield CheckResult("traceback", False, detail, _logs_command(instance), fatal=False)


def _logs_command(instance: Instance) -> str:
    return f"hardway logs {instance.host.name} {instance.name}"
