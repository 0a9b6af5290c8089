"""Records events on pods that run a substitute image under a kubelet other than ours.

Such a kubelet takes the substitute for the real image. Only the digest in the pod's status reveals it.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable, Mapping
from pathlib import Path

from apimachinery.objects import Object
from deploy.gateway.prepare import SUBSTITUTES
from deploy.images import standard
from deploy.images.substitutes import version_in
from deploy.plan.state import State
from kubeclient.events import NORMAL, EventRecorder
from kubeclient.informer import InformerFactory
from kubeclient.resources import PODS
from kubeclient.rest import RestClient
from ociimage import files, layout, substitutes
from ociimage.errors import BadImage


def versions_in(archives: Iterable[Path]) -> dict[str, str]:
    """Map the digests of these archives' substitutes to versions (blocking). Raises BadImage or OSError."""
    found: dict[str, str] = {}
    for archive in archives:
        with files.opened(archive) as opened:
            for image in layout.read_images(opened):
                if version := version_in(image):
                    found |= dict.fromkeys((image.id, image.digest), version)
    return found


def versions_of(state: State) -> dict[str, str]:
    """Return `versions_in` for all substitutes that a cluster's nodes can have under a public name.

    These are the preloaded ones, and those that a host has built for pulls. Unreadable archives are skipped.
    """
    built = state.host("").glob(f"*/var-lib/{SUBSTITUTES.name}/*.tar")
    found: dict[str, str] = {}
    for archive in (standard.basic(state.images).path, *built):
        with contextlib.suppress(BadImage, OSError):
            found |= versions_in([archive])
    return found


def messages(pod: Object, versions: Mapping[str, str]) -> dict[str, str]:
    """Return the event's text for each container that runs a substitute unnoticed, by container ID. Pure."""
    return {
        container_id: f"{substitutes.notice(image, identity)}. {substitutes.OTHER_KUBELET}"
        for container_id, image, identity in substitutes.unmarked(pod, versions)
    }


async def report_preloaded(client: RestClient, recorder: EventRecorder, folder: Path) -> None:
    """Run `report` for the preloaded images in a cluster's image folder. Raises BadImage or OSError."""
    await report(client, recorder, await asyncio.to_thread(versions_in, [standard.basic(folder).path]))


async def report(client: RestClient, recorder: EventRecorder, versions: Mapping[str, str]) -> None:
    """Record one event for each such container, until cancelled."""

    def on_change(old: Object, new: Object) -> None:
        known = messages(old, versions)
        for container_id, text in messages(new, versions).items():
            if container_id not in known:
                recorder.event({**new, "apiVersion": "v1", "kind": "Pod"}, NORMAL, substitutes.EVENT, text)

    factory = InformerFactory(client)
    factory.informer(PODS.untyped).add_handler(lambda pod: on_change({}, pod), on_change)
    await factory.run()
