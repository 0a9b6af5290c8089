"""Finds the instances of a daemon by name, whether they run as units, static pods or add-on pods."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

import yaml

from apimachinery.objects import Object
from deploy import systemd
from deploy.access.control import HostDown
from deploy.gateway.plan import router_host
from deploy.hosts import staticpods
from deploy.images import standard
from deploy.plan.units import Unit, unit_names
from deploy.systemd import services
from deploy.topology import Host, Topology

if TYPE_CHECKING:  # `status` and `why` import this module, but do not need a Plan
    from deploy.bringup.plan import Plan

NAMESPACE = "kube-system"


@dataclass(frozen=True)
class AddOnDaemon:
    """A daemon that runs in an add-on's pods. An object of `kind`, named after the daemon, defines them."""

    package: str  # or a single module, if the pod runs one
    addon: str
    kind: str = "Deployment"


IN_ADDONS: Mapping[str, AddOnDaemon] = {
    "clusterdns": AddOnDaemon("clusterdns.coredns", "20-cluster-dns"),
    "local-path-provisioner": AddOnDaemon("controllers.localpath", "30-local-path"),
    "webui": AddOnDaemon("hardway.webui.__main__", "40-webui"),
    "ingress": AddOnDaemon("controllers.ingress", "50-ingress", "PodTemplate"),
}


@dataclass(frozen=True)
class Instance:
    """One instance of a daemon on a host, running either as a supervised unit or as a static pod."""

    host: Host
    name: str
    is_static_pod: bool = False
    is_stopped: bool = False

    def __str__(self) -> str:
        return f"{self.name} on {self.host.name}"


def names(topology: Topology) -> list[str]:
    """Return the sorted names of all daemons that a cluster with this topology can run."""
    known = {"gateway", *IN_ADDONS}
    for host in topology.hosts:
        known.update(unit_names(topology, host), staticpods.names(topology, host))
    return sorted(known)


def package_in_pod(name: str) -> str:
    """Return the Python package of a daemon that runs in an add-on's pod or in a static pod."""
    if name in IN_ADDONS:
        return IN_ADDONS[name].package
    return standard.DAEMONS_PROGRAMS[staticpods.COMPONENTS[name].name]


def daemon_in(pod: Object) -> str | None:
    """Return the Hardway daemon that a pod runs, judging by the pod's name and namespace, or None."""
    if pod["metadata"]["namespace"] != NAMESPACE:
        return None
    for name in (*IN_ADDONS, *staticpods.COMPONENTS):
        if pod["metadata"]["name"].startswith(f"{systemd.REAL_NAMES.get(name, name)}-"):
            return name
    return None


def on_host(plan: Plan, host: Host, given_name: str) -> Instance | None:
    """Return a host's instance of a daemon, given by its Hardway or upstream name, or None if it has none.

    Raises HostDown if the host is not running.
    """
    folder = plan.state.host(host.name) / "systemd"
    name = services.resolve(given_name, folder)
    if name in staticpods.names(plan.topology, host):
        manifest = plan.root(host) / staticpods.manifest_path(name).lstrip("/")
        return Instance(host, name, is_static_pod=True, is_stopped=not manifest.exists())
    units = plan.control(host).units()
    if name not in units:
        return None
    return Instance(host, name, is_stopped=units[name].is_stopped)


def find(plan: Plan, name: str, only: Host | None = None) -> list[Instance]:
    """Return a daemon's instances on all running hosts, or only on the host `only`.

    Raises ValueError if there are none, and HostDown if `only` is not running.
    """
    if only is not None:
        instance = on_host(plan, only, name)
        if instance is None:
            units = [*plan.control(only).units(), *staticpods.names(plan.topology, only)]
            raise ValueError(f"{only.name}: no unit {name!r} (there are {', '.join(units) or 'none'})")
        return [instance]
    if not plan.state.router_netns.exists():
        raise ValueError("the cluster is not up")
    instances = []
    for host in (*plan.topology.hosts, router_host(plan.topology)):
        with contextlib.suppress(HostDown):
            if instance := on_host(plan, host, name):
                instances.append(instance)
    if not instances:
        known = ", ".join(names(plan.topology))
        raise ValueError(f"no running host has a daemon {name!r} (the cluster has {known})")
    return instances


def describe(plan: Plan, instance: Instance) -> Unit:
    """Return the Unit that describes how a daemon instance is run. Raises HostDown, Refused or ValueError."""
    if instance.is_static_pod:
        return _unit_of_manifest(plan, instance)
    return Unit.from_json(plan.control(instance.host).call("describe", unit=instance.name)["unit"])


def _unit_of_manifest(plan: Plan, instance: Instance) -> Unit:
    """Build a Unit from a static pod's manifest on disk, which the user may have edited."""
    path = staticpods.manifest_path(instance.name)
    try:
        pod = yaml.safe_load((plan.root(instance.host) / path.lstrip("/")).read_bytes())
        container = pod["spec"]["containers"][0]
        arguments = (*container["command"][1:], *container.get("args", ()))
        variables = {entry["name"]: entry.get("value", "") for entry in container.get("env", ())}
    except (FileNotFoundError, yaml.YAMLError, LookupError, TypeError) as error:
        raise ValueError(f"{instance}: {path} is missing, or is not a pod with a command") from error
    package = package_in_pod(instance.name)
    return Unit(name=instance.name, package=package, arguments=arguments, environment=variables)
