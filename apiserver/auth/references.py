"""The API objects that a pod or a PersistentVolume names, and that its node must therefore read. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.persistentvolumes import claim_name

Ref = tuple[str, str, str]  # resource, namespace, name

# The types of volumes that name their Secret in `secretRef`.
_WITH_SECRET_REF = ("cephfs", "cinder", "flexVolume", "iscsi", "rbd", "scaleIO", "storageos")


def of_pod(pod: Object) -> Iterator[Ref]:
    """The service account, Secrets, ConfigMaps and claims of a pod. The pod need not be valid."""
    return ((resource, o.namespace(pod), name) for resource, name in _named_by(pod) if name)


def _named_by(pod: Object) -> Iterator[tuple[str, str | None]]:
    spec, status = o.spec(pod), pod.get("status") or {}
    yield "serviceaccounts", spec.get("serviceAccountName") or "default"
    for secret in spec.get("imagePullSecrets") or ():
        yield "secrets", secret.get("name")
    made = {
        item.get("name"): item.get("resourceClaimName") for item in status.get("resourceClaimStatuses") or ()
    }
    for claim in spec.get("resourceClaims") or ():
        yield "resourceclaims", claim.get("resourceClaimName") or made.get(claim.get("name"))
    yield "resourceclaims", _text(status, "extendedResourceClaimStatus", "resourceClaimName")
    for volume in spec.get("volumes") or ():
        yield from _named_by_volume(pod, volume)
    for key in ("containers", "initContainers", "ephemeralContainers"):
        for container in spec.get(key) or ():
            yield from _named_by_container(container)


def _named_by_volume(pod: Object, volume: Object) -> Iterator[tuple[str, str]]:
    yield "persistentvolumeclaims", claim_name(pod, volume)
    yield "configmaps", _text(volume, "configMap", "name")
    yield "secrets", _text(volume, "secret", "secretName")
    yield "secrets", _text(volume, "azureFile", "secretName")
    yield "secrets", _text(volume, "csi", "nodePublishSecretRef", "name")
    for driver in volume.keys() & _WITH_SECRET_REF:
        yield "secrets", _text(volume, driver, "secretRef", "name")
    for source in (volume.get("projected") or {}).get("sources") or ():
        yield "secrets", _text(source, "secret", "name")
        yield "configmaps", _text(source, "configMap", "name")


def _named_by_container(container: Object) -> Iterator[tuple[str, str]]:
    for source in container.get("envFrom") or ():
        yield "secrets", _text(source, "secretRef", "name")
        yield "configmaps", _text(source, "configMapRef", "name")
    for variable in container.get("env") or ():
        if source := variable.get("valueFrom"):
            yield "secrets", _text(source, "secretKeyRef", "name")
            yield "configmaps", _text(source, "configMapKeyRef", "name")


def of_volume(volume: Object) -> Iterator[Ref]:
    """The Secrets that a kubelet needs to mount a PersistentVolume. Those of CSI controllers are left out.

    A Secret without a namespace is in that of the claim, except for StorageOS.
    """
    spec = o.spec(volume)
    share = {
        "name": _text(spec, "azureFile", "secretName"),
        "namespace": _text(spec, "azureFile", "secretNamespace"),
    }
    named = [share, *(spec[driver].get("secretRef") for driver in spec.keys() & _WITH_SECRET_REF)]
    named += [(spec.get("csi") or {}).get(f"node{call}SecretRef") for call in ("Stage", "Publish", "Expand")]
    default = "" if "storageos" in spec else _text(spec, "claimRef", "namespace")
    for secret in named:
        if secret and secret.get("name"):
            yield "secrets", secret.get("namespace") or default, secret["name"]


def _text(owner: Object, *path: str) -> str:
    for name in path[:-1]:
        owner = owner.get(name) or {}
    return str(owner.get(path[-1]) or "")
