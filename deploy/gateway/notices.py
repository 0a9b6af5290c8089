"""Records events on pods whose substitute image does not exist or has failed to build.

The pull error itself comes from the container runtime, and only describes the upstream registry.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection

from apimachinery.objects import Object
from deploy.gateway.plan import OWN_REGISTRY, OWN_REPOSITORIES
from deploy.images import substitutes
from kubeclient.events import WARNING, EventRecorder
from kubeclient.resources import PODS
from kubeclient.rest import RestClient
from ociimage.reference import full_name

BUILD_FAILED, OFFLINE = "FailedToBuildImage", "ClusterOffline"
WORKING_IMAGES = (
    f"the usual tags of nginx, busybox and registry.k8s.io/pause, {OWN_REGISTRY}/toolbox, "
    "and images from `hardway load` unless imagePullPolicy is Always"
)
STATUSES = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
KINDS = ("initContainers", "containers", "ephemeralContainers")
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
    containers = (each for kind in KINDS for each in pod["spec"].get(kind) or ())
    return any(each["name"] not in started and full_name(each["image"]) in images for each in containers)


def offline_message(repository: str, tag: str) -> str:
    """Explain a failed pull of an image that has no substitute. Pure."""
    image = substitutes.full_name(repository, tag)
    hint = f" Check the tag: {tag} is not a usual one." if repository in substitutes.RECIPES else ""
    return (
        f'The cluster is offline, and has no substitute for image "{image}".{hint} '
        f"These images work offline: {WORKING_IMAGES}."
    )


class Notices:
    """Queues failed image pulls and reports them as pod events. `online` checks the upstream registry."""

    def __init__(self, online: Callable[[], Awaitable[bool]]) -> None:
        self.online = online
        self._failures: dict[tuple[str, str], tuple[str, str]] = {}  # an event's reason and message, by image
        self._changed = asyncio.Event()

    def add(self, repository: str, tag: str, cause: str) -> None:
        """Queue an event about a failed image build, without blocking."""
        message = f'Failed to build the substitute for image "{repository}:{tag}": {cause}'
        self._note(repository, tag, BUILD_FAILED, message)

    def add_missing(self, repository: str, tag: str) -> None:
        """Queue an event about an image that has no substitute.

        It is only recorded if the cluster is offline.
        """
        if not repository.startswith(f"{OWN_REPOSITORIES}/"):
            self._note(repository, tag, OFFLINE, offline_message(repository, tag))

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
