"""Signals, threads, files and observers on the simulated machine."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import errno
import gc
import os
import random
import secrets
import signal
import socket
import ssl
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import lmdb
import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from componentbase import metrics, tasks
from componentbase.virtualtime import EPOCH
from hardway.simulation.machine import patches
from tests.hardway.simulation.machines import run, spawn

pytestmark = pytest.mark.medium


def test_every_clock_is_that_of_the_process():
    async def main(machine):
        await asyncio.sleep(1000)
        token_clock = sys.modules["jwt.api_jwt"].datetime.now(datetime.UTC).timestamp()
        monotonic = [time.perf_counter(), time.thread_time(), time.monotonic_ns() / 1e9]
        return [round(each) for each in (*monotonic, time.time_ns() / 1e9 - EPOCH, token_clock - EPOCH)]

    assert run(main) == [1000] * 5


def test_the_seed_decides_keys_and_signatures_and_the_callers_random_state_stays():
    async def main(machine):
        key = ec.generate_private_key(ec.SECP256R1())
        return secrets.token_hex(), key.sign(b"text", ec.ECDSA(hashes.SHA256())), random.Random(7).random()

    before = random.getstate()
    first, again, other = run(main), run(main), run(main, seed=1)
    assert first == again
    assert [one == two for one, two in zip(first, other, strict=True)] == [False, False, True]
    assert random.getstate() == before


def test_a_process_has_its_own_name_and_number_and_no_environment(monkeypatch):
    seen = []

    async def program():
        gc.enable()
        seen.extend([socket.gethostname(), os.getpid(), os.environ.get("HTTPS_PROXY"), gc.isenabled()])

    async def main(machine):
        process = spawn(machine, "a", program)
        await asyncio.sleep(1)
        assert seen == ["a", process.pid, None, False]

    monkeypatch.setenv("HTTPS_PROXY", "http://127.0.0.1:1")
    handler = signal.getsignal(signal.SIGVTALRM)
    run(main)
    assert (gc.isenabled(), gc.get_freeze_count()) == (True, 0)
    assert (signal.getsignal(signal.SIGVTALRM), signal.getitimer(signal.ITIMER_VIRTUAL)) == (handler, (0, 0))
    assert asyncio._get_running_loop() is None


def test_a_patcher_restores_attributes_defaults_and_copies():
    class Holder:
        clock = time.monotonic

    def waits(first=time.monotonic, *, second=time.monotonic, other=1):
        return first, second, other

    real, Holder.waits = time.monotonic, waits
    with patches.Patcher() as patcher:
        patcher.set(time, "monotonic", float)
        patcher.set(Holder, "new", 1)
        patcher.update_copies(Holder, 0)
        assert (Holder.clock, waits()) == (float, (float, float, 1))
    assert (time.monotonic, Holder.clock, waits(), hasattr(Holder, "new")) == (
        real,
        real,
        (real, real, 1),
        False,
    )


def test_a_signal_reaches_only_a_handler_and_a_dead_process_stays_dead():
    seen = []

    async def program():
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, seen.append, "terminated")
        await asyncio.sleep(5)
        seen.append("still alive")

    async def main(machine):
        process = spawn(machine, "a", program)
        await asyncio.sleep(1)
        assert [process.send_signal(number) for number in (signal.SIGTERM, signal.SIGHUP)] == [True, False]
        await asyncio.sleep(1)
        process.kill()
        process.kill()
        process.resume()
        await asyncio.sleep(9)
        assert (seen, machine.hosts["a"].processes, process.send_signal(signal.SIGTERM)) == (
            ["terminated"],
            [],
            False,
        )

    run(main)


def test_a_pause_takes_effect_between_two_callbacks():
    async def main(machine):
        seen, process = [], spawn(machine, "a", lambda: asyncio.sleep(0))
        for callback in (process.pause, lambda: seen.append(round(time.monotonic()))):
            process.loop.call_soon(callback)
        await asyncio.sleep(7)
        process.resume()
        await asyncio.sleep(1)
        return seen

    assert run(main) == [7]


def test_a_pool_runs_its_jobs_in_order_but_the_default_one_side_by_side():
    async def main(machine):
        loop, times = asyncio.get_running_loop(), []
        for pool in (None, tasks.threads(1, "own")):
            await asyncio.gather(*(loop.run_in_executor(pool, time.sleep, 2) for _ in range(3)))
            times.append(round(time.monotonic()))
        assert times == [2, 8]
        with pytest.raises(ZeroDivisionError):
            await asyncio.to_thread(divmod, 1, 0)
        pool = ThreadPoolExecutor()
        assert pool.submit(divmod, 7, 2).result(0) == (3, 1)
        assert isinstance(pool.submit(divmod, 1, 0).exception(0), ZeroDivisionError)
        errors = []
        loop.set_exception_handler(lambda _, context: errors.append(context))
        loop.run_in_executor(None, time.sleep, 1).cancel()
        await asyncio.sleep(2)
        assert errors == []

    run(main)


def test_a_forgotten_generator_is_closed():
    closed = []

    async def numbers():
        try:
            yield 1
        finally:
            await asyncio.sleep(0)
            closed.append(True)

    async def main(machine):
        await anext(numbers())
        await asyncio.sleep(1)
        return list(closed)

    assert run(main) == [True]


def test_an_observer_has_the_users_clock_and_its_failure_ends_the_run():
    seen = []

    def observe(machine):
        seen.append((str(machine.current), round(time.time() - EPOCH)))
        raise KeyError("a bug of the observer")

    async def program(machine):
        machine.call_as_user(observe, machine)
        seen.append((str(machine.current), round(time.time() - EPOCH)))

    async def main(machine):
        machine.hosts["a"].clock_skew = 50
        spawn(machine, "a", lambda: program(machine))
        await asyncio.sleep(1)
        seen.append("goes on")

    with pytest.raises(KeyError):
        run(main)
    assert seen == [("user/user", 0), ("a/daemon", 50)]


def test_a_gauge_reads_the_function_of_its_own_process():
    gauge, seen = metrics.gauge("gauged_by_a_simulation", "Things."), []

    async def program(value):
        gauge.set_function(lambda: value)
        await asyncio.sleep(1)
        seen.append(f"gauged_by_a_simulation {value}.0" in metrics.render().decode())

    async def main(machine):
        for value in (1, 2):
            spawn(machine, "a", lambda value=value: program(value))
        await asyncio.sleep(2)

    run(main)
    assert seen == [True, True]


def test_a_handshake_fails_with_a_peer_that_does_not_speak_tls():
    async def respond(reader, writer):
        with contextlib.closing(writer):
            writer.write(b"plain")
            await reader.read()

    async def main(machine):
        await asyncio.start_server(respond, port=80)
        await asyncio.start_server(lambda reader, writer: writer.close(), port=81)
        await asyncio.start_server(respond, port=443, ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
        client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        for port, error in ((80, ssl.SSLError), (81, ConnectionResetError), (443, ssl.SSLError)):
            with pytest.raises(error):
                await asyncio.open_connection("user", port, ssl=client)
        for request, seconds in ((b"GET /", 0), (b"", 60)):
            reader, writer = await asyncio.open_connection("user", 443)
            writer.write(request)
            assert (await reader.read(), round(time.monotonic())) == (b"", seconds)
            writer.close()

    run(main)


# -- files ---------------------------------------------------------------------------------------------------


def after_power_loss(change):
    """Return all contents that a file can have after a change that was not synced."""

    async def main(machine):
        disk, found = machine.user.host.disk, set()
        for number in range(24):
            (path := disk.root / str(number)).write_bytes(b"old content")
            change(path)
            disk.lose_power()
            found.add(path.read_bytes() if path.exists() else None)
        assert list((disk.root / "lost+found").iterdir()) == []
        return found

    return run(main)


def writing(data, flags=0):
    def change(path):
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | flags)
        os.write(descriptor, data)
        os.close(descriptor)

    return change


@pytest.mark.parametrize(
    ("change", "outcomes"),
    [
        (writing(b"new"), {b"old content", b"new content"}),
        (writing(b"", os.O_TRUNC), {b"old content", b""}),
        (lambda path: path.rename(path.with_suffix(".moved")), {b"old content", None}),
    ],
)
def test_an_unsynced_change_of_an_existing_file_is_kept_or_lost(change, outcomes):
    assert after_power_loss(change) == outcomes


def test_a_full_disk_takes_no_new_file_or_commit_but_other_folders_do(tmp_path):
    async def main(machine):
        disk = machine.user.host.disk
        environment = lmdb.open(str(disk.root / "db"), subdir=False)
        disk.full = True
        with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
            writing(b"")(disk.root / "new")
        with pytest.raises(FileNotFoundError):
            os.open(disk.root / "new", os.O_RDONLY)
        with pytest.raises(lmdb.DiskError):
            environment.begin(write=True)
        environment.begin().abort()
        writing(b"outside")(tmp_path / "file")

    descriptors = len(list(Path("/dev/fd").iterdir()))
    run(main)
    assert (tmp_path / "file").read_bytes() == b"outside"
    assert len(list(Path("/dev/fd").iterdir())) <= descriptors


@pytest.mark.parametrize(("force", "outcomes"), [(True, {b"1", b"2"}), (False, {None, b"2"})])
def test_lmdb_keeps_the_commits_before_a_forced_sync(force, outcomes):
    async def main(machine):
        disk, found = machine.user.host.disk, set()
        for number in range(16):
            with lmdb.open(str(disk.root / str(number)), subdir=False, sync=False) as environment:
                with environment.begin(write=True) as transaction:
                    transaction.put(b"key", b"1")
                environment.sync(force)
                await asyncio.sleep(1)
                with environment.begin(write=True) as transaction:
                    transaction.put(b"key", b"2")
            disk.lose_power()
            with (
                lmdb.open(str(disk.root / str(number)), subdir=False) as environment,
                environment.begin() as transaction,
            ):
                found.add(transaction.get(b"key"))
        return found

    assert run(main) == outcomes
