"""Runs the commands of a cluster that a test starts."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from deploy.bringup.plan import Plan
from deploy.topology import Host


@dataclass(frozen=True)
class Up(Plan):
    """A plan whose hosts are up with the units `has`."""

    has: tuple[str, ...] = ()

    def control(self, host: Host) -> Any:
        return SimpleNamespace(host=host.name, units=lambda: dict.fromkeys(self.has), pid=lambda: 1)

    def root(self, host: Host) -> Path:
        return self.state.root
