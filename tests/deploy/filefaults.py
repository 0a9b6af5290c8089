"""Lets one file operation of the product fail: for lack of space, with an I/O error, or by a kill.

A program that the product runs counts as one operation. After a kill, no clean-up has any effect.
"""

from __future__ import annotations

import contextlib
import errno
import io
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

import pytest

from tests.support.seeds import sample
from tests.support.unreadable import hide_errors

KINDS = ("no space", "I/O error", "kill")
# These write for their caller, so a round that is not deep lets them fail once for each.
HELPERS = ("apimachinery.atomicfile", "deploy.plan.folder")
CALLS = ("open", "mkdir", "rename", "replace", "link", "unlink", "rmdir", "listdir", "scandir", "fsync")
# A failing `cp` leaves its files short. Other programs write a part of their output.
HALF_COPY = '"$@"; for last; do :; done; find "$last" -type f -exec truncate -s 1 {} +; echo "$0" >&2; exit 1'
HALF_OUTPUT = '"$@" | head -c 100; echo "$0" >&2; exit 2'
Site = tuple[object, ...]


class Round(NamedTuple):
    """Each line of `deploy` that uses a file fails once. The kinds take turns, beginning with `first`.

    In a round that `is_deep`, each system call of that line fails, and again for each way to the line.
    """

    first: int
    is_deep: bool = False


DEEP = [pytest.mark.slow, pytest.mark.timeout(900)]  # such a round runs its command hundreds of times
ROUNDS = [
    *(pytest.param(Round(first), id=str(first), marks=pytest.mark.slow) for first in range(3)),
    *(pytest.param(Round(first, True), id=f"deep{first}", marks=DEEP) for first in sample(range(3), 1)),
]


class Killed(BaseException):
    """The process is dead."""


@dataclass
class Fault:
    """Strikes the first operation at a place in the code that is not in `tried` yet."""

    kind: str
    tried: set[Site]
    is_deep: bool
    site: Site = ()  # where it has struck

    @property
    def is_dead(self) -> bool:
        return bool(self.site) and self.kind == "kill"

    def _strikes(self, operation: str) -> bool:
        if self.is_dead:
            raise Killed
        if self.site or not (callers := list(_callers())):
            return False
        line = next((each for each in callers if each[0] not in HELPERS), None)
        site = (operation, *callers) if self.is_deep else ("" if operation in CALLS else operation, line)
        if site in self.tried:
            return False
        self.site = site
        self.tried.add(site)
        return True

    def _error(self) -> BaseException:
        code = errno.ENOSPC if self.kind == "no space" else errno.EIO
        return Killed() if self.is_dead else OSError(code, os.strerror(code))

    def _wrapped(self, name: str, function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            if self._strikes(name):
                raise self._error()
            return function(*arguments, **options)

        return call

    def _program(self, start: Callable[..., Any]) -> Callable[..., Any]:
        def call(command: list[str], *arguments: Any, **options: Any) -> Any:
            if not self._strikes(command[0]):
                return start(["true"] if command[0] == "sync" else command, *arguments, **options)
            script = HALF_COPY if command[0] == "cp" else HALF_OUTPUT
            real = ["true"] if command[0] == "sync" else command
            process = start(["sh", "-c", script, str(self._error()), *real], *arguments, **options)
            if self.is_dead:
                process.communicate()
                raise Killed
            return process

        return call

    @contextlib.contextmanager
    def in_force(self, *expected: type[Exception]) -> Iterator[None]:
        """Run the block with the fault. Once that has struck, the block may raise one of `expected`."""
        with pytest.MonkeyPatch.context() as patch:
            hide_errors(patch)
            for name in CALLS:
                patch.setattr(os, name, self._wrapped(name, getattr(os, name)))
            patch.setattr(io, "open", self._wrapped("open", io.open))
            patch.setattr(subprocess, "Popen", self._program(subprocess.Popen))
            try:
                yield
            except (Killed, *expected):
                if not self.site:
                    raise


def _callers() -> Iterator[tuple[str, int]]:
    """The lines of `deploy` that lead to this call. Recursion makes no new place."""
    frame: Any = sys._getframe()
    seen = set()
    while frame := frame.f_back:
        module = frame.f_globals.get("__name__", "")
        if module.startswith("tests.") and module != __name__:
            return  # the test's own calls never fail, such as those of its API
        if module.startswith(("deploy.", "apimachinery.atomicfile")) and frame.f_code not in seen:
            seen.add(frame.f_code)
            yield module, frame.f_lineno


def in_turn(turn: Round) -> Iterator[Fault]:
    """A fault for each operation, until one finds none that is new."""
    tried: set[Site] = set()
    with pytest.MonkeyPatch.context() as patch:  # no fault here loses what is in the kernel's cache
        patch.setattr(os, "fsync", lambda descriptor: None)
        patch.setattr(os, "sync", lambda: None)
        patch.setattr("deploy.plan.state.running_from", lambda root: None)  # it reads all of /proc
        while True:
            yield (fault := Fault(KINDS[(turn.first + len(tried)) % len(KINDS)], tried, turn.is_deep))
            if not fault.site:
                break
    assert len(tried) > 10, "the faults do not reach the product"
