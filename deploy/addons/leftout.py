"""Finds the built-in components that are disabled in a cluster, and whether the user has replaced them.

A component is disabled either by the topology or by `hardway addons remove`. This module handles both cases,
so that other code does not have to.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access.api import Api, APIError
from deploy.access.control import Control, HostDown
from deploy.addons.folders import Folders
from deploy.addons.table import ADDONS
from deploy.advice import hardway
from deploy.plan.state import State
from deploy.topology import Topology

NETWORK, PROXY, BALANCERS = "pod network", "proxy", "load balancers"
DNS, STORAGE, METRICS, WEBUI, INGRESS = "dns", "storage", "metrics", "webui", "ingress"  # fields of `addons`
METRICS_UNIT = "metricsserver"
DEFAULT_CLASS = "storageclass.kubernetes.io/is-default-class"
DIAL_TIMEOUT = 3.0


def causes(topology: Topology, state: State) -> dict[str, str]:
    """Return the disabled components, each mapped to the setting or command that disabled it."""
    if topology.is_bare:
        return dict.fromkeys((BALANCERS, STORAGE, METRICS, INGRESS), hardway("bare"))
    network, folders = topology.network, Folders(topology, state)
    found = {}
    if not network.has_pod_network:
        found[NETWORK] = "network.podNetwork: none"
    if not network.has_proxy:
        found[PROXY] = "network.proxyMode: none"
    if network.load_balancers is None and not topology.on_machines:
        found[BALANCERS] = "network.loadBalancers: none"
    removed = folders.removed()
    for addon in ADDONS.values():
        if addon.field in topology.left_out:
            found[addon.field] = f"addons.{addon.field}: false"
        elif addon.field and addon.name in removed:
            found[addon.field] = hardway("addons remove", addon.name)
    return found


@dataclass(frozen=True)
class Replacements:
    """Detects the user's replacements for built-in components. Its methods raise Unreachable or APIError."""

    topology: Topology
    state: State
    api: Api

    def _all(self, path: str) -> list[Object]:
        return list(self.api.get(path).get("items") or ())

    def network(self) -> bool:
        return any(o.condition_status(node, "Ready") == "True" for node in self._all("/api/v1/nodes"))

    def proxy(self) -> bool:
        """Return True if a node can connect to the `kubernetes` Service, which shows that a proxy works."""
        for host in self.topology.nodes:
            control = Control(host.name, self.state.socket(host.name))
            with contextlib.suppress(HostDown, OSError):
                control.dial(443, DIAL_TIMEOUT, self.topology.network.service_ip).close()
                return True
        return False

    def balancers(self) -> bool:
        return any(o.dig(each, "status", "loadBalancer", "ingress") for each in self._all("/api/v1/services"))

    def dns(self) -> bool:
        address = self.topology.network.cluster_dns
        return any(o.spec(each).get("clusterIP") == address for each in self._all("/api/v1/services"))

    def storage(self) -> bool:
        classes = self._all("/apis/storage.k8s.io/v1/storageclasses")
        return any(o.annotations_of(each).get(DEFAULT_CLASS) == "true" for each in classes)

    def metrics(self) -> bool:
        services = self._all("/apis/apiregistration.k8s.io/v1/apiservices")
        return any(o.spec(each).get("group") == "metrics.k8s.io" for each in services)

    def ingress(self) -> bool:
        return bool(self._all("/apis/networking.k8s.io/v1/ingressclasses"))


class Part(NamedTuple):
    """A built-in component that can be disabled. `effect` describes what fails until it is replaced."""

    title: str
    effect: str
    is_replaced: Callable[[Replacements], bool] = lambda _: False


PARTS: Mapping[str, Part] = {
    NETWORK: Part(
        "pod network", "nodes are NotReady, and only pods with hostNetwork run", Replacements.network
    ),
    PROXY: Part("proxy", "Service addresses are unreachable", Replacements.proxy),
    BALANCERS: Part("load balancers", "Services of type LoadBalancer get no address", Replacements.balancers),
    DNS: Part("DNS", "pods cannot resolve names", Replacements.dns),
    STORAGE: Part("storage class", "claims without a class get no volume", Replacements.storage),
    METRICS: Part("metrics server", "`kubectl top` and autoscalers have no data", Replacements.metrics),
    WEBUI: Part("web page", "there is no web page"),
    INGRESS: Part("Ingress controller", "Ingresses are not served", Replacements.ingress),
}


class LeftOut(NamedTuple):
    """A disabled component, with the cause and whether it was replaced. `key` is its key in PARTS."""

    key: str
    cause: str
    replaced: bool

    @property
    def title(self) -> str:
        return PARTS[self.key].title

    @property
    def effect(self) -> str:
        return PARTS[self.key].effect

    @property
    def state(self) -> str:
        return "replaced" if self.replaced else f"not replaced, so {self.effect}"


def find(topology: Topology, state: State, api: Api, only: tuple[str, ...] = ()) -> Iterator[LeftOut]:
    """Yield the disabled components, limited to `only` if it is given. Raises Unreachable."""
    replacements = Replacements(topology, state, api)
    for key, cause in causes(topology, state).items():
        if key in only or not only:
            try:
                replaced = PARTS[key].is_replaced(replacements)
            except APIError:
                replaced = False
            yield LeftOut(key, cause, replaced)
