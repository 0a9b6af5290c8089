"""Defaults of pod specs and pod templates (`pkg/apis/core/v1/defaults.go`)."""

from __future__ import annotations

import re
from collections.abc import Callable

from apimachinery import podresources
from apimachinery.api import (
    Container,
    DownwardAPIVolumeFile,
    EnvVarSource,
    LifecycleHandler,
    ObjectMeta,
    PersistentVolumeClaimTemplate,
    Pod,
    PodSpec,
    PodTemplateSpec,
    Probe,
    ResourceRequirements,
    Volume,
)
from apimachinery.kinds.pod.context import CONTAINER_LISTS
from apimachinery.kinds.pod.handlers import PROBES
from apimachinery.kinds.pod.placement import PREFERRED
from apimachinery.objects import AnyObject, Object
from apimachinery.podresources import HUGE_PAGES, containers_of, stated_by, supported_for_pods

CONFIG_MODE = 0o644
TOKEN_SECONDS = 3600
GRACE_SECONDS = 30
_INIT_CONTAINER_ANNOTATIONS = [
    f"pod.{stage}.kubernetes.io/{name}"
    for stage in ("alpha", "beta")
    for name in ("init-containers", "init-container-statuses")
]


def default_pod(pod: Pod) -> None:
    """Set the defaults of a pod: those of its spec, and others that templates do not get.

    Upstream: `SetDefaults_Pod`.
    """
    spec = pod.setdefault("spec", {})
    default_pod_spec(spec)
    drop_removed_annotations(pod.get("metadata", {}))
    if spec["terminationGracePeriodSeconds"] < 0:
        spec["terminationGracePeriodSeconds"] = 1
    spec.setdefault("enableServiceLinks", True)
    for kind in CONTAINER_LISTS:
        for container in spec.get(kind) or ():
            _default_requests(container)
            if spec.get("hostNetwork"):
                for port in container.get("ports") or ():
                    port.setdefault("hostPort", port.get("containerPort", 0))


def default_template(template: PodTemplateSpec) -> None:
    """Set the defaults of a pod template in a workload."""
    drop_removed_annotations(template.setdefault("metadata", {}))
    default_pod_spec(template.setdefault("spec", {}))


def drop_removed_annotations(metadata: ObjectMeta) -> None:
    """Remove the annotations that once held init containers.

    Very old kubelets ran the containers in these. Upstream: `dropInitContainerAnnotations`.
    """
    annotations = metadata.get("annotations")
    if not annotations:
        return
    for key in _INIT_CONTAINER_ANNOTATIONS:
        annotations.pop(key, None)
    if not annotations:
        del metadata["annotations"]


def default_pod_spec(spec: PodSpec) -> None:
    """Set the defaults of a pod's spec. Upstream: `SetDefaults_PodSpec`."""
    spec.setdefault("restartPolicy", "Always")
    spec.setdefault("dnsPolicy", "ClusterFirst")
    spec.setdefault("schedulerName", "default-scheduler")
    spec.setdefault("securityContext", {})
    spec.setdefault("terminationGracePeriodSeconds", GRACE_SECONDS)
    # `serviceAccount` is the old name of the field. Both are set.
    account = spec.get("serviceAccountName") or spec.get("serviceAccount")
    if account:
        spec["serviceAccountName"] = spec["serviceAccount"] = account
    for container in containers_of(spec):
        default_container(container)
    for volume in spec.get("volumes") or ():
        _default_volume(volume)
    _default_affinity(spec.get("affinity") or {})


def _default_affinity(affinity: AnyObject) -> None:
    """Set members that are not pointers in Go, so that they appear even if they are empty."""
    for kind, member in (("nodeAffinity", "preference"), ("podAffinity", ""), ("podAntiAffinity", "")):
        for term in (affinity.get(kind) or {}).get(PREFERRED) or ():
            term.setdefault(member or "podAffinityTerm", {})


# -- containers ---------------------------------------------------------------------------------------------


def default_container(container: Container) -> None:
    """Set the defaults of one container. Upstream: `SetDefaults_Container`."""
    container.setdefault("resources", {})
    container.setdefault("terminationMessagePath", "/dev/termination-log")
    container.setdefault("terminationMessagePolicy", "File")
    if "imagePullPolicy" not in container:
        container["imagePullPolicy"] = pull_policy(container.get("image", ""))
    for port in container.get("ports") or ():
        port.setdefault("protocol", "TCP")
    for variable in container.get("env") or ():
        if source := variable.get("valueFrom"):
            _default_source(source)
    for name in PROBES:
        if (probe := container.get(name)) is not None:
            _default_probe(probe)
    if lifecycle := container.get("lifecycle"):
        _default_handler(lifecycle.get("postStart") or {})
        _default_handler(lifecycle.get("preStop") or {})


_HOST = r"(?:localhost|(?=[^/]*[.:A-Z])[A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?(?::[0-9]+)?)/"
_PART = r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_IMAGE = re.compile(
    rf"(?:{_HOST})?(?P<path>{_PART}(?:/{_PART})*)(?P<tag>:\w[\w.-]{{0,127}})?"
    r"(?P<digest>@[A-Za-z][A-Za-z0-9]*(?:[-_+.][A-Za-z][A-Za-z0-9]*)*:[0-9a-fA-F]{32,})?",
    re.ASCII,
)
_IMAGE_ID = re.compile("[0-9a-f]{64}")
_MAX_IMAGE_PATH = 255


def image_tag(image: str) -> str:
    """The tag of an image reference. It is empty for an invalid reference, or for one with only a digest."""
    found = _IMAGE.fullmatch(image)
    if found is None or _IMAGE_ID.fullmatch(image):
        return ""
    path = found["path"] if "/" in image else f"library/{found['path']}"
    if len(path) > _MAX_IMAGE_PATH:
        return ""
    if found["tag"]:
        return found["tag"][1:]
    return "" if found["digest"] else "latest"


def pull_policy(image: str) -> str:
    """The default pull policy. The tag `latest` can change, so such an image is always pulled."""
    return "Always" if image_tag(image) == "latest" else "IfNotPresent"


def _default_probe(probe: Probe) -> None:
    probe.setdefault("timeoutSeconds", 1)
    probe.setdefault("periodSeconds", 10)
    probe.setdefault("successThreshold", 1)
    probe.setdefault("failureThreshold", 3)
    _default_handler(probe)
    if "grpc" in probe:
        probe["grpc"].setdefault("service", "")


def _default_handler(handler: Probe | LifecycleHandler) -> None:
    if (http := handler.get("httpGet")) is not None:
        http.setdefault("path", "/")
        http.setdefault("scheme", "HTTP")


def _default_source(source: EnvVarSource | DownwardAPIVolumeFile) -> None:
    if (reference := source.get("fieldRef")) is not None:
        reference.setdefault("apiVersion", "v1")
    if (resource := source.get("resourceFieldRef")) is not None:
        resource.setdefault("divisor", "0")


# -- resources ----------------------------------------------------------------------------------------------


def _default_requests(container: Container) -> None:
    """Give each resource that has only a limit a request of the same amount."""
    resources = container.get("resources") or {}
    if limits := resources.get("limits"):
        requests = resources.setdefault("requests", {})
        for name, amount in limits.items():
            requests.setdefault(name, amount)


def default_pod_resources(spec: PodSpec) -> None:
    """Set missing values in the pod's own resources. It runs after admission, which may add containers.

    Upstream: `DefaultPodLevelResources`.
    """
    if not _has_own_resources(spec):
        return
    _default_huge_pages(spec)
    _default_own_requests(spec)
    # Without a limit, a container may use whatever is free. So the pod gets one only if they all have one.
    sums = podresources.sum_of_containers(spec, "limits")
    limits = {
        name: str(max(sums[name], requested))
        for name, requested in podresources.pod_level(spec, "requests").items()
        if name in sums and all(name in stated_by(each, "limits") for each in containers_of(spec))
    }
    _fill(spec["resources"], "limits", limits)


def default_pod_resources_early(spec: PodSpec) -> None:
    """The rule without the gate PodLevelResourcesFixDefaulting. Only a pod with limits gets requests."""
    if _has_own_resources(spec):
        _default_huge_pages(spec)
        if spec["resources"].get("limits"):
            _default_own_requests(spec)


def _has_own_resources(spec: PodSpec) -> bool:
    resources = spec.get("resources") or {}
    return bool(resources.get("limits") or resources.get("requests"))


def _default_huge_pages(spec: PodSpec) -> None:
    resources = spec["resources"]
    own_requests = resources.get("requests") or {}
    pages = _of_containers(spec, "limits", lambda name: name.startswith(HUGE_PAGES))
    _fill(resources, "limits", {name: text for name, text in pages.items() if name not in own_requests})


def _default_own_requests(spec: PodSpec) -> None:
    """A missing request is the sum of the containers', otherwise the pod's limit."""
    resources = spec["resources"]
    limits = resources.get("limits") or {}
    _fill(resources, "requests", _of_containers(spec, "requests", lambda name: name in podresources.COMPUTE))
    _fill(resources, "requests", {name: text for name, text in limits.items() if supported_for_pods(name)})


def _of_containers(spec: PodSpec, part: podresources.Part, wanted: Callable[[str], bool]) -> dict[str, str]:
    return {
        name: str(sum_) for name, sum_ in podresources.sum_of_containers(spec, part).items() if wanted(name)
    }


def _fill(resources: ResourceRequirements, part: podresources.Part, found: dict[str, str]) -> None:
    if found:
        resources[part] = {**found, **(resources.get(part) or {})}


# -- volumes ------------------------------------------------------------------------------------------------

_MODE = {"defaultMode": CONFIG_MODE}
_VOLUMES: dict[str, Object] = {
    "azureDisk": {"cachingMode": "ReadWrite", "fsType": "ext4", "kind": "Shared", "readOnly": False},
    "configMap": _MODE,
    "downwardAPI": _MODE,
    "hostPath": {"type": ""},
    "iscsi": {"iscsiInterface": "default"},
    "projected": _MODE,
    "rbd": {"keyring": "/etc/ceph/keyring", "pool": "rbd", "user": "admin"},
    "scaleIO": {"fsType": "xfs", "storageMode": "ThinProvisioned"},
    "secret": _MODE,
}


def default_sources(volume: AnyObject) -> None:
    """Set the defaults of a volume's source. PersistentVolumes use it too."""
    for name, defaults in _VOLUMES.items():
        if (source := volume.get(name)) is not None:
            for member, value in defaults.items():
                source.setdefault(member, value)


def _default_volume(volume: Volume) -> None:
    if not any(key != "name" for key in volume):
        volume["emptyDir"] = {}
        return
    default_sources(volume)
    if (image := volume.get("image")) is not None:
        image.setdefault("pullPolicy", pull_policy(image.get("reference", "")))
    if (claim := (volume.get("ephemeral") or {}).get("volumeClaimTemplate")) is not None:
        default_claim_template(claim)
    for item in (volume.get("downwardAPI") or {}).get("items") or ():
        _default_source(item)
    for source in (volume.get("projected") or {}).get("sources") or ():
        if (token := source.get("serviceAccountToken")) is not None:
            token.setdefault("expirationSeconds", TOKEN_SECONDS)
        for item in (source.get("downwardAPI") or {}).get("items") or ():
            _default_source(item)


def default_claim_template(claim: PersistentVolumeClaimTemplate) -> None:
    """Set the defaults in the template of a claim."""
    claim.setdefault("metadata", {})
    spec = claim.setdefault("spec", {})
    spec.setdefault("volumeMode", "Filesystem")
    spec.setdefault("resources", {})
