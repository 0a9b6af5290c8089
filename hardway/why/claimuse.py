"""Connects a PersistentVolumeClaim to the volume and the pods that its author probably meant.

A claim can be valid and still lose data: it gets a new, empty volume in place of an existing one, or no
container mounts it. Advice always begins with the step that keeps the data.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery import quantity, selectors
from apimachinery.defaultclasses import default_class
from apimachinery.objects import Object
from deploy.advice import kubectl
from hardway.why.chain import listed
from hardway.why.clusterstate import ClusterState
from kubeclient import resources as r

PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
WORKLOADS = (
    *(r.DEPLOYMENTS, r.STATEFULSETS, r.DAEMONSETS, r.CRONJOBS, r.JOBS),
    *(r.REPLICASETS, r.REPLICATIONCONTROLLERS),
)
MAX_CLAIMS = 5
TOGETHER = 60.0  # seconds within which a volume and a claim were probably created for each other


class Remark(NamedTuple):
    """A sentence about a claim, with advice. `is_likely` is true if it is more than a guess."""

    text: str
    advice: str
    is_likely: bool

    def __str__(self) -> str:
        return f"{self.text} {self.advice}"

    def report(self, cluster: ClusterState) -> None:
        (cluster.doubt if self.is_likely else cluster.note)(str(self))


def claim_names(pod: Object) -> list[str]:
    """Return the names of the PersistentVolumeClaims that a pod mounts, including ephemeral ones."""
    return [
        o.dig(each, "persistentVolumeClaim", "claimName") or f"{o.name(pod)}-{each['name']}"
        for each in o.spec(pod).get("volumes") or ()
        if "persistentVolumeClaim" in each or "ephemeral" in each
    ]


def note_claims(cluster: ClusterState, pod: Object) -> None:
    """Report the volumes that a pod's claims have bypassed, and the claims that it was meant to mount."""
    spec, namespace = o.spec(pod), o.namespace(pod)
    for name in claim_names(pod)[:MAX_CLAIMS]:
        claim = cluster.get(r.PERSISTENTVOLUMECLAIMS, namespace, name)
        if claim and (remark := bypassed(cluster, claim) or _unmounted(pod, name)):
            remark.report(cluster)
    for claim in cluster.all(r.PERSISTENTVOLUMECLAIMS, namespace)[:MAX_CLAIMS] if _empty_dirs(spec) else ():
        if remark := unused(cluster, claim, [pod]):
            remark.report(cluster)


# -- the intended volume -------------------------------------------------------------------------------------


def _class_of(obj: Object) -> str:
    return o.spec(obj).get("storageClassName") or ""


def _is_reserved_for(volume: Object, claim: Object) -> bool:
    holder = o.spec(volume).get("claimRef") or {}
    return (holder.get("namespace"), holder.get("name")) == (o.namespace(claim), o.name(claim))


def mismatch(claim: Object, volume: Object) -> str:
    """Return the first reason why a PersistentVolume does not match a claim, or "" if it matches."""
    holder = o.spec(volume).get("claimRef") or {}
    if holder and not (_is_reserved_for(volume, claim) and holder.get("uid") in (None, o.uid(claim))):
        place = "" if holder.get("namespace") == o.namespace(claim) else f" in {holder.get('namespace')}"
        return f"is {o.status(volume).get('phase')}, and its claimRef names {holder.get('name')}{place}"
    if _class_of(volume) != _class_of(claim):
        return f"has the class {_class_of(volume)!r}"
    return _misfit(claim, volume)


def _misfit(claim: Object, volume: Object) -> str:
    wants, has = o.spec(claim), o.spec(volume)
    size, wanted = o.dig(has, "capacity", "storage"), o.dig(wants, "resources", "requests", "storage")
    if quantity.parse(size) < quantity.parse(wanted):
        return f"has {size}, but the claim requests {wanted}"
    if missing := set(wants["accessModes"]) - set(has["accessModes"]):
        return f"lacks the access mode {', '.join(sorted(missing))}"
    if has.get("volumeMode") != wants.get("volumeMode"):
        return f"has the volume mode {has.get('volumeMode')}"
    selected = selectors.label_selector_from(wants.get("selector") or {}).matches(o.labels(volume))
    return "" if selected else "lacks the labels that the claim selects"


def fits(claim: Object, volume: Object) -> bool:
    """Return True if a volume would match a claim if it were free."""
    return _class_of(volume) == _class_of(claim) and not _misfit(claim, volume)


def free_command(volume: Object) -> str:
    patch = '{"spec":{"claimRef":null}}'
    return f"`{kubectl('patch pv', o.name(volume), '-p', patch)}`"


def released(cluster: ClusterState, claim: Object) -> Remark | None:
    """Return a remark if a Released volume has the data of an earlier claim with the same name."""
    found = [
        each
        for each in cluster.all(r.PERSISTENTVOLUMES)
        if is_retained(each) and _is_reserved_for(each, claim)
    ]
    if not found:
        return None
    volume = max(found, key=o.created_at)
    text = f"Volume {o.name(volume)} is Released, and has the data of an earlier claim {o.name(claim)}."
    return Remark(text, _reuse(cluster, claim, volume), is_likely=True)


def is_retained(volume: Object) -> bool:
    is_kept = o.spec(volume).get("persistentVolumeReclaimPolicy", "Retain") == "Retain"
    return is_kept and o.status(volume).get("phase") == "Released" and not o.is_terminating(volume)


def _reuse(cluster: ClusterState, claim: Object, volume: Object) -> str:
    """Return advice on how a claim can get a Released volume with its data."""
    advice = f"To keep that data, remove the volume's `spec.claimRef`: {free_command(volume)}."
    if fits(claim, volume) and o.spec(claim).get("volumeName") in (None, "", o.name(volume)):
        return advice
    return f"{advice} {_recreate(cluster, claim, volume)}"


def _recreate(cluster: ClusterState, claim: Object, volume: Object) -> str:
    fields = f'`storageClassName: "{_class_of(volume)}"` and `volumeName: {o.name(volume)}`'
    advice = f"To use that volume, recreate the claim with {fields}"
    advice += (
        f". Also correct its request, because the volume {misfit}."
        if (misfit := _misfit(claim, volume))
        else "."
    )
    current = cluster.get(r.PERSISTENTVOLUMES, "", o.spec(claim).get("volumeName", ""))
    if current and o.spec(current).get("persistentVolumeReclaimPolicy") == "Delete":
        return f"Copy the files that you need from the claim, since deleting it deletes them. {advice}"
    return advice


def bypassed(cluster: ClusterState, claim: Object) -> Remark | None:
    """Return a remark if a claim has or will have a new volume, although an existing one may be meant."""
    current = cluster.get(r.PERSISTENTVOLUMES, "", o.spec(claim).get("volumeName", ""))
    if o.spec(claim).get("volumeName") and PROVISIONED_BY not in o.annotations_of(current or {}):
        return None
    gets = f"Claim {o.name(claim)} {'got' if current else 'will get'} a new, empty volume"
    if remark := released(cluster, claim):
        return remark._replace(text=f"{gets}. {remark.text}")
    own = _class_of(claim)
    is_default = bool(own) and own == default_class(cluster.all(r.STORAGECLASSES))
    for volume in _prepared(cluster, claim):
        name, misfit = o.name(volume), _misfit(claim, volume)
        if _class_of(volume) == own and misfit:
            text = f"{gets}, because the free volume {name} {misfit}."
        elif _class_of(volume) != own and is_default and (not misfit or _age_gap(volume, claim) < TOGETHER):
            has = f"the class {_class_of(volume)}" if _class_of(volume) else "no class"
            text = (
                f"{gets}, and not the free volume {name}, which has {has}. A claim without "
                f"`storageClassName` gets the default class, {own}."
            )
        else:
            continue
        return Remark(text, _recreate(cluster, claim, volume), _age_gap(volume, claim) < TOGETHER)
    return None


def _prepared(cluster: ClusterState, claim: Object) -> list[Object]:
    """Return the free volumes that a user has created, beginning with the most likely to be meant."""
    free = [
        each
        for each in cluster.all(r.PERSISTENTVOLUMES)
        if o.status(each).get("phase") == "Available"
        and PROVISIONED_BY not in o.annotations_of(each)
        and (not o.spec(each).get("claimRef") or _is_reserved_for(each, claim))
    ]
    free.sort(key=lambda each: _age_gap(each, claim))
    return sorted(free, key=lambda each: (_age_gap(each, claim) >= TOGETHER, bool(_misfit(claim, each))))


def _age_gap(volume: Object, claim: Object) -> float:
    return abs(o.created_at(volume) - o.created_at(claim))


# -- the intended pod ----------------------------------------------------------------------------------------


def _pod_spec(obj: Object) -> Object:
    spec = o.dig(obj, "spec", "jobTemplate", "spec") or o.spec(obj)
    return o.dig(spec, "template", "spec") or spec


def _empty_dirs(spec: Object) -> list[str]:
    return [each["name"] for each in spec.get("volumes") or () if "emptyDir" in each]


def _refers_to(obj: Object, name: str) -> bool:
    """Return True if a pod, or a workload's pod template or claim template, refers to the claim."""
    templates = (o.name(each) for each in o.spec(obj).get("volumeClaimTemplates") or ())
    if any(re.fullmatch(rf"{re.escape(f'{each}-{o.name(obj)}')}-\d+", name) for each in templates):
        return True
    return name in claim_names({"metadata": o.meta(obj), "spec": _pod_spec(obj)})


def _consumers(cluster: ClusterState, namespace: str) -> list[Object] | None:
    """Return the namespace's pods and workloads without old revisions, or None if some are unreadable."""
    pods, *workloads = (cluster.find(kind, namespace) for kind in (r.PODS, *WORKLOADS))
    if pods is None or None in workloads:
        return None
    found = [each for of_kind in workloads for each in of_kind or ()]
    return [*(each for each in found if not (each["kind"] == "ReplicaSet" and o.controller_of(each))), *pods]


def unused(cluster: ClusterState, claim: Object, suspects: list[Object] | None = None) -> Remark | None:
    """Return a remark if no pod or pod template refers to a claim.

    It names those of the `suspects` that have an emptyDir. By default, these are all workloads and bare pods.
    """
    name, consumers = o.name(claim), _consumers(cluster, o.namespace(claim))
    if consumers is None or o.controller_of(claim) or any(_refers_to(each, name) for each in consumers):
        return None
    suspects = suspects or [each for each in consumers if not o.controller_of(each)]
    found = [(each, volume) for each in suspects for volume in _empty_dirs(_pod_spec(each))]
    alike = [(each, volume) for each, volume in found if _words(volume) & _words(name)]
    text = f"No pod or pod template uses claim {name}."
    advice = f"To use the claim, mount a volume with `persistentVolumeClaim: {{claimName: {name}}}`."
    if found:
        shown = listed((f"{volume} of {each['kind']} {o.name(each)}" for each, volume in alike or found), 3)
        text += f" The emptyDir {shown} loses its files with each pod."
        advice = f"If it should be the claim, first save its files with `kubectl cp`. {advice}"
    return Remark(text, advice, is_likely=bool(alike))


def _words(name: str) -> set[str]:
    return set(name.split("-")) - {"pv", "pvc", "claim", "vol", "volume"}


def unmounted(cluster: ClusterState, claim: Object) -> Remark | None:
    """Return a remark if pods have the claim as a volume, but none of their containers mounts it."""
    pods = [each for each in cluster.all(r.PODS, o.namespace(claim)) if o.name(claim) in claim_names(each)]
    remarks = [_unmounted(pod, o.name(claim)) for pod in pods]
    return remarks[0] if remarks and all(remarks) else None


def _mounts(spec: Object) -> Iterator[str]:
    for container in (*spec["containers"], *spec.get("initContainers", ())):
        for key in ("volumeMounts", "volumeDevices"):
            yield from (each["name"] for each in container.get(key) or ())


def _unmounted(pod: Object, name: str) -> Remark | None:
    spec = o.spec(pod)
    claims = {each["name"]: o.dig(each, "persistentVolumeClaim", "claimName") for each in spec["volumes"]}
    names = [volume for volume, claim in claims.items() if claim == name]
    if not names or set(names) & set(_mounts(spec)):
        return None
    text = f"No container of pod {o.name(pod)} mounts claim {name}, so nothing is stored in it."
    advice = f"Save its files with `kubectl cp`. Then add the volume {names[0]} to `volumeMounts`."
    return Remark(text, advice, is_likely=True)
