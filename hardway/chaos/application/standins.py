"""Adapts an application to a cluster in which no program runs. The verdict names each change."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Sequence
from dataclasses import replace

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.localpath.plan import Settings
from hardway.chaos.application.install import SERVED_BY_PODS
from hardway.chaos.application.manifests import Application, drop_cluster_ip
from hardway.chaos.checks.observed import Remark
from hardway.chaos.running.maintenance import workloads
from kubeclient import resources as r
from kubelet.pods.behaviour import DOMAIN

PROVISIONER = Settings().provisioner
NO_PROVISIONER = "kubernetes.io/no-provisioner"
DEFAULT_CLASS = "local-path"
IS_DEFAULT = "storageclass.kubernetes.io/is-default-class"
WITHOUT_EFFECT = {
    r.NETWORKPOLICIES: "The simulated network does not enforce it.",
    r.HORIZONTALPODAUTOSCALERS: "It has no metrics, so it only keeps its minimum and maximum.",
}


def adapt(application: Application) -> Application:
    adapted = Application(notes=list(application.notes))
    for ref, manifest in application.manifests.items():
        if workloads.is_a(manifest.obj, *SERVED_BY_PODS):
            adapted.notes.append(Remark(ref, "It is left out, since no program would serve it."))
            continue
        for resource, text in WITHOUT_EFFECT.items():
            if workloads.is_a(manifest.obj, resource):
                adapted.notes.append(Remark(ref, text))
        adapted.manifests[ref] = replace(manifest, obj=_adapt_object(copy.deepcopy(manifest.obj)))
    return adapted


def _adapt_object(obj: Object) -> Object:
    drop_cluster_ip(obj)
    if workloads.is_workload(obj):
        _let_init_scripts_succeed(obj)
    elif workloads.is_batch(obj):
        template = workloads.template_of(obj)
        annotations = {f"{DOMAIN}/run-seconds": "1", **o.annotations_of(template)}
        template["metadata"] = {**o.meta(template), "annotations": annotations}
    elif workloads.is_a(obj, r.STORAGECLASSES) and obj.get("provisioner") != NO_PROVISIONER:
        obj["provisioner"] = PROVISIONER
        obj.pop("parameters", None)
    elif workloads.is_a(obj, r.CUSTOMRESOURCEDEFINITIONS) and "conversion" in o.spec(obj):
        del obj["spec"]["conversion"]
    return obj


def _let_init_scripts_succeed(workload: Object) -> None:
    """The model follows the last `exit` of a script. In one that waits for a peer, that is its timeout."""
    for container in filter(None, o.spec(workloads.template_of(workload)).get("initContainers") or ()):
        for key in ("command", "args"):
            if any("exit 0" in str(word) for word in container.get(key) or ()):
                del container[key]


def missing_storage_classes(application: Application) -> Iterator[Object]:
    """A default class, and each class that a claim expects of its cluster."""
    objects = [manifest.obj for manifest in application.manifests.values()]
    wanted = {o.dig(claim, "spec", "storageClassName") or DEFAULT_CLASS for claim in _claims(objects)}
    present = {o.name(obj) for obj in objects if workloads.is_a(obj, r.STORAGECLASSES)}
    for name in sorted(wanted - present):
        annotations = {IS_DEFAULT: "true"} if name == DEFAULT_CLASS else {}
        yield {
            "metadata": {"name": name, "annotations": annotations},
            "provisioner": PROVISIONER,
            "volumeBindingMode": "WaitForFirstConsumer",
        }


def _claims(objects: Sequence[Object]) -> Iterator[Object]:
    for obj in objects:
        if workloads.is_a(obj, r.PERSISTENTVOLUMECLAIMS):
            yield obj
        elif workloads.is_workload(obj) or workloads.is_batch(obj):
            yield from o.spec(obj).get("volumeClaimTemplates") or ()
            for volume in o.spec(workloads.template_of(obj)).get("volumes") or ():
                if template := o.dig(volume, "ephemeral", "volumeClaimTemplate"):
                    yield template
