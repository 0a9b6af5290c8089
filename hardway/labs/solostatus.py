"""`status` and `why` for lab 00. Its daemons are no units, and only its host reaches the API."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from deploy.access.api import TIMEOUT, Api
from deploy.access.enter import ADMIN
from deploy.bare.access import NAME_LENGTH
from deploy.topology import Host
from hardway.labs import solo
from hardway.probes import daemons, hosts
from hardway.probes.facts import Finding
from hardway.status.report import Inspector, Report, Row
from pki import kubeconfig

CURE = "`hardway lab check 00` names the next step."


class SoloInspector(Inspector):
    @property
    def hosts(self) -> Sequence[Host]:
        """The other hosts of the topology are never started."""
        return [solo.HOST]

    @property
    def only(self) -> list[str]:
        return [solo.NAME]

    @property
    def kubeconfig(self) -> Path:
        return self.state.host(solo.NAME) / ADMIN.lstrip("/")

    def api(self) -> Api:
        """Connect as the reader's kubectl does. Raises ValueError, OSError."""
        if not self.kubeconfig.exists():
            raise ValueError(f"{solo.NAME} has no {ADMIN} yet, so there is no API to ask. {CURE}")
        api = Api.from_kubeconfig(self.kubeconfig)
        dial = partial(self._control(solo.HOST).dial, api.port, TIMEOUT, api.address)
        return replace(api, dial=dial, token=kubeconfig.load(self.kubeconfig).token)

    def units(self) -> list[Row]:
        """List containerd, and then the reader's daemons as the host's processes show them."""
        rows = super().units()
        try:
            processes = {
                each.name: each for each in hosts.inspect(self.topology, self.state, solo.HOST).processes
            }
        except hosts.NotInspected:
            return rows
        for name in solo.DAEMONS:
            state = "stopped" if self.state.log(solo.NAME, name).exists() else "not started"
            if process := processes.get(name[:NAME_LENGTH]):
                state = "paused" if process.is_stopped else "running"
            rows.append((solo.NAME, solo.HOST.address, name, state, "", "", ""))
        return rows

    def unsupervised(self, units: Sequence[Row] | None = None) -> list[Finding]:
        return [
            replace(daemons.not_running(host, name, state), cure=CURE)
            for host, _, name, state, *_ in units or self.units()
            if name in solo.DAEMONS and state != "running"
        ]

    def add_servers(self, report: Report, units: Sequence[Row]) -> bool:
        return {"etcd", "kube-apiserver"} <= {row[2] for row in units if row[3] == "running"}
