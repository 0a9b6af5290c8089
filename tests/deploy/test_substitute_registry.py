"""The gateway's registry of substitute images, used by the embedded runtime with the files of `up`."""

from __future__ import annotations

import asyncio
import contextlib
import os
import platform
import socket
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network
from pathlib import Path

import httpx
import pytest

from componentbase.http import server
from componentbase.tasks import Background
from deploy.bringup import registries
from deploy.gateway import online, prepare, pulls, relay
from deploy.gateway.substitutes import Sources, SubstituteRegistry
from deploy.images.oci import Entry, Image, write_archive
from deploy.images.standard import as_substitute
from deploy.topology import Registry
from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded.images import ImageStore
from kubelet.embedded.pulling import Puller
from tests.deploy.archives import oci, tar
from tests.kubelet.registry import Content, serving
from tests.support.ports import free_port

pytestmark = pytest.mark.medium

NAME = "hub.example"  # stands for docker.io, so that no test can ask the real one
NGINX = "hardway/substitutes/nginx"


async def loopback(name: str) -> Sequence[str]:
    return [name] if name == "127.0.0.1" else []


@dataclass
class Scene:
    """A node, the gateway, and the address of the public registry."""

    folder: Path
    public: str = field(default_factory=lambda: f"127.0.0.1:{free_port()}")
    problem: str = ""
    path: str = ""  # at the gateway, for a registry other than docker.io
    any_tag: bool = False
    built: list[str] = field(default_factory=list)
    missing: list[str] = field(default_factory=list)
    failures: list[tuple[str, str, str]] = field(default_factory=list)

    async def _build(self, repository: str) -> Path:
        self.built.append(repository)
        if self.problem:
            raise prepare.NotPrepared(self.problem)
        image = Image(references=("built:1",), entries=[Entry("index.html", content=b"substitute")])
        write_archive(
            [
                replace(
                    as_substitute(image, "3.9" if "pause" in repository else "1.22.1"),
                    machine=platform.machine(),
                )
            ],
            self.folder / "built.tar",
        )
        return self.folder / "built.tar"

    @contextlib.asynccontextmanager
    async def gateway(self) -> AsyncIterator[None]:
        sources = Sources(
            loaded=self.folder,
            build=self._build,
            online=lambda: online.reaches_any([f"http://{self.public}"], {}, loopback),
            failed=lambda *failure: self.failures.append(failure),
            missing=lambda repository, *_: self.missing.append(repository),
            any_tag=self.any_tag,
        )
        sock = socket.create_server(("127.0.0.1", 0))
        last = f"http://127.0.0.1:{sock.getsockname()[1]}{self.path}"
        file = self.folder / "certs.d" / NAME / "hosts.toml"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(registries.hosts_toml(Registry(name=self.public, plain_http=True), last))
        async with Background("test") as background:
            for_hosts = pulls.application(
                IPv4Network("127.0.0.0/8"), SubstituteRegistry(sources, background).pull
            )
            background.spawn("server", server.serve(for_hosts, sock=sock))
            yield

    async def pull(self, image: str, auth: pb.AuthConfig | None = None, node: str = "node") -> bytes:
        """Pull an image, and return its page."""
        store = ImageStore(self.folder / node, self.folder / "none")
        found = await Puller(store, self.folder / "certs.d").pull(f"{NAME}/{image}", auth)
        return (store.tree(found) / "index.html").read_bytes()

    def pull_once(self, image: str, auth: pb.AuthConfig | None = None) -> bytes | str:
        """The page, or the error."""

        async def run() -> bytes | str:
            async with self.gateway():
                try:
                    return await self.pull(image, auth)
                except RuntimeFailure as error:
                    return str(error)

        return asyncio.run(run())


@pytest.fixture
def public() -> Iterator[Content]:
    with serving() as content:
        yield content


def test_offline_all_nodes_get_the_substitute_image_of_one_build(tmp_path: Path) -> None:
    scene = Scene(tmp_path)

    async def run() -> list[bytes]:
        async with scene.gateway():
            assert scene.built == []
            tags = ("latest", "1.22", "alpine")
            return await asyncio.gather(*(scene.pull(f"{NGINX}:{tag}", node=tag) for tag in tags))

    assert asyncio.run(run()) == [b"substitute"] * 3
    assert scene.built == [NGINX]


def test_a_tag_of_another_version_needs_the_topologys_permission(tmp_path: Path) -> None:
    scene = Scene(tmp_path)
    assert isinstance(scene.pull_once(f"{NGINX}:1.27"), str) and set(scene.missing) == {NGINX}
    scene.any_tag = True
    assert isinstance(scene.pull_once(f"{NGINX}:1.161"), str)
    assert scene.pull_once(f"{NGINX}:1.27") == b"substitute"


def test_a_substitute_is_never_served_under_the_real_images_name(tmp_path: Path) -> None:
    scene = Scene(tmp_path, any_tag=True)
    assert str(scene.pull_once("library/nginx")).endswith("connection refused")
    assert scene.built == scene.missing == []


@pytest.mark.parametrize("image", ["library/redis", "library/nginx:no-such-tag"])
def test_offline_other_images_have_the_error_of_the_real_registry(tmp_path: Path, image: str) -> None:
    scene = Scene(tmp_path)
    said = str(scene.pull_once(image))
    assert scene.public in said and said.endswith("connection refused")
    assert set(scene.missing) == {image.partition(":")[0]}
    assert scene.built == []


def test_online_the_real_image_and_the_real_errors_win(tmp_path: Path, public: Content) -> None:
    scene = Scene(tmp_path, public.address)
    public.add("latest", layers=(tar({"index.html": b"real"}),))
    assert scene.pull_once("library/nginx") == b"real"
    assert str(scene.pull_once("library/nginx:1.27")).endswith("nginx:1.27: not found")
    public.login = "basic"
    wrong = pb.AuthConfig(username="ann", password="wrong")
    assert "401 Unauthorized" in str(scene.pull_once("library/nginx", wrong))
    assert isinstance(scene.pull_once(f"{NGINX}:stable"), str) and scene.built == []
    assert scene.pull_once("hardway/toolbox:1") == b"substitute", "no public registry has it"


def test_the_sandbox_image_is_served_only_under_our_own_name(tmp_path: Path, public: Content) -> None:
    offline = Scene(tmp_path, path="/v2/registry.k8s.io")
    assert str(offline.pull_once("pause:3.9")).endswith("connection refused") and offline.built == []
    for scene in (Scene(tmp_path), Scene(tmp_path, public.address)):
        assert scene.pull_once("hardway/pause:1") == b"substitute"


def test_a_substitute_image_does_not_replace_a_loaded_image(tmp_path: Path) -> None:
    oci(tmp_path / "loaded-1.tar", "docker.io/library/nginx:latest", text=b"loaded")
    assert Scene(tmp_path).pull_once("library/nginx") == b"loaded"


def test_a_failed_build_is_told_and_tried_again(tmp_path: Path) -> None:
    scene = Scene(tmp_path, problem="package nginx: not downloaded")

    async def run() -> None:
        async with scene.gateway():
            with pytest.raises(RuntimeFailure, match="connection refused"):
                await scene.pull(NGINX)
            scene.problem = ""
            assert await scene.pull(NGINX) == b"substitute"

    asyncio.run(run())
    assert scene.failures == [(NGINX, "latest", "package nginx: not downloaded")]


def test_the_cause_of_a_failure_leaves_the_process_of_the_build() -> None:
    with pytest.raises(prepare.NotPrepared, match=r"^there is no substitute image for library/redis"):
        asyncio.run(prepare.substitute("library/redis"))


@pytest.mark.parametrize(
    ("status", "direct", "reached"),
    [(200, "", True), (407, "", True), (503, "", False), (200, ".example", False)],
)
def test_a_proxy_says_whether_the_machine_is_online(status: int, direct: str, reached: bool) -> None:
    asked = []

    async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked.append((await reader.readuntil(b"\r\n\r\n")).split()[:2])
        writer.write(b"HTTP/1.1 %d Said\r\n\r\n" % status)

    async def run() -> bool:
        sock = socket.create_server(("127.0.0.1", 0))
        environment = {"https_proxy": f"127.0.0.1:{sock.getsockname()[1]}", "NO_PROXY": direct}
        async with relay.serving(sock, proxy):
            return await online.reaches_any([f"https://{NAME}"], environment, loopback)

    assert asyncio.run(run()) is reached
    assert asked == ([] if direct else [[b"CONNECT", f"{NAME}:443".encode()]])


@pytest.mark.parametrize(
    ("client", "registry", "status"),
    [
        ("containerd/2.1.9+unknown", "docker.io", 307),
        ("containerd/v2.0.0", "docker.io", 307),
        ("containerd/1.7.24~ds1", "docker.io", 404),
        ("python-httpx/0.28", "docker.io", 404),
        ("containerd/v2.0.0", "hardway.internal", 404),
    ],
)
def test_a_missing_image_does_not_hide_the_real_registrys_error(
    client: str, registry: str, status: int
) -> None:
    """`tests/real/images` shows that these are the right responses for the real programs."""

    async def ask() -> httpx.Response:
        sources = Sources(loaded=Path(), build=pytest.fail, online=pytest.fail, failed=print)
        app = pulls.application(IPv4Network("127.0.0.0/8"), SubstituteRegistry(sources, Background("")).pull)
        async with httpx.AsyncClient(
            transport=httpx.ASGITransport(app), headers={"User-Agent": client}
        ) as node:
            return await node.head("http://gateway/v2/team/web/manifests/1", params={"ns": registry})

    assert asyncio.run(ask()).status_code == status


def test_builds_of_our_daemons_are_served_from_the_clusters_archives(tmp_path: Path) -> None:
    for age, tag in enumerate(("new", "old")):
        archive = oci(tmp_path / f"clusterdns-{tag}.tar", text=tag.encode())
        os.utime(archive, (1000 - age, 1000 - age))
    scene = Scene(tmp_path)
    assert scene.pull_once("hardway/clusterdns:old") == b"old"
    assert scene.pull_once("hardway/clusterdns:latest") == b"new"
    assert isinstance(scene.pull_once("hardway/clusterdns:unknown"), str)
    assert isinstance(scene.pull_once("hardway/daemons:latest"), str)
    assert scene.built == []


@pytest.mark.parametrize(("host", "status"), [("hardway.internal", 200), ("registry-1.docker.io", 404)])
def test_bare_hosts_reach_our_images_under_the_reserved_name(tmp_path: Path, host: str, status: int) -> None:
    async def ask() -> httpx.Response:
        sources = Sources(loaded=tmp_path, build=Scene(tmp_path)._build, online=pytest.fail, failed=print)
        async with Background("test") as background:
            app = pulls.application(IPv4Network("127.0.0.0/8"), SubstituteRegistry(sources, background).pull)
            async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as node:
                return await node.head(f"https://{host}/v2/toolbox/manifests/1")

    assert asyncio.run(ask()).status_code == status


def test_the_embedded_runtime_pulls_a_legacy_name_from_our_registry(tmp_path: Path, public: Content) -> None:
    public.add("1", layers=(tar({"index.html": b"stranger"}),))
    store = ImageStore(tmp_path / "node", tmp_path / "none")
    with serving() as ours:
        ours.add("1", layers=(tar({"index.html": b"ours"}),))
        for name, server_at in (("docker.io", public.address), ("hardway.internal", ours.address)):
            (tmp_path / name).mkdir()
            (tmp_path / name / "hosts.toml").write_text(f'server = "http://{server_at}"\n')
        pulled = asyncio.run(Puller(store, tmp_path).pull("hardway/toolbox:1", None))
    assert (store.tree(pulled) / "index.html").read_bytes() == b"ours"
    assert store.find("hardway/toolbox:1") == pulled
    assert public.asked == []
