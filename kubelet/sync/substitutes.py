"""Finds an image to run when its registry cannot be reached: a loaded one, or a substitute for a public one.

The kubelet asks for the real image at each container start, so a substitute is used only while the failure
lasts. The cluster's gateway decides which tags have a substitute, and serves none while the registry is up.
"""

from __future__ import annotations

import logging
import re

from componentbase.clock import Clock
from kubelet.cri.interface import NotFound, Runtime, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from ociimage import substitutes

log = logging.getLogger(__name__)

# The registry has responded, so a substitute would hide a wrong password, a rate limit or a wrong tag.
RESPONSE = re.compile(r"401 Unauthorized|429 Too Many|toomanyrequests|pull access denied|: not found$")
# A failed pull is not repeated for one second, so that it does not slow down a burst of pods. If it took more
# than SLOW seconds, as on a network that drops packets, the pause is ten times its duration.
PAUSE, SLOW, MAX_PAUSE = 1.0, 5.0, 300.0


class Substitutes:
    """The substitute images of one node."""

    def __init__(self, runtime: Runtime, clock: Clock) -> None:
        self._runtime, self._clock = runtime, clock
        self._paused: dict[str, float] = {}  # until when, by public name

    async def identity(self, reference: str, image: pb.Image) -> str:
        """Return `substitutes.identity` if the image for `reference` is a substitute, or else "".

        Raises `RuntimeFailure`.
        """
        if not substitutes.own_name(reference):
            return ""
        version = (await self._runtime.image_labels(image.id)).get(substitutes.LABEL)
        return substitutes.identity(reference, version) if version else ""

    async def recent(self, reference: str, present: pb.Image | None) -> pb.Image | None:
        """Return the image that `instead` has just chosen, if there is one. Raises `RuntimeFailure`."""
        if self._paused.get(reference, 0.0) <= self._clock.monotonic():
            return None
        name = substitutes.own_name(reference)
        return await self._runtime.image_status(name) if name and present is None else present

    async def instead(
        self, reference: str, present: pb.Image | None, error: str, took: float, sandbox: pb.PodSandboxConfig
    ) -> pb.Image | None:
        """Return the image to run after a pull has failed with `error`, or None if the pod must wait.

        `present` is the image that the node has under that name.
        """
        if RESPONSE.search(error):
            return None
        if present is not None and await self._is_loaded(present):
            log.info("The pull failed, so the loaded image is used", extra={"image": reference, "err": error})
            image: pb.Image | None = present
        else:
            image = await self._substitute(reference, present, sandbox)
        if image is not None:
            now = self._clock.monotonic()
            self._paused = {other: until for other, until in self._paused.items() if until > now}
            self._paused[reference] = now + (PAUSE if took < SLOW else min(10 * took, MAX_PAUSE))
        return image

    async def _is_loaded(self, image: pb.Image) -> bool:
        """A loaded image is pinned. Some runtimes say so only in their list."""
        return any(each.pinned and each.id == image.id for each in await self._runtime.list_images())

    async def _substitute(
        self, reference: str, present: pb.Image | None, sandbox: pb.PodSandboxConfig
    ) -> pb.Image | None:
        """A real image on the node is used wherever a substitute would be, unless its tag has a version."""
        if not (name := substitutes.own_name(reference)):
            return None
        is_real = present is not None and not await self.identity(reference, present)
        if is_real and substitutes.VERSION.search(name.rpartition(":")[2]):
            return None
        return present or await self._pull(name, sandbox)

    async def _pull(self, name: str, sandbox: pb.PodSandboxConfig) -> pb.Image | None:
        """Pull a substitute from the gateway. If the gateway is down, the node's copy is used."""
        try:
            await self._runtime.pull_image(name, None, sandbox)
        except NotFound:
            return None
        except RuntimeFailure as error:
            log.info("Cannot pull the substitute image", extra={"image": name, "err": str(error)})
        return await self._runtime.image_status(name)


def notice(reference: str, identity: str) -> str:
    """Return the text of the event that tells a pod about its substitute."""
    outlook = "A new container gets the real image once it can be pulled"
    return f"{substitutes.notice(reference, identity)}. {outlook}"
