"""Formats the status of units as `systemctl` prints it, using systemd's terms."""

from __future__ import annotations

import contextlib
import signal
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from deploy import systemd
from deploy.systemd import services

# The supervisor's state of a unit -> systemd's state and sub-state.
STATES = {
    "running": ("active", "running"),
    "waiting": ("activating", "auto-restart"),
    "stopping": ("deactivating", "stop-sigterm"),
    "stopped": ("inactive", "dead"),
}


def span(seconds: float) -> str:
    """Format a duration with its two largest units, such as `2h 5min`."""
    minutes, hours = int(seconds // 60), int(seconds // 3600)
    if hours:
        return f"{hours}h {minutes % 60}min"
    return f"{minutes}min {int(seconds % 60)}s" if minutes else f"{int(seconds)}s"


@dataclass(frozen=True)
class Service:
    """A unit and its status from the supervisor. `life` is empty if the unit was never loaded."""

    name: str
    life: Mapping[str, Any]

    @property
    def files(self) -> list[Path]:
        """The unit's service file and drop-ins that exist on disk."""
        return [path for path in services.files(self.name) if path.exists()]

    @property
    def exists(self) -> bool:
        return bool(self.life) or services.files(self.name)[0].exists()

    @property
    def has_changed(self) -> bool:
        """True if the unit's files have changed since the supervisor loaded them."""
        return bool(self.life.get("files")) and self.life["files"] != services.stamp(self.name)

    @property
    def states(self) -> tuple[str, str]:
        return ("failed", "failed") if self.life.get("failed") else STATES[self.life.get("state", "stopped")]

    @property
    def result(self) -> tuple[str, int]:
        """The unit's systemd result (success, exit-code or signal), with the exit code or signal number."""
        last_exit = self.life.get("last_exit", "")
        if self.states[0] not in ("activating", "failed") or last_exit in ("", "exit code 0"):
            return "success", 0
        word = last_exit.rpartition(" ")[2]
        number = int(word) if word.isdigit() else int(signal.Signals.__members__.get(word, 0))
        return "signal" if last_exit.startswith("killed") else "exit-code", number

    @property
    def enabled(self) -> str:
        return "enabled" if (Path(systemd.WANTS) / f"{self.name}.service").is_symlink() else "disabled"

    @property
    def names(self) -> list[str]:
        real = systemd.REAL_NAMES.get(self.name, "")
        return [f"{name}.service" for name in (self.name, real) if services.resolve(name) == self.name]

    @property
    def description(self) -> str:
        lines = [line for path in self.files for line in path.read_text(errors="replace").splitlines()]
        found = [line.partition("=")[2] for line in lines if line.startswith("Description=")]
        return found[-1].strip() if found else f"{self.name}.service"

    def properties(self) -> dict[str, str]:
        """Return the unit's properties, as `systemctl show` lists them."""
        started = time.monotonic() - self.life["seconds"] if self.life.get("pid") else 0
        result, code = self.result
        return {
            "Id": f"{self.name}.service",
            "Names": " ".join(self.names),
            "Description": self.description,
            "LoadState": "loaded" if self.exists else "not-found",
            "ActiveState": self.states[0],
            "SubState": self.states[1],
            "FragmentPath": str(services.files(self.name)[0]) if self.exists else "",
            "DropInPaths": " ".join(map(str, services.files(self.name)[1:])),
            "UnitFileState": self.enabled if self.exists else "",
            "MainPID": str(self.life.get("pid") or 0),
            "NRestarts": str(self.life.get("restarts", 0)),
            "Result": result,
            "ExecMainStatus": str(code),
            "ExecMainStartTimestampMonotonic": str(round(started * 1e6)),
            "ExecMainExitTimestampMonotonic": "0",  # the supervisor does not record it
        }

    def status(self) -> Iterator[str]:
        """Yield the lines that `systemctl status` prints above the log."""
        (active, sub), pid, (file, *drop_ins) = self.states, self.life.get("pid"), services.files(self.name)
        yield f"{'○' if active == 'inactive' else '●'} {self.name}.service - {self.description}"
        yield f"     Loaded: loaded ({file}; {self.enabled})"
        for number, path in enumerate(drop_ins):
            yield f"{'' if number else 'Drop-In:':>12} {path}"
        last_exit, since = self.life.get("last_exit", ""), ""
        if pid:
            began = time.localtime(time.time() - self.life["seconds"])
            since = (
                f" since {time.strftime('%a %Y-%m-%d %H:%M:%S %Z', began)}; {span(self.life['seconds'])} ago"
            )
        elif self.result[0] != "success":
            since = f" (Result: {self.result[0]})"
        yield f"     Active: {active} ({sub}){since}"
        if last_exit:
            yield f"  Last exit: {last_exit} ({self.life['restarts']} restarts)"
        with contextlib.suppress(OSError):
            if pid:
                yield f"   Main PID: {pid} ({Path(f'/proc/{pid}/comm').read_text().strip()})"
                words = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").rstrip("\0").split("\0")
                yield f"             └─{pid} {' '.join(words)}"
