"""Finds daemons that are running but unhealthy, using their health endpoints, leases and logs."""

from __future__ import annotations

import contextlib
import http
import json
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.leases import Leadership
from componentbase.log import one_line
from deploy.access import probes
from deploy.access.host import HOST_ERRORS, ClusterHost
from deploy.advice import hardway
from deploy.bringup.finding import Finding, Topic, not_checked
from deploy.hostkinds import Chooser
from deploy.hosts import staticpods
from deploy.machines import scripts
from deploy.plan.state import State
from deploy.system import polling
from deploy.systemd import OUR_NAMES
from deploy.topology import ROUTER, Topology
from hardway.probes import health, placement, tracebacks
from hardway.probes.daemons import real_name
from hardway.probes.placement import Instance
from hardway.probes.units import AT_ONCE, HostUnits, Process, planned_arguments, process_of, works

TIMEOUT = 5.0
SELF_CHECK_TIMEOUT = 120.0  # long, because a machine checks its units sequentially
ELECTED = ("controllers", "scheduler")
_WITH_OWN_SECTION = ("etcdlite", "apiserver")


def unhealthy(topology: Topology, state: State, hosts: Sequence[HostUnits]) -> list[Finding]:
    """Return a finding for each daemon on a local host whose health check fails or cannot be made.

    The endpoints are queried in parallel, because each hanging endpoint takes the full timeout.
    """

    def ask(access: ClusterHost, instance: Instance) -> Finding | None:
        name = OUR_NAMES.get(instance.name, instance.name)
        if name not in health.CHECKS or name in _WITH_OWN_SECTION:
            return None
        argv = planned_arguments(access, instance.name)
        if instance.is_static_pod:
            from deploy.bringup.plan import Plan  # slow to import, and most clusters have no static pods

            with contextlib.suppress(*HOST_ERRORS, ValueError, OSError):  # fall back to the default port
                argv = placement.describe(Plan(topology, state), instance).argv
        return health_finding(access, instance, health.check_of(name, argv))

    with ThreadPoolExecutor(AT_ONCE) as pool:
        jobs = [pool.submit(ask, seen.access, each) for seen in hosts for each in _running(topology, seen)]
    return [result for job in jobs if (result := job.result())]


def _running(topology: Topology, seen: HostUnits) -> Iterator[Instance]:
    if seen.host.name == ROUTER or seen.error:
        return
    yield from (Instance(seen.host, name) for name, unit in seen.units.items() if works(unit))
    # Otherwise the host's units already include its static pods.
    if all(unit.supervised for unit in seen.units.values()):
        names = staticpods.names(topology, seen.host)
        yield from (Instance(seen.host, name, is_static_pod=True) for name in names)


def health_finding(access: ClusterHost, instance: Instance, check: health.Check) -> Finding | None:
    """Query a daemon's health endpoint, unless its flags switch the endpoint off."""
    if not check.port:
        return None
    context = health.unverified_context() if check.has_tls else None
    connect = partial(access.dial, check.port, TIMEOUT, check.address)
    for _ in polling.attempts(TIMEOUT, 0.2):  # a daemon that has just started opens its port a moment later
        reply = probes.ask(connect, check.address, check.path, context)
        if not isinstance(reply.error, ConnectionRefusedError):
            break
    if isinstance(reply.error, TimeoutError):
        problem = f"{check.path} does not respond within {TIMEOUT:g} s"
    elif reply.code >= http.HTTPStatus.INTERNAL_SERVER_ERROR:  # a daemon may reject anonymous requests
        problem = one_line(f"{check.path} returned {reply.code}: {reply.failed_checks}")
    elif reply.error and instance.name != "kubelet":  # the API server also queries each kubelet
        text = f"{instance}: {check.path} on port {check.port} could not be queried: {reply.problem}"
        return not_checked("", text, _logs(instance))
    else:
        return None
    return Finding(Topic.HEALTH, "", f"{instance}: {problem}", _logs(instance))


def self_check(seen: HostUnits) -> Mapping[str, str] | Exception:
    """Run the health checks on the remote machine, because its ssh server may forbid port forwarding.

    Returns each unit's problem (empty for a healthy unit), or the exception if the checks could not run.
    """
    if not seen.units:
        return {}
    try:
        source = scripts.inlined(scripts.INSTALL).decode()
        done = seen.access.run(["python3", "-", "status"], source, SELF_CHECK_TIMEOUT)
        if done.returncode != 0:
            return OSError(done.stderr.strip().rpartition("\n")[2] or f"exit code {done.returncode}")
        return {unit["name"]: unit["lacking"] for unit in json.loads(done.stdout)}
    except subprocess.TimeoutExpired:
        return TimeoutError(f"no response within {SELF_CHECK_TIMEOUT:g} s")
    except (*HOST_ERRORS, ValueError) as error:
        return error


def leaderless(
    leaders: Mapping[str, Leadership], hosts: Sequence[HostUnits], pods: Sequence[Pod], now: float
) -> Iterator[Finding]:
    """Yield a finding for each running daemon that should be the leader by now, but whose lease is stale."""
    for seen in hosts:
        for daemon in map(real_name, ELECTED):
            leadership = leaders.get(daemon)
            if leadership is None or not leadership.is_overdue():
                continue
            name, process = _candidate(seen, daemon, pods, now)
            if process and leadership.is_overdue(process.seconds) and _elects(process.argv):
                host, silence = seen.host.name, leadership.silence
                detail = f"{host}: {daemon} runs, but nobody has renewed its lease for {silence:.0f} s"
                yield Finding(Topic.HEALTH, "", detail, hardway("logs", host, name))


def _elects(argv: Sequence[str]) -> bool:
    return "--leader-elect=false" not in argv


def _candidate(seen: HostUnits, daemon: str, pods: Sequence[Pod], now: float) -> tuple[str, Process | None]:
    """Find a daemon on a host, as a unit or a static pod. Return its name on that host, and its process."""
    name = daemon if daemon in seen.units else OUR_NAMES[daemon]
    unit = seen.units.get(name)
    if seen.error or (unit and not works(unit)):
        return name, None
    if unit and unit.pid:
        return name, process_of(seen.access, unit)
    for pod in pods:
        if o.key(pod) == f"kube-system/{daemon}-{seen.host.name}":
            container, statuses = pod["spec"]["containers"][0], o.status(pod).get("containerStatuses")
            if started := statuses and o.dig(statuses[0], "state", "running", "startedAt"):
                argv = [*container.get("command", ()), *container.get("args", ())]
                return name, Process(now - o.parse_time(started), argv)
    return name, None


def exceptions(topology: Topology, state: State, chooser: Chooser) -> Iterator[Finding]:
    """Yield a warning for each daemon that has logged a traceback."""
    for instance, records in tracebacks.of_cluster(topology, state, chooser=chooser):
        last = records[-1]
        age = max(time.time() - last.time, 0)
        detail = one_line(f"{instance}, {age:.0f} s ago: {last.traceback[-1][:160]} (at {last.place})")
        yield Finding("traceback", "", detail, _logs(instance), fatal=False)


def _logs(instance: Instance) -> str:
    return hardway("logs", instance.host.name, instance.name)
