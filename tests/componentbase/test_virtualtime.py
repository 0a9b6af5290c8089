"""The event loop on virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time

import pytest

from componentbase import virtualtime
from componentbase.clock import RealClock
from componentbase.virtualtime import EPOCH, BaseVirtualLoop, VirtualClock

YEAR = 365 * 86400


@pytest.mark.parametrize("seconds", [0.25, 3600, 10 * YEAR])
def test_every_kind_of_wait_and_every_clock_follows(seconds: float) -> None:
    async def main() -> list[float]:
        await asyncio.sleep(seconds)
        await RealClock().sleep(seconds)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(asyncio.Event().wait(), seconds)
        return [asyncio.get_running_loop().time(), time.monotonic(), time.time() - EPOCH]

    assert virtualtime.run(main()) == [3 * seconds] * 3
    assert (time.time, time.monotonic) == (virtualtime.real_time, virtualtime.real_monotonic)


def test_no_time_passes_while_a_thread_or_a_socket_has_work() -> None:
    async def main() -> float:
        loop = asyncio.get_running_loop()
        left, right = socket.socketpair()
        right.setblocking(False)
        with left, right:
            async with asyncio.timeout(60):
                await asyncio.to_thread(sum, range(100_000))
                loop.call_soon(left.send, b"x")
                assert await loop.sock_recv(right, 1) == b"x"
        return time.monotonic()

    assert virtualtime.run(main()) == 0


def test_a_loop_without_input_reports_a_deadlock() -> None:
    with contextlib.closing(BaseVirtualLoop(VirtualClock())) as loop:
        loop.run_until_complete(asyncio.sleep(YEAR))
        assert loop.time() == YEAR
        with pytest.raises(RuntimeError, match="deadlock"):
            loop.run_until_complete(loop.create_future())


def test_a_test_moves_the_clock_by_hand() -> None:
    async def main() -> None:
        clock = virtualtime.running_clock()
        fired: list[int] = []
        for seconds in (3, 1, 2):
            asyncio.get_running_loop().call_later(seconds, fired.append, seconds)
        clock.advance(0.5)
        clock.jump(100)
        await clock.settle()
        assert fired == []
        clock.advance(2.5)
        await clock.settle()
        assert fired == [1, 2, 3]
        assert (clock.now(), clock.monotonic()) == (1103, 3)

    virtualtime.run(main(), VirtualClock(1000))


def test_no_time_is_skipped_while_the_threads_end() -> None:
    async def main() -> None:
        await asyncio.to_thread(int)
        asyncio.get_running_loop().call_later(300, int)  # like the timeout with which newer Pythons close

    clock = VirtualClock()
    for _ in range(50):  # the threads race with the loop
        virtualtime.run(main(), clock)
    assert clock.monotonic() == 0


def test_a_test_that_hangs_fails() -> None:
    async def hang() -> None:
        while True:  # noqa: ASYNC110
            await asyncio.sleep(1)

    # On a busy machine the time is over before the coroutine has begun, so nobody else closes it.
    with contextlib.closing(hang()) as main, pytest.raises(TimeoutError, match="still runs"):
        virtualtime.run(main, real_timeout=0.01)
