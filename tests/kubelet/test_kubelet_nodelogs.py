"""Logs of the node: by file and by service."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from urllib.parse import parse_qs

import pytest

from kubelet.server import nodelogs
from kubelet.server.nodelogs import Query, parse_query
from kubelet.server.refusal import Refused
from tests.kubelet.serverclient import ask
from tests.kubelet.world import World

LINES = "2026-01-01T00:00:00.000Z one\n    its trace\n2026-01-02T00:00:00.000Z two\n"
OLD, NEW = (f'time="2026-01-01T{hour}:30:00.670104+01:00" level=info\n' for hour in (12, 13))


def query(text: str) -> Query | None:
    return parse_query(parse_qs(text, keep_blank_values=True))


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory with logs, on a machine without a journal."""
    (tmp_path / "kubelet.log").write_text(LINES)
    (tmp_path / "containerd.log").write_text(OLD + NEW)
    (tmp_path / "web").mkdir()
    (tmp_path / "web" / "web.log").write_text("page\n")
    (tmp_path / "secret.log").symlink_to("/etc/shadow")

    async def none() -> frozenset[str]:
        return frozenset()

    monkeypatch.setattr(nodelogs, "journal_units", none)
    return tmp_path


def said(text: str, root: Path) -> str:
    async def read() -> str:
        wanted = query(text)
        assert wanted is not None
        return b"".join([piece async for piece in nodelogs.service_logs(wanted, root)]).decode()

    return asyncio.run(read())


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("query=kubelet", LINES),
        ("query=web&query=none", "page\n\nlog not found for none\n"),
        ("query=secret", "\nlog not found for secret\n"),
        ("query=kubelet&tailLines=1", LINES.splitlines(keepends=True)[-1]),
        ("query=kubelet&untilTime=2026-01-01T12:00:00Z", "".join(LINES.splitlines(keepends=True)[:2])),
        ("query=kubelet&sinceTime=2026-01-01T12:00:00Z", LINES.splitlines(keepends=True)[-1]),
        ("query=containerd&sinceTime=2026-01-01T12:00:00.123456%2B00:00", NEW),
        ("query=kubelet&pattern=x", nodelogs.NO_OPTIONS.format("kubelet")),
    ],
)
def test_logs_of_services_that_write_files(directory: Path, text: str, expected: str) -> None:
    assert said(text, directory) == expected


@pytest.mark.parametrize(
    ("text", "status"),
    [
        ("query=", 400),
        ("tailLines=1", 400),
        ("query=a&tailLines=x", 400),
        ("query=a&sinceTime=yesterday", 400),
        ("query=a&query=/b", 406),
        ("query=/b&tailLines=1", 406),
        ("query=a%20b", 406),
        ("query=a&boot=1", 406),
        ("query=a&tailLines=100001", 406),
        ("query=a&sinceTime=2026-01-02T00:00:00Z&untilTime=2026-01-01T00:00:00Z", 406),
    ],
)
def test_what_makes_no_sense_is_refused(text: str, status: int) -> None:
    with pytest.raises(Refused) as refused:
        query(text)
    assert refused.value.status == status
    assert query("") is None


def test_the_journal_is_queried_in_its_own_syntax() -> None:
    made = Query(("kubelet",), since=1.5, tail=3, pattern="-x", boot=-1)
    command = nodelogs.journal_command(made, ["kubelet"])
    assert command[4:] == [
        "--since=@1.500000",
        "--pager-end",
        "--lines=3",
        "--unit=kubelet",
        "--grep=-x",
        "--boot=-1",
    ]


def test_the_log_directory_over_http(
    play: Callable[..., None], directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nodelogs.at, "__defaults__", (directory,))

    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        assert world.kubelet is not None
        status, body = await ask(world, "/logs/")
        assert (status, b'<a href="web/">web/</a>' in body) == (200, True)
        assert await ask(world, "/logs/kubelet.log") == (200, LINES.encode())
        for path in ("/logs/secret.log", "/logs/../../etc/passwd", "/logs/none"):
            assert (await ask(world, path))[0] == 404
        config = replace(world.kubelet.settings.config, system_log_query=True)
        world.kubelet.settings = replace(world.kubelet.settings, config=config)
        assert await ask(world, "/logs/", "query=/kubelet.log") == (200, LINES.encode())
        assert (await ask(world, "/logs/x", "query=kubelet"))[0] == 406
        config = replace(config, debugging_handlers=False)
        world.kubelet.settings = replace(world.kubelet.settings, config=config)
        assert (await ask(world, "/logs/"))[0] == 405

    play(scenario)
