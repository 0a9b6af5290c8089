"""Simulates the servers behind the application's admission webhooks.

The API server calls this stand-in according to each webhook's own rules, selectors and failure policy. It
admits every object unchanged, but only while the webhook's Service could serve a request.
"""

from __future__ import annotations

import base64
import contextlib
from http import HTTPStatus
from typing import NamedTuple, cast

from starlette import requests
from starlette.responses import JSONResponse, Response
from starlette.types import Receive, Scope, Send

from apimachinery import objects as o
from apimachinery.api import Service
from apimachinery.objects import Object
from componentbase import tlsutil
from componentbase.http import server
from hardway.application.run.traffic import Request
from hardway.application.simulated.requests import SimulatedSender
from hardway.chaos.checks.observed import Observed, Remark, Requests
from hardway.chaos.objects import helm, pods
from hardway.chaos.running.maintenance import workloads
from hardway.simulation.cluster import SimulatedCluster
from hardway.simulation.machine.processes import USER
from hardway.why.chain import Ref
from pki import selfsigned

PORT = 8443


class _Webhook(NamedTuple):
    name: str
    service: Ref
    port: int
    fails_closed: bool


class Webhooks:
    """A stand-in server for the application's admission webhooks. `planned` are the application's objects."""

    def __init__(self, cluster: SimulatedCluster, observed: Observed, planned: set[Ref]) -> None:
        self._cluster = cluster
        self._observed = observed
        self._planned = planned
        self._sender = SimulatedSender(cluster, observed)
        self._chain, self._key = selfsigned.serving_pair(USER)
        self._by_path: dict[str, _Webhook] = {}

    def redirect(self, obj: Object) -> Object:
        """Point the webhooks in a webhook configuration at this stand-in server.

        Other kinds of objects are returned unchanged.
        """
        if workloads.is_a(obj, *helm.WEBHOOKS):
            obj["webhooks"] = [
                each for each in pods.items(obj, "webhooks") if self._redirect(Ref.to(obj), each)
            ]
        return obj

    def _redirect(self, configuration: Ref, webhook: Object) -> bool:
        name = webhook.get("name") or ""
        wanted = o.dig(webhook, "clientConfig", "service") or {}
        service = Ref("v1", "Service", wanted.get("namespace", ""), wanted.get("name", ""))
        if service not in self._planned:
            text = f"The webhook {name} was skipped, because its Service is not part of the application."
            self._observed.unjudged.append(Remark(configuration, text, "left-out"))
            return False
        path = f"/{len(self._by_path)}"
        fails_closed = webhook.get("failurePolicy") != "Ignore"
        self._by_path[path] = _Webhook(name, service, wanted.get("port") or 443, fails_closed)
        bundle = base64.b64encode(self._chain).decode()
        webhook["clientConfig"] = {"url": f"https://{USER}:{PORT}{path}", "caBundle": bundle}
        return True

    async def run(self) -> None:
        context = tlsutil.server_context(self._chain, self._key)
        await server.serve(self._serve, host="0.0.0.0", port=PORT, ssl_context=context)

    async def _serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        with contextlib.suppress(requests.ClientDisconnect):
            review = await requests.Request(scope, receive).json()
            await self._respond(self._by_path[scope["path"]], review)(scope, receive, send)

    def _respond(self, webhook: _Webhook, review: Object) -> Response:
        request = review["request"]
        service = self._observed.objects.get(webhook.service, {})
        is_new_pod = (request["operation"], request["kind"]["kind"]) == ("CREATE", "Pod")
        if webhook.fails_closed and is_new_pod and workloads.selects(service, request["object"]):
            self._observed.self_admitting.add(webhook.name)
        if not self._is_served(service, webhook.port):
            return Response(f"no pod behind {webhook.service} is serving", HTTPStatus.SERVICE_UNAVAILABLE)
        response = {"uid": request["uid"], "allowed": True}
        return JSONResponse(
            {"apiVersion": review["apiVersion"], "kind": review["kind"], "response": response}
        )

    def _is_served(self, service: Object, port: int) -> bool:
        """Return True if the webhook's Service would serve a request.

        Controller hosts run no kube-proxy, so the request is traced through a worker's rules.
        """
        workers = [host for host in self._cluster.hosts("worker") if self._cluster.proxy_rules(host)]
        if not workers or o.spec(service).get("clusterIP") in (None, "None"):
            return False
        to = Requests(cast("Service", service), port, port)
        return self._sender.is_served(Request(workers[0], to.address, port), to)
