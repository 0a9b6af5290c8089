"""One table of HTTP/2's rules, for both of our servers and for Go's. Damaged transcripts fuzz our parsers."""

from __future__ import annotations

import asyncio
import random
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager
from pathlib import Path

import pytest

from tests.componentbase.http2 import transcript
from tests.componentbase.http2.rules import CLIENT_PREFACE, RULES, Rule
from tests.programs import go
from tests.support.seeds import seeds

Connect = Callable[[], AbstractAsyncContextManager[transcript.InMemory]]
ours = pytest.mark.parametrize("connect", [transcript.api, transcript.grpc])


@ours
def test_our_servers_keep_every_rule(connect: Connect) -> None:
    async def broken() -> dict[str, str]:
        found = {}
        for rule in RULES:
            try:
                async with connect() as link:
                    await transcript.play(link, rule.steps)
            except AssertionError as error:
                found[rule.name] = str(error)
        return found

    assert asyncio.run(broken()) == {}


@pytest.fixture(scope="module")
def go_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    program = go.build(tmp_path_factory.mktemp("go") / "server", Path(__file__).parent / "goserver/main.go")
    with subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        yield int(process.stdout.readline())


@pytest.mark.slow
@pytest.mark.needs("go")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.name)
def test_the_table_holds_for_go(go_port: int, rule: Rule) -> None:
    async def play() -> None:
        async with transcript.on_port(go_port) as link:
            await transcript.play(link, (*rule.steps[:-1], rule.go or rule.steps[-1]))

    asyncio.run(play())


def damaged(rng: random.Random) -> bytes:
    """The frames of a few rules, with some bytes changed, dropped or repeated."""
    steps = [step for rule in rng.choices(RULES, k=3) for step in rule.steps[1:] if isinstance(step, bytes)]
    data = bytearray(b"".join(step for step in steps if len(step) < 1000))
    for _ in range(rng.randrange(4) if data else 0):
        at = rng.randrange(len(data) or 1)
        data[at : at + 1] = rng.choice([rng.randbytes(1), rng.randbytes(1), b"\0", b"\xff", b"", b"\1\1"])
    return CLIENT_PREFACE + data


async def outcome(connect: Connect, data: bytes, piece: int) -> list[str]:
    async with connect() as link:
        for start in range(0, len(data), piece):
            await link.send(data[start : start + piece])
        await link.settle()
        core = link.protocol.core
        assert core.buffered == sum(stream.held + stream.unread for stream in core.streams.values())
        assert core.unsent == sum(stream.pending_bytes for stream in core.streams.values())
        events = list(transcript.Events().feed(bytes(link.written)))
        assert link.closed == any(event.startswith("goaway") for event in events)
        return events


@ours
@pytest.mark.parametrize("seed", seeds(40, quick=1))
def test_damaged_frames_raise_nothing_however_they_are_cut(
    connect: Connect, seed: int, caplog: pytest.LogCaptureFixture
) -> None:
    async def fuzz(rng: random.Random) -> None:
        for _ in range(150):
            data = damaged(rng)
            assert await outcome(connect, data, rng.randint(1, 40)) == await outcome(connect, data, len(data))

    asyncio.run(fuzz(random.Random(seed)))
    assert [record for record in caplog.records if record.levelname == "ERROR"] == []
