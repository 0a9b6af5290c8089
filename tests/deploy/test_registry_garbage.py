"""The local registry deletes images only on request. These tests run with the real `docker-registry`."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from componentbase import accounts, filelock, portguard, virtualtime
from deploy.gateway import collector, garbage, prepare
from deploy.gateway.collector import Collector
from deploy.gateway.distribution import Distribution
from deploy.gateway.localregistry import LocalRegistry
from deploy.images.cleanup import Workers
from deploy.inventory import pruning, unusedimages
from ociimage.layout import INDEX, MANIFEST
from tests.deploy import archives
from tests.support import pushing
from tests.support.ports import free_port
from tests.support.sockets import short_folder

pytestmark = pytest.mark.slow
ACCEPT = {"Accept": f"{MANIFEST}, {INDEX}"}


@dataclass
class Registry:
    folder: Path
    url: str
    client: httpx.AsyncClient
    collector: Collector

    async def push(self, text: str, tag: str = "", name: str = "app") -> str:
        archive = archives.oci(self.folder / "image.tar", text=text.encode())
        return await pushing.push(self.client, f"{self.url}/{name}", archive, tag)

    async def push_index(self, child: str, tag: str) -> str:
        size = len((await self.client.get(f"{self.url}/app/manifests/{child}", headers=ACCEPT)).content)
        entry = {"mediaType": MANIFEST, "digest": child, "size": size}
        index = json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": [entry]}).encode()
        await pushing.put_manifest(self.client, f"{self.url}/app", tag, index, INDEX)
        return archives.digest(index)

    async def has(self, digest: str, name: str = "app") -> bool:
        """Return whether the image can be pulled. An image must be complete or absent."""
        response = await self.client.get(f"{self.url}/{name}/manifests/{digest}", headers=ACCEPT)
        if response.status_code == 404:
            return False
        manifest = response.json()
        for child in manifest.get("manifests", ()):
            assert await self.has(child["digest"], name)
        for blob in [manifest["config"], *manifest["layers"]] if "config" in manifest else ():
            content = (await self.client.get(f"{self.url}/{name}/blobs/{blob['digest']}")).content
            assert archives.digest(content) == blob["digest"]
        return True

    def blobs(self) -> list[Path]:
        return list((self.folder / "storage").glob(f"{garbage.ROOT}/blobs/sha256/*/*"))

    async def delete(self, digest: str) -> None:
        (await self.client.delete(f"{self.url}/app/manifests/{digest}")).raise_for_status()

    async def collect(self) -> bool:
        """Collect as at the end of a quiet period."""
        while not self.collector.pushes.is_idle:  # noqa: ASYNC110 - the last request is ending
            await asyncio.sleep(0)
        return await self.collector.maybe_collect()

    async def prune(self, *mentioned: str, tagged: bool = False) -> list[str]:
        """Delete the unused images, check the promised size, and return their names."""
        found = list(unusedimages.pushed(self.folder / "storage", self.url.split("/")[2]))
        selection = unusedimages.unused(found, mentioned, tagged=tagged)
        left = unusedimages.size(each / "data" for each in self.blobs()) - selection.size()
        assert await asyncio.to_thread(pruning.delete, selection, self.folder, Workers((), set), print) == 0
        assert unusedimages.size(each / "data" for each in self.blobs()) == left
        return sorted(name.partition("/")[2] for each in selection.chosen for name in each.names)


@contextlib.asynccontextmanager
async def running(folder: Path) -> AsyncIterator[Registry]:
    port, opened = free_port(), asyncio.Event()
    with short_folder() as run, accounts.new_socket() as asking:
        process = Distribution(run, folder / "storage", prepare.registry_program)
        guard = portguard.Guard(accounts.Accounts(asking), {os.geteuid()})
        collecting = Collector(folder / "storage", folder)
        registry = LocalRegistry(port, process, guard, folder / "report.json", collecting)
        async with (
            httpx.AsyncClient(trust_env=False, timeout=60, verify=False) as client,
            asyncio.TaskGroup() as group,
        ):
            task = group.create_task(registry.run(lambda _: opened.set()))
            await opened.wait()
            yield Registry(folder, f"http://localhost:{port}/v2", client, collecting)
            task.cancel()


def play(folder: Path, scenario: Callable[[Registry], Awaitable[None]]) -> None:
    async def run() -> None:
        async with running(folder) as registry:
            await scenario(registry)

    asyncio.run(run())


def test_every_version_stays_until_it_is_pruned(tmp_path: Path) -> None:
    async def scenario(registry: Registry) -> None:
        by_digest = await registry.push("never tagged")
        old, needed, retagged, shared, new = [await registry.push(text, "dev") for text in "abcde"]
        await registry.push("c", "stable")
        await registry.push("d", "1", name="team/other")
        assert await registry.collect()
        assert all([await registry.has(each) for each in (by_digest, old, needed, shared)])

        assert await registry.prune(needed) == sorted(f"app@{each}" for each in (by_digest, old, shared))
        assert not await registry.has(old) and not await registry.has(shared)
        assert all([await registry.has(each) for each in (needed, retagged, new, "dev")])
        assert await registry.has(shared, "team/other") and len(registry.blobs()) == 4 * 3
        assert await registry.push("a", "dev") == old and await registry.has(old), "it can be pushed again"

        in_use = f"{registry.url.split('/')[2]}/app:stable"
        assert {"app:dev", "team/other:1"} < set(await registry.prune(in_use, tagged=True))
        assert await registry.has("stable") and len(registry.blobs()) == 3

    play(tmp_path, scenario)


def test_an_index_is_pruned_with_the_platforms_that_nothing_else_needs(tmp_path: Path) -> None:
    async def scenario(registry: Registry) -> None:
        old, running, tagged = [await registry.push(*each) for each in (["old"], ["running"], ["a", "amd64"])]
        first, second, third = [await registry.push_index(each, "dev") for each in (old, running, tagged)]
        new = await registry.push_index(await registry.push("new", "single"), "dev")
        assert await registry.prune(running) == sorted([f"app@{first}", f"app@{third}"])
        assert not await registry.has(old) and all([await registry.has(each) for each in (second, "amd64")])
        assert await registry.prune(new, tagged=True) == ["app:amd64", f"app@{second}"]
        assert await registry.has(new) and len(registry.blobs()) == 4

    play(tmp_path, scenario)


def test_an_attachment_stays_with_its_image() -> None:
    manifests = {"image": garbage.Manifest(), "signature": garbage.Manifest(subject="image")}
    contents = garbage.Contents([], manifests, {})
    assert unusedimages.family("image", manifests, contents) == {"image", "signature"}


def test_a_deleted_image_is_not_freed_during_a_push_or_a_backup(tmp_path: Path) -> None:
    async def scenario(registry: Registry) -> None:
        await registry.delete(await registry.push("a", "dev"))
        async with registry.collector.pushes.request():
            assert not await registry.collector.maybe_collect()
        with filelock.locked(tmp_path):
            assert not await registry.collect()
        assert len(registry.blobs()) == 3
        assert await registry.collect() and registry.blobs() == []

    play(tmp_path, scenario)


def test_a_collection_can_be_interrupted_at_any_step(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    remove_tree, allowed = shutil.rmtree, []

    def remove_one_tree(path: Path) -> None:
        if not allowed:
            raise OSError("interrupted")
        allowed.pop()
        remove_tree(path)

    async def scenario(registry: Registry) -> None:
        old = await registry.push_index(child := await registry.push("old"), "dev")
        new = await registry.push("new", "dev")
        for each in (old, child):
            await registry.delete(each)
        with monkeypatch.context() as patched:
            patched.setattr(shutil, "rmtree", remove_one_tree)
            for _ in range(20):
                allowed[:] = [1]
                with contextlib.suppress(OSError):
                    await registry.collect()
                assert await registry.has(new) and not await registry.has(old)
        assert len(registry.blobs()) == 3

    play(tmp_path, scenario)


def test_the_layers_of_an_unfinished_push_stay_for_an_hour() -> None:
    contents = garbage.Contents([], {}, {"sha256:young": 2.0, "sha256:old": 0.0})
    assert garbage.find(contents, garbage.ORPHAN_AGE + 1).blobs == {"sha256:old"}


def test_a_collection_follows_each_quiet_period_and_each_hour(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scans: list[Path] = []
    monkeypatch.setattr(garbage, "scan", lambda path: scans.append(path) or garbage.Contents([], {}, {}))

    async def scenario() -> None:
        async def run() -> None:
            while True:
                await collecting.step()

        collecting = Collector(tmp_path, tmp_path)
        async with asyncio.TaskGroup() as group:
            task = group.create_task(run())
            async with collecting.pushes.request():
                await asyncio.sleep(2.5 * collector.QUIET)
            await asyncio.sleep(0.9 * collector.QUIET)
            for count, seconds in enumerate((2 * collector.QUIET, collector.PERIOD + collector.QUIET)):
                assert len(scans) == count
                await asyncio.sleep(seconds)
            assert len(scans) == 2
            task.cancel()

    virtualtime.run(scenario())
