"""Reads objects as the real kube-apiserver stores them. Pure.

It stores most built-in kinds as protobuf, and each in the storage version of the release that wrote it last.
CustomResourceDefinitions are still stored as v1beta1, in JSON. Defaults are applied on every read. We store
JSON in the served version, which the real server reads too. So an object changes its form at its next write.
"""

from __future__ import annotations

import base64
from typing import Final

import orjson

from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.protobuf import decode as protobuf
from apimachinery.protobuf import envelope, wire
from apimachinery.protobuf.envelope import UnknownKind
from apimachinery.schema.decode import decode as normalize
from apimachinery.schema.encode import complete
from apimachinery.scheme import Kind

_CRD_BETA: Final = "apiextensions.k8s.io/v1beta1"
# Former storage versions, and those of their kinds whose fields have the numbers and meanings of v1.
_SAME_AS_V1: Final = {
    "admissionregistration.k8s.io/v1beta1": """MutatingAdmissionPolicy MutatingAdmissionPolicyBinding
        MutatingWebhookConfiguration ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding
        ValidatingWebhookConfiguration""",
    "apiregistration.k8s.io/v1beta1": "APIService",
    "batch/v1beta1": "CronJob",
    "certificates.k8s.io/v1beta1": "CertificateSigningRequest ClusterTrustBundle PodCertificateRequest",
    "coordination.k8s.io/v1beta1": "Lease",
    "flowcontrol.apiserver.k8s.io/v1beta1": "FlowSchema PriorityLevelConfiguration",
    "flowcontrol.apiserver.k8s.io/v1beta2": "FlowSchema PriorityLevelConfiguration",
    "flowcontrol.apiserver.k8s.io/v1beta3": "FlowSchema PriorityLevelConfiguration",
    "networking.k8s.io/v1beta1": "IngressClass IPAddress ServiceCIDR",
    "node.k8s.io/v1beta1": "RuntimeClass",
    "resource.k8s.io/v1beta1": "DeviceClass",
    "resource.k8s.io/v1beta2": """DeviceClass DeviceTaintRule ResourceClaim ResourceClaimTemplate
        ResourceSlice""",
    "scheduling.k8s.io/v1beta1": "PriorityClass",
    "storage.k8s.io/v1beta1": """CSIDriver CSINode CSIStorageCapacity StorageClass VolumeAttachment
        VolumeAttributesClass""",
}
# v1beta1 of a CRD has these at the top if all versions agree. v1 has them in each version, by these names.
_SHARED_BY_VERSIONS: Final = {
    "validation": "schema",
    "subresources": "subresources",
    "additionalPrinterColumns": "additionalPrinterColumns",
    "selectableFields": "selectableFields",
}
# We never store a CRD as v1beta1. Tools that write one into etcd may leave out the newline.
_FOREIGN_STARTS: Final = (
    envelope.MAGIC,
    b'{"kind":"CustomResourceDefinition","apiVersion":"%b"' % _CRD_BETA.encode(),
)


def has_written(value: bytes) -> bool:
    """True for a value of the real server. Its JSON ends with a newline, and ours never does."""
    return value.startswith(_FOREIGN_STARTS) or value.endswith(b"\n")


def read(kind: Kind, value: bytes, revision: int) -> Object:
    """The object as this server would have stored it. Raises UnknownKind, and the errors of a bad value."""
    obj: Object = from_protobuf(value) if value.startswith(envelope.MAGIC) else orjson.loads(value)
    definition = envelope.definition_of(_successor(kind.stored_version, kind.kind), kind.kind)
    if definition is not None:  # a custom resource has none, and is stored alike by both servers
        if source := kind.unstored_versions.get(obj["apiVersion"]):
            obj = _to_storage_version(source, obj)
        obj = _as_stored_by_us(kind, obj, definition)
    obj["metadata"]["resourceVersion"] = str(revision)
    return obj


def from_protobuf(value: bytes) -> Object:
    """The fields of a value, with the zeros that Go writes for unset ones. Raises Malformed, UnknownKind."""
    version, kind, raw = envelope.unwrap(value)
    if kind == "RangeAllocation":
        return _range_allocation(raw)
    definition = envelope.definition_of(_successor(version, kind), kind)
    if definition is None:
        raise _unsupported(version, kind)
    return {"kind": kind, "apiVersion": version, **protobuf.message(raw, definition)}


def _to_storage_version(source: Kind, obj: Object) -> Object:
    """Convert an object of another served version. Kubernetes once stored autoscalers as v1."""
    assert source.to_storage is not None
    obj = _normalized(source, obj)
    source.strategy.default(obj)
    return source.to_storage(obj)


def _normalized(definition: str | Kind, obj: Object) -> Object:
    """A copy without unknown fields and Go's zeros."""
    try:
        normalized, _ = normalize(definition, obj, strict="Ignore")
    except StatusError as error:
        raise ValueError(str(error)) from None
    return normalized


def _as_stored_by_us(kind: Kind, obj: Object, definition: str) -> Object:
    if obj["apiVersion"] == _CRD_BETA:
        _convert_crd(obj)
    if obj["kind"] == "PriorityLevelConfiguration":
        limited = obj["spec"].get("limited") or {}
        if "assuredConcurrencyShares" in limited:  # its name in JSON before v1beta3
            limited["nominalConcurrencyShares"] = limited.pop("assuredConcurrencyShares")
    stored_as = (obj["kind"], _successor(obj["apiVersion"], kind.kind))
    if stored_as != (kind.kind, _successor(kind.stored_version, kind.kind)):
        raise _unsupported(obj["apiVersion"], obj["kind"])
    obj = _normalized(definition, obj)
    obj["apiVersion"] = kind.stored_version
    obj["metadata"].pop("selfLink", None)
    if obj["kind"] == "Service":
        _add_ip_families(obj.get("spec") or {})
    if kind.stored_version == kind.api_version:  # a later release may have added fields with defaults
        kind.strategy.default(obj)
    return complete(definition, obj)


def _add_ip_families(spec: Object) -> None:
    """A Service that was last written before Kubernetes 1.20 has only `clusterIP`."""
    address = spec.get("clusterIP")
    if not address:
        return
    spec["clusterIPs"] = spec.get("clusterIPs") or [address]
    if spec.get("ipFamilies"):
        return
    if address == "None" and not spec.get("selector"):  # its endpoints may be of both families
        spec["ipFamilies"] = ["IPv4", "IPv6"]
        spec["ipFamilyPolicy"] = "RequireDualStack"
    else:
        spec["ipFamilies"] = ["IPv6" if ":" in address else "IPv4"]
        spec["ipFamilyPolicy"] = "SingleStack"


def _successor(version: str, kind: str) -> str:
    if kind in _SAME_AS_V1.get(version, "").split():
        return version.partition("/")[0] + "/v1"
    return version


def _unsupported(version: str, kind: str) -> UnknownKind:
    return UnknownKind(
        f"it is stored as {kind!r} of {version!r}, which is not supported;"
        " the real server converts it at its next write"
    )


def _range_allocation(raw: bytes) -> Object:
    """The bitmap of node ports. No API serves this kind, so the schema lacks it."""
    fields = dict(wire.fields(raw))
    shown = fields.get(2, b"")
    bitmap = fields.get(3, b"")
    if not isinstance(shown, bytes) or not isinstance(bitmap, bytes):
        raise wire.Malformed("a RangeAllocation has a number in place of its range or data")
    return {"range": shown.decode(), "data": base64.b64encode(bitmap).decode()}


def _convert_crd(crd: Object) -> None:
    """Turn v1beta1 into v1 (upstream: apiextensions/v1/conversion.go)."""
    crd["apiVersion"] = "apiextensions.k8s.io/v1"
    spec = crd["spec"]
    only_version = spec.pop("version", "")
    versions = spec.setdefault("versions", [{"name": only_version, "served": True, "storage": True}])
    spec.setdefault("preserveUnknownFields", True)
    for old_name, name in _SHARED_BY_VERSIONS.items():
        if (shared := spec.pop(old_name, None)) is not None:
            for version in versions:
                version[name] = shared
    for version in versions:
        for column in version.get("additionalPrinterColumns") or ():
            if "JSONPath" in column:  # versions may share a column
                column["jsonPath"] = column.pop("JSONPath")
    conversion = spec.get("conversion") or {}
    if "webhookClientConfig" in conversion:
        conversion["webhook"] = {
            "clientConfig": conversion.pop("webhookClientConfig"),
            "conversionReviewVersions": conversion.pop("conversionReviewVersions", ["v1beta1"]),
        }
