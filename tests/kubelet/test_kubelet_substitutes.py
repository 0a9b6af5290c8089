"""The kubelet runs a substitute image only while the real one cannot be pulled, and always says so."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

import pytest

from componentbase import virtualtime
from componentbase.clock import RealClock
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.interface import NotFound, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.sync.images import ImageError, ImagePuller
from ociimage import substitutes
from ociimage.reference import full_name

OFFLINE, LIMITED = "dial tcp: lookup registry-1.docker.io: no such host", "429 Too Many Requests"
SUBSTITUTE, REAL, FAILS = "nginx 1.22.1", "real", "ErrImagePull"


class Node(FakeRuntime):
    """`hub` and `gateway` are the errors of these registries, if any. A failure takes `delay` seconds."""

    def __init__(self, hub: str, has: str = "", tag: str = "stable") -> None:
        super().__init__(RealClock().now)
        self.hub, self.delay, self.attempts = hub, 0.0, 0
        self.gateway: RuntimeFailure | None = None
        self.puller = ImagePuller(self, RealClock())
        if has:
            self.images[full_name(f"nginx:{tag}")] = pb.Image(id=has)

    async def image_labels(self, reference: str) -> Mapping[str, str]:
        return {substitutes.LABEL: "1.22.1"} if reference == SUBSTITUTE else {}

    async def pull_image(
        self, reference: str, auth: pb.AuthConfig | None, sandbox: pb.PodSandboxConfig
    ) -> str:
        is_substitute = reference.startswith(substitutes.PREFIX)
        self.attempts += not is_substitute
        if error := self.gateway if is_substitute else self.hub and RuntimeFailure(self.hub):
            await asyncio.sleep(self.delay)
            raise error
        self.images[full_name(reference)] = pb.Image(id=SUBSTITUTE if is_substitute else REAL)
        return self.images[full_name(reference)].id

    async def start(self, tag: str = "stable", policy: str = "IfNotPresent") -> str:
        """Return what a new pod would run, after checking that the kubelet reports it truthfully."""
        container = {"image": f"nginx:{tag}", "imagePullPolicy": policy}
        self.puller.forget_pod("pod")
        try:
            found = await self.puller.ensure("pod", container, [], pb.PodSandboxConfig())
        except ImageError as error:
            return error.waiting.reason
        assert (substitutes.described(found.substitute) or REAL) == found.image.id
        assert (substitutes.PREFIX in found.message) == (found.image.id == SUBSTITUTE)
        return found.image.id


@pytest.mark.parametrize(
    ("hub", "has", "tag", "policy", "runs"),
    [
        (OFFLINE, "", "stable", "IfNotPresent", SUBSTITUTE),
        (OFFLINE, "", "stable", "Never", "ErrImageNeverPull"),
        (OFFLINE, SUBSTITUTE, "1.22", "Always", SUBSTITUTE),
        (OFFLINE, REAL, "stable", "Always", REAL),
        (OFFLINE, REAL, "1.22", "Always", FAILS),
        ("", "", "stable", "IfNotPresent", REAL),
        ("", SUBSTITUTE, "stable", "IfNotPresent", REAL),
        ("", SUBSTITUTE, "stable", "Never", SUBSTITUTE),
        (LIMITED, "", "stable", "IfNotPresent", FAILS),
        (LIMITED, SUBSTITUTE, "stable", "IfNotPresent", FAILS),
        (LIMITED, REAL, "stable", "Always", FAILS),
        (LIMITED, REAL, "stable", "IfNotPresent", REAL),
    ],
)
def test_what_a_pod_runs(hub: str, has: str, tag: str, policy: str, runs: str) -> None:
    assert virtualtime.run(Node(hub, has, tag).start(tag, policy)) == runs


@pytest.mark.parametrize("name", ["nginx:1.22", "registry.example/team/app:1"])
@pytest.mark.parametrize(
    ("hub", "is_loaded", "runs"),
    [(OFFLINE, True, "own"), (OFFLINE, False, FAILS), (LIMITED, True, FAILS), ("", True, REAL)],
)
def test_a_loaded_image_satisfies_always_while_its_registry_is_unreachable(
    name: str, hub: str, is_loaded: bool, runs: str
) -> None:
    async def scenario() -> str:
        node = Node(hub)
        node.images[full_name(name)] = pb.Image(id="own", pinned=is_loaded)
        container = {"image": name, "imagePullPolicy": "Always"}
        try:
            return (await node.puller.ensure("pod", container, [], pb.PodSandboxConfig())).image.id
        except ImageError as error:
            return error.waiting.reason

    assert virtualtime.run(scenario()) == runs


@pytest.mark.parametrize(
    ("error", "runs"), [(NotFound("refused"), FAILS), (RuntimeFailure("down"), SUBSTITUTE)]
)
def test_the_nodes_copy_is_used_only_if_the_gateway_does_not_refuse(error: RuntimeFailure, runs: str) -> None:
    async def scenario() -> None:
        node = Node(OFFLINE)
        assert await node.start() == SUBSTITUTE
        node.gateway = error
        await asyncio.sleep(2)
        assert await node.start() == runs

    virtualtime.run(scenario())


@pytest.mark.parametrize(("delay", "pause"), [(0, 1), (20, 200), (60, 300)])
def test_the_registry_is_asked_again_after_a_pause(delay: float, pause: float) -> None:
    async def scenario() -> None:
        node = Node(OFFLINE)
        node.delay = delay
        assert await node.start() == SUBSTITUTE
        node.hub = ""
        await asyncio.sleep(0.9 * pause)
        assert (await node.start(), node.attempts) == (SUBSTITUTE, 1)
        await asyncio.sleep(0.2 * pause)
        assert await node.start() == REAL

    virtualtime.run(scenario())
