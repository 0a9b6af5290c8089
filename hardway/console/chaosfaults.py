"""Lists, injects and undoes the faults of `hardway chaos` for the console."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from deploy.access.host import HOST_ERRORS
from hardway.chaos import active, catalogue, machines
from hardway.chaos.catalogue import CLUSTER, FAULTS, MEMBER, Entry
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.targets import Target
from hardway.console.view import ALL, Data

# CatalogueError, TargetError and TopologyError are ValueErrors.
EXPECTED = (ValueError, FaultError, *HOST_ERRORS, OSError)
# One-off faults; with a duration, the daemon stays down for that long.
OPTIONAL_DURATION = ("kill", "balancer")
# These faults refuse some targets when they are built, whatever the state of the cluster is.
SELECTIVE = ("certificate", "clock", "replace-member")


class Refused(Exception):
    """The fault cannot be injected or undone; the message says why and is shown on the page."""


def _duration(entry: Entry) -> str:
    return "required" if entry.lasting else "optional" if entry.name in OPTIONAL_DURATION else "none"


@dataclass(frozen=True)
class ChaosFaults:
    """Injects the console's faults into a cluster. The methods block, so async callers need a thread.

    A fault can outlive the console that started it, so each has a duration after which the watchdog undoes
    it.
    """

    cluster: Cluster

    def kinds(self) -> Sequence[Data]:
        """Return the faults, each with the targets that no active fault blocks."""
        records = active.recorded(self.cluster)
        return [
            {
                "name": entry.name,
                "about": entry.summary,
                "duration": _duration(entry),
                "targets": [
                    str(target or ALL)
                    for target in self._targets[entry.name]
                    if active.may_begin(self.cluster, entry.name, (target,) if target else (), records)
                ],
                "settings": [
                    {
                        "name": knob.name,
                        "default": str(knob.default),
                        "help": knob.help,
                        "choices": list(knob.choices),
                    }
                    for knob in entry.parameters
                ],
            }
            for entry in FAULTS.values()
            if entry.name in self._targets
        ]

    @cached_property
    def _targets(self) -> dict[str, Sequence[Target | None]]:
        """The targets that each supported fault accepts in a healthy cluster. None means all hosts."""
        return {
            entry.name: [None] if entry.target == CLUSTER else self._accepted(entry)
            for entry in FAULTS.values()
            if machines.supports(self.cluster, entry.name)
        }

    def _accepted(self, entry: Entry) -> list[Target]:
        hosts = [host.name for host in self.cluster.topology.hosts]
        targets = [Target(host, unit) for host in hosts for unit in self.cluster.units(host)]
        if entry.target != MEMBER:  # there, a host is only another name for its member
            targets += map(Target, hosts)
        return [target for target in targets if self._accepts(entry, target)]

    def _accepts(self, entry: Entry, target: Target) -> bool:
        if entry.target == MEMBER and target.unit != entry.unit:
            return False
        if entry.name == "stall" and target.unit == "containerd":  # it keeps no TCP connection open
            return False
        try:
            checked = entry.check(self.cluster, (target,))
            if entry.name in SELECTIVE:
                entry.build(self.cluster, checked, entry.values({}), "unused")
        except catalogue.CatalogueError, FaultError:
            return False
        return True

    def active(self) -> Sequence[Data]:
        """Return the active faults. "since" and "until" are Unix times, and "until" may be None."""
        return [
            {
                "id": record.id,
                "fault": record.fault,
                "target": ALL if FAULTS[record.fault].target == CLUSTER else ", ".join(record.targets),
                "settings": record.settings,
                "since": record.since,
                "until": record.until,
                "isPrerequisite": bool(record.needed_by),  # of a fault that has just ended
            }
            for record in active.active(self.cluster)
        ]

    def inject(self, fault: str, target: str, seconds: float, settings: Mapping[str, str]) -> None:
        """Inject a fault into a target for `seconds`. Raises Refused if that is not possible."""
        host, _, unit = target.partition("/")
        values: dict[str, Any] = dict(settings)
        try:
            entry = catalogue.entry(fault)
            entry.values(values)  # so that no setting can be taken for an argument of `inject`
            if entry.lasting and not seconds:
                raise Refused(f"{fault}: specify a duration in seconds")
            duration = seconds if seconds and _duration(entry) != "none" else None
            chosen = ALL if target == ALL else Target(self.cluster.topology.host(host).name, unit or None)
            active.inject(self.cluster, fault, chosen, duration, detached=True, **values)
        except EXPECTED as error:
            raise Refused(str(error)) from error

    def undo(self, identifier: str) -> None:
        """Undo an active fault before it expires. Raises Refused if that is not possible."""
        found = next((record for record in active.active(self.cluster) if record.id == identifier), None)
        if found is None:
            raise Refused(f"no fault {identifier!r} is active")
        try:
            active.undo(self.cluster, found)
        except EXPECTED as error:
            raise Refused(str(error)) from error
