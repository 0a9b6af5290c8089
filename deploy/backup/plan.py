"""Decides where the volumes of a backup go, and lists what the new cluster lacks. Pure."""

from __future__ import annotations

import copy
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.localpath import plan as localpath
from deploy.backup.archive import IMAGES, About
from ociimage.reference import full_name

STORED_VOLUMES, STORED_PODS = "/registry/persistentvolumes/", "/registry/pods/"
SETTINGS = localpath.Settings()
NAME = re.compile(r"pvc-[a-z0-9-]+")
SYSTEM = "kube-system"
SHOWN = 8  # names in one line


@dataclass
class Placement:
    """The volumes of the new cluster, by host. `hosts` gives each old host's successor."""

    hosts: dict[str, str] = field(default_factory=dict)
    empty: dict[str, list[str]] = field(default_factory=dict)
    changed: dict[str, Object] = field(default_factory=dict)  # PersistentVolumes, by their keys
    moves: list[str] = field(default_factory=list)
    gone: list[str] = field(default_factory=list)


def place(
    stored: Mapping[str, Object], saved: Mapping[str, Collection[str]], workers: Sequence[str]
) -> Placement:
    """`saved` are the volumes in the backup, by host. One host's stay together: a pod may use several."""
    ours = {key: each for key, each in stored.items() if key.startswith(STORED_VOLUMES) and _is_ours(each)}
    counts = Counter(map(localpath.hostname_of, ours.values()))
    placement = Placement(hosts={name: name for name in workers})
    for host in sorted(counts.keys() - set(workers)) if workers else ():
        placement.hosts[host] = successor = min(workers, key=lambda name: counts[name])
        counts[successor] += counts[host]
        placement.moves.append(f"The volumes of {host} are now on {successor}.")
    for key, volume in ours.items():
        host = localpath.hostname_of(volume)
        if host not in placement.hosts:
            placement.gone.append(f"{_claim(volume)}: its volume, since the cluster has no worker")
            continue
        if placement.hosts[host] != host:
            placement.changed[key] = _moved(volume, placement.hosts[host])
        if o.name(volume) not in saved.get(host, ()):
            placement.empty.setdefault(placement.hosts[host], []).append(o.name(volume))
            placement.gone.append(f"{_claim(volume)}: its data; the volume is empty")
    for host in sorted(host for host, names in saved.items() if names and host not in {*workers, *counts}):
        placement.gone.append(
            f"the volumes of {host}: the cluster has no host of this name ({_some(saved[host])})"
        )
    return placement


def _is_ours(volume: Object) -> bool:
    path = (o.spec(volume).get("local") or {}).get("path")
    usual = NAME.fullmatch(o.name(volume)) and path == localpath.path_of(o.name(volume), SETTINGS)
    return bool(usual and localpath.is_ours(volume, SETTINGS) and localpath.hostname_of(volume))


def _moved(volume: Object, host: str) -> Object:
    moved = copy.deepcopy(volume)
    moved["spec"]["nodeAffinity"] = localpath.affinity(host)
    return moved


def _claim(volume: Object) -> str:
    claim = o.spec(volume).get("claimRef")
    return f"claim {claim.get('namespace')}/{claim.get('name')}" if claim else f"volume {o.name(volume)}"


def _some(names: Collection[str]) -> str:
    shown = ", ".join(sorted(names)[:SHOWN])
    return shown + (f" and {len(names) - SHOWN} more" if len(names) > SHOWN else "")


def former_registries(about: About, stored: Mapping[str, Object], registry: str) -> list[str]:
    """The other names under which pods know the local registry. Each cluster has its own port."""
    if not registry or IMAGES in about.without:
        return []
    repositories = {_repository(name) for name in about.pushed}
    used = (
        name
        for name in _images(_pods(stored))
        if name.startswith("localhost:") and _repository(name) in repositories
    )
    return sorted({name.partition("/")[0] for name in (*about.pushed, *used)} - {registry})


def _repository(image: str) -> str:
    return re.split("[:@]", image.partition("/")[2])[0]


def _pods(stored: Mapping[str, Object]) -> list[Object]:
    pods = [each for key, each in stored.items() if key.startswith(STORED_PODS)]
    return [pod for pod in pods if pod["metadata"].get("namespace") != SYSTEM]


def _images(pods: Sequence[Object]) -> set[str]:
    kinds = ("initContainers", "containers")
    return {
        full_name(each["image"]) for pod in pods for kind in kinds for each in o.spec(pod).get(kind) or ()
    }


def losses(about: About, stored: Mapping[str, Object], registry: str) -> Iterator[str]:
    """The losses besides volumes of the default class. `registry` names the new local one, if any."""
    pods = _pods(stored)
    yield from _files_of_hosts(stored, pods)
    if about.format == 1:
        used = _images(pods)
        yield "loaded and pushed images" + (f"; pods use {_some(used)}" if used else "")
        yield "add-ons of `hardway addons add`: their objects are removed unless you add them again"
    if about.loaded and IMAGES in about.without:
        yield f"loaded images: {_some(about.loaded)}"
    if about.pushed and (IMAGES in about.without or not registry):
        yield f"pushed images: {_some(about.pushed)}"


def _files_of_hosts(stored: Mapping[str, Object], pods: Sequence[Object]) -> Iterator[str]:
    for key, volume in stored.items():
        if key.startswith(STORED_VOLUMES) and not _is_ours(volume):
            spec = o.spec(volume)
            if source := spec.get("local") or spec.get("hostPath"):
                yield f"{_claim(volume)}: its data in {source.get('path')}, which is not of the default class"
            elif "csi" in spec:
                yield f"{_claim(volume)}: its data, unless {spec['csi'].get('driver')} still has it"
    sources = (
        each["hostPath"] for pod in pods for each in o.spec(pod).get("volumes") or () if each.get("hostPath")
    )
    if paths := {str(source.get("path")) for source in sources}:
        yield f"what pods wrote to a hostPath: {_some(paths)}"
