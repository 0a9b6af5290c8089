"""Stops the workers' pods gracefully before the hosts are stopped.

The kubelet is stopped first, because it would restart the containers. `kubelet.stopcontainers` does the rest.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access.control import Control, HostDown, Refused
from deploy.inventory import keys, volumes
from deploy.plan.state import State
from deploy.plan.units import CONTAINERD_SOCKET
from deploy.system import cgroups, namespaces
from deploy.topology import Host, Topology

PROGRAM = "kubelet.stopcontainers"
# A container such as `sleep` ignores SIGTERM and uses its whole grace period. A pod therefore gets only this
# many seconds if it has no volume to save data in, and has not asked for more than the default period.
WITHOUT_A_VOLUME = 5.0
USUAL_GRACE = 30.0  # the API's default
SLACK = 20.0  # seconds for the program to start, and for the runtime to kill the remaining containers
EXIT = 5.0  # seconds for the program to exit after its last report
QUIET = 1.0  # seconds to wait before printing a progress message
Program = subprocess.Popen[bytes]


def _outlives_down(volume: Object) -> bool:
    """Return True if a pod's volume, other than a claim, still has its files after the next `up`."""
    if (empty := volume.get("emptyDir")) is not None:
        return not empty.get("medium")
    return any(volume.get(kind) for kind in ("hostPath", "nfs", "iscsi", "csi"))


def seconds_for(pod: Object, limit: float | None) -> float:
    """Return the pod's grace period in seconds, capped by a limit. 0 means the pod stops with its host."""
    has_claims = bool(volumes.claims_of(pod))
    if o.is_finished(pod):
        return 0
    if pod["metadata"].get("namespace") == volumes.SYSTEM and not has_claims:
        return 0  # other pods may need cluster DNS and the pod network until they exit
    has_volume = has_claims or any(map(_outlives_down, o.spec(pod).get("volumes") or ()))
    own = max(float(o.spec(pod).get("terminationGracePeriodSeconds", USUAL_GRACE)), 1.0)
    if limit is None:
        limit = own if has_volume or own > USUAL_GRACE else WITHOUT_A_VOLUME
    return min(own, limit)


def stop_pods(
    workers: Sequence[Host],
    stored: Mapping[str, Object],
    limit: float | None,
    say: Callable[[str], None],
    *,
    start: Callable[[Host], Program | None],
    stop_kubelet: Callable[[Host], None] = lambda host: None,
) -> None:
    """Gracefully stop the pods in `stored` that run on these workers. Unresponsive workers are skipped.

    `start` starts PROGRAM on a host. If it does not also stop the kubelet, `stop_kubelet` must do so.
    """
    pods = [each for key, each in stored.items() if key.startswith(volumes.STORED_PODS)]
    started: list[tuple[Host, Program, list[Object]]] = []
    with contextlib.ExitStack() as stack:
        for host in workers:
            own = [pod for pod in pods if o.spec(pod).get("nodeName") == host.name]
            requests = [{"pod": pod, "grace": grace} for pod in own if (grace := seconds_for(pod, limit))]
            if requests and (program := start(host)):
                stack.enter_context(program)
                stack.callback(program.kill)
                started.append((host, program, requests))
        for host, program, requests in started:
            assert program.stdin is not None
            with contextlib.suppress(HostDown, Refused, OSError), program.stdin:
                stop_kubelet(host)
                program.stdin.write(json.dumps(requests).encode())
        waiting = {o.key(each["pod"]): each["grace"] for _, _, requests in started for each in requests}
        _wait([program for _, program, _ in started], waiting, say)


def start_on_local_host(topology: Topology, state: State, host: Host) -> Program | None:
    """Ask the host's kubelet to stop, and start PROGRAM there. The caller must be single-threaded."""
    control = Control(host.name, state.socket(host.name))
    lines = keys.command_lines(topology, state, host, "kubelet")
    endpoints = (each for line in lines for each in keys.flag_values(line, "container-runtime-endpoint"))
    command = [sys.executable, "-m", PROGRAM, next(endpoints, CONTAINERD_SOCKET)]
    # The embedded runtime cannot run hooks from outside the host's cgroup.
    join = partial(cgroups.join, cgroups.find(), state.host_cgroup(host.name))
    with (
        contextlib.suppress(HostDown, Refused, OSError, subprocess.SubprocessError),
        state.log(host.name, "kubelet").open("ab") as log,
    ):
        control.call("stop", unit="kubelet")
        return subprocess.Popen(
            namespaces.inside(control.pid(), command),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            preexec_fn=join if namespaces.has_own_cgroups(control.pid()) else None,
        )
    return None


def _wait(programs: Sequence[Program], waiting: dict[str, float], say: Callable[[str], None]) -> None:
    """Wait until the container-stopping programs have reported on all pods and have exited.

    `waiting` maps each pod to its grace period. A program that is killed together with its nsenter becomes a
    zombie child of the machine's pid 1. If that process does not reap orphans, as in many containers, the
    program's host can never exit.
    """
    began = time.monotonic()
    deadline = began + max(waiting.values(), default=0) + SLACK
    outputs = {program.stdout.fileno(): b"" for program in programs if program.stdout}
    has_spoken = False
    while outputs and time.monotonic() < deadline:
        for descriptor in select.select(list(outputs), [], [], QUIET / 4)[0]:
            if not (more := os.read(descriptor, 1 << 16)):
                del outputs[descriptor]
                continue
            *lines, outputs[descriptor] = (outputs[descriptor] + more).split(b"\n")
            for line in lines:
                _report(line.decode(), waiting, say)
        if not waiting:
            deadline = min(deadline, time.monotonic() + EXIT)
        elif not has_spoken and time.monotonic() > began + QUIET:
            has_spoken = True
            say(
                f"waiting up to {max(waiting.values()):g} s for pods to stop: {volumes.format_names(waiting)}"
            )
    if waiting:
        say(f"warning: {volumes.format_names(waiting)} could not be stopped gracefully")


def _report(line: str, waiting: dict[str, float], say: Callable[[str], None]) -> None:
    result, _, pod = line.partition(" ")
    if result == "failed" or pod not in waiting:
        return
    seconds = waiting.pop(pod)
    if result == "killed":
        say(f"{pod} did not stop in {seconds:g} s, and was killed")
