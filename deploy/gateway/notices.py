"""Records events on pods whose substitute image does not exist or has failed to build.

The pull error itself comes from the container runtime, and only describes the upstream registry.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection

from apimachinery.objects import Object
from deploy.advice import hardway, or_in_topology
from deploy.gateway.plan import OWN_REGISTRY, OWN_REPOSITORIES
from deploy.images import substitutes
from deploy.images.standard import PAUSE_IMAGE
from kubeclient.events import WARNING, EventRecorder
from kubeclient.resources import PODS
from kubeclient.rest import RestClient
from ociimage.reference import full_name
from ociimage.substitutes import BUSYBOX_TAG, CONTAINERS, FIELD, STATUSES, own_name

BUILD_FAILED, OFFLINE = "FailedToBuildImage", "ClusterOffline"
WORKING_IMAGES = (
    f"nginx, nginx:stable, nginx:alpine, busybox, busybox:{BUSYBOX_TAG}, {PAUSE_IMAGE}, "
    f"{OWN_REGISTRY}/toolbox"
)
LIMIT = 64  # the maximum number of failures queued for the API server


def names(repository: str, tag: str) -> set[str]:
    """Return the full image references under which a substitute image can be pulled."""
    owner, _, rest = repository.partition("/")
    own = {f"{OWN_REGISTRY}/{rest}:{tag}"} if owner == OWN_REPOSITORIES else set()
    return {substitutes.full_name(repository, tag), *own}


def waits_for(pod: Object, images: Collection[str]) -> bool:
    """Return True if the pod has a container that uses one of these images and has not started yet."""
    statuses = (each for kind in STATUSES for each in (pod.get("status") or {}).get(kind) or ())
    started = {each["name"] for each in statuses if "waiting" not in (each.get("state") or {"waiting": {}})}
    containers = (each for kind in CONTAINERS for each in pod["spec"].get(kind) or ())
    waiting = (each["image"] for each in containers if each["name"] not in started)
    return any(full_name(image) in images or own_name(image) in images for image in waiting)


def offline_message(repository: str, tag: str, version: str) -> str:
    """Explain a failed pull of an image that has no substitute, or only one of another `version`. Pure."""
    program, hint = repository.rpartition("/")[2], ""
    image = f"{program}:{tag}" if version else substitutes.full_name(repository, tag)
    if version:
        for_all_tags = or_in_topology(f"{FIELD}: true")
        hint = f" The substitute is {program} {version}, so use the tag {version}{for_all_tags}."
    elif repository in substitutes.RECIPES:
        hint = f" Check the tag: {tag} is not a usual one."
    return (
        f'The cluster is offline, and has no substitute for image "{image}".{hint} '
        f"These images work offline: {WORKING_IMAGES}, and images from `{hardway('load')}` "
        "unless imagePullPolicy is Always."
    )


class Notices:
    """Queues failed image pulls and reports them as pod events. `online` checks the upstream registry."""

    def __init__(self, online: Callable[[], Awaitable[bool]]) -> None:
        self.online = online
        self._failures: dict[tuple[str, str], tuple[str, str]] = {}  # an event's reason and message, by image
        self._changed = asyncio.Event()

    def add(self, repository: str, tag: str, cause: str) -> None:
        """Queue an event about a failed image build, without blocking."""
        image = f"{repository.removeprefix(substitutes.OWN_PREFIX)}:{tag}"
        message = f'Failed to build the substitute for image "{image}": {cause}'
        self._note(repository, tag, BUILD_FAILED, message)

    def add_missing(self, repository: str, tag: str, version: str = "") -> None:
        """Queue an event about an image that has no substitute.

        It is only recorded if the cluster is offline.
        """
        if version or not repository.startswith(f"{OWN_REPOSITORIES}/"):
            self._note(repository, tag, OFFLINE, offline_message(repository, tag, version))

    def _note(self, repository: str, tag: str, reason: str, message: str) -> None:
        if len(self._failures) < LIMIT:
            self._failures[repository, tag] = reason, message
            self._changed.set()

    async def step(self, client: RestClient, recorder: EventRecorder) -> None:
        """Wait for failed pulls, and record an event on each affected pod. Raises the client's errors."""
        await self._changed.wait()
        pods = (await client.list(PODS))["items"]
        failures, self._failures = self._failures, {}
        self._changed.clear()
        if any(reason == OFFLINE for reason, _ in failures.values()) and await self.online():
            failures = {image: event for image, event in failures.items() if event[0] != OFFLINE}
        for (repository, tag), (reason, message) in failures.items():
            for pod in pods:
                if waits_for(pod, names(repository, tag)):
                    recorder.event({**pod, "apiVersion": "v1", "kind": "Pod"}, WARNING, reason, message)
