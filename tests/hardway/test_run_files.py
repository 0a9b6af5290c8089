"""The files through which the processes of a test API find each other and move their clocks."""

from __future__ import annotations

import asyncio
import fcntl
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from hardway.testing import Died, commands
from hardway.testing.controlplane import access, certificates, files
from hardway.testing.controlplane.clock import POLL_SECONDS, ForwardClock
from hardway.testing.controlplane.daemons import _last_error
from hardway.testing.controlplane.files import KUBELET, MOVED, RunDirectory, Running
from pki import kubeconfig
from tests.support.privatemachine import skipped_sleeps


@pytest.fixture
def directory(tmp_path: Path) -> RunDirectory:
    return RunDirectory(tmp_path)


@pytest.fixture
def signals() -> Iterator[list[int]]:
    received: list[int] = []
    before = signal.signal(MOVED, lambda number, frame: received.append(number))
    yield received
    signal.signal(MOVED, before)


@pytest.mark.parametrize(("given", "is_valid"), [(0, True), ("1000", True), (1001, False), (-1, False)])
def test_the_number_of_nodes_has_limits(given: object, is_valid: bool) -> None:
    if is_valid:
        assert files.node_count(given) == int(given)
    else:
        with pytest.raises(ValueError, match="is not a number of nodes"):
            files.node_count(given)


def test_a_lock_is_exclusive_until_its_file_is_closed(tmp_path: Path) -> None:
    with files.lock(tmp_path / "lock", fcntl.LOCK_SH):
        assert files.lock(tmp_path / "lock", fcntl.LOCK_EX | fcntl.LOCK_NB) is None
    with files.lock(tmp_path / "lock", fcntl.LOCK_EX | fcntl.LOCK_NB) as held:
        assert not held.closed


def test_a_second_process_joins_the_api_that_runs_and_learns_of_a_death(directory: RunDirectory) -> None:
    directory.announce(running := Running(1, "https://here", "api", str(directory.folder / "pki"), []))
    joined = access.attach(directory.folder)
    assert joined.running == running and not joined.shared
    assert files.lock(directory.users, fcntl.LOCK_EX | fcntl.LOCK_NB) is None
    joined.check()
    directory.report("etcd has exited")
    with pytest.raises(Died, match="etcd has exited"), skipped_sleeps(10):
        joined.explain()
    joined.close()
    with files.lock(directory.users, fcntl.LOCK_EX | fcntl.LOCK_NB) as held:
        assert not held.closed


def test_the_nodes_jump_before_the_other_daemons_are_released(
    directory: RunDirectory, signals: list[int]
) -> None:
    directory.announce(Running(1, "", "nodes", "", [os.getpid()]))
    directory.ahead().write(1)
    directory.confirmed(KUBELET).write(6)
    directory.confirmed("controllers").write(0)
    seen: list[tuple[float, float]] = []
    with (
        skipped_sleeps(10),
        pytest.raises(TimeoutError, match=r"controllers did not confirm the clock change\.$"),
    ):
        directory.put_forward(5, lambda: seen.append((directory.ahead().read(), directory.released().read())))
    assert (seen, directory.released().read(), signals) == ([(6, 0)], 6, [MOVED])
    directory.report("it has exited")
    with (
        skipped_sleeps(10),
        pytest.raises(TimeoutError, match=r"kubelet did not confirm the clock change\. it has exited"),
    ):
        start = time.monotonic()
        try:
            directory.put_forward(1, seen.clear)
        finally:
            assert time.monotonic() == start
    assert seen and directory.released().read() == 7


def test_without_nodes_no_lease_is_awaited(directory: RunDirectory) -> None:
    directory.put_forward(5, pytest.fail)
    assert directory.released().read() == 5


@pytest.mark.usefixtures("signals")
@pytest.mark.parametrize("package", [KUBELET, "controllers"])
def test_a_clock_stops_then_jumps_when_its_daemon_is_idle_and_then_confirms(
    directory: RunDirectory, package: str
) -> None:
    clock, timeouts = ForwardClock(directory, package), []

    def turn(timeout: float | None = None, ready: bool = False) -> tuple[int, bool, float]:
        """Returns the seconds that the clock is ahead, whether it runs, and what it has confirmed."""
        clock.wait(lambda given: timeouts.append(given) or ["a socket"][:ready], timeout, 0)
        runs = any(clock.monotonic() != clock.monotonic() for _ in range(100))
        return round(clock.now() - time.time(), -2), runs, directory.confirmed(package).read()

    async def follow() -> None:
        assert turn(9) == (0, True, 0)
        directory.ahead().write(1000)
        assert turn(9) == (0, False, 0)
        if package != KUBELET:
            assert turn() == (0, False, 0)
            directory.released().write(1000)
        assert turn(ready=True) == turn(0) == (0, False, 0)
        assert turn() == turn(ready=True) == (1000, True, 0)
        assert turn() == turn() == (1000, True, 1000)
        assert asyncio.get_running_loop().remove_signal_handler(MOVED)

    asyncio.run(follow())
    assert timeouts[:2] == [9, POLL_SECONDS] and timeouts[-5:] == [0, *[POLL_SECONDS] * 3, None]


def test_keys_are_private_and_each_process_gets_its_own_certificate(tmp_path: Path) -> None:
    certificates.make(pki := tmp_path / "pki", "https://here")
    certificates.copy_admin(pki, tmp_path, "https://here")
    secrets = [*tmp_path.rglob("*-key.pem"), *tmp_path.rglob("*.kubeconfig")]
    assert {file.stat().st_mode & 0o777 for file in secrets} == {0o600}
    names = {str(file.relative_to(pki)) for file in pki.rglob("*")}
    assert {"loopback.pem", "service-account.pem", "service-account-key.pem", "etcd/etcd-server.pem"} <= names
    assert "etcd/etcd-peer.pem" not in names and (tmp_path / "ca.pem").exists()
    shared, own = (
        kubeconfig.load(each) for each in (pki / "daemons.kubeconfig", tmp_path / "admin.kubeconfig")
    )
    assert (own.ca_pem, own.server) == (shared.ca_pem, shared.server) and own.cert_pem != shared.cert_pem


@pytest.mark.parametrize(
    ("log", "words"), [("", "its log is empty"), ("a\nb\n", "b"), ("1 ERROR a\n2 ERROR b\n3 INFO c\n", "b")]
)
def test_a_failed_start_quotes_the_last_error(tmp_path: Path, log: str, words: str) -> None:
    (tmp_path / "log").write_text(log)
    assert _last_error(tmp_path / "log") == words


@pytest.mark.parametrize(
    ("line", "code", "texts"),
    [
        ("explore a.yaml", 2, ["needs the operator's command after --"]),
        ("explore a.yaml --", 2, ["needs the operator's command after --"]),
        ("explore --help", 0, ["--budget", "--seed", "--faults", "--only", "--stop", "--junit", "--roles"]),
        (
            "api --help",
            0,
            ["--level", "--nodes", "--kubernetes-version", "--port", "--ready-file", "--install"],
        ),
        ("api --nodes 1001", 2, ["--nodes"]),
    ],
)
def test_the_commands_explain_their_options(
    capsys: pytest.CaptureFixture[str], line: str, code: int, texts: list[str]
) -> None:
    with pytest.raises(SystemExit) as exited:
        commands.main(line.split())
    printed = "".join(capsys.readouterr())
    assert exited.value.code == code and [text for text in texts if text not in printed] == []
