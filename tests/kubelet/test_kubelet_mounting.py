"""Whole kubelets: volumes are set up once, and keep working whatever happens to their sources."""

from __future__ import annotations

import asyncio
import os
import stat
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from componentbase import virtualtime
from kubelet.linux import atomicwriter
from kubelet.objects.payload import Material, TokenRequest, files
from kubelet.pods.spec import mount_points_in
from kubelet.volumes import host
from tests.kubelet.builders import container, pod
from tests.kubelet.world import World

pytestmark = pytest.mark.medium

Play = Callable[..., None]
MAP, SECRET = (f"/api/v1/namespaces/default/{kind}/o" for kind in ("configmaps", "secrets"))
TOKEN = {"name": "token", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}


def place(world: World, kind: str, name: str) -> Path:
    (found,) = world.root.glob(f"pods/*/volumes/kubernetes.io~{kind}/{name}")
    return found


async def provide(world: World, path: str, **data: str) -> dict[str, Any]:
    return await world.api.write(path, {"metadata": {"name": "o", "namespace": "default"}, "data": data})


def test_secrets_and_tokens_are_in_memory(play: Play, in_memory: dict[Path, int]) -> None:
    async def scenario(world: World) -> None:
        await provide(world, SECRET, k="dg==")
        volumes = [
            {"name": "secret", "secret": {"secretName": "o"}},
            TOKEN,
            {"name": "fast", "emptyDir": {"medium": "Memory"}},
            {"name": "small", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}},
            {"name": "disk", "emptyDir": {}},
        ]
        await world.pod("p", volumes=volumes, resources={"limits": {"memory": "8Mi"}})
        await world.until_ready("p")
        sizes = {path.name: size >> 20 for path, size in in_memory.items()}
        assert sizes == {"secret": 8, "token": 8, "fast": 8, "small": 1}
        assert (place(world, "secret", "secret") / "k").read_text() == "v"

    play(scenario)


@pytest.mark.parametrize("outage", [0, 3])
def test_a_token_is_renewed_within_seconds_after_a_suspend(play: Play, outage: int) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", volumes=[TOKEN])
        await world.until_ready("p")
        await asyncio.sleep(5)
        token = place(world, "projected", "token") / "token"
        assert token.read_text() == "token-for-default"
        world.api.issued_prefix = None
        virtualtime.running_clock().jump(2 * 86_400)
        await asyncio.sleep(outage)
        world.api.issued_prefix = "renewed-for"
        await asyncio.sleep(5)
        assert token.read_text() == "renewed-for-default"

    play(scenario)


def test_files_from_the_disk_are_deleted_before_the_mount(tmp_path: Path, in_memory: dict[Path, int]) -> None:
    atomicwriter.write(tmp_path / "v", {"password": atomicwriter.File(b"of an earlier release")})
    host.make_for_secrets(tmp_path / "v", 1, os.getgid())
    assert in_memory and not list((tmp_path / "v").iterdir())
    assert stat.S_IMODE((tmp_path / "v").stat().st_mode) == 0o3777


def test_the_mode_of_an_empty_dir_belongs_to_the_pod(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", volumes=[{"name": "v", "emptyDir": {}}])
        await world.until_ready("p")
        data = place(world, "empty-dir", "v")
        assert stat.S_IMODE(data.stat().st_mode) == 0o777
        data.chmod(0o700)
        await world.kill()
        world.runtime.exit_container(world.running("c"), 1)
        await world.start()
        await world.api.until(lambda: world.container("p")["restartCount"])
        assert stat.S_IMODE(data.stat().st_mode) == 0o700

    play(scenario)


@pytest.mark.parametrize("restart", [False, True])
def test_containers_restart_after_their_configmap_was_deleted(play: Play, restart: bool) -> None:
    async def scenario(world: World) -> None:
        made = await provide(world, MAP, k="v")
        await world.pod("p", volumes=[{"name": "v", "configMap": {"name": "o"}}])
        await world.until_ready("p")
        await world.api.write(MAP, made, "DELETED")
        await world.api.until(lambda: world.api.events("FailedMount"))
        if restart:
            await world.kill()
            await world.start()
        world.runtime.exit_container(world.running("c"), 1)
        await world.api.until(lambda: world.container("p")["restartCount"])
        assert (place(world, "configmap", "v") / "k").read_text() == "v"

    play(scenario)


def test_containers_restart_while_a_refresh_hangs(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", volumes=[TOKEN])
        await world.until_ready("p")
        assert world.kubelet is not None
        world.kubelet.objects.token = lambda *_: asyncio.Event().wait()  # type: ignore[method-assign,assignment,return-value]
        world.runtime.exit_container(world.running("c"), 1)
        await world.api.until(lambda: world.container("p")["restartCount"])

    play(scenario)


def test_a_volume_that_no_container_mounts_is_left_out(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod(
            "p", containers=[container()], volumes=[{"name": "tls", "secret": {"secretName": "no"}}]
        )
        await world.until_ready("p")

    play(scenario)


@pytest.mark.parametrize(
    ("paths", "expected"),
    [
        (["/etc/app/tls", "/etc/application"], {"tls"}),
        (["etc/app//a/b/", "/etc/app/a/b/c"], {"a/b"}),
        (["/etc/app/../x", "/etc/app/..data", "/etc"], set()),
    ],
)
def test_mount_points_inside_a_volume(paths: list[str], expected: set[str]) -> None:
    mounts = [
        {"name": "v", "mountPath": "/etc/app/"},
        *({"name": "other", "mountPath": path} for path in paths),
    ]
    assert mount_points_in(pod(container(volumeMounts=mounts))["spec"], "v") == expected


def test_mount_points_outlive_changes_of_the_content(tmp_path: Path) -> None:
    atomicwriter.write(tmp_path, {"a": atomicwriter.File(b"1")}, mount_points=["tls/keys", "a/b"])
    before = (tmp_path / "tls/keys").stat().st_ino
    atomicwriter.write(tmp_path, {"b": atomicwriter.File(b"2")}, mount_points=["tls/keys"])
    assert (tmp_path / "tls/keys").stat().st_ino == before
    assert sorted(path.name for path in tmp_path.glob("[!.]*")) == ["b", "tls"]


@pytest.mark.parametrize(
    ("context", "mode", "owner"),
    [
        ({}, 0o644, -1),
        ({"runAsUser": 1000}, 0o600, 1000),
        ({"fsGroup": 10000}, 0o640, -1),
        ({"runAsUser": 1000, "fsGroup": 10000}, 0o640, 1000),
    ],
)
def test_owner_and_mode_of_a_token(context: dict[str, int], mode: int, owner: int) -> None:
    token = files(pod(securityContext=context), TOKEN, Material(tokens={TokenRequest("", 3600): "t"}))[
        "token"
    ]
    assert (token.mode, token.owner) == (mode, owner)
