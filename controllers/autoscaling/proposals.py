"""The replicas that one metric of an autoscaler needs, for each of the five types of metrics."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.api import Pod
from apimachinery.objects import AnyObject, Object
from controllers.autoscaling.calculator import NoMetric, Proposal, Tuning, in_total, per_pod
from controllers.autoscaling.metrics import MetricsClient


@dataclass(frozen=True, slots=True)
class Target:
    """The thing that is scaled, at the time `now`."""

    namespace: str
    scale: Object
    pods: Sequence[Pod]
    tuning: Tuning
    now: float

    @property
    def replicas(self) -> int:
        return int(o.spec(self.scale).get("replicas") or 0)

    @property
    def selector(self) -> str:
        return str(o.status(self.scale)["selector"])


def _field(metric: AnyObject) -> str:
    """The field that describes a metric of this type, in the spec and in the status."""
    return str(metric["type"][0].lower() + metric["type"][1:])


def title(metric: AnyObject) -> str:
    """The metric's name in the text of an error."""
    source = metric[_field(metric)]
    return {
        "Resource": f"{source.get('name')} resource metric",
        "ContainerResource": f"{source.get('container')} container metric",
        "External": f"{o.dig(source, 'metric', 'name')} external metric",
    }.get(metric["type"], f"{_field(metric)} metric")


async def propose(client: MetricsClient, target: Target, metric: AnyObject) -> Proposal:
    """Read a metric and compute its replicas. Raises NoMetric."""
    source = metric[_field(metric)]
    read = {"Pods": _pods, "Object": _object, "External": _external}.get(metric["type"], _resource)
    replicas, current, name = await read(client, target, source)
    entry = {key: value for key, value in source.items() if key != "target"} | {"current": current}
    return Proposal(replicas, {"type": metric["type"], _field(metric): entry}, name)


async def _resource(client: MetricsClient, target: Target, source: Object) -> tuple[int, Object, str]:
    resource, container = source["name"], source.get("container", "")
    relative = source["target"].get("averageValue") is None
    try:
        samples = await client.resource(target.namespace, target.selector, resource, container)
        found = per_pod(
            source["target"],
            target.pods,
            samples,
            target.replicas,
            target.tuning,
            target.now,
            resource,
            container,
        )
    except NoMetric as error:
        raise NoMetric(
            f"failed to get {resource} {'utilization' if relative else 'usage'}: {error}"
        ) from error
    name = f"{resource} {'container resource' if container else 'resource'}"
    return *found, f"{name} utilization (percentage of request)" if relative else name


async def _pods(client: MetricsClient, target: Target, source: Object) -> tuple[int, Object, str]:
    samples = await client.pods(target.namespace, target.selector, source["metric"])
    found = per_pod(source["target"], target.pods, samples, target.replicas, target.tuning, target.now)
    return *found, f"pods metric {source['metric']['name']}"


async def _object(client: MetricsClient, target: Target, source: Object) -> tuple[int, Object, str]:
    usage = await client.object(target.namespace, source["describedObject"], source["metric"])
    replicas, current = in_total(source["target"], usage, target.pods, target.scale, target.tuning)
    name = f"{source['describedObject']['kind']} metric {source['metric']['name']}"
    return replicas, current, name if "value" in current else _external_name(source["metric"])


async def _external(client: MetricsClient, target: Target, source: Object) -> tuple[int, Object, str]:
    usage = await client.external(target.namespace, source["metric"])
    found = in_total(source["target"], usage, target.pods, target.scale, target.tuning)
    return *found, _external_name(source["metric"])


def _external_name(metric: AnyObject) -> str:
    """Kubernetes also gives this name to an Object metric with an average value."""
    return f"external metric {metric['name']}({selectors.format_as_go(metric.get('selector'))})"
