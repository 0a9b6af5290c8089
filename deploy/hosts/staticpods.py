"""Runs the control plane daemons as static pods, with the same layout as kubeadm (`controlPlane: pods`).

The pods use the command lines of the units that they replace, so both forms of the control plane behave the
same. The kubelet manages the running pods. These functions only read and write its manifest folder, and
signal the daemons.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from apimachinery import yamldoc
from componentbase import wellknown
from deploy.hosts import files
from deploy.hosts.edits import Edits
from deploy.plan import configs
from deploy.plan.state import State
from deploy.plan.units import ETC, METRICS_PORT, ROUTER_NETNS, Unit, static_units
from deploy.topology import API_PORT, Host, Topology, TopologyError

MANIFESTS = f"{ETC}/manifests"
PRIORITY_CLASS, PRIORITY = "system-node-critical", 2_000_001_000
COMM = 15  # the kernel truncates process names to this length
RESTARTED = "hardway.dev/restarted"
# The labels that kubeadm puts on control plane nodes. The second one excludes them from load balancers.
NODE_LABELS = {
    "node-role.kubernetes.io/control-plane": "",
    "node.kubernetes.io/exclude-from-external-load-balancers": "",
}
# The host folders that can be mounted into the pods, each with its volume name and whether it is read-only.
FOLDERS: Mapping[str, tuple[str, bool]] = {
    ETC: ("k8s-config", True),
    "/etc/etcd": ("etcd-certs", True),
    "/var/lib/etcd": ("etcd-data", False),
    "/var/log": ("logs", False),
}


@dataclass(frozen=True)
class Component:
    """Describes a unit's static pod: its name, resource requests and health check port.

    A `port` of 0 disables the checks. `local` is true if the port is only open on 127.0.0.1. `ready` adds a
    readiness probe.
    """

    name: str
    requests: Mapping[str, str]
    port: int = 0
    scheme: str = "HTTPS"
    local: bool = True
    ready: bool = False
    router: bool = False  # the daemon configures the cluster's router, so its pod must be privileged


COMPONENTS: Mapping[str, Component] = {
    "etcdlite": Component(
        "etcd", {"cpu": "100m", "memory": "100Mi"}, wellknown.ETCD_METRICS_PORT, "HTTP", ready=True
    ),
    "apiserver": Component("kube-apiserver", {"cpu": "250m"}, API_PORT, local=False, ready=True),
    "controllers": Component("kube-controller-manager", {"cpu": "200m"}, wellknown.CONTROLLER_MANAGER_PORT),
    "scheduler": Component("kube-scheduler", {"cpu": "100m"}, wellknown.SCHEDULER_PORT),
    "cloudcontroller": Component(
        "cloud-controller-manager", {"cpu": "50m"}, wellknown.CLOUD_CONTROLLER_PORT, router=True
    ),
    "metricsserver": Component("metrics-server", {"cpu": "50m"}, METRICS_PORT, local=False),
    "addonmanager": Component("kube-addon-manager", {"cpu": "5m", "memory": "50Mi"}),
}


def manifest_path(unit: str) -> str:
    """Return the path of a unit's manifest on its host."""
    return f"{MANIFESTS}/{COMPONENTS[unit].name}.yaml"


def _folders(unit: Unit) -> list[str]:
    """Return the FOLDERS that the unit's flags refer to. Raises TopologyError for a file outside them."""
    found: set[str] = set()
    for flag, value in unit.flags.items():
        for path in value.split(","):
            folder = next((each for each in FOLDERS if path == each or path.startswith(f"{each}/")), None)
            if folder is not None:
                found.add(folder)
            elif path.startswith(("/etc/", "/var/")):
                where = ", ".join(FOLDERS)
                raise TopologyError(
                    f"units.{unit.name}.flags.{flag}: its static pod cannot see this path, because it "
                    f"mounts only {where}"
                )
    return sorted(found)


def _probes(component: Component, host: Host) -> dict[str, Any]:
    """Build a static pod's startup, liveness and readiness probes, with kubeadm's thresholds."""
    if not component.port:
        return {}

    def probe(path: str, **limits: int) -> dict[str, Any]:
        address = "127.0.0.1" if component.local else host.address
        get = {"host": address, "path": path, "port": component.port, "scheme": component.scheme}
        return {"httpGet": get, "timeoutSeconds": 15, **limits}

    probes = {
        "startupProbe": probe("/livez", periodSeconds=2, failureThreshold=120),
        "livenessProbe": probe("/livez", periodSeconds=10, failureThreshold=8),
    }
    if component.ready:
        probes["readinessProbe"] = probe("/readyz", periodSeconds=1, failureThreshold=3)
    return probes


def manifest(unit: Unit, host: Host, image: str, *, seccomp: bool) -> dict[str, Any]:
    """Build the static pod manifest for a unit. Raises TopologyError."""
    component = COMPONENTS[unit.name]
    volumes, mounts = [], []
    for path in _folders(unit):
        name, read_only = FOLDERS[path]
        volumes.append({"name": name, "hostPath": {"path": path, "type": "DirectoryOrCreate"}})
        mounts.append({"name": name, "mountPath": path, **({"readOnly": True} if read_only else {})})
    if component.router:
        volumes.append({"name": "router", "hostPath": {"path": ROUTER_NETNS}})
        mounts.append({"name": "router", "mountPath": ROUTER_NETNS})
    variables = [{"name": name, "value": value} for name, value in unit.environment.items()]
    container = {
        "name": component.name,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": [component.name, *unit.argv],
        **({"env": variables} if variables else {}),
        "resources": {"requests": dict(component.requests)},
        "volumeMounts": mounts,
        **_probes(component, host),
        **({"securityContext": {"privileged": True}} if component.router else {}),
    }
    spec: dict[str, Any] = {
        "hostNetwork": True,
        "priority": PRIORITY,
        "priorityClassName": PRIORITY_CLASS,
        "containers": [container],
        "volumes": volumes,
    }
    if seccomp and not component.router:
        spec["securityContext"] = {"seccompProfile": {"type": "RuntimeDefault"}}
    metadata = {
        "name": component.name,
        "namespace": "kube-system",
        "labels": {"component": component.name, "tier": "control-plane"},
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def manifests(
    topology: Topology, host: Host, image: str, machine: configs.Machine
) -> dict[str, tuple[bytes, int]]:
    """Return a host's static pod manifests as a map from path to (content, mode). Raises TopologyError."""
    found = {}
    for unit in static_units(topology, host):
        document = manifest(unit, host, image, seccomp=machine.seccomp)
        text = yamldoc.text(document)
        found[manifest_path(unit.name)] = (text.encode(), 0o600)
    return found


def prepare(root: Path, wanted: Mapping[str, tuple[bytes, int]]) -> None:
    """Prepare the static pod manifests of a stopped host, whose state folder is `root`.

    Outdated manifests are removed unless the user has edited them, so that the kubelet does not start pods
    that are about to be replaced. etcd's data directory is created here, because the kubelet would make it
    readable by all users.
    """
    if wanted:
        (root / "var-lib" / "etcd").mkdir(mode=0o700, parents=True, exist_ok=True)
    edited = Edits(root).edited()
    for unit in COMPONENTS:
        path = manifest_path(unit)
        place = root / path.lstrip("/")
        if path in edited and path in wanted:
            continue
        if place.exists() and (path not in wanted or place.read_bytes() != wanted[path][0]):
            place.unlink()


def write_missing(root: Path, wanted: Mapping[str, tuple[bytes, int]]) -> None:
    """Write the manifests that are missing on a running host, without touching existing manifests."""
    missing = {path: entry for path, entry in wanted.items() if not (root / path.lstrip("/")).exists()}
    files.write_unedited(Edits(root, runs=True), missing)


def restart(root: Path, units: Iterable[str], reason: str, image: str = "") -> None:
    """Make the kubelet restart these units' pods by changing an annotation in their manifests.

    If `image` is given, the new pods run that image.
    """
    for name in units:
        place = root / manifest_path(name).lstrip("/")
        with contextlib.suppress(FileNotFoundError):
            document = yaml.safe_load(place.read_bytes())
            document["metadata"].setdefault("annotations", {})[RESTARTED] = reason
            if image:
                document["spec"]["containers"][0]["image"] = image
            text = yamldoc.text(document)
            files.write_unedited(Edits(root, runs=True), {manifest_path(name): (text.encode(), 0o600)})
            # Also annotate a manifest that the user edited.
            files.write_file(root, place, text.encode(), 0o600)


def names(topology: Topology, host: Host) -> tuple[str, ...]:
    """List the names of the units that are static pods on this host."""
    return tuple(unit.name for unit in static_units(topology, host))


def refuse(topology: Topology, host: Host, name: str) -> None:
    """Raise ValueError if the daemon is a static pod, which only its kubelet may start, stop or signal."""
    if name in names(topology, host):
        raise ValueError(
            f"{name} is a static pod on {host.name}: its kubelet runs it as long as {manifest_path(name)} "
            "exists there, and restarts it when the file changes"
        )


def log_of(state: State, host: Host, unit: str) -> Path | None:
    """Return the newest log file of a unit's static pod container, or None if there is none."""
    name = COMPONENTS[unit].name if unit in COMPONENTS else unit
    folder = state.host(host.name) / "var-log" / "pods"
    logs = folder.glob(f"kube-system_{name}-{host.name}_*/{name}/*.log")
    return max(logs, key=lambda path: path.stat().st_mtime, default=None)


def processes(pid: int, units: Iterable[Unit]) -> Iterator[tuple[str, int]]:
    """Yield (unit name, pid) for each of `units` that is running on the host whose pid 1 is `pid`.

    Pods with `hostNetwork` are in the host's network namespace, which no other host shares. A daemon's
    process is named after its component, or is `python3 -m PACKAGE` if its manifest is from an earlier
    version.
    """
    packages = {unit.package: unit.name for unit in units}
    programs = {COMPONENTS[name].name[:COMM]: name for name in packages.values()}
    network = Path(f"/proc/{pid}/ns/net").stat().st_ino
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            words = (entry / "cmdline").read_bytes().split(b"\0")
            name = packages.get(os.fsdecode(words[2])) if words[1:2] == [b"-m"] else None
            name = name or programs.get(os.fsdecode((entry / "comm").read_bytes().strip()))
            if name is not None and (entry / "ns" / "net").stat().st_ino == network:
                yield name, int(entry.name)
