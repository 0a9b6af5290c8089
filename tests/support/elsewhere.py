"""Simulates another machine, as far as its files and its user matter.

In a mount namespace, files can be missing, and a user without root can reach the interpreter that runs the
tests, wherever it is. Needs root. Changes nothing on the machine.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from componentbase import linux
from deploy.hosts.followed import make_read_only
from tests.support.needs import require

ROOT = Path(__file__).resolve().parents[2]
USER = 12345
"""A user id without a name, a home directory or ranges in /etc/subuid."""


def interpreter() -> list[Path]:
    """The directories that a user needs to run Python and the sources. pyenv's may be a link to another."""
    return [Path(sys.base_prefix), Path(sys.base_prefix).resolve(), Path(sys.prefix).resolve(), ROOT]


def is_closed(folder: Path) -> bool:
    found = folder.stat()
    return not found.st_mode & 0o001 and found.st_uid != USER


def closed_ancestor(path: Path) -> Path | None:
    """The outermost parent directory of `path` that USER may not enter."""
    return next((each for each in reversed(path.parents) if is_closed(each)), None)


def open_ways(paths: Sequence[Path]) -> None:
    """Let every user reach `paths`, and nothing beside them. Runs in a mount namespace of its own."""
    linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
    for folder in sorted(interpreter()):
        lend_if_closed(folder)
    closed: dict[Path, list[tuple[Path, int]]] = {}
    for path in paths:
        barrier = closed_ancestor(path)
        if barrier is not None:
            closed.setdefault(barrier, []).append((path, os.open(path, os.O_PATH | os.O_CLOEXEC)))
    for barrier, ways in closed.items():
        linux.mount("tmpfs", barrier, "tmpfs", linux.MS_NOSUID | linux.MS_NODEV, "mode=755")
        for path, descriptor in sorted(ways):
            if not path.exists():
                path.mkdir(parents=True)
                linux.bind(f"/proc/self/fd/{descriptor}", path)
            os.close(descriptor)


def lend_if_closed(folder: Path) -> None:
    """Let USER read a folder that was made with umask 077: a read-only mount shows USER as its owner."""
    if not is_closed(folder):
        return
    with user_namespace(f"0 {USER - folder.stat().st_uid} 65536") as shifted:
        linux.bind_idmapped(str(folder), str(folder), shifted)
    make_read_only(folder)


@contextlib.contextmanager
def user_namespace(id_map: str) -> Iterator[int]:
    """A new user namespace with this map for users and groups, as an open descriptor."""
    with subprocess.Popen(
        ["cat"], stdin=subprocess.PIPE, preexec_fn=lambda: linux.unshare(linux.CLONE_NEWUSER)
    ) as holder:
        process = Path(f"/proc/{holder.pid}")
        for name in ("uid_map", "gid_map"):
            (process / name).write_text(id_map)
        namespace = (process / "ns/user").open("rb")
    with namespace:
        yield namespace.fileno()


@contextlib.contextmanager
def machine(*, absent: Sequence[Path] = (), reachable: Sequence[Path] = ()) -> Iterator[list[str]]:
    """Simulate a machine without `absent` (programs and folders).

    Its users can reach the interpreter and `reachable`. Gives the prefix for command lines that run there.
    """
    ready, tell = os.pipe()
    wait, end = os.pipe()
    pid = os.fork()
    if pid == 0:
        code = 1
        try:
            signal.signal(signal.SIGINT, signal.SIG_IGN)  # after Ctrl-C, the test still cleans up here
            os.close(end)
            linux.unshare(linux.CLONE_NEWNS)
            open_ways([*interpreter(), *reachable])
            for path in absent:
                if path.is_dir():
                    linux.mount("tmpfs", path, "tmpfs")
                elif path.exists():
                    linux.mount("/dev/null", path, flags=linux.MS_BIND)
            os.write(tell, b"r")
            os.read(wait, 1)
            code = 0
        finally:
            os._exit(code)
    os.close(tell)
    os.close(wait)
    try:
        assert os.read(ready, 1) == b"r", "the other machine could not be made"
        yield ["nsenter", f"--mount=/proc/{pid}/ns/mnt", "env", "-C", str(ROOT)]
    finally:
        os.close(ready)
        os.close(end)
        os.waitpid(pid, 0)


def as_user(home: Path) -> list[str]:
    """The prefix for a command line that runs as a user without root. Hardway then needs a user namespace."""
    require("user-namespaces")
    user = [f"--reuid={USER}", f"--regid={USER}", "--clear-groups", "--inh-caps=-all"]
    return ["setpriv", *user, "env", f"HOME={home}", "PYTHONDONTWRITEBYTECODE=1"]


def run(argv: Sequence[str], timeout: float = 60) -> str:
    """Run a command, which must succeed, and return its output."""
    done = subprocess.run(argv, capture_output=True, text=True, timeout=timeout, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
