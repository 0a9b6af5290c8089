"""Time, order, pauses and kills on the simulated machine, and what keeps code inside it."""

import asyncio
import os
import random
import socket
import subprocess
import sys
import threading
import time
import uuid
import weakref
from functools import partial

import pytest

from componentbase import features, gates, metrics, series
from hardway.simulation.machine import patches, processes
from tests.hardway.simulation.machines import run, spawn

pytestmark = pytest.mark.medium


async def race(machine):
    seen = []

    async def wait_for_cancellation(name):
        try:
            await asyncio.Event().wait()
        finally:
            seen.append(name)

    async def program(host):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(1), asyncio.TaskGroup() as group:
                for number in range(3):
                    group.create_task(wait_for_cancellation(f"{host}{number}"))

    for host in "ab":
        spawn(machine, host, partial(program, host))
    await asyncio.sleep(2)
    return tuple(seen), uuid.uuid4(), random.random(), random.Random().random(), time.time()


def test_the_seed_decides_order_and_chance():
    results = [run(race, seed) for seed in range(4)]
    assert run(race, 0) == results[0]
    assert all(len(set(column)) > 1 for column in zip(*results, strict=True))


def test_callbacks_of_one_process_keep_their_order():
    async def main(machine):
        loop, seen = asyncio.get_running_loop(), []
        for number in range(300):
            loop.call_later(5, seen.append, 300 + number)
            loop.call_later(1, seen.append, "cancelled").cancel()
            loop.call_soon(seen.append, number)
        await asyncio.sleep(6)
        return seen

    assert run(main) == list(range(600))


def test_a_pause_makes_timers_late_and_skew_moves_only_the_time_of_day():
    seen = []

    async def program():
        while True:
            await asyncio.sleep(10)
            seen.append((round(time.monotonic()), round(time.time()) % 3600))

    async def main(machine):
        process = spawn(machine, "a", program)
        await asyncio.sleep(15)
        process.pause()
        machine.hosts["a"].clock_skew = 1000
        await asyncio.sleep(100)
        process.resume()
        await asyncio.sleep(11)
        assert round(time.time()) % 3600 == 126

    run(main)
    assert seen == [(10, 10), (115, 1115), (125, 1125)]


@pytest.mark.parametrize(("in_thread", "timer_fires_at"), [(False, 5), (True, 1)])
def test_a_blocking_call_holds_up_its_own_thread(in_thread, timer_fires_at):
    async def main(machine):
        fired = []
        asyncio.get_running_loop().call_later(1, lambda: fired.append(round(time.monotonic())))
        await asyncio.to_thread(time.sleep, 5) if in_thread else time.sleep(5)  # noqa: ASYNC251
        await asyncio.sleep(1)
        return fired, round(time.monotonic())

    assert run(main) == ([timer_fires_at], 6)


def test_a_killed_process_is_freed_and_its_finally_blocks_have_no_effect():
    async def main(machine):
        path, held, effects = machine.hosts["a"].disk.root / "file", [], []

        async def program():
            event = asyncio.Event()
            held.extend([weakref.ref(event), os.open(path, os.O_CREAT | os.O_WRONLY)])
            try:
                await event.wait()
            finally:
                try:
                    asyncio.get_running_loop().call_soon(effects.append, "callback")
                    await asyncio.to_thread(effects.append, "thread")
                finally:
                    path.unlink()

        process = spawn(machine, "a", program)
        await asyncio.sleep(1)
        process.kill()
        await asyncio.sleep(1)
        machine.collect_garbage()
        assert (held[0](), path.exists(), effects) == (None, True, [])
        with pytest.raises(OSError, match="Bad file descriptor"):
            os.fstat(held[1])

    run(main)


def test_gates_and_metrics_belong_to_one_process():
    gate, seen = next(iter(gates.SWITCHABLE)), {}
    counter = metrics.counter("simulated_things_total", "Things.")
    own_counter = series.Counter("simulated_others_total", "Others.", ())

    async def program(value, count):
        with features.configured([f"{gate}={value}"]):
            counter.inc(count)
            own_counter.series[()].value += count
            await asyncio.sleep(1)
            lines = metrics.render().decode().splitlines()
            counts = [float(line.split()[1]) for line in lines if line.startswith("simulated_")]
            seen[value] = features.enabled(gate), counts

    async def main(machine):
        spawn(machine, "a", partial(program, "true", 1))
        spawn(machine, "a", partial(program, "false", 2))
        await asyncio.sleep(2)

    run(main)
    assert seen == {"true": (True, [1, 1]), "false": (False, [2, 2])}


@pytest.mark.parametrize("yields", [False, True])
def test_an_endless_loop_ends_the_run_with_its_stack(yields, monkeypatch):
    monkeypatch.setattr(patches, "STUCK_AFTER", 10 if yields else 0.05)
    monkeypatch.setattr(processes, "MAX_TURNS_WITHOUT_REST", 1000)

    async def spin_for_ever():
        while True:
            if yields:
                await asyncio.sleep(0)

    async def main(machine):
        spawn(machine, "a", spin_for_ever)
        await asyncio.sleep(60)

    with pytest.raises(processes.Stuck, match=r"(?s)a/daemon .*in spin_for_ever"):
        run(main)


@pytest.mark.parametrize(
    "escape",
    [
        socket.socket,  # the real class, from before the patches
        lambda: socket.socket(socket.AF_UNIX),
        lambda: socket.socketpair(),
        lambda: socket.getaddrinfo("127.0.0.1", 0),
        lambda: subprocess.run([sys.executable, "-c", ""]),
        lambda: threading.Thread().start(),
    ],
)
def test_nothing_real_is_started(escape):
    async def main(machine):
        escape()

    with pytest.raises(patches.NotSimulated):
        run(main)


def test_the_patches_end_with_the_run():
    modules = (os, time, socket, features)
    before = [dict(vars(module)) for module in modules]
    run(race)
    assert [vars(module) for module in modules] == before
    socket.socket().close()
