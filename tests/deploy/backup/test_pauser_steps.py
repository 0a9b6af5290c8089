"""The order of a pause on one host, with made-up processes in /proc. No signal is really sent."""

from __future__ import annotations

import contextlib
import io
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.backup import pauser
from tests.support.privatemachine import PrivateMachine

pytestmark = pytest.mark.needs("root")
KUBELET, CHILD, WRITER, FORKED, BYSTANDER, STOPPED, GONE = range(101, 108)
STEPS = b"kubelet\npause\n"


class Host:
    """A kubelet, and containers of which some mount `folder`. The first writer forks when it is stopped."""

    def __init__(self, machine: PrivateMachine) -> None:
        self.machine, self.folder = machine, machine.folder
        self.events: list[object] = []
        machine.hide_processes()
        machine.write("/proc/1/cgroup", "")
        self.add(KUBELET, "kubelet", writes=False)
        self.add(WRITER)
        self.add(CHILD, parent=WRITER)
        self.add(BYSTANDER, writes=False)
        self.add(STOPPED, state="T")

    def add(
        self, pid: int, name: str = "app", state: str = "S", *, writes: bool = True, parent: int = 1
    ) -> None:
        device, root = pauser.identify(str(self.folder))
        mounts = f"2 1 {device} {root} /data rw - ext4 /dev/a rw\n" * writes
        files = {"comm": f"{name}\n", "cmdline": "", "mountinfo": mounts, "task/1/stat": f"1 (a) {state}"}
        files |= {"stat": f"{pid} (a) {state} {parent}", "cgroup": ""}
        for file, text in files.items():
            self.machine.write(f"/proc/{pid}/{file}", text)
        Path(f"/proc/{pid}/root").symlink_to(self.folder)
        Path(f"/proc/{pid}/ns").symlink_to("/proc/self/ns")

    def kill(self, pid: int, number: int) -> None:
        if pid == GONE:
            raise ProcessLookupError
        assert str(pid) in (self.folder / "record").read_text().split(), "nobody else could resume it"
        self.events.append((pid, number))
        self.machine.write(f"/proc/{pid}/task/1/stat", "1 (a) " + ("T" if number == signal.SIGSTOP else "S"))
        if (pid, number) == (WRITER, signal.SIGSTOP):
            self.add(FORKED)

    def pause(self, given: bytes, *, ends: bool) -> int:
        """Run a pause whose input has these bytes, and whose time for further ones is over at once."""
        with contextlib.ExitStack() as stack:
            reader, writer = map(stack.enter_context, map(io.FileIO, os.pipe(), "rw", strict=False))
            writer.write(given)
            if ends:
                writer.close()
            stack.callback(os.close, before := os.dup(0))
            stack.callback(os.dup2, before, 0)
            os.dup2(reader.fileno(), 0)
            return pauser.pause(
                stack.enter_context((self.folder / "record").open("a+")),
                0,
                pauser.identified([str(self.folder)]),
            )


@pytest.fixture
def host(machine: PrivateMachine) -> Iterator[Host]:
    made = Host(machine)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "kill", made.kill)
        patch.setattr(time, "sleep", made.events.append)
        patch.setattr(pauser, "READY_SECONDS", 0)
        yield made


@pytest.mark.parametrize(
    ("given", "ends", "code"),
    [(STEPS, True, 0), (STEPS + b"\n", True, 0), (STEPS, False, 1)],
    ids=["it ends", "it is extended and ends", "no progress"],
)
def test_the_kubelet_stops_first_and_then_each_writer_that_runs_before_its_children(
    host: Host, capsys: pytest.CaptureFixture[str], given: bytes, ends: bool, code: int
) -> None:
    assert host.pause(given, ends=ends) == code
    assert host.events == [
        *((KUBELET, signal.SIGSTOP), pauser.ROUND_SECONDS),
        *((WRITER, signal.SIGSTOP), pauser.ROUND_SECONDS),
        *((CHILD, signal.SIGSTOP), (FORKED, signal.SIGSTOP), pauser.ROUND_SECONDS),
    ]
    out, err = capsys.readouterr()
    assert [line.split()[0] for line in out.splitlines()] == ["ready", "kubelet", "pause"]
    assert ("no progress" in err) is bool(code)


@pytest.mark.parametrize("ends", [True, False], ids=["the input ends", "the input is silent"])
def test_nothing_stops_without_a_command(host: Host, capsys: pytest.CaptureFixture[str], ends: bool) -> None:
    assert (host.pause(b"", ends=ends), host.events, capsys.readouterr().out) == (
        int(not ends),
        [],
        "ready\n",
    )


def test_children_resume_first_while_the_kubelet_stays_stopped(host: Host) -> None:
    host.pause(STEPS + b"resume\n", ends=True)
    assert host.events[-3:] == [(pid, signal.SIGCONT) for pid in (FORKED, CHILD, WRITER)]
    assert (host.folder / "record").read_text() == f"{KUBELET}\n"


def test_the_kubelet_resumes_last_and_a_process_that_is_gone_is_skipped(host: Host) -> None:
    with (host.folder / "record").open("a+") as record:
        print(KUBELET, FORKED, GONE, sep="\n", file=record, flush=True)
        pauser.resume(record)
    assert host.events == [(FORKED, signal.SIGCONT), (KUBELET, signal.SIGCONT)]
    assert (host.folder / "record").read_text() == ""
