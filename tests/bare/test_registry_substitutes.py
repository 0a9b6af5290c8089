"""On bare hosts, a substitute replaces no real image, and does not pass for one under the real kubelet."""

from __future__ import annotations

import asyncio
import json
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest

from apimachinery.objects import Object
from componentbase import tasks
from componentbase.tasks import Background
from deploy.bare import downloads, images, installed, layout, notices, realimages, registry, relays
from deploy.gateway import pulls, substitutes
from deploy.images import digests, nodes, oci, stock
from deploy.plan.state import State
from deploy.system import external
from kubeclient.resources import EVENTS, NAMESPACES, PODS, SERVICEACCOUNTS
from kubeclient.rest import RestClient
from pki import kubeconfig
from tests.apiserver import devserver
from tests.deploy import archives

pytestmark = pytest.mark.slow
HUB, KUBERNETES = layout.REGISTRY_NAMES
NGINX = "library/nginx/manifests"


def status_of(state: State, host: str, name: str, path: str) -> int:
    """Return the status with which an offline registry responds to a host."""

    async def build(_: str) -> Path:
        return archive

    async def head() -> int:
        real = await asyncio.to_thread(relays.RealRegistries, None)
        sources = substitutes.Sources(
            loaded=state.images,
            has=images.has,
            build=build,
            online=partial(real.reaches, HUB),
            failed=print,
            any_tag=True,
            public_names=True,
        )
        async with Background("test") as background:
            ours = substitutes.SubstituteRegistry(sources, background)
            app = pulls.application(registry.EVERYONE, partial(registry.pull, ours, real, state))
            async with httpx.AsyncClient(transport=httpx.ASGITransport(app, client=(address, 1))) as client:
                return (await client.head(f"https://{name}/v2/{path}")).status_code

    address = next(each.address for each in layout.HOSTS if each.name == host)
    archive = archives.oci(state.root / "substitute.tar")
    return asyncio.run(head())


@pytest.mark.needs("root", "containerd", "ctr")
def test_a_substitute_never_replaces_the_real_image_that_a_host_has(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, short_path: Path
) -> None:
    state = State("bare", tmp_path)
    ours = archives.oci(tmp_path / "ours.tar", "docker.io/library/nginx:stable")
    with monkeypatch.context() as patch:
        patch.setattr(oci, "HISTORY", [*oci.HISTORY, {"created_by": "CMD nginx", "empty_layer": True}])
        real = archives.oci(
            tmp_path / "real.tar", "docker.io/library/nginx:latest", "registry.k8s.io/pause:3.9"
        )
    root = state.host("node-0") / "var-lib/containerd"
    with stock._containerd(root, short_path) as socket:

        def ctr(*words: str) -> None:
            command = ["ctr", "--address", socket, "-n", "k8s.io", "images", *words]
            external.run(nodes.after_socket(socket, command, tries=600), 60, RuntimeError)

        ctr("import", "--no-unpack", str(ours))
        assert status_of(state, "node-0", HUB, f"{NGINX}/latest") == 200
        ctr("import", "--no-unpack", str(real))
        assert status_of(state, "node-0", HUB, f"{NGINX}/latest") == 503
        assert status_of(state, "node-0", KUBERNETES, "pause/manifests/3.9") == 503
        assert status_of(state, "node-1", HUB, f"{NGINX}/latest") == 200
        assert status_of(state, "node-0", HUB, f"{NGINX}/stable") == 200
        assert status_of(state, "node-0", "hardway.internal", "substitutes/nginx/manifests/latest") == 200
        ctr("remove", "docker.io/library/nginx:latest")
        assert status_of(state, "node-0", HUB, f"{NGINX}/latest") == 200
    (root / realimages.DATABASE).write_bytes(bytes(10_000))
    assert status_of(state, "node-0", HUB, f"{NGINX}/latest") == 503


@pytest.mark.needs("etcd")
def test_pods_of_the_users_kubelet_get_an_event(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    state = State("bare", tmp_path / "state")
    images.build("pause", state.host(layout.REGISTRY.name) / "var-lib/standins")
    digest = next(iter(digests.versions_of(state)))
    status = {"name": "c", "image": "a", "imageID": digest, "ready": True, "restartCount": 0}

    async def events(admin: Path) -> list[Object]:
        async def until_told() -> None:
            while not (await client.list(EVENTS, "other"))["items"]:
                pass

        async with RestClient.from_kubeconfig(admin) as client, asyncio.timeout(60):
            await client.create(NAMESPACES, {"metadata": {"name": "other"}})
            await client.create(SERVICEACCOUNTS, {"metadata": {"name": "default"}}, "other")
            spec = {"containers": [{"name": "c", "image": "registry.k8s.io/pause:3.10"}]}
            pod: Any = await client.create(PODS, {"metadata": {"name": "a"}, "spec": spec}, "other")
            await client.update(PODS, pod | {"status": {"containerStatuses": [status]}}, subresource="status")
            await tasks.until_one_returns(notices.report(state, tmp_path), until_told())
            return list((await client.list(EVENTS, "other"))["items"])

    (tmp_path / "api").mkdir()
    with devserver.running(tmp_path / "api") as running:
        admin, connect = kubeconfig.load(running.admin), notices._connect
        monkeypatch.setattr(installed, "admin", lambda _: admin)
        monkeypatch.setattr(notices, "_connect", lambda it: connect(replace(it, server=admin.server)))
        (tmp_path / downloads.CHOSEN).write_text(json.dumps([downloads.PLACES["kubectl"]]))
        assert notices._settings(state, tmp_path) is None
        (tmp_path / downloads.CHOSEN).write_text(json.dumps([downloads.PLACES["kubelet"]]))
        (event,) = asyncio.run(events(running.admin))
    assert event["reason"] == "SubstituteImage" and "Hardway's build of pause 3.9" in event["message"]


def test_the_registry_builds_its_images_where_why_looks_for_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(images, "build", lambda repository, folder: folder / repository)
    assert asyncio.run(registry._build("pause")) == Path("/var/lib/standins/pause")
