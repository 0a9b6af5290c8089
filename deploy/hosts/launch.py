"""Runs a unit in a child of the supervisor, either as a plain fork or in a new interpreter.

The supervisor has the daemons in memory as `up` imported them, so a fork starts in milliseconds. A fork is
correct only while the sources on disk are unchanged. After any edit, a unit starts in a new interpreter.
"""

from __future__ import annotations

import gc
import importlib
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NoReturn

from componentbase import forks, linux
from deploy import ROOT, systemd
from deploy.access.control import FORKED
from deploy.plan.units import Unit
from deploy.system import proctitle, sources
from deploy.systemd import unitfile


def as_package(unit: Unit) -> Unit | None:
    """Return the unit with its `package` set, even if its service file uses `python -m`, as in the labs.

    Returns None if the unit runs another program, or sources from another location.
    """
    if "PYTHONPATH" in unit.environment:
        return None
    if unit.package is not None:
        return unit
    words = (str(unit.program), *unit.arguments)
    length = len(unitfile.PYTHON)
    if words[:length] != unitfile.PYTHON or len(words) == length:
        return None
    package, *arguments = words[length:]
    if not ROOT.joinpath(*package.split("."), "app.py").exists():
        return None
    return replace(unit, program=None, package=package, arguments=tuple(arguments))


class CodeVersions:
    """Tracks which version of the source code each unit of a host was started with."""

    def __init__(self) -> None:
        self._in_memory = sources.at_import()
        self._on_disk = self._in_memory
        self._of_unit: dict[str, sources.Snapshot] = {}

    def read_disk(self) -> None:
        """Check the sources on disk for edits, which apply to units that start from now on."""
        before = self._on_disk
        self._on_disk = sources.take_snapshot(earlier=before)
        sources.drop_stale_bytecode(sources.changed_files(before, self._on_disk))

    def note_start(self, name: str) -> None:
        self._of_unit[name] = self._on_disk

    def is_in_memory(self, name: str) -> bool:
        """Return True if the code in memory matches the sources recorded for this unit, so it can fork."""
        noted = self._of_unit.get(name, self._in_memory)
        return noted is self._in_memory or not sources.changed_files(self._in_memory, noted)

    def to_json(self, units: Iterable[Unit], running: Collection[str]) -> dict[str, Any]:
        """Build the response to the supervisor's `code` command (see `deploy.access.code`)."""
        packages = {unit.name: unit.package for unit in map(as_package, units) if unit is not None}
        changed = {
            name: sources.changed_files(snapshot, self._on_disk)
            for name, snapshot in self._of_unit.items()
            if name in packages and name in running
        }
        edited = sources.changed_files(self._in_memory, self._on_disk)
        return {"root": str(ROOT), "edited": edited, "packages": packages, "changed": changed}


def can_fork(unit: Unit) -> bool:
    """Return True if the unit is our daemon and sets no LD_* or PYTHON* variable, which a fork ignores."""
    has_own_start = any(variable.startswith(("LD_", "PYTHON")) for variable in unit.environment)
    return unit.package is not None and not has_own_start


def run(unit: Unit, *, as_fork: bool) -> int:
    """Run the unit in this process, and return its exit code."""
    if code := run_before(unit):
        return code
    os.environ["PYTHONBREAKPOINT"] = "0"  # without a terminal, a forgotten `breakpoint()` would raise
    if not as_fork:
        execute(unit)
    os.environ.update(unit.environment)
    gc.enable()
    return run_warm(unit)


def run_warm(unit: Unit) -> int:
    """Call the daemon's `main` in this (forked) process, as its own command line would."""
    from componentbase import metrics  # slow to import, and `down` does not need it

    sys.argv = [f"python -m {unit.package}", *unit.argv]
    proctitle.show([systemd.REAL_NAMES.get(unit.name, unit.name), *unit.argv])
    module = importlib.import_module(f"{unit.package}.app")
    metrics.keep_own(str(unit.package))
    result = module.main(list(unit.argv))
    return int(result or 0)


def execute(unit: Unit) -> NoReturn:
    """Replace this process with the unit's program.

    A unit with a package runs in a new interpreter, from the source on disk.
    """
    environment = {**os.environ, **unit.environment}
    if unit.program is None:
        name = systemd.REAL_NAMES.get(unit.name, unit.name)
        # With -P, our sources come first in the search path, and not the working directory.
        argv = [sys.executable, "-P", "-m", proctitle.__name__, name, str(unit.package), *unit.argv]
    else:
        argv = [unit.program, *unit.argv]
    if unit.program is None or unit.wrap:
        # The source tree need not be installed, so the new interpreter gets this one's search path.
        environment["PYTHONPATH"] = os.pathsep.join(
            filter(None, [unit.environment.get("PYTHONPATH"), *sys.path])
        )
    argv = [*unit.wrap, *argv]
    try:
        os.execvpe(argv[0], argv, environment)
    except OSError as error:
        print(f"cannot run {argv[0]}: {error.strerror}", file=sys.stderr)
        sys.exit(127)  # as a shell does


def run_before(unit: Unit) -> int:
    """Run the unit's ExecStartPre= commands. Returns the exit code of the first fatal failure, or 0."""
    for program, *arguments in unit.rules.before:
        code = subprocess.call(
            [unitfile.ENV, program.removeprefix("-"), *arguments],
            env={**os.environ, **unit.environment},
            preexec_fn=lambda: linux.control(linux.PR_SET_PDEATHSIG, signal.SIGKILL),
        )
        if code and not program.startswith("-"):
            print(f"ExecStartPre={program} has failed", file=sys.stderr)
            return max(code, 1)
    return 0


def inspection(argument: str, client: socket.socket) -> None:
    """Start `inspection.py` with its output sent to the client, without waiting. Raises OSError.

    The supervisor starts it because the cluster's user may not be allowed to enter the host. pid 1 reaps it
    like any orphan.
    """
    client.setblocking(True)
    argv = [sys.executable, "-I", "-S", str(Path(__file__).with_name("inspection.py")), argument]
    outputs = [(os.POSIX_SPAWN_DUP2, client.fileno(), descriptor) for descriptor in (1, 2)]
    os.posix_spawn(sys.executable, argv, os.environ, file_actions=outputs)


def can_call(module: str) -> bool:
    """Return True if `fork` may run this module, and `up` has imported it."""
    return module == "kubelet.stoppods" and module in sys.modules


def fork(module: str, arguments: Sequence[str], client: socket.socket, handled: Iterable[int]) -> None:
    """Call the `main` of an imported module in a child, with the client as its input and output.

    This saves the imports of a new interpreter. `handled` are the supervisor's signals. Raises OSError.
    """

    def run_main() -> int:
        signal.set_wakeup_fd(-1)
        for number in handled:
            signal.signal(number, signal.SIG_DFL)
        client.setblocking(True)
        client.sendall(FORKED)
        for descriptor in (0, 1):
            os.dup2(client.fileno(), descriptor)
        return int(sys.modules[module].main(arguments))

    if os.fork() == 0:
        forks.run_and_exit(run_main)
