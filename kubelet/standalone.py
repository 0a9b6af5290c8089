"""The kubelet without `--kubeconfig`: it runs only static pods, and talks to no API server.

It is the agent of `agent.py` with the manifests as its only source of pods. So a pod that an API server
once gave to this node is an orphan now, and is removed. Statuses stay in memory, where `/pods` shows them.

Upstream: the branches for `kubeClient == nil` in kubelet.go.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import cast

from apimachinery import objects as o
from apimachinery.api import Node
from componentbase.tasks import forever
from kubeclient.http1.message import NotSent, Request, Response
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from kubelet.agent import Kubelet
from kubelet.node.agent import NodeAgent
from kubelet.node.status import node_object

log = logging.getLogger(__name__)


class _NoServer:
    """A transport that opens no connection. A part that needs the API fails with this reason."""

    async def send(self, request: Request) -> Response:
        raise NotSent("the kubelet runs in standalone mode: without --kubeconfig it has no API server")

    async def aclose(self) -> None:
        return


def client_without_server() -> RestClient:
    return RestClient(Target("http://standalone"), transport=_NoServer())


class UnregisteredNode(NodeAgent):
    """A Node that exists only in this process. Admission compares a pod's node selector with its labels."""

    _problem = ""

    @property
    def object(self) -> Node:
        return cast(Node, node_object(self._spec, self._machine))

    async def run(self) -> None:
        await forever("node status", self.report, self._update_every, clock=self._clock)

    async def refresh(self) -> None:
        return

    async def report(self) -> None:
        """Nobody can read a Node's conditions, so the log tells why pods cannot start."""
        ready = o.find_condition((await self._status())["conditions"], "Ready")
        assert ready is not None
        problem = "" if self.ready else ready["message"]
        if problem:
            log.info("Node became not ready", extra={"node": self._spec.name, "err": problem})
        elif self._problem:
            log.info("Node became ready", extra={"node": self._spec.name})
        self._problem = problem


class StandaloneKubelet(Kubelet):
    """Leaves out the loops that read or write the API."""

    is_standalone = True
    node_agent_type = UnregisteredNode

    def _api_loops(self) -> dict[str, Callable[[], Awaitable[None]]]:
        return {}

    async def _follow_api(self) -> None:
        config = self.settings.config
        source = config.static_pod_path or (config.static_pod_url and "its staticPodURL")
        if source:
            log.info("Kubelet is running in standalone mode, with the static pods of %s", source)
        else:
            log.warning(
                "Kubelet is running in standalone mode, and has no source of pods. Give it "
                "--pod-manifest-path for static pods, or --kubeconfig for those of an API server"
            )

    def all_pods_are_known(self) -> bool:
        return self.manifests.scanned
