"""Adapts an application to a simulated cluster, where no container runs. The verdict lists each change."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import replace

from apimachinery import defaultclasses, persistentvolumes
from apimachinery import objects as o
from apimachinery.ipfamilies import IPV4, IPV6
from apimachinery.objects import Object
from apimachinery.userfiles.nodes import Node
from hardway.application.inputs.manifests import Application, Manifest, drop_cluster_ip
from hardway.application.inputs.subject import Subject
from hardway.chaos.checks.observed import Observed, Remark
from hardway.chaos.objects import claims, pods, timing
from hardway.chaos.running.maintenance import workloads
from hardway.simulation.storage import objects as disks
from hardway.why.chain import Ref
from kubeclient import resources as r

NO_PROVISIONER = "kubernetes.io/no-provisioner"
DEFAULT_CLASS = "local-path"  # as on the real cluster


class StandIns:
    def __init__(self, observed: Observed, *, local_disks: bool) -> None:
        self._observed = observed
        self._local_disks = local_disks

    def adapt(self, subject: Subject) -> Subject:
        external = [
            Manifest(_external(ref, keys), subject.config.file, Node({}))
            for ref, keys in subject.missing().items()
            if subject.config.is_external(ref)
        ]

        def adapt_version(version: Application) -> Application:
            objects = {ref: manifest.obj for ref, manifest in version.manifests.items()}
            return version.changed(lambda obj: self._adapt_object(obj, objects))

        return replace(subject.changed(adapt_version), stand_ins=tuple(external))

    def _adapt_object(self, obj: Object, objects: Mapping[Ref, Object]) -> Object | None:
        drop_cluster_ip(obj)
        if workloads.is_workload(obj):
            _let_scripts_succeed(pods.items(workloads.template_of(obj), "spec", "initContainers"))
            _assume_starts(obj, objects)
        elif workloads.is_batch(obj):
            _let_scripts_succeed(pods.all_containers(workloads.template_of(obj)))
            _assume_runs(obj, objects)
        elif workloads.is_a(obj, r.STORAGECLASSES) and obj.get("provisioner") != NO_PROVISIONER:
            ours = disks.storage_class("", local=self._local_disks)
            obj.update(provisioner=ours["provisioner"], parameters=ours["parameters"])
            obj.pop("allowedTopologies", None)
        elif workloads.is_a(obj, r.CUSTOMRESOURCEDEFINITIONS) and "conversion" in o.spec(obj):
            del obj["spec"]["conversion"]
        elif workloads.is_a(obj, r.SERVICES) and _needs_ipv6(obj):
            obj["spec"].update(ipFamilies=[IPV4], ipFamilyPolicy="SingleStack")
            text = "The Service gets only IPv4, because the simulated network has no IPv6."
            self._observed.notes.append(Remark(Ref.to(obj), text))
        elif workloads.is_a(obj, r.HORIZONTALPODAUTOSCALERS):
            text = (
                "The autoscaler gets no metrics in a simulation, so it only enforces its minimum and maximum."
            )
            self._observed.notes.append(Remark(Ref.to(obj), text))
        elif workloads.is_a(obj, r.APISERVICES):
            text = "The APIService is skipped, because its server does not run in a simulation."
            self._observed.unjudged.append(Remark(Ref.to(obj), text, "left-out"))
            return None
        return obj

    def missing_storage_classes(self, subject: Subject) -> Iterator[Object]:
        """Yield each StorageClass that the claims use but no manifest defines, including the default."""
        objects = [manifest.obj for manifest in (*subject.manifests, *subject.stand_ins)]
        wanted = {
            persistentvolumes.class_of(claim) or DEFAULT_CLASS
            for obj in objects
            for claim in claims.requested_by(obj)
        }
        present = {o.name(obj) for obj in objects if workloads.is_a(obj, r.STORAGECLASSES)}
        for name in sorted(wanted - present):
            storage_class = disks.storage_class(name, local=self._local_disks)
            storage_class["allowVolumeExpansion"] = not self._local_disks
            if name == DEFAULT_CLASS:
                storage_class["metadata"]["annotations"] = {defaultclasses.DEFAULT_CLASS: "true"}
            yield storage_class


def _needs_ipv6(service: Object) -> bool:
    spec = o.spec(service)
    return IPV6 in (spec.get("ipFamilies") or ()) or spec.get("ipFamilyPolicy") == "RequireDualStack"


def _let_scripts_succeed(containers: list[Object]) -> None:
    """Make simulated scripts succeed if they contain `exit 0`.

    The simulation uses a script's last `exit` as its result, but in a script that waits for a peer, the last
    `exit` is usually the timeout.
    """
    for container in containers:
        for key in ("command", "args"):
            if any("exit 0" in str(word) for word in container.get(key) or ()):
                # Keep the script in the pod template, because changing it must trigger a rollout.
                container[key] = [f"{word}\ntrue" for word in container[key]]


def _assume_starts(workload: Object, objects: Mapping[Ref, Object]) -> None:
    unknown = timing.without_stated_start(workload, objects)
    for container in unknown:
        timing.set_time(workload, container, timing.START, timing.assumed_start(container))
    timing.annotate(workload, timing.STARTS_ASSUMED, ",".join(each.get("name") or "" for each in unknown))


def _assume_runs(job: Object, objects: Mapping[Ref, Object]) -> None:
    """Annotate a Job's containers to run for a short time and serve no port, unless they have probes."""
    pod = pods.pod_of(job)
    for container in pods.items(pod, "spec", "containers"):
        if not timing.is_stated(timing.RUN, pod, container, objects):
            timing.set_time(job, container, timing.RUN, timing.ASSUMED_RUN)
        if not timing.is_stated(timing.START, pod, container, objects) and not any(
            map(container.get, pods.PROBES)
        ):
            timing.set_time(job, container, timing.START, math.inf)


def _external(ref: Ref, keys: set[str]) -> Object:
    """Build a placeholder for an object that the configuration declares as external."""
    values = dict.fromkeys(sorted(keys), "")
    fields: Mapping[str, Object] = {
        "Secret": {"data": values},
        "ConfigMap": {"data": values},
        "ServiceAccount": {},
        "PriorityClass": {"value": 0},
        "PersistentVolumeClaim": {
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        },
    }
    metadata = {"name": ref.name, "namespace": ref.namespace}
    return {"apiVersion": ref.api_version, "kind": ref.kind, "metadata": metadata, **fields[ref.kind]}
