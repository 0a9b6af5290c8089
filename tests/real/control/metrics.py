"""A fake adapter for the three metrics APIs, behind the aggregation layer."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import orjson

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import tlsutil
from componentbase.health import Receive, Scope, Send, respond
from componentbase.http.server import serve
from kubeclient.resources import GVR, SERVICES
from kubeclient.rest import RestClient
from tests.support.ports import free_port

APISERVICES = GVR("apiregistration.k8s.io", "v1", "apiservices", False, "APIService")
APIS = {
    "resource": ("metrics.k8s.io/v1beta1", "PodMetricsList"),
    "custom": ("custom.metrics.k8s.io/v1beta2", "MetricValueList"),
    "external": ("external.metrics.k8s.io/v1beta1", "ExternalMetricValueList"),
}
_responses: dict[str, Object] = {}


def publish(namespace: str, target: str, values: Object) -> None:
    """The target is the API, and the path and query after the namespace. Only that request is served."""
    api, _, rest = target.partition("/")
    version, kind = APIS[api]
    items = [_item(api, namespace, name, value) for name, value in values.items()]
    body = {"apiVersion": version, "kind": kind, "metadata": {}, "items": items}
    _responses[f"/apis/{version}/namespaces/{namespace}/{rest}"] = body


def _item(api: str, namespace: str, name: str, value: Any) -> Object:
    """A pod's resource usage is the CPU of its container `c`, or the usage of each container."""
    item, where = {"timestamp": o.format_time(time.time() + 60)}, {"name": name, "namespace": namespace}
    if api != "resource":
        return {**item, "describedObject": where, "metricName": name, "value": str(value)}
    usage = value if isinstance(value, dict) else {"c": {"cpu": value}}
    containers = [{"name": container, "usage": used} for container, used in usage.items()]
    return {**item, "metadata": where, "window": "15s", "containers": containers}


async def _app(scope: Scope, receive: Receive, send: Send) -> None:
    query = sorted(pair for pair in parse_qsl(scope["query_string"].decode()) if "Selector" in pair[0])
    path = scope["path"]
    body = _responses.get(f"{path}?{'&'.join(map('='.join, query))}".removesuffix("?"))
    for version, _ in APIS.values():
        if path == f"/apis/{version}":
            body = {"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": version}
            body["resources"] = [{"name": "pods", "namespaced": True, "kind": "Metric", "verbs": ["get"]}]
    missing = {"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": 404, "reason": "NotFound"}
    missing["message"] = "no such metric"
    await respond(send, 200 if body else 404, orjson.dumps(body or missing), "application/json")


async def run(client: RestClient, pki: Path, ready: asyncio.Event) -> None:
    """Serve and register the APIs, and set `ready` once all three are available."""
    port, context = free_port(), tlsutil.server_context(pki / "apiserver.pem", pki / "apiserver-key.pem")
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(serve(_app, host="127.0.0.1", port=port, ssl_context=context))
        spec: Object = {"type": "ExternalName", "externalName": "localhost"}
        await client.create(SERVICES, {"metadata": {"name": "metrics"}, "spec": spec}, "default")
        for api_version, _ in APIS.values():
            group, version = api_version.split("/")
            spec = {"group": group, "version": version, "groupPriorityMinimum": 100, "versionPriority": 100}
            spec["service"] = {"namespace": "default", "name": "metrics", "port": port}
            spec["insecureSkipTLSVerify"] = True
            await client.create(APISERVICES, {"metadata": {"name": f"{version}.{group}"}, "spec": spec})
        async with asyncio.timeout(120):
            for api_version, _ in APIS.values():
                while (await client.raw("GET", f"/apis/{api_version}")).status != 200:  # noqa: ASYNC110
                    await asyncio.sleep(0.1)
        ready.set()
