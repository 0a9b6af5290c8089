"""Declares, for each topology field, which commands are needed to apply a change to a running cluster.

Each host records the values that it started with (`deploy.hosts.started`), and `up` compares them with the
topology file.
"""

from __future__ import annotations

import enum
import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict
from typing import NamedTuple

from deploy import advice
from deploy.topology.model import Host, Topology, UnitOverride


class Needs(enum.Enum):
    """The commands that the user must run to apply a topology change."""

    UP = "`hardway up`"
    RESTART = "`hardway down` and `hardway up`"
    NEW_CLUSTER = "`hardway clean` and `hardway up`"

    @property
    def commands(self) -> str:
        """The commands for this cluster. The manual shows `value`."""
        return advice.filled(self.value)


class Rule(NamedTuple):
    """Describes how a change to a topology field, or to any of its subfields, is applied.

    `value` extracts the part that a running host cannot change. `live` describes the part that `up` can apply
    anyway, and `rest` the remainder, for the manual. With `may_be_added`, setting a value for the first time
    does not count as a change.
    """

    needs: Needs
    value: Callable[[Topology, Host], object] = lambda topology, host: None
    live: str = ""
    rest: str = ""
    may_be_added: bool = False


def _units(units: Mapping[str, UnitOverride]) -> dict[str, object]:
    found: dict[str, object] = {f"{name}.exec": unit.exec for name, unit in units.items() if unit.exec}
    for name, unit in units.items():
        found |= {f"{name}.flags.{flag}": "null" if to is None else to for flag, to in unit.flags.items()}
    return found


def _shares(topology: Topology, host: Host) -> dict[str, object]:
    shares = topology.shares_of(host)
    return {each.at: f"{each.folder}{', writable' if each.writable else ''}" for each in shares}


def _controllers(topology: Topology, host: Host) -> str:
    return ", ".join(sorted(f"{each.name} at {each.address}" for each in topology.by_role("controller")))


def _ipv6(topology: Topology, host: Host) -> dict[str, object]:
    """Return the cluster's IPv6 ranges.

    They cannot be removed later, because nodes and Services use their addresses.
    """
    return asdict(topology.network.ipv6) if topology.network.ipv6 else {}


def _network(needs: Needs, attribute: str) -> Rule:
    return Rule(needs, lambda topology, host: getattr(topology.network, attribute))


RULES: Mapping[str, Rule] = {
    "name": Rule(Needs.NEW_CLUSTER, lambda topology, host: topology.name),
    "hosts": Rule(Needs.NEW_CLUSTER, _controllers, live="a new worker", rest="the controllers"),
    "hosts[].name": Rule(
        Needs.RESTART
    ),  # the host is still running under its old name, and `up` detects such hosts
    "hosts[].role": Rule(Needs.NEW_CLUSTER, lambda topology, host: host.written_role),
    "hosts[].labels": Rule(Needs.UP),
    "hosts[].taints": Rule(Needs.NEW_CLUSTER, lambda topology, host: ", ".join(host.taints) or None),
    "hosts[].address": Rule(Needs.RESTART, lambda topology, host: host.address),
    "hosts[].machine": Rule(Needs.NEW_CLUSTER, lambda topology, host: host.machine),
    "hosts[].podCIDR": Rule(Needs.NEW_CLUSTER, lambda topology, host: host.pod_cidr),
    "hosts[].units": Rule(Needs.RESTART, lambda topology, host: _units(host.units)),
    "network.router": _network(Needs.RESTART, "router"),
    "network.pods": _network(Needs.NEW_CLUSTER, "pods"),
    "network.nodeMaskSize": _network(Needs.NEW_CLUSTER, "node_mask_size"),
    "network.services": _network(Needs.NEW_CLUSTER, "services"),
    "network.ipFamily": _network(Needs.RESTART, "ip_family"),
    "network.ipv6": Rule(Needs.NEW_CLUSTER, _ipv6, may_be_added=True),
    "network.clusterDNS": _network(Needs.NEW_CLUSTER, "cluster_dns"),
    "network.clusterDomain": _network(Needs.RESTART, "cluster_domain"),
    "network.dnsSearch": _network(Needs.RESTART, "dns_search"),
    "network.loadBalancers": _network(Needs.RESTART, "load_balancers"),
    "network.proxyMode": _network(Needs.RESTART, "proxy_mode"),
    "network.ipvsScheduler": _network(Needs.RESTART, "ipvs_scheduler"),
    "network.podNetwork": _network(Needs.RESTART, "pod_network"),
    "network.policies": _network(Needs.RESTART, "has_policies"),
    "network.outside": Rule(Needs.UP),
    "network.outsideAllow": Rule(
        Needs.RESTART,
        lambda topology, host: "iscsi" if topology.network.lends_initiator else None,
        live="`loopback` and `linkLocal`",
        rest="`iscsi`",
    ),
    "addons": Rule(Needs.UP),
    "kubernetesVersion": Rule(Needs.RESTART, lambda topology, host: topology.release),
    "featureGates": Rule(Needs.RESTART, lambda topology, host: topology.feature_gates),
    "certSANs": Rule(Needs.UP),
    "defaultStorageClass": Rule(Needs.NEW_CLUSTER, lambda topology, host: topology.default_storage_class),
    "outside": Rule(Needs.RESTART, lambda topology, host: ":".join(map(str, topology.outside))),
    "runtime": Rule(Needs.RESTART, lambda topology, host: topology.runtime),
    "runtimeClasses": Rule(
        Needs.RESTART,
        lambda topology, host: {
            name: " ".join((each.program or each.shim, *each.flags))
            for name, each in topology.handlers.items()
        },
    ),
    "controlPlane": Rule(Needs.RESTART, lambda topology, host: topology.control_plane),
    "tracing": Rule(Needs.RESTART, lambda topology, host: "on" if topology.tracing else "off"),
    "tracingEndpoint": Rule(Needs.RESTART, lambda topology, host: topology.tracing_endpoint or None),
    "localRegistry": Rule(Needs.UP),
    "machineRegistries": Rule(Needs.UP),
    "pushFromPods": Rule(Needs.UP),
    "substituteAnyTag": Rule(Needs.UP),
    "registries": Rule(Needs.UP),
    "hostPorts": Rule(Needs.UP),
    "publishNodePorts": Rule(Needs.UP),
    "shares": Rule(Needs.RESTART, _shares),
    "units": Rule(Needs.RESTART, lambda topology, host: _units(topology.units)),
    "kubelet": Rule(Needs.RESTART, lambda topology, host: topology.kubelet),
    "kubeProxy": Rule(Needs.RESTART, lambda topology, host: topology.kube_proxy),
}
NEW_CLUSTER_ADVICE = "revert that change, or start a new cluster in another state folder"
Values = Mapping[str, Mapping[str, str]]
"""Maps each topology field to its values as text, by key. A field with a single value uses the key ""."""


class Change(NamedTuple):
    """A difference between the topology and a host's current settings, with the commands that apply it."""

    where: str
    before: str
    after: str
    needs: Needs

    def __str__(self) -> str:
        asked = f"but the topology specifies {self.after}"
        if self.needs is not Needs.NEW_CLUSTER:
            return (
                f"{self.where}: the cluster is running with {self.before}, {asked}; this change needs "
                f"{self.needs.commands}"
            )
        # Do not suggest `clean`, because that would delete the cluster's data.
        return f"{self.where}: the cluster was created with {self.before}, {asked}; {NEW_CLUSTER_ADVICE}"


def values(topology: Topology, host: Host) -> Values:
    """Return the topology's values that a host cannot change while it is running, as text by field."""
    found = {}
    for field, rule in RULES.items():
        value = rule.value(topology, host)
        parts = value if isinstance(value, Mapping) else {} if value is None else {"": value}
        found[field] = {key: _text(part) for key, part in parts.items()}
    return found


def _text(value: object) -> str:
    return json.dumps(value, sort_keys=True, default=str) if isinstance(value, dict | list) else str(value)


def changes(recorded: Values, topology: Topology, host: Host) -> Iterator[Change]:
    """Yield the differences between a host's recorded values and the topology, skipping unrecorded fields."""
    for field, after in values(topology, host).items():
        before = recorded.get(field, after)
        if not before and RULES[field].may_be_added:
            continue
        for key in sorted({*before, *after}):
            if before.get(key) != after.get(key):
                where = field.replace("[]", f"[{host.name}]") + (key and f".{key}")
                yield Change(where, before.get(key, "none"), after.get(key, "none"), RULES[field].needs)


def refused(applied: Topology, topology: Topology) -> list[Change]:
    """Return the topology changes that require a new cluster, even if the existing one is stopped."""
    before = {host.name: host for host in applied.hosts}
    found = [
        change
        for host in topology.hosts
        if host.name in before
        for change in changes(values(applied, before[host.name]), topology, host)
    ]
    return [change for change in dict.fromkeys(found) if change.needs is Needs.NEW_CLUSTER]
