"""The names of substitute images, which stand in for a few public images while a node is offline. Pure.

A node pulls a substitute under a name of its own, such as `hardway.internal/substitutes/nginx:stable`, so it
cannot replace the real image. Each substitute also has a label with its program's real version, because some
are on a node under a public name: the preloaded ones, and those that bare hosts pull.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from ociimage.errors import BadImage
from ociimage.ownimages import REGISTRY
from ociimage.reference import HUB, parse

PREFIX = f"{REGISTRY}/substitutes/"
LABEL = "dev.hardway.substitute.version"
# The Kubernetes documentation pulls busybox and pause from the project's registry, under any of these names.
KUBERNETES = ("registry.k8s.io", "k8s.gcr.io", "gcr.io/google-containers", "gcr.io/google_containers")
PROGRAMS = {
    **{f"{HUB}/library/{program}": program for program in ("nginx", "busybox")},
    **{f"{prefix}/{program}": program for prefix in KUBERNETES for program in ("busybox", "pause")},
}
BUSYBOX_TAG = "1.35"  # the manual uses this tag, so it has a substitute whichever version Debian packages
EVENT = "SubstituteImage"  # the reason of the event of each container that runs a substitute
OTHER_KUBELET = "This node's kubelet pulls the real image only if imagePullPolicy is Always"
FIELD = "substituteAnyTag"  # of the topology
CONTAINERS = ("initContainers", "containers", "ephemeralContainers")
STATUSES = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
VERSION = re.compile(r"\d+(?:\.\d+)*")


def own_name(reference: str) -> str:
    """Return the name under which a node pulls the substitute for a public image, or "" if there is none."""
    try:
        name = parse(reference)
    except BadImage:
        return ""
    return f"{PREFIX}{PROGRAMS[name.name]}:{name.tag}" if name.name in PROGRAMS and not name.digest else ""


def fits(program: str, tag: str, version: str) -> bool:
    """Return True if a tag promises no version, or only the version that the substitute has."""
    promised = VERSION.findall(tag)
    is_true = all(f"{version}.".startswith(f"{each}.") for each in promised)
    return is_true or (program, tag) == ("busybox", BUSYBOX_TAG)


def identity(reference: str, version: str) -> str:
    """Return the name that a pod's status gives to the substitute for `reference`, with its real version."""
    return f"{own_name(reference).rpartition(':')[0]}:{version}"


def described(name: str) -> str:
    """Return the program and version in an `identity` or an image ID, or "" if it is not a substitute's."""
    if not name.startswith(PREFIX) or ":" not in (rest := name.removeprefix(PREFIX).partition("@")[0]):
        return ""
    return rest.replace(":", " ")


def notice(reference: str, name: str) -> str:
    """Return the sentence with which the event begins. `name` is the substitute's `identity`."""
    return f'Running a substitute for image "{reference}": it is Hardway\'s build of {described(name)}'


def unmarked(pod: Mapping[str, Any], versions: Mapping[str, str]) -> Iterator[tuple[str, str, str]]:
    """Yield the ID, image and `identity` of each container that runs a substitute without a mark.

    Only our kubelet marks a substitute in the pod's status. `versions` has their versions by digest.
    """
    spec = pod.get("spec") or {}
    images = {each["name"]: each.get("image", "") for kind in CONTAINERS for each in spec.get(kind) or ()}
    for status in _statuses(pod):
        image, image_id = images.get(status.get("name"), ""), status.get("imageID") or ""
        version = versions.get(image_id.rpartition("@")[2])
        if version and own_name(image) and not described(image_id):
            yield status.get("containerID", ""), image, identity(image, version)


def _statuses(pod: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    return (each for kind in STATUSES for each in (pod.get("status") or {}).get(kind) or ())


def in_pods(
    pods: Iterable[Mapping[str, Any]], versions: Mapping[str, str]
) -> dict[tuple[str, str], list[str]]:
    """Return the pods, as NAMESPACE/NAME, by the image that they name and the program that runs instead."""
    found: dict[tuple[str, str], dict[str, None]] = {}
    for pod in pods:
        name = f"{pod['metadata'].get('namespace')}/{pod['metadata'].get('name')}"
        for status in _statuses(pod):
            if program := described(status.get("imageID") or ""):
                found.setdefault((status["image"], program), {})[name] = None
        for _, image, substitute in unmarked(pod, versions):
            found.setdefault((image, described(substitute)), {})[name] = None
    return {key: list(names) for key, names in sorted(found.items())}
