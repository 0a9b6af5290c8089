"""The pid 1 of a simulated host, which starts and restarts the units and serves the control socket.

The supervisor has a single thread and no event loop, because it forks the daemons. They share the packages
that `up` imported, so a daemon is running within milliseconds of the fork. `deploy.hosts.restarts` decides
when a unit is restarted. Units write directly to their log files (O_APPEND), so there is no log reader that
could stall or die. The supervisor only rotates the files.

The host exits when this process exits, so the supervisor must survive a full disk and a shortage of memory or
processes. In those cases it drops the log line, skips the rotation, or retries the start later.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import select
import signal
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import FrameType
from typing import Any

from componentbase import forks
from deploy import systemd
from deploy.access.control import ASKS_FOR_A_SOCKET, RESERVED
from deploy.hosts import inhibitors, launch, programs
from deploy.hosts.reservations import Reservation, Reservations
from deploy.hosts.restarts import Life, Phase
from deploy.hosts.tree import Tree
from deploy.plan.units import Unit
from deploy.systemd import services
from deploy.systemd.unitfile import UnitFileError

LOG_LIMIT = 16 << 20
LOG_CHECK = 30.0
REFRESH = 2.0  # seconds after which the host sees files that the machine has replaced
SHUTDOWN_GRACE = 5.0
SHUTDOWN_POLL = 0.02
INHIBIT_LIMIT = 3600.0  # seconds; the process that stops the host usually waits less
HANDLED = (signal.SIGCHLD, signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)


def say(text: str) -> None:
    """Write one line to the supervisor's own log. On a full disk the line is lost."""
    stamp = datetime.now(UTC).isoformat(timespec="milliseconds").removesuffix("+00:00")
    with contextlib.suppress(OSError):
        os.write(1, f"{stamp}Z INFO supervisor {text}\n".encode())


def rotate(path: Path, limit: int = LOG_LIMIT) -> bool:
    """Copy a log to `<path>.1` and truncate it if it exceeds `limit` bytes. Returns True if it did.

    The file is not renamed, because its writer holds it open. Lines written between the copy and the
    truncation are lost. If the copy fails, the log stays as it is and the partial copy is removed.
    """
    old = path.with_name(path.name + systemd.ROTATED_SUFFIX)
    try:
        if path.stat().st_size <= limit:
            return False
        with path.open("r+b") as source, old.open("wb") as target:
            while chunk := source.read(1 << 20):
                target.write(chunk)
            target.flush()
            source.truncate(0)
    except FileNotFoundError:
        return False
    except OSError as error:
        say(f"{path}: not rotated: {error.strerror}")
        with contextlib.suppress(OSError):
            old.unlink()
        return False
    return True


def changed_unit(unit: Unit, request: Mapping[str, Any]) -> Unit:
    """Return the unit with a start request's `arguments`, `flags`, `environment` and `wrap` applied."""
    return replace(
        unit,
        arguments=tuple(request.get("arguments") or unit.arguments),
        flags={**unit.flags, **(request.get("flags") or {})},
        environment={**unit.environment, **(request.get("environment") or {})},
        wrap=tuple(request.get("wrap") or ()),
    )


class Supervisor:
    """Supervises the units of one host. When `run` returns, this process exits, and the host with it.

    If `has_files` is true, the host's service files determine how the given units run. `variables` holds
    the additional environment that a unit inherits, by its name.
    """

    def __init__(
        self,
        host: str,
        units: Sequence[Unit],
        listener: socket.socket,
        *,
        descriptors: Mapping[str, int] | None = None,
        tree: Tree | None = None,
        has_files: bool = False,
        variables: Mapping[str, Mapping[str, str]] | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.host = host
        self.units = {unit.name: unit for unit in units}
        self.given = dict(self.units)
        self.has_files = has_files
        self.variables = variables or {}
        self.stamps: dict[str, str] = {}  # stamps of the files from which the units were loaded
        self.texts: dict[str, list[str]] = {}  # the contents of those files
        self.descriptors = descriptors or {}
        self.lives: dict[str, Life] = {unit.name: Life() for unit in units}
        self.fresh: set[str] = set()
        self.code = launch.CodeVersions()
        # Units with the overrides from their last explicit start, which also apply to automatic restarts.
        self.changed: dict[str, Unit] = {}
        self.listener = listener
        self.poll = select.poll()
        self.reservations = Reservations(self.poll)
        self.clock = clock
        self.shutting_down = False
        self.is_graceful = True  # false after SIGQUIT, which ends the host without stopping its units
        self.next_log_check = clock() + LOG_CHECK
        self.tree = tree
        self.next_refresh = clock() + REFRESH if tree else math.inf

    # -- units from service files ---------------------------------------------------------------------------

    def load(self, name: str) -> None:
        """Load `<name>.service` and its drop-ins on this host, without affecting a running process.

        Raises UnitFileError or OSError.
        """
        self.stamps[name] = services.stamp(name)
        if name in self.given:
            # A planned unit with invalid files must fail until they are fixed, so discard its old contents
            # first. A unit that the user has added keeps its last valid contents.
            self.texts.pop(name, None)
            texts = self.texts[name] = services.read(name)
        else:
            texts = services.read(name)
        self._set(self._described(name, texts))
        self.texts[name] = texts
        self.lives.setdefault(name, Life())
        if self.units[name].rules.type == "notify":
            say(f"{name}: Type=notify has no effect here: a unit counts as started once its process runs")

    def _start_required(self, name: str, waiting: tuple[str, ...] = ()) -> None:
        """Recursively start the stopped units that this unit requires. Raises UnitFileError, OSError."""
        for other in self.units[name].rules.requires:
            if other not in self.units:
                if not services.files(other)[0].exists():
                    raise UnitFileError(f"Failed to start {name}.service: Unit {other}.service not found.")
                self.load(other)
            if other not in (name, *waiting) and self.lives[other].phase is Phase.STOPPED:
                self._start_required(other, (name, *waiting))
                self.start(other)

    def _described(self, name: str, texts: list[str]) -> Unit:
        variables = {variable: str(number) for variable, number in self.descriptors.items()}
        unit = services.load(name, texts, variables, self.given.get(name))
        return unit if name in self.given else replace(unit, inherits=tuple(self.descriptors.values()))

    def _set(self, unit: Unit) -> None:
        if unit != self.units.get(unit.name):
            self.changed.pop(unit.name, None)
        self.units[unit.name] = unit

    def _read_environment(self, name: str) -> None:
        """Read a unit's environment files again, as systemd does before each start."""
        if name in self.texts:
            try:
                self._set(self._described(name, self.texts[name]))
            except (UnitFileError, OSError) as error:
                self._set(services.failing(self.units[name], error))

    def boot(self) -> None:
        """Start the units passed to the constructor, and then those enabled with `systemctl enable`."""
        for name in self.given if self.has_files else ():
            try:
                self.load(name)
            except (UnitFileError, OSError) as error:
                self.units[name] = services.failing(self.given[name], error)
        deferred = {name for name, unit in self.given.items() if not unit.starts_at_boot}
        names = [name for name in self.given if name not in deferred]
        for name in names:
            if self.units[name].held:
                self.lives[name].mark_held(self.clock())
            else:
                self.start(name)
        enabled = {link.stem for link in Path(systemd.WANTS).glob("*.service")} - deferred
        for name in (*names, *sorted(enabled)):
            try:
                if name not in self.units:
                    self.load(name)
                self._start_required(name)
                if self.lives[name].phase is Phase.STOPPED:
                    self.start(name)
            except (UnitFileError, OSError) as error:
                say(f"{name}: cannot be started: {error}")

    # -- processes ------------------------------------------------------------------------------------------

    def start(self, name: str) -> None:
        """Start a unit from the sources on disk. A failed start is retried later."""
        is_part_of_up = name in self.given and not self.lives[name].last_exit
        if not is_part_of_up:  # `up` has only just read the sources
            self.code.read_disk()
        self.code.note_start(name)
        self._start_process(name)

    def _start_process(self, name: str) -> None:
        if self.has_files:
            programs.link_paths()
        try:
            pid, offset = self._fork(self.changed.get(name, self.units[name]))
        except OSError as error:
            wait = self.lives[name].mark_start_failed(f"not started: {error.strerror}", self.clock())
            say(f"{name}: failed to start ({error}), retrying in {wait:.1f} s")
            return
        self.lives[name].mark_running(pid, self.clock())
        say(f"{name}: started as {pid}, logs from byte {offset}")  # journalctl reads this

    def _fork(self, unit: Unit) -> tuple[int, int]:
        """Fork the unit's process, with its log as output. Returns pid and log size. Raises OSError."""
        log = os.open(unit.log, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o640)
        try:
            offset = os.fstat(log).st_size
            pid = os.fork()
            if pid == 0:
                forks.run_and_exit(lambda: self._become(unit, log))
            return pid, offset
        finally:
            os.close(log)

    def _become(self, unit: Unit, log: int) -> int:
        """Run the unit in the forked child, after closing or resetting the supervisor's resources."""
        os.setsid()
        for descriptor in (1, 2):
            os.dup2(log, descriptor)
        for descriptor in unit.inherits:
            os.set_inheritable(descriptor, True)
        self.listener.close()
        self.reservations.hang_up()
        signal.set_wakeup_fd(-1)
        for number in HANDLED:
            signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, HANDLED)
        os.environ.update(self.variables.get(unit.name, {}))
        return launch.run(unit, as_fork=self._is_fork(unit))

    def _is_fork(self, unit: Unit) -> bool:
        return launch.can_fork(unit) and unit.name not in self.fresh and self.code.is_in_memory(unit.name)

    def send(self, name: str, number: int) -> None:
        """Send a signal to the unit's main process, if it has one."""
        pid = self.lives[name].pid
        if pid is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def stop(self, name: str, number: int = signal.SIGTERM) -> None:
        """Signal a unit to exit, and do not restart it."""
        self.lives[name].mark_stopping(self.clock(), self.units[name].grace)
        self.send(name, number)

    def reap(self) -> None:
        """Reap dead processes, both units and orphans that pid 1 has inherited."""
        by_pid = {life.pid: name for name, life in self.lives.items() if life.pid is not None}
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            name = by_pid.pop(pid, None)
            if name is None:
                continue
            life = self.lives[name]
            wait = life.mark_exited(status, self.clock(), self.units[name].rules)
            if wait is None:
                say(f"{name}: stopped ({life.last_exit})")
            else:
                say(
                    f"{name}: died ({life.last_exit}), starts again in {wait:.1f} s (restart {life.restarts})"
                )

    # -- reservations ---------------------------------------------------------------------------------------

    def _reserve(self, request: Mapping[str, Any], connection: socket.socket) -> dict[str, Any]:
        name = str(request.get("unit"))
        if name in self.reservations:
            return {"error": f"{name} {RESERVED}"}
        unit = None
        if name in self.units and self.lives[name].phase in (Phase.RUNNING, Phase.WAITING):
            unit = self.changed.get(name, self.units[name])
        self.reservations.add(name, Reservation(unit, tuple(map(str, request.get("undo", ())))), connection)
        return {}

    def _end_reservation(self, name: str) -> None:
        """Undo a reservation and restore its unit. A unit that is still running is stopped first."""
        if name in self.lives:
            if self.lives[name].phase in (Phase.RUNNING, Phase.WAITING):
                self.stop(name)
            if self.lives[name].phase is Phase.STOPPING:
                return
        reservation = self.reservations.remove(name)
        self.changed.pop(name, None)
        try:
            reservation.start_undo()
        except (OSError, ValueError) as error:
            say(f"{name}: the changes of its reservation were not undone: {error}")
        if reservation.unit is None or name not in self.units or self.shutting_down:
            return
        self.changed[name] = reservation.unit
        if self._is_fork(reservation.unit):
            self._start_process(name)  # with its previous code, regardless of what is on disk now
        else:
            self.start(name)

    # -- time -----------------------------------------------------------------------------------------------

    def tick(self) -> None:
        """Do the work that is due: restart dead units, kill units that are slow to stop, and rotate logs."""
        for name in self.reservations.abandoned():
            self._end_reservation(name)
        now = self.clock()
        for name, life in self.lives.items():
            due = life.next_event()
            if due is None or due > now:
                continue
            if life.phase is Phase.WAITING and not self.shutting_down:
                self._read_environment(name)
                self.start(name)
            elif life.phase is Phase.STOPPING:
                say(f"{name}: did not exit in {self.units[name].grace:.0f} s, killed")
                life.stop_deadline = None
                self.send(name, signal.SIGKILL)
        if now >= self.next_refresh:
            self.refresh()
        if now >= self.next_log_check:
            self.next_log_check = now + LOG_CHECK
            for unit in self.units.values():
                rotate(Path(unit.log))

    def refresh(self) -> None:
        """Refresh the host's overlays, so that it sees the current files of the machine."""
        if self.tree:
            self.tree.refresh()
            self.next_refresh = self.clock() + REFRESH

    def timeout(self) -> float:
        """Return the number of seconds until `tick` must run again."""
        events = [event for life in self.lives.values() if (event := life.next_event()) is not None]
        return max(0.0, min([*events, self.next_log_check, self.next_refresh]) - self.clock())

    # -- commands -------------------------------------------------------------------------------------------

    def command(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Execute one control command, and return the response, which includes any error."""
        action = request.get("command")
        if action == "status":
            return self._command_status()
        if self.shutting_down:
            return {"error": "the host is shutting down"}
        self.refresh()  # the program that starts next may have been edited on the machine
        if action == "refresh":
            return {}
        if action == "shutdown":
            self.shutting_down = True
            return {}
        if action == "release":
            return self._command_release()
        if action == "reload":
            return self._command_reload()
        if action == "code":
            self.code.read_disk()
            running = [name for name, life in self.lives.items() if life.pid is not None]
            return self.code.to_json(self.units.values(), running)
        return self._command_on_unit(action, request)

    def _command_status(self) -> dict[str, Any]:
        now = self.clock()
        units = {
            name: {
                **life.to_json(now),
                "reserved": name in self.reservations,
                "files": self.stamps.get(name, ""),
                "type": self.units[name].rules.type,
                "requires": self.units[name].rules.requires,
            }
            for name, life in self.lives.items()
        }
        return {"host": self.host, "units": units, "shutting_down": self.shutting_down}

    def _command_on_unit(self, action: object, request: Mapping[str, Any]) -> dict[str, Any]:
        name = str(request.get("unit"))
        if action == "start" and name not in self.units and systemd.is_name(name):
            try:
                self.load(name)
            except FileNotFoundError:
                pass  # there is no such unit; the response below says so
            except (UnitFileError, OSError) as error:
                return {"error": str(error)}
        if name not in self.units:
            return {"error": f"no unit {name!r} (there are {', '.join(self.units) or 'none'})"}
        number = int(request.get("signal", signal.SIGTERM))
        if action == "start":
            return self._command_start(name, request)
        if action == "describe":
            return self._describe(name)
        if action == "stop":
            self.stop(name, number)
        elif action == "reset":
            self.lives[name].failed = False
        elif action == "signal":
            if self.lives[name].pid is None:
                return {"error": f"unit {name} is {self.lives[name].phase.value}, there is nothing to signal"}
            self.send(name, number)
        else:
            return {"error": f"unknown command {action!r}"}
        return {"unit": name, **self.lives[name].to_json(self.clock())}

    def _describe(self, name: str) -> dict[str, Any]:
        """Return the unit's effective definition, and the environment that it inherits."""
        unit = self.changed.get(name, self.units[name])
        return {"unit": unit.to_json(), "environment": dict(os.environ)}

    def _command_release(self) -> dict[str, Any]:
        """Let held units start."""
        for life in self.lives.values():
            life.release(self.clock())
        return {}

    def _command_reload(self) -> dict[str, Any]:
        """Reload all service files, and forget stopped units whose file has been removed."""
        errors = list(services.file_errors(but=self.units))
        for name in [name for name in self.units if self.has_files or name not in self.given]:
            try:
                self.load(name)
            except (UnitFileError, OSError) as error:
                if name in self.given:
                    self.units[name] = services.failing(self.given[name], error)
                    self.changed.pop(name, None)
                if not isinstance(error, FileNotFoundError):
                    errors.append(str(error))
                elif name not in self.given and self.lives[name].phase is Phase.STOPPED:
                    del self.units[name], self.lives[name], self.texts[name]
        return {"error": "; ".join(errors)} if errors else {}

    def _command_start(self, name: str, request: Mapping[str, Any]) -> dict[str, Any]:
        """Start a unit, optionally with extra flags or variables, or behind another program (`wrap`)."""
        life = self.lives[name]
        if name in self.reservations and not request.get("has_reserved"):
            return {"error": f"{name} {RESERVED}"}
        if life.phase is Phase.STOPPING:
            return {"error": f"unit {name} is still stopping"}
        if life.phase is not Phase.RUNNING:
            try:
                self._start_required(name)
            except (UnitFileError, OSError) as error:
                return {"error": str(error)}
            self._read_environment(name)
            changed = changed_unit(self.units[name], request)
            self.changed[name] = changed
            # LD_PRELOAD and similar variables, and `wrap`, need a new program instead of a fork.
            fresh = (
                request.get("fresh") or changed.environment != self.units[name].environment or changed.wrap
            )
            (self.fresh.add if fresh else self.fresh.discard)(name)
            self.start(name)
        return {"unit": name, **life.to_json(self.clock())}

    def serve_one(self) -> None:
        """Serve one control connection. A slow client is dropped after 1 s, so it cannot block the host."""
        try:
            connection, _ = self.listener.accept()
        except OSError:
            return
        with connection:
            connection.settimeout(1.0)
            try:
                with connection.makefile("rwb") as stream:
                    line = stream.readline(1 << 16)
                    if not line:
                        return
                    if line == ASKS_FOR_A_SOCKET:
                        with socket.socket() as made:
                            socket.send_fds(connection, [b"{}\n"], [made.fileno()])
                        return
                    try:
                        request = json.loads(line)
                        if request.get("command") == "inspect":
                            launch.inspection(str(request.get("argument")), connection)
                            return
                        if request.get("command") == "fork" and launch.can_call(request["module"]):
                            launch.fork(request["module"], request["arguments"], connection, HANDLED)
                            return
                        if request.get("command") == "reserve":
                            response = self._reserve(request, connection)
                        else:
                            response = self.command(request)
                    except (ValueError, TypeError, AttributeError, KeyError) as error:
                        response = {"error": f"bad request: {error}"}
                    stream.write(json.dumps(response).encode() + b"\n")
            except OSError:
                return

    # -- life -----------------------------------------------------------------------------------------------

    def run(self) -> None:
        """Start every unit and supervise them until asked to exit."""
        wake_read, wake_write = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(wake_write, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda number, frame: None)
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT):
            signal.signal(number, self._on_stop)
        self.poll.register(self.listener, select.POLLIN)
        self.poll.register(wake_read, select.POLLIN)
        if self.tree:
            self.poll.register(self.tree.table, select.POLLPRI)  # the machine's mounts have changed
        self.boot()
        while not self.shutting_down:
            for descriptor, _ in self.poll.poll(self.timeout() * 1000):
                if descriptor == self.listener.fileno():
                    self.serve_one()
                elif descriptor == wake_read:
                    with contextlib.suppress(BlockingIOError):
                        os.read(wake_read, 4096)
                elif self.tree and descriptor == self.tree.table:
                    self.tree.follow()
                else:
                    self.reservations.hang_up(descriptor)
            self.reap()
            self.tick()
        if self.is_graceful:
            self._shut_down()

    def _wait_for_inhibitors(self) -> None:
        """Announce the shutdown as systemd does, and wait for holders of a delay inhibitor.

        The kubelet holds one until its pods have terminated. Units are supervised meanwhile.
        """
        if not inhibitors.any_is_held():
            return
        try:
            inhibitors.announce_shutdown()
        except OSError as error:
            say(f"the shutdown cannot be announced: {error}")
            return
        deadline = self.clock() + INHIBIT_LIMIT
        while inhibitors.any_is_held() and self.clock() < deadline:
            self._supervise_during_shutdown()

    def _supervise_during_shutdown(self) -> None:
        """Run one short supervision step during shutdown, so that clients can still query the status."""
        listening = select.poll()
        listening.register(self.listener, select.POLLIN)
        if listening.poll(SHUTDOWN_POLL * 1000):
            self.serve_one()
        self.reap()
        self.tick()

    def _on_stop(self, number: int, frame: FrameType | None) -> None:
        self.shutting_down = True
        self.is_graceful &= number != signal.SIGQUIT

    def _shut_down(self) -> None:
        """Stop all units. Processes that outlast the grace period are killed when this process exits."""
        say("shutting down")
        self.reservations.hang_up()
        self.tick()
        self._wait_for_inhibitors()
        for name in reversed(list(self.units)):
            self.stop(name)
        deadline = self.clock() + SHUTDOWN_GRACE
        while any(life.pid is not None for life in self.lives.values()) and self.clock() < deadline:
            self._supervise_during_shutdown()
        say("stopped")
