"""`hardway status` for machines. Their units are systemd's, and each machine checks their health itself."""

from __future__ import annotations

import json
from collections.abc import Sequence

from deploy.bringup.checkresult import CheckResult
from deploy.machines.ssh import MachineError
from deploy.machines.up import ask, each
from deploy.topology import Host
from hardway.status import quorum
from hardway.status.report import Inspector, Report, Row, Section

HEADER = ("HOST", "ADDRESS", "UNIT", "STATE", "RESTARTS", "PROBLEM")


class MachineInspector(Inspector):
    def units(self) -> list[Row]:
        return [row for part in each(self.topology.hosts, _units_of) for row in part]

    def report(self) -> Report:
        rows = self.units()
        report = Report(self.topology.name, any(row[3] == "running" for row in rows))
        report.sections.append(Section("units", HEADER, rows))
        for host, _, unit, state, _, lacking in rows:
            if state == "running" and lacking:
                detail, remedy = f"{host}: {unit}: {lacking}", f"hardway logs {host} {unit}"
                report.problems.append(CheckResult("units", False, detail, remedy))
        if report.is_up:
            report.problems += self.expired()
            self.add_cluster(report, rows, has_api=self.kubeconfig.exists())
            if not any(section.key == "nodes" for section in report.sections):
                self.add_servers(report, rows)
        return report

    def add_servers(self, report: Report, units: Sequence[Row]) -> bool:
        """Here a member tells only whether it is healthy. A static pod has no row, and tells nothing."""
        if self.topology.has_static_pods or self.expired():
            return True
        members = {
            host.name: quorum.Member(host.name, False, False) for host in self.topology.by_role("controller")
        }
        for host, _, unit, state, _, lacking in units:
            if unit == quorum.UNIT:
                members[host] = quorum.Member(
                    host, state == "running", state == "running" and not lacking, state
                )
        problem = quorum.lost(list(members.values()))
        report.problems += [problem] if problem else []
        return problem is None


def _units_of(host: Host) -> list[Row]:
    try:
        found = json.loads(ask(host, "status"))
    except MachineError as error:
        return [(host.name, host.address, "-", "unknown", "", str(error))]
    return [
        (host.name, host.address, unit["name"], unit["SubState"], unit["NRestarts"], unit["lacking"])
        for unit in found
    ] or [(host.name, host.address, "-", "not installed", "", "")]
