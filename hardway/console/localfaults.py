"""Adapts the faults of `hardway chaos` to the console's FaultInjector interface, for a local cluster."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from deploy.access.control import HostDown
from deploy.access.control import Refused as SupervisorRefused
from hardway.chaos import active
from hardway.chaos.catalogue import ANY, CLUSTER, FAULTS, UNIT, Entry
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.targets import Target
from hardway.console.faults import Data, Refused

# CatalogueError, TargetError and TopologyError are ValueErrors.
EXPECTED = (ValueError, FaultError, HostDown, SupervisorRefused, OSError)
# One-off faults; with a duration, the daemon stays down for that long.
OPTIONAL_DURATION = ("kill", "balancer")


@dataclass(frozen=True)
class LocalFaults:
    """Injects the console's faults into a local cluster.

    A fault can outlive the console that started it, so each has a duration after which the watchdog undoes
    it.
    """

    cluster: Cluster

    def kinds(self) -> Sequence[Data]:
        return [
            {
                "name": entry.name,
                "about": entry.summary,
                "lasting": entry.lasting,
                "mayLast": entry.name in OPTIONAL_DURATION,
                "targets": self._targets(entry),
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
            if entry.target != CLUSTER  # the form can only select a single host
        ]

    def _targets(self, entry: Entry) -> list[str]:
        hosts = [host.name for host in self.cluster.topology.hosts if entry.only in (None, host.role)]
        units = [f"{host}/{unit}" for host in hosts for unit in self.cluster.units(host)]
        if entry.target == UNIT:
            return units
        if entry.target == ANY:
            return [*units, *hosts]
        return hosts

    def active(self) -> Sequence[Data]:
        return [
            {
                "id": record.id,
                "fault": record.fault,
                "target": ", ".join(record.targets),
                "until": record.until,
            }
            for record in active.active(self.cluster)
        ]

    def inject(self, fault: str, target: str, seconds: float, settings: Mapping[str, str]) -> None:
        host, _, unit = target.partition("/")
        values: dict[str, Any] = dict(settings)
        try:
            self.cluster.topology.host(host)
            lasting = FAULTS[fault].lasting if fault in FAULTS else False
            if lasting and not seconds:
                raise Refused(f"{fault}: specify a duration in seconds")
            duration = seconds if lasting or (seconds and fault in OPTIONAL_DURATION) else None
            active.inject(self.cluster, fault, Target(host, unit or None), duration, detached=True, **values)
        except EXPECTED as error:
            raise Refused(str(error)) from error

    def undo(self, identifier: str) -> None:
        found = next((record for record in active.active(self.cluster) if record.id == identifier), None)
        if found is None:
            raise Refused(f"no fault {identifier!r} is active")
        try:
            active.undo(self.cluster, found)
        except EXPECTED as error:
            raise Refused(str(error)) from error
