"""Validation of whole pod specs and templates, in the order of Kubernetes (`ValidatePodSpec`)."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import field, meta
from apimachinery.api import ObjectMeta, Pod, PodSpec, PodTemplateSpec
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod import annotations as marks
from apimachinery.kinds.pod import placement, resources, security, windows
from apimachinery.kinds.pod.containers import (
    validate_containers,
    validate_ephemeral_containers,
    validate_image_spaces,
    validate_init_containers,
)
from apimachinery.kinds.pod.context import CONTAINER_LISTS, Context, containers
from apimachinery.kinds.pod.environment import validate_file_keys
from apimachinery.kinds.pod.names import validate_dns, validate_host_names
from apimachinery.kinds.pod.volumes import validate_volumes

RESTART_POLICIES = ("Always", "OnFailure", "Never")
PREEMPTION = ("PreemptLowerPriority", "Never")


def validate_template(template: PodTemplateSpec, path: str) -> Iterator[Cause]:
    """Validate the labels, annotations and spec of a template. It cannot have ephemeral containers.

    Upstream: `ValidatePodTemplateSpec`.
    """
    metadata, spec = template.get("metadata") or {}, template.get("spec") or {}
    annotations = metadata.get("annotations") or {}
    yield from meta.validate_labels(metadata.get("labels") or {}, f"{path}.labels")
    yield from meta.validate_annotations(annotations, f"{path}.annotations")
    yield from marks.validate_annotations(annotations, spec, f"{path}.annotations")
    yield from validate_pod_spec(spec, f"{path}.spec")
    yield from marks.validate_seccomp_pairs(annotations, spec, f"{path}.spec")
    if spec.get("ephemeralContainers"):
        detail = "ephemeral containers not allowed in pod template"
        yield field.forbidden(f"{path}.spec.ephemeralContainers", detail)


def validate_pod(pod: Pod) -> Iterator[Cause]:
    """The rules for a pod, at creation and at updates. Upstream: `validatePodMetadataAndSpec`."""
    metadata, spec = pod.get("metadata") or {}, pod.get("spec") or {}
    yield from marks.validate_annotations(metadata.get("annotations") or {}, spec, "metadata.annotations")
    yield from validate_pod_spec(spec, "spec", metadata)
    if not spec.get("serviceAccountName"):
        yield from _no_tokens(spec)
    yield from common.non_negative(
        "spec.terminationGracePeriodSeconds", spec.get("terminationGracePeriodSeconds")
    )
    for kind in CONTAINER_LISTS:
        yield from validate_image_spaces(spec.get(kind) or (), f"spec.{kind}")


def _no_tokens(spec: PodSpec) -> Iterator[Cause]:
    """Refuse the volumes with a token, for a pod that has no service account."""
    for at, volume in enumerate(spec.get("volumes") or ()):
        for index, source in enumerate((volume.get("projected") or {}).get("sources") or ()):
            if source.get("serviceAccountToken") is not None:
                path = f"spec.volumes[{at}].projected.sources[{index}].serviceAccountToken"
                yield field.forbidden(path, "must not be specified when serviceAccountName is not set")


def validate_pod_spec(spec: PodSpec, path: str, pod: ObjectMeta | None = None) -> Iterator[Cause]:
    """Validate a pod spec. `pod` is the metadata of a pod, None for a template, which has fewer rules.

    Upstream: `ValidatePodSpec`.
    """
    causes, volumes = validate_volumes(spec.get("volumes") or (), f"{path}.volumes", pod)
    yield from causes
    context = Context(
        volumes=volumes,
        claims=resources.claim_names(spec),
        grace=spec.get("terminationGracePeriodSeconds"),
        restart_policy=spec.get("restartPolicy", ""),
        host_users=spec.get("hostUsers", True),
        os=None if spec.get("os") is None else spec["os"].get("name", ""),
    )
    mirror = marks.MIRROR in ((pod or {}).get("annotations") or {})
    claims = spec.get("resourceClaims") or ()
    yield from resources.validate_resource_claims(claims, f"{path}.resourceClaims", mirror=mirror)
    yield from validate_containers(spec, f"{path}.containers", context)
    yield from validate_init_containers(spec, f"{path}.initContainers", context)
    yield from validate_ephemeral_containers(spec, f"{path}.ephemeralContainers", context)
    yield from resources.validate_pod_resources(spec, path, context)
    yield from _host_network_ports(spec, path, is_pod=pod is not None)
    yield from common.one_of(f"{path}.restartPolicy", spec.get("restartPolicy"), RESTART_POLICIES)
    yield from validate_dns(spec, path)
    yield from _security(spec, path)
    yield from _placement(spec, path)
    yield from validate_host_names(spec, path)
    yield from _references(spec, path)
    yield from windows.validate_system(spec, path)
    yield from validate_file_keys(spec, containers(spec, path))


def _security(spec: PodSpec, path: str) -> Iterator[Cause]:
    yield from security.validate_pod_context(spec, path)
    yield from security.validate_shared_processes(spec, path)
    yield from windows.validate_host_process(spec, path)
    yield from security.validate_host_users(spec, path)


def _placement(spec: PodSpec, path: str) -> Iterator[Cause]:
    yield from meta.validate_labels(spec.get("nodeSelector") or {}, f"{path}.nodeSelector")
    yield from placement.validate_affinity(spec.get("affinity") or {}, f"{path}.affinity")
    yield from placement.validate_gates(spec, path)
    constraints = spec.get("topologySpreadConstraints") or ()
    yield from placement.validate_spreading(constraints, f"{path}.topologySpreadConstraints")
    yield from placement.validate_tolerations(spec.get("tolerations") or (), f"{path}.tolerations")


def _references(spec: PodSpec, path: str) -> Iterator[Cause]:
    """Validate the names of other objects, and the fields that go with them."""
    for name in ("serviceAccountName", "nodeName", "priorityClassName"):
        if spec.get(name):
            yield from common.subdomain(f"{path}.{name}", spec[name])
    if (runtime := spec.get("runtimeClassName")) is not None:
        yield from common.subdomain(f"{path}.runtimeClassName", runtime)
    if (policy := spec.get("preemptionPolicy")) is not None:
        yield from common.one_of(f"{path}.preemptionPolicy", policy, PREEMPTION)
    if spec.get("overhead"):
        yield from resources.validate_overhead(spec["overhead"], f"{path}.overhead")
    deadline = spec.get("activeDeadlineSeconds")
    if deadline is not None and not 1 <= deadline <= checks.INT32_MAX:
        detail = checks.between(1, checks.INT32_MAX)
        yield field.invalid(f"{path}.activeDeadlineSeconds", deadline, detail)


def _host_network_ports(spec: PodSpec, path: str, *, is_pod: bool) -> Iterator[Cause]:
    """Refuse a host port that differs from its container port, in a pod with `hostNetwork`.

    A template may leave out the host port.

    Upstream: `validatePodHostNetworkDeps`.
    """
    if not spec.get("hostNetwork"):
        return
    for at, container in enumerate(spec.get("containers") or ()):
        for index, port in enumerate(container.get("ports") or ()):
            here, own = port.get("hostPort", 0), port.get("containerPort", 0)
            if (is_pod or here) and here != own:
                where = f"{path}.containers[{at}].ports[{index}].hostPort"
                yield field.invalid(where, here, "must match `containerPort` when `hostNetwork` is true")
