"""`hardway restart`: restarts the instances of a daemon with the code that is now on disk.

Nothing is stopped until the code has been imported successfully. The instances then restart one at a time,
and each must be healthy before the next is stopped. This way etcd keeps its quorum, and code that fails at
startup takes down only one instance.
"""

from __future__ import annotations

import contextlib
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from pathlib import Path

from deploy import ROOT
from deploy.access import code
from deploy.access.api import APIError, Unreachable
from deploy.access.control import HostDown, Refused
from deploy.access.goals import Reporter
from deploy.bringup.plan import Plan
from deploy.images.nodes import Silent
from deploy.images.python import PackingError
from deploy.plan.lock import Busy
from deploy.system import sources
from deploy.topology import Host
from hardway.develop import schema
from hardway.develop.pods import PodRestart
from hardway.probes import health, placement, tracebacks
from hardway.probes.placement import IN_ADDONS, Instance
from hardway.status.outdated import summarize

WATCH_INTERVAL = 0.2
LOG_INTERVAL = 1.0
FAILURES = (ValueError, OSError, HostDown, Refused, Unreachable, APIError, Busy)


@contextlib.contextmanager
def _uninterrupted() -> Iterator[None]:
    """Defer Ctrl-C and other stop signals until the block ends, so that no unit is left stopped."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGINT, signal.SIGTERM, signal.SIGHUP))
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


@dataclass(frozen=True)
class Restart:
    """Restarts a daemon on one `host`, or on all hosts. Its methods raise the exceptions in FAILURES."""

    plan: Plan
    name: str
    host: Host | None = None
    stop_signal: int = signal.SIGTERM
    fresh: bool = False

    @property
    def _is_addon(self) -> bool:
        return self.host is None and self.name in IN_ADDONS

    def run(self) -> None:
        report = Reporter()
        schema.refresh(ROOT)
        if self._is_addon:
            with self._new_image(self.name, report) as restart:
                report.step(f"{self.name}: restarted (pods: {restart.roll_out_addon()})")
            return
        instances = self._instances(report)
        if not instances[0].is_static_pod:
            self._restart_units(instances, report)
            return
        with self._new_image(instances[0].name, report) as restart:
            for instance in instances:
                restart.replace_static_pod(instance)
                report.step(f"{instance}: restarted")

    def _instances(self, report: Reporter) -> list[Instance]:
        """Return the daemon instances to restart. A stopped unit is included only if its host is given."""
        instances = []
        for instance in placement.find(self.plan, self.name, self.host):
            if instance.is_stopped and (self.host is None or instance.is_static_pod):
                report.step(f"{instance}: skipped, because it is stopped")
            else:
                instances.append(instance)
        if not instances:
            raise ValueError(f"{self.name}: there is no running instance to restart")
        return instances

    def _restart_units(self, instances: Sequence[Instance], report: Reporter) -> None:
        code.check_before_restart(self.plan.control(instances[0].host), instances[0].name)
        for instance in instances:
            control = self.plan.control(instance.host)
            with _uninterrupted():
                control.stop(instance.name, self.stop_signal)
                control.call("start", unit=instance.name, fresh=self.fresh)
            if self.host is None:  # restarting a single unit returns immediately, like systemctl
                health.wait_for_unit(self.plan, instance, placement.describe(self.plan, instance).argv)
                report.step(f"{instance}: restarted")

    @contextlib.contextmanager
    def _new_image(self, name: str, report: Reporter) -> Iterator[PodRestart]:
        if not self.plan.state.router_netns.exists():
            raise ValueError("the cluster is not up")
        if self.stop_signal != signal.SIGTERM:
            raise ValueError(f"--signal: {name} runs in pods, so the kubelet chooses the signal")
        with contextlib.closing(PodRestart(self.plan, name)) as restart:
            try:
                restart.deliver_image()
                report.step("built an image from the code on disk, and loaded it on the nodes")
                yield restart
                restart.remove_unused_images()
            except (PackingError, Silent) as error:
                raise ValueError(f"the image of {name}: {error}") from error

    def watch(self, locked: Callable[[], AbstractContextManager[Plan]]) -> None:
        """Restart the daemon now, and again whenever its source changes. After a failure, keep watching.

        `locked` locks the cluster for one restart, and yields the plan with its current hosts.
        """
        package, root = self._sources()
        snapshot = sources.take_snapshot(root)
        while True:
            try:
                with locked() as plan:
                    replace(self, plan=plan).run()
            except FAILURES as error:
                print(error, *getattr(error, "__notes__", ()), sep="\n", file=sys.stderr, flush=True)
            print(f"Watching the code of {self.name}. Press Ctrl-C to stop.", flush=True)
            snapshot, files = wait_for_save(package, root, snapshot, _TracebackPrinter(self).sleep)
            print(f"\n{summarize(files)} changed", flush=True)

    def _sources(self) -> tuple[str, Path]:
        """Return the daemon's Python package name and the directory that contains that package."""
        if self._is_addon:
            return placement.package_in_pod(self.name), ROOT
        instance = placement.find(self.plan, self.name, self.host)[0]
        if instance.is_static_pod:
            return placement.package_in_pod(instance.name), ROOT
        host_code = code.ask(self.plan.control(instance.host))
        if instance.name not in host_code.packages:
            raise ValueError(f"--watch: {instance} is not running from Hardway's Python sources")
        return host_code.packages[instance.name], host_code.root


class _TracebackPrinter:
    """Prints the tracebacks that a daemon logs during `restart --watch`, once for each source location."""

    def __init__(self, restart: Restart) -> None:
        self._restart = restart
        self._printed_places: set[str] = set()
        self._next_read = 0.0

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)
        if time.monotonic() < self._next_read:
            return
        self._next_read = time.monotonic() + LOG_INTERVAL
        plan = self._restart.plan
        for instance, records in tracebacks.of_cluster(plan.topology, plan.state, self._restart.name):
            for record in records:
                if record.place not in self._printed_places:
                    self._printed_places.add(record.place)
                    print(f"{instance} has logged:", *record.lines(), sep="\n    ", flush=True)


def wait_for_save(
    package: str, root: Path, handled: sources.Snapshot, sleep: Callable[[float], None] = time.sleep
) -> tuple[sources.Snapshot, list[str]]:
    """Wait until a daemon's source files differ from `handled`. Return a new snapshot and the changed files.

    This polls, because directories shared with a virtual machine often send no change notifications.
    """
    latest = handled
    while True:
        sleep(WATCH_INTERVAL)
        previous = latest
        latest = sources.take_snapshot(root, previous)
        if latest != previous:  # an editor or git may still be writing
            continue
        files = sources.ImportGraph(root).used_by(package, sources.changed_files(handled, latest))
        if files:
            return latest, files
        handled = latest
