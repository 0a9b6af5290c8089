"""Reads metrics from the three aggregated APIs: metrics, custom.metrics and external.metrics.k8s.io."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from urllib.parse import quote

from apimachinery import errors, quantity, selectors
from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.schema.responses import MapOf, Schema
from componentbase.flags import parse_duration
from controllers.autoscaling.calculator import NoMetric, Samples
from controllers.discovery import fetch
from controllers.scaletargets import NoScale, ScaleTargets
from kubeclient import decoding
from kubeclient.rest import ConnectionFailed, RestClient

RESOURCE = "/apis/metrics.k8s.io/v1beta1"
CUSTOM = "custom.metrics.k8s.io"
EXTERNAL = "/apis/external.metrics.k8s.io/v1beta1"
TIMEOUT = 10.0  # seconds: an adapter that hangs must not take the workers from the other autoscalers
_NAMED: Schema = {"name": "string"}
_ITEMS: Mapping[str, Schema] = {
    "resource": {
        "metadata": _NAMED,
        "timestamp": "date-time",
        "window": "string",
        "containers": [{"name": "string", "usage": MapOf("quantity")}],
    },
    "custom": {"describedObject": _NAMED, "timestamp": "date-time", "value": "quantity"},
    "external": {"timestamp": "date-time", "value": "quantity"},
}
"""The schema of one item, for each API."""


def samples_of(metrics: Sequence[Object], resource: str, container: str = "") -> Samples:
    """Each pod's usage from metrics.k8s.io, over all its containers or over one. Raises NoMetric."""
    values, since = {}, {}
    for entry in metrics:
        used = [c for c in entry.get("containers") or () if not container or c.get("name") == container]
        found = [c["usage"][resource] for c in used if resource in (c.get("usage") or {})]
        if found and len(found) == len(used):
            values[o.name(entry)] = sum(_milli(text) for text in found)
            if entry.get("timestamp"):
                since[o.name(entry)] = _start_of_window(entry)
    return Samples(values, since)


class MetricsClient:
    """All values are in thousandths. Every method raises NoMetric, with the text of Kubernetes."""

    def __init__(self, client: RestClient, kinds: ScaleTargets) -> None:
        self._client, self._kinds = client, kinds

    async def resource(self, namespace: str, selector: str, resource: str, container: str) -> Samples:
        path = f"{RESOURCE}/namespaces/{namespace}/pods"
        context = f"unable to get metrics for resource {resource}"
        items = await self._items(context, "resource", path, {"labelSelector": selector})
        return samples_of(items, resource, container)

    async def pods(self, namespace: str, selector: str, metric: Object) -> Samples:
        context = f"unable to get metric {metric['name']}"
        path = f"{await self._custom(context)}/namespaces/{namespace}/pods/*/{_segment(metric['name'])}"
        params = {"labelSelector": selector, "metricLabelSelector": _selector(metric)}
        items = await self._items(context, "custom", path, params)
        return Samples({o.dig(each, "describedObject", "name"): _value(each) for each in items})

    async def object(self, namespace: str, described: Object, metric: Object) -> int:
        kind, name = described["kind"], described["name"]
        context = f"unable to get metric {metric['name']} on {kind} {namespace}/{name}"
        try:
            gvr = await self._kinds.resource(described.get("apiVersion", ""), kind)
        except (NoScale, errors.StatusError) as error:
            raise NoMetric(f"{context}: {error}") from error
        # Of the namespaces, only the autoscaler's own can be read.
        what = "metrics" if gvr.qualified == "namespaces" else f"{gvr.qualified}/{_segment(name)}"
        path = f"{await self._custom(context)}/namespaces/{namespace}/{what}/{_segment(metric['name'])}"
        try:
            items = await self._items(context, "custom", path, {"metricLabelSelector": _selector(metric)})
        except NoMetric:
            self._kinds.forget_discovery()  # the kind may have another plural by now
            raise
        return _value(items[0])

    async def external(self, namespace: str, metric: Object) -> int:
        """The sum over all series that the metric's selector matches."""
        selector_text = selectors.format_as_go(metric.get("selector"))
        context = f"unable to get external metric {namespace}/{metric['name']}/{selector_text}"
        path = f"{EXTERNAL}/namespaces/{namespace}/{_segment(metric['name'])}"
        items = await self._items(context, "external", path, {"labelSelector": _selector(metric)})
        return sum(map(_value, items))

    async def _custom(self, context: str) -> str:
        """The path of the version that the adapter prefers. Many serve only v1beta1."""
        try:
            group = await fetch(self._client, f"/apis/{CUSTOM}")
        except errors.StatusError as error:
            cause = f"no custom metrics API ({CUSTOM}) registered"
            raise NoMetric(f"{context}: unable to fetch metrics from custom metrics API: {cause}") from error
        return f"/apis/{CUSTOM}/{(group.get('preferredVersion') or group['versions'][0])['version']}"

    async def _items(self, context: str, api: str, path: str, params: Mapping[str, str]) -> Sequence[Object]:
        try:
            async with asyncio.timeout(TIMEOUT):
                found = await fetch(self._client, path, params={k: v for k, v in params.items() if v})
            found = decoding.decode(found, {"items": [_ITEMS[api]]})
        except (errors.StatusError, ConnectionFailed, TimeoutError) as error:
            cause = str(error) or "context deadline exceeded"
            if api == "resource":
                cause += " (get pods.metrics.k8s.io)"
            raise NoMetric(f"{context}: unable to fetch metrics from {api} metrics API: {cause}") from error
        items: Sequence[Object] = found.get("items") or ()
        if not items:
            raise NoMetric(f"{context}: no metrics returned from {api} metrics API")
        return items


def _selector(metric: Object) -> str:
    return str(selectors.label_selector_from(metric.get("selector") or {}))


def _segment(name: str) -> str:
    return quote(name, safe="")


def _start_of_window(entry: Object) -> float:
    try:
        return o.parse_time(entry["timestamp"]) - parse_duration(entry.get("window") or "0s")
    except ValueError:
        raise NoMetric("the metrics API returned a window that is no duration") from None


def _value(item: Object) -> int:
    return _milli(item.get("value", "0"))


def _milli(amount: str) -> int:
    thousandths = quantity.parse(amount).milli()
    if abs(thousandths) >= 2**63:
        raise NoMetric("the metrics API returned a value that is too large")
    return thousandths
