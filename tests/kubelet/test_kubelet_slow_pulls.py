"""A slow pull has no deadline, and holds up nothing else."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import IO

import pytest

from componentbase import virtualtime
from kubelet.cri.client import CriRuntime
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded.images import ImageStore
from kubelet.embedded.local import LocalImage
from kubelet.embedded.pulling import Puller
from kubelet.sync.images import ImagePuller
from ociimage import layers
from tests.deploy.archives import oci, tar
from tests.kubelet.registry import serving
from tests.kubelet.world import World

WAIT = 30.0
HOURS = 3 * 3600


class Node:
    """A store with the images `small` and `large`. Any image but `small` is unpacked only after `go_on`."""

    def __init__(self, root: Path) -> None:
        (root / "archives").mkdir()
        for name in ("small", "large"):
            oci(root / f"archives/{name}.tar", f"docker.io/library/{name}:1", text=name.encode())
        self.store = ImageStore(root / "images", root / "archives")
        self.puller = Puller(self.store, root / "certs.d")
        self.began, self.go_on = threading.Event(), threading.Event()

    def image(self, name: str) -> LocalImage:
        image = self.store.find(name)
        assert image is not None
        return image


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    node, unpack = Node(tmp_path), layers.unpack
    small = node.store.directory(node.image("small:1"))

    def slowly(kind: str, raw: IO[bytes], target: Path) -> str:
        if target.stem != small.name:
            node.began.set()
            assert node.go_on.wait(WAIT)
        return unpack(kind, raw, target)

    monkeypatch.setattr(layers, "unpack", slowly)
    monkeypatch.setenv("SSL_CERT_FILE", "/dev/null")
    yield node
    node.go_on.set()


def test_other_images_come_and_go_while_one_is_unpacked(node: Node) -> None:
    async def scenario() -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        waiting = asyncio.gather(*(node.puller.pull("large:1", None) for _ in range(5)))
        assert await asyncio.to_thread(node.began.wait, WAIT)
        small = node.store.directory(await node.puller.pull("small:1", None))
        assert small.exists()
        await asyncio.to_thread(node.store.remove, "small:1")
        assert not small.exists() and not waiting.done()
        node.go_on.set()
        await waiting

    asyncio.run(scenario())
    assert (node.store.directory(node.image("large:1")) / "index.html").read_text() == "large"


def test_an_image_whose_pod_is_deleted_while_it_is_unpacked_is_complete(node: Node) -> None:
    async def scenario(name: str) -> None:
        async with asyncio.TaskGroup() as group:
            pull = group.create_task(node.puller.pull(name, None))
            assert await asyncio.to_thread(node.began.wait, WAIT)
            pull.cancel()
        node.store.sweep()
        node.go_on.set()
        async with asyncio.timeout(WAIT):
            while node.store.find(name) is None:  # noqa: ASYNC110
                await asyncio.sleep(0)

    with serving() as registry:
        registry.add("1", layers=(tar({"first": b"1"}), tar({"second": b"2"})))
        asyncio.run(scenario(name := f"{registry.address}/web:1"))
    restarted = ImageStore(node.store.root, node.store.archives)
    assert restarted.find(name) is not None
    assert {each.name for each in node.store.directory(node.image(name)).iterdir()} == {"first", "second"}


def test_an_image_is_unpacked_again_when_the_node_has_more_users(node: Node) -> None:
    stores = [ImageStore(node.store.root, node.store.archives, ids=ids) for ids in (1, 65537)]
    assert len({store.directory(node.image("small:1")) for store in (node.store, *stores)}) == 3


def test_the_call_to_containerd_has_no_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    async def pull_image(_: object, timeout: float | None = None) -> pb.PullImageResponse:
        async with asyncio.timeout(timeout):
            await asyncio.sleep(HOURS)
        return pb.PullImageResponse(image_ref="id")

    runtime = CriRuntime("unix:///none")
    monkeypatch.setattr(runtime, "_connect", lambda: (None, SimpleNamespace(PullImage=pull_image)))
    assert virtualtime.run(runtime.pull_image("large", None, pb.PodSandboxConfig())) == "id"


@pytest.mark.parametrize(("parallel", "waits"), [(None, False), (21, False), (20, True)])
def test_slow_pulls_hold_up_others_only_at_a_limit(parallel: int | None, waits: bool) -> None:
    class Slow(FakeRuntime):
        async def pull_image(
            self, reference: str, auth: pb.AuthConfig | None, sandbox: pb.PodSandboxConfig
        ) -> str:
            await asyncio.sleep(HOURS if reference.startswith("large") else 1)
            return await super().pull_image(reference, auth, sandbox)

    async def scenario() -> None:
        clock = virtualtime.running_clock()
        names = [*(f"large:{number}" for number in range(20)), "small:1"]
        puller = ImagePuller(Slow(clock.now, pullable=set(names)), clock, parallel)
        async with asyncio.TaskGroup() as group:
            pulls = [
                group.create_task(puller.ensure(n, {"image": n}, [], pb.PodSandboxConfig())) for n in names
            ]
            await asyncio.sleep(60)
            assert pulls[-1].done() is not waits

    virtualtime.run(scenario())


@pytest.mark.parametrize("host_network", [False, True])
def test_a_pod_reports_its_sandbox_before_the_pull_ends(
    play: Callable[..., None], host_network: bool
) -> None:
    async def scenario(world: World) -> None:
        world.runtime.pull_image = lambda *_: asyncio.Event().wait()
        await world.pod("p", hostNetwork=host_network, containers=[{"name": "c", "image": "large:1"}])
        path = "/api/v1/namespaces/default/pods/p"
        await world.api.until(lambda: world.condition(path, "PodReadyToStartContainers") == "True")
        assert world.status("p")["phase"] == "Pending"

    play(scenario)
