"""Stops the pods of a node whose kubelet is not running. `hardway down` and `clean` run it on each node.

    python -m kubelet.stoppods ENDPOINT ROOT_DIR

It first records the running containers as interrupted, so that the next kubelet starts them again. Then each
pod gets what its deletion would give it: preStop hooks, its stop signal, and its sidecars last. Its API
object and its sandbox stay as they are. The caller decides on the order of the pods, in lines of JSON:

    output, once    {"pods": [{"uid", "namespace", "name", "grace", "is_static"}, ...]}
    input           {"pods": [{"uid", "grace", "object", "must_exit"}, ...]}
    output          {"uid", "problem"} for each of these pods; the problem is "" if it has stopped by itself

A container on which the stop signal would have no effect is not waited for. It is left to end with its host,
which is quicker than a kill, unless it has sidecars or the caller says that it `must_exit`. The same applies,
after its signal, to a container whose pod has the annotation `WAIT` with the value "false".
"""

import asyncio
import contextlib
import json
import os
import signal
import sys
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.podresources import containers_of, is_sidecar
from componentbase.clock import RealClock
from kubelet.base.directories import read_text
from kubelet.cri.interface import FirstProcess, Runtime, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.linux import signals
from kubelet.pods import observed
from kubelet.pods.observed import ContainerView, PodView
from kubelet.pods.static import CONFIG_SOURCE
from kubelet.runtime.interrupted import Interrupted
from kubelet.runtime.logfiles import LogFiles
from kubelet.sync import prober
from kubelet.sync.stopping import MINIMUM_GRACE, Stopper

KILLED = 128 + signal.SIGKILL  # the exit code
WAIT = "hardway.dev/wait-at-cluster-stop"  # an annotation of a pod
CONTAINERD_TASKS = Path("/run/containerd/io.containerd.runtime.v2.task/k8s.io")


class InspectableRuntime(Runtime, Protocol):
    async def first_process(self, container_id: str) -> FirstProcess | None:
        """None if the container has exited, or if a sandboxed runtime hides its processes."""


class _PodStop(Stopper):
    """Stops one pod. `problems` gets what the user should know."""

    def __init__(self, runtime: InspectableRuntime, pod: Pod, *, must_exit: bool) -> None:
        super().__init__(runtime, self, RealClock(), LogFiles(""), prober.act)
        self._inspectable, self._pod = runtime, pod
        self._must_exit = must_exit or any(map(is_sidecar, pod["spec"].get("initContainers") or ()))
        self._seconds_after_hook: dict[str, float] = {}
        self.signalled: list[ContainerView] = []
        self.problems: list[str] = []

    def event(self, obj: Any, type: str, reason: str, message: str) -> None:
        """Take the events of `Stopper`. Sending them would need the kubelet's credentials."""
        if type == "Warning":
            self.problems.append("had a preStop hook that failed")

    async def run(self, containers: Sequence[ContainerView], grace: float) -> None:
        """Raises RuntimeFailure."""
        pod_ip = ""
        for container in containers:
            hook = json.loads(container.annotations.get(observed.PRE_STOP, "{}"))
            if hook and "sleep" not in hook:
                self._seconds_after_hook[container.id] = await self._time_for_hook_effect(container, grace)
                pod_ip = pod_ip or await self._address(container.sandbox_id)
        await self.kill_pod(self._pod, PodView(o.uid(self._pod), containers=tuple(containers)), grace, pod_ip)

    async def _address(self, sandbox_id: str) -> str:
        own = (await self._runtime.sandbox_status(sandbox_id)).status.network.ip
        return own or o.status(self._pod).get("podIP") or "127.0.0.1"  # the last two are for `hostNetwork`

    async def _first_process(self, container: ContainerView) -> FirstProcess | None:
        first = await self._inspectable.first_process(container.id)
        # Only the real kubelet can honour this field, so it is unknown which of the signals applies.
        specs = (each for each in containers_of(self._pod["spec"]) if each["name"] == container.name)
        if first and any(o.dig(spec, "lifecycle", "stopSignal") for spec in specs):
            return FirstProcess(first.pid, None)
        return first

    async def _time_for_hook_effect(self, container: ContainerView, grace: float) -> float:
        """Return the seconds that a container gets after its hook, even if its stop signal has no effect.

        A hook often signals the real program, because the first process is a shell that would not pass it on.
        """
        first = await self._first_process(container)
        if first is None or await asyncio.to_thread(signals.is_handled_in_container, *first):
            return max(grace, MINIMUM_GRACE)
        return MINIMUM_GRACE

    async def send_signals(self, container: ContainerView, seconds: float) -> None:
        if await asyncio.to_thread(_drops_every_signal, container.id):
            has_effect = False
        elif (first := await self._first_process(container)) is None:
            has_effect = True
        elif not self._must_exit and o.annotations_of(self._pod).get(WAIT) == "false":
            with contextlib.suppress(OSError):  # CRI has no call that sends a signal without waiting
                os.kill(first.pid, first.stop_signal or signal.SIGTERM)
            return
        else:
            has_effect = await asyncio.to_thread(signals.has_effect, *first)
        wait = seconds if has_effect else min(seconds, self._seconds_after_hook.get(container.id, 0))
        if not wait and not self._must_exit:
            return
        await self._runtime.stop_container(container.id, wait)
        self.signalled.append(container)
        if wait == seconds and (await self._runtime.container_status(container.id)).exit_code == KILLED:
            self.problems.append("did not stop in its grace period, and was killed")


def _drops_every_signal(container_id: str) -> bool:
    """Recognize a program such as `sleep` from containerd's files, which saves two slow calls. Blocking."""
    pid = read_text(CONTAINERD_TASKS / container_id / "init.pid")
    return pid.isdecimal() and not signals.has_effect(int(pid), None)


class Node:
    """The pods that were running on this node when the stop began."""

    def __init__(self, runtime: InspectableRuntime, root: Path) -> None:
        self._runtime, self._root = runtime, root
        self._running: dict[str, list[ContainerView]] = defaultdict(list)
        self._is_recorded = False

    async def begin(self) -> list[dict[str, Any]]:
        """Record what is running, and describe the pods. Raises RuntimeFailure."""
        sandboxes, containers = await self._runtime.list_sandboxes(), await self._runtime.list_containers()
        ready = [each for each in sandboxes if each.state == pb.SANDBOX_READY]
        living = [each for each in containers if each.state != pb.CONTAINER_EXITED]
        ids, existing = [each.id for each in ready + living], {each.id for each in sandboxes + containers}
        try:
            await asyncio.to_thread(Interrupted(self._root).add, ids, existing)
            self._is_recorded = True
        except OSError as error:
            print(f"interrupted containers are not recorded: {error}", file=sys.stderr)
        static = {each.id for each in sandboxes if each.annotations.get(CONFIG_SOURCE, "api") != "api"}
        pods = {}
        for each in living:
            if each.state == pb.CONTAINER_RUNNING and (uid := each.labels.get(observed.POD_UID)):
                self._running[uid].append(_view(each))
                pods[uid] = {
                    "uid": uid,
                    "namespace": each.labels.get(observed.POD_NAMESPACE, ""),
                    "name": each.labels.get(observed.POD_NAME, ""),
                    "grace": int(each.annotations.get(observed.POD_GRACE, 30)),
                    "is_static": each.pod_sandbox_id in static,
                }
        return list(pods.values())

    async def stop_pod(self, request: Mapping[str, Any]) -> str:
        """Stop one pod, and return its problem, or ""."""
        pod: Pod = request["object"]
        stop = _PodStop(self._runtime, pod, must_exit=request["must_exit"])
        try:
            await stop.run(self._running[request["uid"]], request["grace"])
            for container in stop.signalled if pod["spec"].get("restartPolicy") != "Always" else ():
                await self._hide_success(container)
        except RuntimeFailure as error:
            return f"could not be stopped gracefully: {error}"
        return "; ".join(dict.fromkeys(stop.problems))

    async def _hide_success(self, container: ContainerView) -> None:
        """Remove a container that has exited with 0, if the next kubelet will not find it in the record.

        The real kubelet does not read the record, but it does not take a missing container for a success.
        """
        if self._is_recorded and observed.IMAGE in container.annotations:  # only our kubelet sets that
            return
        if (await self._runtime.container_status(container.id)).exit_code == 0:
            await self._runtime.remove_container(container.id)


def _view(listed: pb.Container) -> ContainerView:
    name, annotations = listed.labels.get(observed.CONTAINER_NAME, ""), dict(listed.annotations)
    attempt = listed.metadata.attempt
    return ContainerView(
        listed.id, name, listed.pod_sandbox_id, attempt, observed.RUNNING, annotations=annotations
    )


def _report(**fields: object) -> None:
    print(json.dumps(fields), flush=True)


async def _serve(node: Node) -> None:
    async def stop(request: Mapping[str, Any]) -> None:
        _report(uid=request["uid"], problem=await node.stop_pod(request))

    _report(pods=await node.begin())
    while line := await asyncio.to_thread(sys.stdin.readline):
        await asyncio.gather(*map(stop, json.loads(line)["pods"]))


def _runtime(endpoint: str) -> InspectableRuntime:
    """Each runtime takes long to import."""
    if endpoint.startswith("embedded:"):
        from kubelet.embedded.endpoint import parse_endpoint
        from kubelet.embedded.runtime import EmbeddedRuntime

        return EmbeddedRuntime(*parse_endpoint(endpoint))
    from kubelet.cri.client import CriRuntime

    return CriRuntime(endpoint)


def main(argv: Sequence[str]) -> int:
    endpoint, root = argv
    try:
        asyncio.run(_serve(Node(_runtime(endpoint), Path(root))))
    except RuntimeFailure as error:
        _report(error=str(error))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
