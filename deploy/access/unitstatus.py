"""Represents a unit's status on any kind of host, and parses it from supervisor or systemd output."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

STABLE = 10.0  # seconds after which a unit that is still running counts as healthy
CRASH_LOOP = 2  # consecutive exits; after a single exit, the daemon may only have lost its Lease

SYSTEMD_PROPERTIES = (
    *("LoadState", "SubState", "Result", "MainPID", "NRestarts", "ExecMainStatus"),
    *("ExecMainStartTimestampMonotonic", "ExecMainExitTimestampMonotonic"),
)


class Phase(enum.Enum):
    """The state of a unit. A STOPPING unit has been asked to stop. A STOPPED unit starts only on request.

    A WAITING unit has exited and will be restarted, or has not been started yet.
    """

    RUNNING = "running"
    WAITING = "waiting"
    STOPPING = "stopping"
    STOPPED = "stopped"


@dataclass(frozen=True)
class UnitStatus:
    """A snapshot of one unit's status.

    Logic should depend on `phase`. `state` and `last_exit` are for display only and use the terms of the
    host's service manager, such as "waiting" and "exit code 1", or systemd's "auto-restart" and "exit-code
    1".
    """

    name: str
    phase: Phase
    state: str
    pid: int | None = None  # of the main process, in the host's PID namespace
    seconds: float | None = None  # since the main process started; None if there is none, or if unknown
    restarts: int | None = 0  # automatic restarts; None if nothing counts them
    failures: int = 0  # consecutive exits, without a stable run or a requested stop between them
    failed: bool = False  # it has failed, and will not be restarted
    last_exit: str = ""
    reserved: bool = False  # `hardway debug` has taken it over
    supervised: bool = True  # false for a static pod, and for a daemon that the user has started by hand

    @property
    def is_running(self) -> bool:
        return self.phase is Phase.RUNNING

    @property
    def is_stopped(self) -> bool:
        return self.phase is Phase.STOPPED

    @property
    def is_crashing(self) -> bool:
        """True if the unit has exited several times in a row, and has not run for long since."""
        return self.failures >= CRASH_LOOP and (self.seconds or 0.0) < STABLE


def from_supervisor(name: str, entry: Mapping[str, Any]) -> UnitStatus:
    """Convert an entry of a supervisor's `status` response.

    `down` also reads the response of hosts that an earlier release started, which lacks some fields.
    """
    return UnitStatus(
        name,
        Phase(entry["state"]),
        entry["state"],
        pid=entry["pid"],
        seconds=None if entry["pid"] is None else entry["seconds"],
        restarts=entry["restarts"],
        failures=entry.get("failures", 0),
        failed=entry.get("failed", False),
        last_exit=entry["last_exit"],
        reserved=entry.get("reserved", False),
    )


def show_command(names: Sequence[str], properties: Sequence[str] = SYSTEMD_PROPERTIES) -> list[str]:
    """Return the `systemctl show` command whose output `from_systemd` parses."""
    return ["systemctl", "show", f"--property={','.join(properties)}", *names]


def parse_properties(paragraph: str) -> dict[str, str]:
    """Parse one unit's `systemctl show` output into a dict of properties."""
    return dict(line.partition("=")[::2] for line in paragraph.splitlines())


def from_systemd(names: Sequence[str], output: str, now: float) -> dict[str, UnitStatus]:
    """Parse the output of `show_command`, skipping units that do not exist.

    `now` is the time on the host's monotonic clock. Raises ValueError.
    """
    paragraphs = output.strip().split("\n\n") if names else []
    if len(paragraphs) != len(names):
        raise ValueError(f"systemctl described {len(paragraphs)} of {len(names)} units")
    units = {}
    for name, paragraph in zip(names, paragraphs, strict=True):
        properties = parse_properties(paragraph)
        if missing := [key for key in SYSTEMD_PROPERTIES if key not in properties]:
            raise ValueError(f"systemctl did not report {missing[0]} for {name}")
        if properties["LoadState"] != "not-found":
            units[name] = _from_properties(name, properties, now)
    return units


def _from_properties(name: str, properties: Mapping[str, str], now: float) -> UnitStatus:
    state, result = properties["SubState"], properties["Result"]
    phase, pid = _phase_of(state), int(properties["MainPID"]) or None
    started = int(properties["ExecMainStartTimestampMonotonic"]) / 1e6
    exited = int(properties["ExecMainExitTimestampMonotonic"]) / 1e6
    restarts = int(properties["NRestarts"] or 0)
    # systemd counts all restarts since the last requested start and remembers only the latest run, so its
    # restarts count as consecutive failures unless that run was stable.
    is_stable = (now if pid else exited) - started >= STABLE
    failures = 0 if is_stable or phase in (Phase.STOPPING, Phase.STOPPED) else restarts
    return UnitStatus(
        name,
        phase,
        state,
        pid=pid,
        seconds=max(now - started, 0.0) if pid else None,
        restarts=restarts,
        failures=failures + (state == "auto-restart"),  # the next restart is not counted yet
        failed=state == "failed",
        last_exit="" if result == "success" else f"{result} {properties['ExecMainStatus']}",
    )


def _phase_of(state: str) -> Phase:
    """Map a systemd service's SubState to a Phase. `systemctl --state=help` lists the states."""
    if state.startswith(("running", "reload")):
        return Phase.RUNNING
    if state.startswith(("stop", "final", "cleaning")):
        return Phase.STOPPING
    return Phase.STOPPED if state in ("dead", "failed", "exited") else Phase.WAITING
