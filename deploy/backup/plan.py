"""Decides which workers receive a backup's volumes, and lists the data that a restore loses. Does no I/O."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.advice import hardway
from deploy.backup.archive import IMAGES, VOLUMES, About
from deploy.inventory import places, volumes
from deploy.inventory.volumes import STORED_PODS, STORED_VOLUMES, SYSTEM, format_names, host_of, title_of
from deploy.topology.model import Share
from ociimage.reference import full_name


@dataclass
class Placement:
    """The assignment of a backup's volumes to new hosts. `hosts` maps each old host to its successor."""

    hosts: dict[str, str] = field(default_factory=dict)
    empty: dict[str, list[str]] = field(default_factory=dict)
    changed: dict[str, Object] = field(default_factory=dict)  # PersistentVolumes, by their keys
    moves: list[str] = field(default_factory=list)
    gone: list[str] = field(default_factory=list)


def place(
    stored: Mapping[str, Object],
    saved: Mapping[str, Collection[str]],
    workers: Sequence[str],
    renamed: Mapping[str, str] | None = None,
    takes_pods: Callable[[str, str], bool] | None = None,
    shares: Sequence[Share] = (),
) -> Placement:
    """Assign the default StorageClass's volumes to workers. `saved` lists the backed-up volumes by host."""
    ours = {
        key: each
        for key, each in stored.items()
        if key.startswith(STORED_VOLUMES) and volumes.is_provisioned(each)
    }
    counts = Counter(map(host_of, ours.values()))
    placement = _successors(counts, workers, renamed or {}, takes_pods or (lambda host, worker: True))
    for key, volume in ours.items():
        host = host_of(volume)
        if host not in placement.hosts:
            placement.gone.append(f"{title_of(volume)}: the cluster has no worker to store its data")
            continue
        if placement.hosts[host] != host:
            placement.changed[key] = volumes.moved(volume, placement.hosts[host])
        path = PurePosixPath(places.PROVISIONED, o.name(volume))
        if share := next((each for each in shares if each.covers(placement.hosts[host], path)), None):
            content = f"what is in the machine's folder {share.folder}"
            placement.gone.append(f"{title_of(volume)}: its data; the volume has {content}")
        elif o.name(volume) not in saved.get(host, ()):
            placement.empty.setdefault(placement.hosts[host], []).append(o.name(volume))
            placement.gone.append(f"{title_of(volume)}: its data; the volume is empty")
    for host in sorted(
        host for host, names in saved.items() if names and host not in {*placement.hosts, *counts}
    ):
        placement.gone.append(
            f"the volumes of {host}: the cluster has no host of this name ({format_names(saved[host])})"
        )
    return placement


def _successors(
    counts: Counter[str],
    workers: Sequence[str],
    renamed: Mapping[str, str],
    takes_pods: Callable[[str, str], bool],
) -> Placement:
    """Choose a new worker for each old host's volumes, which stay together since a pod may use several.

    `counts` is the number of volumes per host. If no worker fits all their pods, the host is its own
    successor, and `up` moves the volumes one by one.
    """
    placement, load = Placement(hosts={name: name for name in workers} | dict(renamed)), counts.copy()
    for host in sorted(counts.keys() - set(workers)) if workers else ():
        fitting = (name for name in sorted(workers, key=lambda name: load[name]) if takes_pods(host, name))
        placement.hosts[host] = successor = renamed.get(host) or next(fitting, host)
        load[successor] += counts[host]
        if successor == host:
            placement.moves.append(
                f"No worker can run all pods of {host}, so `{hardway('up')}` will place each volume."
            )
        else:
            placement.moves.append(f"The volumes of {host} are now on {successor}.")
    return placement


def missing_shared(stored: Mapping[str, Object], saved: Collection[str]) -> list[Object]:
    """Return the PersistentVolumes that all nodes share, and whose data is not among the `saved` volumes."""
    found = (each for key, each in stored.items() if key.startswith(STORED_VOLUMES))
    return [each for each in found if volumes.is_shared(each) and o.name(each) not in saved]


def former_registries(about: About, stored: Mapping[str, Object], registry: str) -> list[str]:
    """Return the local registry's old names that restored pods may use. Each cluster has its own port."""
    if not registry or IMAGES in about.without:
        return []
    repositories = {_repository(name) for name in about.pushed}
    used = (
        name
        for name in images_of_pods(stored)
        if name.startswith("localhost:") and _repository(name) in repositories
    )
    return sorted({name.partition("/")[0] for name in (*about.pushed, *used)} - {registry})


def _repository(image: str) -> str:
    return re.split("[:@]", image.partition("/")[2])[0]


def images_of_pods(stored: Mapping[str, Object]) -> set[str]:
    """Return the full names of the images that the pods outside kube-system use."""
    pods = (each for key, each in stored.items() if key.startswith(STORED_PODS))
    return {
        full_name(each["image"])
        for pod in pods
        if pod["metadata"].get("namespace") != SYSTEM
        for kind in ("initContainers", "containers")
        for each in o.spec(pod).get(kind) or ()
    }


def losses(
    about: About, stored: Mapping[str, Object], registry: str, kept: Collection[str] = ()
) -> Iterator[str]:
    """Describe the data that a restore loses, other than volumes of the default StorageClass.

    `registry` is the name of the new cluster's local registry, if it has one. `kept` are the names of the
    images that the new cluster inherits from the cluster that it replaces.
    """
    yield from about.lacks
    if VOLUMES in about.without:
        yield from other_volumes(stored)
    loaded, pushed = ([name for name in names if name not in kept] for names in (about.loaded, about.pushed))
    if loaded and IMAGES in about.without:
        yield f"loaded images: {format_names(loaded)}"
    if pushed and (IMAGES in about.without or not registry):
        yield f"pushed images: {format_names(pushed)}"


def other_volumes(stored: Mapping[str, Object]) -> Iterator[str]:
    """Describe the volumes whose data is lost when a backup has no hostPath data."""
    found = volumes.find(stored)
    for volume in found:
        if volume.persistent is None or volume.is_provisioned:
            continue
        if volume.path:
            yield f"{volume.title}: its data in {volume.path}, which does not belong to the default class"
        elif "csi" in o.spec(volume.persistent):
            yield f"{volume.title}: its data, unless {volume.provider} still has it"
    if paths := {each.path for each in found if each.persistent is None and not each.is_dispensable}:
        yield f"what pods wrote to a hostPath: {format_names(paths)}"
