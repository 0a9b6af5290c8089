"""Stops the containers of a node whose kubelet is not running. `hardway down` runs it on each worker.

    python -m kubelet.stopcontainers ENDPOINT < pods.json

The input lists `{"pod": ..., "grace": seconds}`. Each pod gets what its deletion would give it: preStop
hooks, its stop signal, and its sidecars last. But its object stays as it is, so the next kubelet starts it
again. A graceful node shutdown would mark it as failed, and a pod without a controller would be gone.

It prints `stopped NAMESPACE/NAME`, `killed NAMESPACE/NAME` or `failed NAMESPACE/NAME` for each pod.
"""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery import objects as o
from apimachinery.api import Pod
from componentbase.clock import RealClock
from kubelet.cri.interface import Runtime, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods import observed
from kubelet.pods.observed import PodView
from kubelet.runtime.logfiles import LogFiles
from kubelet.sync import prober
from kubelet.sync.prober import Outcome
from kubelet.sync.stopping import Stopper

KILLED = 128 + signal.SIGKILL  # the exit code


class _NoEvents:
    """Events would need the kubelet's credentials."""

    def event(self, obj: Any, type: str, reason: str, message: str) -> None:
        pass


async def _run_hook(
    runtime: Runtime,
    container: Mapping[str, Any],
    container_id: str,
    pod_ip: str,
    action: Mapping[str, Any],
    timeout: float,
) -> Outcome:
    """A pod sleeps so that clients turn to other replicas. Now those stop too."""
    if "sleep" in action:
        return Outcome(True)
    return await prober.act(runtime, container, container_id, pod_ip, action, timeout)


async def stop_pod(runtime: Runtime, pod: Pod, grace: float, containers: Sequence[pb.Container]) -> str:
    """Stop those of the containers that are the pod's. Returns the word for the result."""
    own = [each for each in containers if each.labels.get(observed.POD_UID) == o.uid(pod)]
    stopper = Stopper(runtime, _NoEvents(), RealClock(), LogFiles(""), _run_hook)
    try:
        views = [observed.container_view(c.pod_sandbox_id, await runtime.container_status(c.id)) for c in own]
        # The view has no sandboxes, so they stay. They end with the host, which is quicker.
        view = PodView(o.uid(pod), containers=tuple(views))
        await stopper.kill_pod(pod, view, grace, o.status(pod).get("podIP", ""))
        codes = [(await runtime.container_status(each.id)).exit_code for each in own]
    except RuntimeFailure:
        return "failed"
    return "killed" if KILLED in codes else "stopped"


async def stop_all(runtime: Runtime, requests: Sequence[Mapping[str, Any]]) -> None:
    """Stop all pods at once. Raises RuntimeFailure."""
    running = [each for each in await runtime.list_containers() if each.state == pb.CONTAINER_RUNNING]

    async def stop(pod: Pod, grace: float) -> None:
        print(await stop_pod(runtime, pod, grace, running), o.key(pod), flush=True)

    await asyncio.gather(*(stop(each["pod"], each["grace"]) for each in requests))


def main(endpoint: str) -> None:
    # The imports come before the input: the caller stops the kubelet meanwhile.
    runtime: Runtime
    if endpoint.startswith("embedded:"):
        from kubelet.embedded.endpoint import parse_endpoint
        from kubelet.embedded.runtime import EmbeddedRuntime

        requests = json.load(sys.stdin)
        runtime = EmbeddedRuntime(*parse_endpoint(endpoint))
    else:
        from kubelet.cri.client import CriRuntime

        requests = json.load(sys.stdin)
        runtime = CriRuntime(endpoint)
    asyncio.run(stop_all(runtime, requests))


if __name__ == "__main__":
    main(sys.argv[1])
