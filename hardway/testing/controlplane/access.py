"""Attaches a process to the test run's control plane, which the first process starts and the rest share."""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import os
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import IO

from componentbase.version import VARIABLE as VERSION_VARIABLE
from hardway import importpath
from hardway.testing.controlplane.files import NODES, READY, RunDirectory, Running, lock
from hardway.testing.waiting import Died

PREFIX = "hardway-testing-"
STOP_SECONDS = 10.0
REPORT_SECONDS = 0.2  # the time allowed for the supervisor to report that a daemon has exited


class NotAvailable(Exception):
    """Raised when the control plane cannot be started. The message gives the reason."""


class Access:
    """A handle that keeps a test control plane running until `close` is called or this process exits."""

    def __init__(self, running: Running, users: IO[str], supervisor: subprocess.Popen[str] | None) -> None:
        self.running = running
        self._users, self._supervisor = users, supervisor
        self._directory = RunDirectory(Path(running.pki).parent)
        self.shared = False

    def share(self) -> None:
        """Issue this process its own admin certificate, so that the audit log identifies its requests."""
        own = Path(tempfile.mkdtemp(prefix="pki-", dir=self._directory.folder))
        arguments = (self.running.pki, str(own), self.running.server)
        command = importpath.command("hardway.testing.controlplane.certificates", *arguments)
        subprocess.run(command, env=importpath.environment(), check=True, timeout=120)
        self.running, self.shared = dataclasses.replace(self.running, pki=str(own)), True

    def check(self) -> None:
        """Raise Died if a daemon has exited."""
        if deaths := self._directory.deaths():
            raise Died(deaths)

    def explain(self) -> None:
        """Raise Died if a daemon has exited. Call this after a failed request, to report the real cause."""
        time.sleep(REPORT_SECONDS)
        self.check()

    def close(self) -> None:
        """Release the control plane. The process that started it also waits for it to stop."""
        self._users.close()
        if self._supervisor is not None:
            try:
                self._supervisor.wait(STOP_SECONDS)
            # Other processes are still using it, so reap it in the background.
            except subprocess.TimeoutExpired:
                threading.Thread(target=self._supervisor.wait, name="hardway-reaper", daemon=True).start()


def new_folder() -> Path:
    """Create a temporary directory for a control plane that only this process uses."""
    return Path(tempfile.mkdtemp(prefix=PREFIX))


def shared_folder(run: str) -> Path:
    """Return the directory of a control plane that is shared by all processes with the same `run` ID."""
    return Path(tempfile.gettempdir()) / f"{PREFIX}{os.getuid()}-{run}"


def attach(
    folder: Path,
    level: str = "api",
    port: int = 0,
    without: Sequence[str] = (),
    meanwhile: Callable[[], object] = lambda: None,
    nodes: int = NODES,
    version: str = "",
) -> Access:
    """Attach to the control plane in `folder`, starting it if necessary. Raises NotAvailable on failure.

    `meanwhile` is called while the control plane starts. `version` is the Kubernetes release to emulate.
    """
    try:
        while True:
            folder.mkdir(mode=0o700, exist_ok=True)
            if folder.stat().st_uid != os.getuid():
                raise NotAvailable(f"{folder} belongs to another user")
            directory = RunDirectory(folder)
            # If a supervisor is exiting right now, it deletes the directory along with the lock file. In that
            # case, retry.
            with contextlib.suppress(FileNotFoundError), contextlib.ExitStack() as stack:
                if (start := lock(directory.start, fcntl.LOCK_EX)) is None:
                    continue
                stack.enter_context(start)
                if (users := lock(directory.users, fcntl.LOCK_SH)) is None:
                    continue
                settings = [level, str(port), str(nodes), *without]
                return _join(directory, users, settings, version, meanwhile)
    except OSError as error:
        raise NotAvailable(f"cannot create the control plane's folder in {folder.parent}: {error}") from error


def _join(
    directory: RunDirectory,
    users: IO[str],
    settings: list[str],
    version: str,
    meanwhile: Callable[[], object],
) -> Access:
    supervisor = None
    if directory.running() is None:
        try:
            supervisor = _start(directory, settings, version, meanwhile)
        except BaseException:
            users.close()
            shutil.rmtree(directory.folder, ignore_errors=True)
            raise
    running = directory.running()
    assert running is not None
    return Access(running, users, supervisor)


def _start(
    directory: RunDirectory, settings: list[str], version: str, meanwhile: Callable[[], object]
) -> subprocess.Popen[str]:
    """Start the supervisor process, and wait until it reports that the control plane is ready.

    The supervisor briefly outlives this process in order to clean up. Raises NotAvailable if it fails to
    start.
    """
    environment = importpath.environment()
    if version:
        environment[VERSION_VARIABLE] = version
    with directory.log.open("ab") as log:
        supervisor = subprocess.Popen(
            importpath.command("hardway.testing.controlplane.supervisor", str(directory.folder), *settings),
            env=environment,
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
            start_new_session=True,
        )
    meanwhile()
    assert supervisor.stdout is not None
    with supervisor.stdout:
        word = supervisor.stdout.readline().strip()
    if word == READY:
        return supervisor
    supervisor.wait()
    raise NotAvailable(
        word or f"the supervisor of the control plane exited with status {supervisor.returncode}"
    )
