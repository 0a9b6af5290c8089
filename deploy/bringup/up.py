"""`hardway up`: brings the whole cluster up, from scratch or after a crash.

`plan` describes the desired state, `start` forks the hosts that are down, and `goals` does the remaining work
and waits for the result. Each part does only what is missing, so recovery from a crash needs no special code.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from deploy.access.control import HostDown, Refused
from deploy.access.goals import Goal, Missed, Reporter, pursue
from deploy.access.readiness import refused
from deploy.addons import leftout
from deploy.addons.folders import Folders
from deploy.advice import hardway
from deploy.bringup import apiclients, applied, imagegoals, loadedimages, pressure, removal, renewal, updates
from deploy.bringup.crashloop import Watch
from deploy.bringup.down import finish_shutdowns
from deploy.bringup.drainrules import DEFAULTS, DrainOptions
from deploy.bringup.formerworkers import FormerWorkers
from deploy.bringup.goals import DNS_READY, Goals, now
from deploy.bringup.plan import Plan
from deploy.bringup.progress import Progress
from deploy.bringup.start import Start, UpError
from deploy.gateway import router
from deploy.hosts import started
from deploy.images import nodes, origins, usage
from deploy.inventory import keys, replacement
from deploy.plan import folder, losses, versions
from deploy.plan.units import static_units
from deploy.system import sources
from deploy.topology import Host, Topology

DEFAULT_TIMEOUT = 90.0
STATIC_PODS_TIMEOUT = 300.0
RENEWAL_TIMEOUT = 30.0


def default_timeout(topology: Topology) -> float:
    """Return the default number of seconds that `up` waits for the cluster.

    Static pods get more time, because they need a larger image and an interpreter for each daemon.
    """
    return STATIC_PODS_TIMEOUT if topology.has_static_pods else DEFAULT_TIMEOUT


@dataclass
class BringUp:
    """One run of `up`. If `follows_progress` is true, the timeout restarts whenever a goal advances."""

    plan: Plan
    report: Reporter
    timeout: float = DEFAULT_TIMEOUT
    follows_progress: bool = False
    drain: DrainOptions = DEFAULTS  # for workers that have left the topology
    listings: dict[str, str] = field(default_factory=dict)  # see `ImageImport`

    def run(self, on_accepted: Callable[[], None] = lambda: None) -> Sequence[Missed]:
        """Bring the cluster up and return the goals that were missed.

        Calls `on_accepted` once the topology has passed all checks, before any host is changed.
        Raises UpError, CannotStart, and the errors of the individual steps.
        """
        topology, state = self.plan.topology, self.plan.state
        finish_shutdowns(state, topology, self.report.step)
        if note := replacement.settle(state):
            self.report.step(note)
        up = [host for host in topology.hosts if self.plan.control(host).is_up()]
        down = [host for host in topology.hosts if host not in up]
        holds = not topology.has_static_pods and not any(host.role == "controller" for host in up)
        start = Start(self.plan, self.report, holds, loadedimages.are_imported(self.plan))
        versions.check(state.root, topology.release)
        self.refuse_changes(up)
        self.refuse_incomplete_hosts(up)
        former = FormerWorkers(topology, state, self.report.step)
        self._refuse_lost_pods(former)
        former.handover.drop_unfinished_copies()
        start.preflight(down)
        state.make()
        previous = applied.load(state.root)
        former.before_the_start(previous)
        labelled = [host.name for host in (previous.hosts if previous else ()) if host.labels]
        copies, is_new = keys.copies(state), previous is None and not losses.has_members(state.root)
        folder.record_version(state.root, topology.release)
        on_accepted()
        changed = self.plan.make_certificates(self.report).changed
        with imagegoals.building(self.plan) as images:
            goals = Goals(
                self.plan, images, now(), holds, labelled, up, self.listings, start.imports_first, is_new
            )
            self._before_the_start(up, new_admin=any(name.startswith("admin.pem") for name in changed))
            start.run(down)
            origins.remember(self.plan.state, self.plan.daemons_image.references[0], sources.at_import())
            updates.update_hosts(topology, self.plan.state, up)
            self._start_stopped_units(up, imports_first=start.imports_first)
            self._renew_certificates(up, goals)
            self._report_replaced_keys(keys.copies(state) - copies)
            return self._finish(goals, former)

    def _refuse_lost_pods(self, former: FormerWorkers) -> None:
        """Raise UpError if a worker that has left the topology has pods that must not be deleted."""
        if refusals := list(former.refusals(applied.load(self.plan.state.root), self.drain)):
            advice = f"Nothing was changed. To reach the pods, put the worker back and run `{hardway('up')}`"
            raise UpError("\n".join([*refusals, advice]))

    def has_found_other_builds(self) -> bool:
        """Return True if a node had an image of our daemons that was built from other sources."""
        names = {name for listing in self.listings.values() for name in nodes.parse_list(listing)}
        return any(map(usage.OUR_IMAGE.fullmatch, names.difference(self.plan.daemons_image.references)))

    def _finish(self, goals: Goals, former: FormerWorkers) -> Sequence[Missed]:
        """Wait for the started hosts to become ready, and then do the work that needs the API."""
        topology, state = self.plan.topology, self.plan.state
        controls = [*map(self.plan.control, topology.hosts), router.control(state)]
        watch = Watch(state, controls, self.report.step)
        checks, wanted = (watch.check, goals.images.check), goals.all()
        last = []
        if former.has_work():
            # The cluster DNS pods may be bound to a worker that is gone. They move when its Node is deleted.
            last = [goal for goal in wanted if DNS_READY in (goal.name, goal.after)]
            # The other goals may fail or take so long that the controllers replace that worker's pods.
            tie = partial(refused, partial(former.tie_volumes, goals.api))
            wanted.append(Goal("volumes of former workers checked", tie, acts=True, after=goals.api_responds))
        if missed := self.pursue([goal for goal in wanted if goal not in last], checks):
            return missed
        watch.settle()
        former.after_the_start(goals.api)
        removal.reopen(topology, state, goals.api, self.report.step)
        return self.pursue(last, checks)

    def pursue(self, goals: Sequence[Goal], checks: Sequence[Callable[[], None]] = ()) -> Sequence[Missed]:
        """Work towards all goals until the timeout, and return the goals that were missed.

        The goals that do not need the API come first, because static pods start late. Until they do, each API
        request takes seconds to fail, which would delay importing their images.
        """
        deadline = time.monotonic() + self.timeout
        progress = Progress(self.report, goals, lambda: pressure.found(self.plan.state.cgroup), self.timeout)
        parts = [goals]
        if self.plan.topology.has_static_pods:
            parts = [[goal for goal in goals if goal.early is early] for early in (True, False)]
        for part in parts:
            left = deadline - time.monotonic()
            missed = pursue(
                part,
                timeout=left,
                on_reached=progress.reached,
                checks=checks,
                on_waiting=progress.waiting,
                goes_on=lambda: self.follows_progress and progress.goes_on(),
            )
            if missed:
                return missed
        return ()

    # -- hosts that are up already ------------------------------------------------------------------------

    def refuse_changes(self, up: Sequence[Host]) -> None:
        """Raise UpError, naming each field, if the topology has changes that running hosts cannot apply."""
        topology, state = self.plan.topology, self.plan.state
        if unapplied := started.unapplied(state, topology, up):
            raise UpError("\n         ".join(unapplied))

    def refuse_incomplete_hosts(self, up: Iterable[Host]) -> None:
        """Raise UpError if a running host is missing units, as a host that was started for the labs is.

        Such a host has not imported the daemons, so it cannot fork them.
        """
        for host in up:
            has = self.plan.control(host).units()
            if missing := [unit.name for unit in self.plan.units(host) if unit.name not in has]:
                raise UpError(
                    f"{host.name} was started for the labs and does not have {missing[0]} yet; continue with "
                    f"`{hardway('lab')}`, or run `{hardway('down')}` first (your manual changes are kept)"
                )

    def _before_the_start(self, up: Sequence[Host], *, new_admin: bool) -> None:
        """Update the settings left over from earlier runs: egress, registries and add-ons."""
        topology, state = self.plan.topology, self.plan.state
        if router.stop_if_changed(state, topology):
            updates.update_egress(topology, state, up)
        updates.update_registries(topology, state, up)
        Folders(topology, state).spread()
        if new_admin and router.control(state).is_up():
            renewal.restart(router.control(state), ["gateway"])  # it holds the administrator's certificate

    def _report_replaced_keys(self, copies: Iterable[Path]) -> None:
        for copy in sorted(copies):
            self.report.step(f"a key on a host was replaced by the cluster's; the old one is in {copy}")

    def _start_stopped_units(self, up: Iterable[Host], *, imports_first: bool) -> None:
        for host in up:
            with contextlib.suppress(HostDown, Refused):
                control = self.plan.control(host)
                for name, unit in control.units().items():
                    if imports_first and name == loadedimages.KUBELET and unit.is_stopped:
                        continue  # a goal starts it
                    is_wanted = name != leftout.METRICS_UNIT or self.plan.includes(leftout.METRICS)
                    if is_wanted and (unit.is_stopped or apiclients.is_held(unit)):
                        control.call("start", unit=name)
                        self.report.step(f"{host.name}: {name} started again")

    def _renew_certificates(self, up: Iterable[Host], goals: Goals) -> None:
        """Install renewed certificates on the hosts that were already running, one host at a time.

        Each host must be healthy again before the next is changed, so that etcd keeps its quorum. The wait
        ends after RENEWAL_TIMEOUT, because no host can be healthy alone if all certificates have expired.
        """
        plan = self.plan
        for host in up:
            with contextlib.suppress(HostDown):
                files, static = plan.inventory.host_files(host.name), static_units(plan.topology, host)
                if names := renewal.renew(
                    plan.control(host), plan.root(host), plan.units(host), files, static
                ):
                    self.report.step(f"{host.name}: new certificates for {', '.join(names)}")
                    own = [goal for goal in goals.all() if goal.name.startswith(f"{host.name}: ")]
                    looks = [goal for goal in own if not goal.acts]
                    pursue(looks, timeout=RENEWAL_TIMEOUT, on_reached=lambda goal: None)
