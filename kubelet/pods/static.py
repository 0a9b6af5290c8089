"""Static pods: reads manifests and builds mirror pods. Pure.

A static pod's uid is a hash of its file. So a changed file is a new pod, and a restarted kubelet finds its
pods. The mirror pod has its own uid from the apiserver, and the static pod's uid in an annotation.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from typing import Any, cast

from apimachinery import errors, meta
from apimachinery import objects as o
from apimachinery.api import ObjectMeta, OwnerReference, Pod, PodStatus
from apimachinery.kinds.pod.defaults import default_pod, default_pod_resources
from apimachinery.kinds.pod.spec import validate_pod
from apimachinery.kinds.pods import KINDS
from apimachinery.podresources import containers_of
from apimachinery.schema.decode import decode
from apimachinery.userfiles import nodes
from componentbase import gates
from kubelet.pods.lifecycle import TERMINAL_PHASES

CONFIG_HASH = "kubernetes.io/config.hash"
CONFIG_SOURCE = "kubernetes.io/config.source"
CONFIG_SEEN = "kubernetes.io/config.seen"
CONFIG_MIRROR = "kubernetes.io/config.mirror"
ANYWHERE = {"effect": "NoExecute", "operator": "Exists"}
# The volume sources that need no API object, unless they have a `secretRef`. All others are refused.
VOLUMES_WITHOUT_API = frozenset(
    (
        *("awsElasticBlockStore", "azureDisk", "cephfs", "cinder", "downwardAPI", "emptyDir", "fc"),
        *("flexVolume", "flocker", "gcePersistentDisk", "gitRepo", "hostPath", "image", "iscsi", "nfs"),
        *("photonPersistentDisk", "portworxVolume", "quobyte", "rbd", "scaleIO", "storageos"),
        "vsphereVolume",
    )
)
# What a refused source refers to, for the sources whose name does not say it.
REFERRED_OBJECTS = {
    "azureFile": "a secret",
    "csi": "a CSIDriver",
    "ephemeral": "a persistentVolumeClaim",
    "glusterfs": "Endpoints",
}
NODE_CRITICAL = (2_000_001_000, "system-node-critical")
(POD,) = KINDS


class ManifestError(Exception):
    """The file is not a valid static pod. The message gives the reason."""


def static_pod(content: bytes, path: str, node: str, source: str = "file") -> tuple[Pod, list[str]]:
    """The pod of a manifest (YAML or JSON), bound to this node, and warnings. Raises `ManifestError`.

    It is decoded, defaulted and validated by the rules of the API. Unknown fields are dropped with a warning.
    """
    pod, warnings = _decoded(content)
    metadata = pod.setdefault("metadata", {})
    if not metadata.get("name"):
        raise ManifestError("metadata.name is required")
    digest = hashlib.md5(content + path.encode() + node.encode(), usedforsecurity=False).hexdigest()
    metadata |= {
        "name": f"{metadata['name']}-{node}",
        "namespace": metadata.get("namespace") or "default",
        "uid": digest,
        "annotations": {**(metadata.get("annotations") or {}), CONFIG_HASH: digest, CONFIG_SOURCE: source},
    }
    default_pod(cast(Pod, pod))
    spec = pod["spec"]
    default_pod_resources(spec)
    spec |= {"nodeName": node, "tolerations": [*spec.get("tolerations", []), ANYWHERE]}
    _refuse_api_objects(spec)
    found = (*meta.validate_object_meta(pod, POD), *validate_pod(cast(Pod, pod)))
    # With the default gates.
    if causes := [cause for cause in found if gates.VALUES.get(cause.gate) != cause.allowed_when]:
        raise ManifestError(str(errors.invalid("", "Pod", metadata["name"], causes)))
    return cast(Pod, {**pod, "status": {}}), [*warnings, *_priority_warnings(spec)]


def _priority_warnings(spec: Mapping[str, Any]) -> list[str]:
    """No admission plugin fills in a static pod's priority. Its mirror pod passes them, and may differ."""
    priority, name = spec.get("priority"), spec.get("priorityClassName") or ""
    if (priority, name) in ((None, ""), NODE_CRITICAL):
        return []
    if priority is None:
        return ["priorityClassName sets no priority in a static pod: set spec.priority too"]
    if not name:
        return ["with priority but no priorityClassName, the mirror pod may be refused"]
    return [f"unless it is {NODE_CRITICAL[1]}, the mirror pod can be preempted, which does not stop the pod"]


def split_list(content: bytes) -> list[bytes]:
    """The manifests in a PodList; any other content is one manifest. Raises `ManifestError`.

    Each is hashed by itself, so a change to one pod does not restart the others.
    """
    document = _first_document(content, [])
    if not isinstance(document, dict) or document.get("kind") != "PodList":
        return [content]
    items = document.get("items") or []
    if not isinstance(items, list) or not all(isinstance(item, dict) for item in items):
        raise ManifestError("items: expected a list of pods")
    return [json.dumps({"apiVersion": "v1", "kind": "Pod", **item}).encode() for item in items]


def _first_document(content: bytes, repeated: list[nodes.Invalid]) -> object:
    try:
        documents = nodes.documents(content, for_api=True, repeated=repeated)
    except nodes.Invalid as error:
        raise ManifestError(nodes.located(error, "")) from error
    return documents[0].plain() if documents else None


def _decoded(content: bytes) -> tuple[dict[str, Any], list[str]]:
    repeated: list[nodes.Invalid] = []
    document = _first_document(content, repeated)
    if not isinstance(document, dict) or (document.get("apiVersion"), document.get("kind")) != ("v1", "Pod"):
        raise ManifestError("expected a Pod of v1")
    try:
        pod, warnings = decode(POD, document)
    except errors.StatusError as error:
        raise ManifestError(str(error)) from error
    return pod, [*warnings, *(nodes.located(flaw, "") for flaw in repeated)]


def _refuse_api_objects(spec: Mapping[str, Any]) -> None:
    """Raise `ManifestError` if the pod refers to API objects. Upstream: `HasAPIObjectReference`.

    A static pod must run without an API server.
    """
    if spec.get("serviceAccountName") or spec.get("imagePullSecrets"):
        raise ManifestError("static pods may not refer to service accounts or secrets")
    if spec.get("resourceClaims"):
        raise ManifestError("static pods may not refer to a ResourceClaim")
    for volume in spec.get("volumes", []):
        for referred in _referred_objects(volume):
            raise ManifestError(f"static pods may not refer to {referred} (volume {volume.get('name')})")
    for container in containers_of(spec):
        kinds = {kind for variable in container.get("env", []) for kind in variable.get("valueFrom") or {}}
        if container.get("envFrom") or kinds & {"configMapKeyRef", "secretKeyRef"}:
            raise ManifestError(
                f"static pods may not refer to configMaps or secrets (container {container.get('name')})"
            )


def _referred_objects(volume: Mapping[str, Any]) -> Iterator[str]:
    """Describe each API object that a volume, or one source of a projected volume, refers to."""
    for kind, source in volume.items():
        if kind == "projected":
            for projection in source.get("sources") or ():
                yield from _referred_objects(projection)
        elif kind in VOLUMES_WITHOUT_API:
            if o.dig(source, "secretRef", "name"):
                yield "a secret"
        elif kind != "name":
            yield REFERRED_OBJECTS.get(kind, f"a {kind}")


def mirror_of(pod: Pod, node: Mapping[str, Any]) -> Pod:
    metadata = pod["metadata"].copy()
    static_uid = metadata.pop("uid")
    metadata["annotations"] = {**metadata["annotations"], CONFIG_MIRROR: static_uid}
    owner: OwnerReference = {
        "apiVersion": "v1",
        "kind": "Node",
        "name": node["metadata"]["name"],
        "uid": node["metadata"]["uid"],
        "controller": True,
    }
    metadata["ownerReferences"] = [owner]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod["spec"]}


def can_show_another_run(mirror: Pod) -> bool:
    """False if the mirror's phase, or the exit of a container, is final. Neither may be taken back."""
    spec = mirror["spec"]
    policies = {container.get("restartPolicy", "Always") for container in spec["containers"]}
    policies.add(spec.get("restartPolicy", "Always"))
    return policies == {"Always"} and o.status(mirror).get("phase") not in TERMINAL_PHASES


def with_earlier_runs(pod: Pod, mirror: Pod) -> Pod:
    """A pod that starts again, with the containers that its mirror shows. Their restart counts go on."""
    shown = o.status(mirror)
    status: PodStatus = {
        "initContainerStatuses": shown.get("initContainerStatuses", []),
        "containerStatuses": shown.get("containerStatuses", []),
    }
    return {**pod, "status": status}


def with_origin(metadata: ObjectMeta, seen: str) -> ObjectMeta:
    """Add where a pod came from, and when. The downward API and the runtime get these notes, the API not."""
    annotations = {CONFIG_SOURCE: "api", **(metadata.get("annotations") or {}), CONFIG_SEEN: seen}
    return {**metadata, "annotations": annotations}


def is_mirror(pod: Pod) -> bool:
    return CONFIG_MIRROR in (pod["metadata"].get("annotations") or {})


def is_static(pod: Pod) -> bool:
    source = (pod["metadata"].get("annotations") or {}).get(CONFIG_SOURCE, "api")
    return source != "api" and not is_mirror(pod)


def mirrors(mirror: Pod, pod: Pod) -> bool:
    """True if this is the mirror of that static pod and is not being deleted."""
    return o.annotations_of(mirror)[CONFIG_MIRROR] == o.uid(pod) and not o.is_terminating(mirror)
