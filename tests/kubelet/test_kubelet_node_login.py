"""The kubelet pulls with the registry login in its node's Docker configuration file."""

from __future__ import annotations

import asyncio
import codecs
import json
import os
import re
from pathlib import Path

import pytest

from componentbase import virtualtime
from componentbase.clock import RealClock
from kubelet.cri.pb import api_pb2 as pb
from kubelet.sync.nodelogin import NodeLogin, search_paths
from ociimage.reference import parse
from tests.kubelet.world import World


def config(user: str) -> str:
    return json.dumps({"auths": {"a.io": {"username": user, "password": "secret"}}}, indent=1)


async def users(login: NodeLogin) -> list[str]:
    return [each.username for each in await login.credentials_for(parse("a.io/web"))]


def users_in(*files: Path) -> list[str]:
    return asyncio.run(users(NodeLogin(files, RealClock())))


def test_the_search_paths_are_those_of_kubernetes() -> None:
    assert list(map(str, search_paths(Path("/kubelet"), "/home/ann"))) == [
        *("/kubelet/config.json", "config.json", "/home/ann/.docker/config.json", "/.docker/config.json"),
        *("/kubelet/.dockercfg", ".dockercfg", "/home/ann/.dockercfg", "/.dockercfg"),
    ]


def test_only_the_first_valid_file_counts(tmp_path: Path) -> None:
    files = [tmp_path / name for name in ("absent/config.json", "config.json", ".dockercfg")]
    files[2].write_text('{"a.io": {"username": "legacy"}}')
    found = []
    for content in (config("new"), "{", "{}"):
        files[1].write_text(content)
        found.append(users_in(*files))
    assert found == [["new"], ["legacy"], []]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_from_windows_works(encoding: str, tmp_path: Path) -> None:
    (tmp_path / "config.json").write_bytes(codecs.encode(config("ann").replace("\n", "\r\n"), encoding))
    assert users_in(tmp_path / "config.json") == ["ann"]


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (" \n", "it is empty"),
        ('{"auths": {\n"a.io": {"password": "secret",}}}', "it is not JSON: .* line 2"),
        ("[]", "it is not a JSON object"),
        ('{"auths": []}', "auths is not a JSON object"),
        ('{"auths": {"a.io": "secret"}}', "the entry for a.io is not a JSON object"),
        ('{"auths": {"a.io": {"auth": "ann:secret"}}}', "auth of a.io is not USER:PASSWORD in base64"),
        ('{"auths": {"a.io": {"password": 1}}}', "password of a.io is not a string"),
        ('{"a.io": {"auth": "YTpi"}}', 'a.io must be inside "auths"'),
        ('{"auths": {"a.io": {}}, "credsStore": "desktop"}', "credential helpers"),
        (" " * (2**20 + 1), "more than 1 MiB"),
    ],
    ids=lambda text: text[:30],
)
def test_the_log_names_what_is_wrong_with_a_file(
    content: str, cause: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "config.json").write_text(content)
    assert users_in(tmp_path / "config.json") == []
    (message,) = [each.getMessage() for each in caplog.records if each.levelname == "WARNING"]
    assert str(tmp_path / "config.json") in message and re.search(cause, message)
    assert "secret" not in message


def test_a_pipe_or_a_folder_is_not_read(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    os.mkfifo(tmp_path / "config.json")
    (tmp_path / ".dockercfg").mkdir()
    assert users_in(tmp_path / "config.json", tmp_path / ".dockercfg") == []
    assert caplog.text.count("it is not a regular file") == 2


def test_a_change_takes_effect_after_five_minutes(tmp_path: Path) -> None:
    async def scenario() -> list[list[str]]:
        login, found = NodeLogin([tmp_path / "config.json"], RealClock()), []
        for user, seconds in (("old", 299), ("new", 2), ("new", 0)):
            (tmp_path / "config.json").write_text(config(user))
            found.append(await users(login))
            await asyncio.sleep(seconds)
        return found

    assert virtualtime.run(scenario()) == [["old"], ["old"], ["new"]]


def test_a_pod_without_secrets_pulls_with_the_login_in_the_root_directory(tmp_path: Path) -> None:
    tried = []

    async def scenario(world: World) -> None:
        (world.root / "config.json").write_text(config("node"))
        world.runtime.pullable.add("a.io/web:1")
        pull = world.runtime.pull_image

        async def recorded(reference: str, auth: pb.AuthConfig | None, sandbox: pb.PodSandboxConfig) -> str:
            tried.append(auth and auth.username)
            return await pull(reference, auth, sandbox)

        world.runtime.pull_image = recorded  # type: ignore[method-assign]
        await world.pod("p", containers=[{"name": "c", "image": "a.io/web:1"}])
        await world.until_ready("p")

    asyncio.run(World(tmp_path).play(scenario))
    assert tried == ["node"]
