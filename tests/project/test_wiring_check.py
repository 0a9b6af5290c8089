"""The check of `tests/support/wiring.py` fails for faults in the wiring of a small daemon."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from componentbase import tasks
from componentbase.flags import Flags, Values
from tests.support import wiring
from tests.support.wiring import Place, Start, passed_to

pytestmark = pytest.mark.medium


def declare_flags() -> Flags:
    flags = Flags("daemon", "A daemon for this test.")
    flags.integer("workers", 1)
    flags.integer("burst", 2)
    flags.ignore("it has no meaning", "profiling=true")
    return flags


async def work(workers: int) -> None:
    await asyncio.Event().wait()


async def never_awaited(values: Values) -> None:
    work(values.workers).close()


START = Start(passed_to(work, {"--workers=7": "workers"}))


def check(run: Callable[[Values], Awaitable[None]], folder: Path) -> None:
    def main(argv: list[str]) -> int:
        return tasks.run(lambda: run(declare_flags().parse(argv)))

    wiring.check(main, declare_flags(), Place(folder), START)


def test_correct_wiring_passes(tmp_path: Path) -> None:
    check(lambda values: work(values.workers), tmp_path)


@pytest.mark.parametrize(
    ("run", "found"),
    [(lambda values: work(values.burst), "2"), (lambda _: asyncio.Event().wait(), ""), (never_awaited, "")],
    ids=["wrong argument", "dropped call", "coroutine that never runs"],
)
def test_faulty_wiring_fails(
    run: Callable[[Values], Awaitable[None]], found: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(wiring, "TIMEOUT", 0)
    with pytest.raises(AssertionError, match=rf"--workers=7 does not reach work: .* found \[{found}\]"):
        check(run, tmp_path)


def test_each_working_flag_needs_a_row_or_a_reason_but_not_both() -> None:
    assert wiring.unchecked(declare_flags(), [START]) == {"burst"}
    assert wiring.unchecked(declare_flags(), [START], {"burst": "a reason"}) == set()
    assert wiring.unchecked(declare_flags(), [START], {"burst": "a reason", "workers": "old"}) == {"workers"}
