"""Objects for tests of the status of Ingresses and Gateways."""

from __future__ import annotations

from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import conditions, loadbalancers
from controllers.ingress.plan import Plan
from tests.ingress import make
from tests.ingress.make import (
    ingress,
    route,
)

GOOD = ingress("good", ("good", "Prefix", "/", "a"))
OWNER = {"kind": "Deployment", "name": "ingress"}


def opened(plan: Plan) -> list[Object]:
    """The Services of a plan with their addresses, and the proxy's pod behind them."""
    found = []
    for number, balancer in enumerate(plan.load_balancers, 1):
        status = {"loadBalancer": {"ingress": [{"ip": f"127.240.1.{number}"}]}}
        found.append(service := {**loadbalancers.service(balancer, OWNER), "status": status})
        found += [
            make.slice_of(o.key(service), port["targetPort"], "10.200.0.9", name=port["name"])
            for port in service["spec"]["ports"]
        ]
    return found


def proxy_pod(address: str, ready: str = "True", **meta: Any) -> Object:
    """A pod of the proxy on several machines."""
    meta = {"labels": {**loadbalancers.LABELS, **loadbalancers.MANAGED}, **meta}
    spec = {"containers": [{"ports": [{"containerPort": 80, "hostPort": 80}]}]}
    status = {"hostIP": address, "conditions": [{"type": "Ready", "status": ready}]}
    return make.obj("Pod", f"kube-system/{address}", meta=meta, spec=spec, status=status)


def unwell(status: Object) -> dict[str, str]:
    """The reasons of all conditions that are not well."""
    negative = ("Conflicted", *conditions.ONLY_IF_TRUE)
    return {
        c["type"]: c["reason"]
        for c in status["conditions"]
        if (c["status"] == "True") == (c["type"] in negative)
    }


def to(**reference: Any) -> Object:
    return route("r", {"backendRefs": [{"name": "a", "port": 80, **reference}]})


ABROAD = [make.service("other/a"), make.obj("Namespace", "/other", meta={"labels": {"team": "x"}})]
