"""Records events on pods that run a substitute image under a kubelet other than ours.

Such a kubelet takes the substitute for the real image. Only the digest in the pod's status reveals it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

from apimachinery.objects import Object
from deploy.images import digests, standard
from kubeclient.events import NORMAL, EventRecorder
from kubeclient.informer import InformerFactory
from kubeclient.resources import PODS
from kubeclient.rest import RestClient
from ociimage import substitutes


def messages(pod: Object, versions: Mapping[str, str]) -> dict[str, str]:
    """Return the event's text for each container that runs a substitute unnoticed, by container ID. Pure."""
    return {
        container_id: f"{substitutes.notice(image, identity)}. {substitutes.OTHER_KUBELET}"
        for container_id, image, identity in substitutes.unmarked(pod, versions)
    }


async def report_preloaded(client: RestClient, recorder: EventRecorder, folder: Path) -> None:
    """Run `report` for the preloaded images in a cluster's image folder. Raises BadImage or OSError."""
    await report(
        client, recorder, await asyncio.to_thread(digests.versions_in, [standard.basic(folder).path])
    )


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
