"""A fake of the supervisor."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass
class Supervisor:
    """Records its commands."""

    asked: list[str] = field(default_factory=list)

    def stop(self, unit: str) -> None:
        self.asked.append(f"stop {unit}")

    def call(self, command: str, *, unit: str) -> None:
        self.asked.append(f"{command} {unit}")
