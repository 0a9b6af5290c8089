"""Static pods from a web server."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from componentbase.health import respond
from componentbase.http.server import serve
from kubelet import app
from kubelet.config import configz
from kubelet.sync import manifesturl
from kubelet.sync.manifesturl import ManifestUrl
from tests.kubelet.staticpods import MANIFEST, PATH, ready
from tests.kubelet.world import World


@dataclass
class Site:
    body: str
    status: int = 200
    url: str = ""
    requests: list[dict[bytes, bytes]] = field(default_factory=list)  # their headers

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        self.requests.append(dict(scope["headers"]))
        await respond(send, self.status, self.body.encode())


@contextlib.asynccontextmanager
async def serving(body: str) -> AsyncIterator[Site]:
    site = Site(body)
    port: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    async with asyncio.TaskGroup() as group:
        server = group.create_task(serve(site, port=0, on_listening=port.set_result, shutdown_grace=0.1))
        site.url = f"http://127.0.0.1:{await port}/pods.yaml"
        yield site
        server.cancel()


def pod_list(**images: str) -> str:
    items = [
        {"metadata": {"name": name}, "spec": {"containers": [{"name": "c", "image": image}]}}
        for name, image in images.items()
    ]
    return json.dumps({"apiVersion": "v1", "kind": "PodList", "items": items})


def test_the_pods_outlive_a_fault_of_the_server_and_a_restart(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        async with serving(MANIFEST) as site:
            await world.kill()
            world.config = replace(world.config, static_pod_url=site.url, http_check=0.5)
            await world.start()
            await world.api.until(lambda: ready(world))
            mirror, running = world.api.objects[PATH]["metadata"], world.living()
            assert mirror["annotations"]["kubernetes.io/config.source"] == "http"

            site.status = 503
            await world.kill()
            await world.start()
            await asyncio.sleep(1)
            site.status = 200
            await asyncio.sleep(1)
            assert (world.api.objects[PATH]["metadata"]["uid"], world.living()) == (mirror["uid"], running)

            site.body = ""
            await world.api.until(lambda: PATH not in world.api.objects)
            assert world.living() == []

    play(scenario)


def test_a_change_in_a_list_replaces_only_that_pod() -> None:
    async def scenario() -> None:
        async with serving(pod_list(a="1", b="1")) as site:
            source = ManifestUrl(site.url, {"X-Token": ["secret"]}, "n")
            uids = []
            for image in ("1", "2"):
                site.body = pod_list(a="1", b=image)
                await source.once()
                uids.append({pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in source.pods or ()})
            assert [uids[0][name] == uids[1][name] for name in ("a-n", "b-n")] == [True, False]
            assert site.requests[0][b"x-token"] == b"secret"

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("body", "problem"),
    [("<html>", "expected a Pod"), ("{kind: PodList, items: 1}", "items"), ("#" * 2000, "longer than")],
    ids=["page", "list", "long"],
)
def test_a_bad_response_is_logged_once_and_changes_nothing(
    body: str, problem: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        async with serving(MANIFEST) as site:
            source = ManifestUrl(site.url, {}, "n")
            for response in (MANIFEST, body, body):
                site.body = response
                await source.once()
                assert len(source.pods or ()) == 1

    monkeypatch.setattr(manifesturl, "LONGEST", 1000)
    asyncio.run(scenario())
    (record,) = (each for each in caplog.records if each.levelname == "ERROR")
    assert problem in str(vars(record)["err"])


def test_the_headers_come_from_flags_and_no_page_shows_them() -> None:
    argv = [
        "--manifest-url=http://127.0.0.1/pod",
        "--manifest-url-header=a:secret,a:two",
        "--node-ip=10.0.0.1",
    ]
    settings = app.settings_from(app.declare_flags().parse(argv))
    assert settings.config.static_pod_headers == {"a": ("secret", "two")}
    assert "secret" not in f"{settings.flags} {configz.document(settings.config, 'systemd')}"
