"""Sets the process name and arguments that `ps`, `pidof` and `pgrep` show for a daemon.

Otherwise a forked daemon would show its parent's command line, and a new interpreter would show Python's.
`python -m deploy.system.proctitle NAME PACKAGE ARGUMENT...` runs a package under another name. This file is
copied into the static pod image, so it must not import from `deploy`.
"""

from __future__ import annotations

import ctypes
import os
import runpy
import struct
import sys
from collections.abc import Sequence
from pathlib import Path

from componentbase import linux

PR_SET_MM, PR_SET_MM_MAP = 35, 14
# struct prctl_mm_map of <linux/prctl.h>: eleven addresses, no auxiliary vector, and no other program file.
MEMORY_MAP = struct.Struct("11QPIi")
_shown: list[ctypes.Array[ctypes.c_char]] = []  # the kernel reads this memory as long as the process lives


def show(words: Sequence[str]) -> None:
    """Set the command line shown for this process. Without checkpoint support, only the name changes."""
    linux.set_process_name(words[0])
    text = b"".join(os.fsencode(word) + b"\0" for word in words)
    _shown.append(ctypes.create_string_buffer(text, len(text) + 1))
    start = ctypes.addressof(_shown[-1])
    # The call sets all addresses at once, so read the unchanged ones from /proc/self/stat (proc(5)).
    fields = dict(enumerate(Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split(), start=3))
    before, stack, after = (
        [int(fields[at]) for at in part] for part in ((26, 27, 45, 46, 47), (28,), (50, 51))
    )
    libc = ctypes.CDLL(None)
    libc.sbrk.restype, libc.sbrk.argtypes = ctypes.c_size_t, [ctypes.c_ssize_t]
    control, size, zero = libc.prctl, ctypes.c_ulong(MEMORY_MAP.size), ctypes.c_ulong(0)
    wanted = MEMORY_MAP.pack(*before, libc.sbrk(0), *stack, start, start + len(text), *after, 0, 0, -1)
    control(PR_SET_MM, ctypes.c_ulong(PR_SET_MM_MAP), wanted, size, zero)


def run(name: str, package: str, arguments: Sequence[str]) -> None:
    """Run a package as `python -m` does, under another name."""
    show([name, *arguments])
    sys.argv[1:] = arguments
    runpy.run_module(package, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    run(sys.argv[1], sys.argv[2], sys.argv[3:])
