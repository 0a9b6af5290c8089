"""Implements `hardway lab NN`, which starts bare hosts and automatically completes the labs before lab NN.

It reuses the plan and goals of `hardway up`, with three differences that match a reader's manual work: hosts
start without daemons, files are written on running hosts, and daemons are started as services with the host's
`systemctl`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from deploy import systemd
from deploy.access.control import Refused
from deploy.access.goals import Goal, Missed, Reporter, pursue
from deploy.bringup import doctor, imagegoals, registries
from deploy.bringup.barestart import BareStart
from deploy.bringup.goals import Goals, now
from deploy.bringup.imagegoals import Images
from deploy.bringup.plan import Files, Plan
from deploy.bringup.start import UpError
from deploy.hosts.access import SimulatedHost
from deploy.hosts.files import write_files
from deploy.plan import configs, folder, versions
from deploy.plan.steps import ENCRYPTION, HOSTS
from deploy.plan.units import Unit
from deploy.systemd import systemctl
from deploy.topology import Host
from hardway.labs import commandlines, given

ENCRYPTION_CONFIG = ENCRYPTION.files[0]


def _content(root: Path, path: str) -> bytes | None:
    try:
        return (root / path.lstrip("/")).read_bytes()
    except FileNotFoundError:
        return None


@dataclass
class Prepare:
    """Prepares the cluster for one lab. `plan` contains the bring-up steps of the earlier labs."""

    plan: Plan
    report: Reporter
    timeout: float

    def run(self) -> Sequence[Missed]:
        """Run the plan's steps and return the goals that were not reached in time.

        Raises UpError, and lets errors from the individual steps propagate.
        """
        self.plan.state.make()
        if not self.plan.steps:
            return ()
        if self.plan.steps != (HOSTS,):
            self.plan.make_certificates(self.report)  # before the hosts: their plan includes the certificates
        with imagegoals.building(self.plan) as images:
            self.start_bare(images)
            goals = Goals(self.plan, images, since=now())
            self._install()
            return self._pursue(goals.all())

    def start_bare(self, images: Images) -> None:
        """Start the stopped hosts without daemons, and wait until the image archives are built.

        Raises UpError or ValueError.
        """
        start = BareStart(self.plan, self.report)
        down = [host for host in self.plan.topology.hosts if not self.plan.control(host).is_up()]
        root, release = self.plan.state.root, self.plan.topology.release
        versions.check(root, release, is_running=len(down) < len(self.plan.topology.hosts))
        start.preflight(down)
        folder.record_version(root, release)
        if down:
            start.fork(down)
        self._give()
        if missed := self._pursue([Goal(one.name, one.work.lacking) for one in (images.basic, images.dns)]):
            raise UpError(f"{missed[0].goal.name}: {missed[0].problem}")

    def _give(self) -> None:
        """Write the ready-made lab files to every host.

        An existing environment file for the services is kept, because the reader may have edited it.
        """
        machine, naming = doctor.machine(), replace(self.plan, steps=(HOSTS,))
        for host in self.plan.topology.hosts:
            root, files = self.plan.root(host), given.files(self.plan, host, machine)
            if _content(root, configs.HOST_ENV) is None:
                files[configs.HOST_ENV] = naming.files(host, machine)[configs.HOST_ENV]
            write_files(root, files)
            if host.role == "worker":
                registries.configure(root, self.plan.topology)

    def _pursue(self, goals: Sequence[Goal]) -> Sequence[Missed]:
        return pursue(goals, timeout=self.timeout, on_reached=lambda goal: self.report.step(goal.name))

    def _install(self) -> None:
        """Write the steps' files on the hosts, and start their daemons as services."""
        machine = doctor.machine()
        mended = set()
        for host in self.plan.topology.hosts:
            root, files = self.plan.root(host), self._without_keys_in_use(host, machine)
            if any(_content(root, path) not in (None, content) for path, (content, _) in files.items()):
                mended.add(host)
            write_files(root, files)
        for host in self.plan.topology.hosts:
            units = self.plan.units(host)
            for unit in units:
                self._install_service(host, unit, restarts=host in mended)
            if units:
                self.report.step(f"{host.name}: {', '.join(unit.name for unit in units)}")

    def _without_keys_in_use(self, host: Host, machine: configs.Machine) -> Files:
        """Return the files to write to a host, without the encryption config if the reader's own is in use.

        The API server may already have encrypted Secrets with a key that exists only in the reader's file.
        """
        files = self.plan.files(host, machine)
        found = _content(self.plan.root(host), ENCRYPTION_CONFIG)
        is_other = found and ENCRYPTION_CONFIG in files and found != files[ENCRYPTION_CONFIG][0]
        if is_other and self.plan.state.log(host.name, "apiserver").exists():
            self.report.step(f"{host.name}: kept your {ENCRYPTION_CONFIG}, since Secrets may need its keys")
            del files[ENCRYPTION_CONFIG]
        return files

    def _install_service(self, host: Host, unit: Unit, *, restarts: bool) -> None:
        file = f"{systemd.DIRECTORY}/{unit.name}.service"
        root = self.plan.root(host)
        service = (systemd.HERE / f"{unit.name}.service").read_bytes()
        write_files(root, {file: (service, 0o644)})
        SimulatedHost(self.plan.topology, self.plan.state, host).enable_unit(unit.name)
        # A host that has just started is busy with the services that the reader has enabled.
        control = systemctl.RetryingControl(host.name, self.plan.state.socket(host.name))
        try:
            control.call("reload")
            status = control.units().get(unit.name)
            if status and status.is_running and status.pid:
                running = commandlines.running(root, status.pid)
                if restarts or commandlines.difference(commandlines.wanted(unit), running):
                    systemctl.stop(control, unit.name)
            control.call("start", unit=unit.name)
        except Refused as error:
            raise UpError(str(error)) from error
