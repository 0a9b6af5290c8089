"""The system calls that we make without Python's help."""

from __future__ import annotations

import os
import select
import signal
import subprocess
from pathlib import Path

import pytest

from componentbase import linux

PAGE = 4096
MIB = 1 << 20


def resident() -> int:
    """The resident memory of this process in bytes."""
    return int(Path("/proc/self/statm").read_text().split()[1]) * PAGE


@pytest.mark.needs("glibc")
def test_free_memory_between_used_pieces_is_given_back() -> None:
    pieces: list[bytes | None] = [bytes(3000) for _ in range(20_000)]
    for at in range(len(pieces)):
        if at % 20:
            pieces[at] = None
    before = resident()
    linux.release_free_memory()
    assert resident() < before - 20 * MIB


def test_a_file_in_memory_keeps_its_content() -> None:
    with os.fdopen(linux.memory_file("some"), "r+b", buffering=0) as file:
        assert not os.get_inheritable(file.fileno())
        file.write(b"text")
        assert os.pread(file.fileno(), 10, 0) == b"text"


def test_a_descriptor_of_a_process_signals_it_and_no_other() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        with os.fdopen(linux.open_process(child.pid)) as process:
            assert not os.get_inheritable(process.fileno())
            linux.signal_process(process.fileno(), signal.SIGKILL)
            assert select.select([process], [], [], 30)[0]
            assert child.wait() == -signal.SIGKILL
            with pytest.raises(ProcessLookupError):
                linux.signal_process(process.fileno(), 0)
        with pytest.raises(ProcessLookupError):
            linux.open_process(child.pid)
