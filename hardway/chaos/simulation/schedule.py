"""Generates a schedule of faults. The same random numbers give the same schedule. Pure.

Each schedule has only a few kinds of faults (swarm testing). In an even mix, one fault hides the effect of
another: a daemon that is killed often never keeps a stale cache for long enough to act on it.

Faults come in bursts. Many promises hold only in the calm between them.
"""

from __future__ import annotations

import bisect
from collections.abc import Sequence
from dataclasses import dataclass, field
from random import Random

from hardway.chaos.catalogue import SCHEDULABLE, Value
from hardway.chaos.schema import Step
from hardway.chaos.simulation.user.generator import BUSY, ROUND

Targets = tuple[str | tuple[str, ...], ...]
"""The choices for a fault. The targets of an inner tuple are struck together."""

CONTROLLERS = ("controller-0", "controller-1", "controller-2")
WORKERS = ("worker-0", "worker-1", "worker-2")

# Hosts are named, and not left to `any-worker`. So a fault keeps its target when others are left out.
MEMBERS = ("leader/etcdlite", "leader/etcdlite", *(f"{host}/etcdlite" for host in CONTROLLERS))
API_SERVERS = tuple(f"{host}/apiserver" for host in CONTROLLERS)
ELECTED = ("scheduler-holder/scheduler", "controllers-holder/controllers")
KUBELETS = tuple(f"{host}/kubelet" for host in WORKERS)
PROXIES = tuple(f"{host}/kubeproxy" for host in WORKERS)
NODE_AGENTS: Targets = (*KUBELETS, KUBELETS, KUBELETS, PROXIES)
CONTROL_PLANE = ("leader", "controllers-holder", "scheduler-holder", *CONTROLLERS)

# Seconds. They lie on both sides of an election timeout, of a leader's lease, and of a node's grace period.
SHORT = (0.5, 2.0, 6.0, 20.0)
LONG = (2.0, 10.0, 30.0, 70.0)
MEAN_PAUSES = (6.0, 10.0, 15.0)  # between the starts of two faults
# So long after an action, the daemons are in the middle of their work.
REACTION_TIMES = (0.01, 0.03, 0.1, 0.3)
DIRECTIONS = ("both", "in", "out")

SHARE_WITHOUT_FAULTS = 0.1
SHARE_ONLY_ON_WORKERS = 0.2  # some promises hold only while the control plane has fresh caches
SHARE_WITH_RESTORE = 0.25  # of the others
CALM_START = 45.0  # seconds in each of the user's rounds before the burst
CALM_AROUND_RESTORE = 15.0  # seconds


@dataclass(frozen=True)
class Kind:
    """A fault, with the choices for its target, its duration and its parameters."""

    fault: str
    targets: Targets
    durations: tuple[float | None, ...] = SHORT
    parameters: dict[str, tuple[Value, ...]] = field(default_factory=dict)

    def steps(self, random: Random, at: float) -> list[Step]:
        parameters = {name: random.choice(values) for name, values in self.parameters.items()}
        values = SCHEDULABLE[self.fault].values(parameters)
        duration = random.choice(self.durations)
        chosen = random.choice(self.targets)
        targets = (chosen,) if isinstance(chosen, str) else chosen
        return [
            Step(
                at=round(at, 2),
                fault=self.fault,
                target=target,
                duration=duration,
                values=values,
                optional=True,
            )
            for target in targets
        ]


@dataclass(frozen=True)
class Pair:
    """Two faults that reach a rare path only together. The second begins while the first lasts."""

    first: Kind
    second: Kind

    def steps(self, random: Random, at: float) -> list[Step]:
        first = self.first.steps(random, at)
        ends = first[0].ends
        second_at = random.choice((random.uniform(at, ends), ends))
        return first + self.second.steps(random, second_at)


ON_WORKERS = (
    Kind("kill", NODE_AGENTS, LONG),
    Kind("pause", NODE_AGENTS, LONG),
    Kind("power-off", WORKERS, LONG),
    Kind("partition", WORKERS, LONG, {"direction": DIRECTIONS}),
    Kind("lose-responses", (WORKERS,), LONG),
    Kind("clock", KUBELETS, LONG, {"seconds": (-90, -5, 5, 90)}),
)
ON_CONTROL_PLANE = (
    Kind("kill", MEMBERS),
    Kind("kill", API_SERVERS),
    Kind("kill", ELECTED),
    Kind("restart", (*MEMBERS, *API_SERVERS, *ELECTED), (None,)),
    Kind("pause", (*MEMBERS, *API_SERVERS)),
    Kind("pause", ELECTED),
    Kind("power-off", ("leader", "controllers", "controllers", "all", *CONTROLLERS)),
    Kind("partition", CONTROL_PLANE, SHORT, {"direction": DIRECTIONS, "from": ("everyone", "controllers")}),
    Kind(
        "partition", ("leader", *CONTROLLERS), SHORT, {"direction": DIRECTIONS, "traffic": ("store-peers",)}
    ),
    Kind("lose-responses", CONTROL_PLANE),
    Kind("delay", CONTROL_PLANE, SHORT, {"ms": (20, 200, 800)}),
    Kind("disk-slow", ("leader", "controllers"), SHORT, {"ms": (50, 400)}),
    Kind("clock", (*API_SERVERS, *ELECTED), SHORT, {"seconds": (-20, -2, 2, 20)}),
)
COMPACTION = Kind("compact", ("all",), (None,))
# No other faults send so many daemons down their error paths.
FAILING_REQUESTS = (
    Kind("fail-writes", ("all",), (6.0, 20.0), {"percent": (15, 40)}),
    Kind("lose-responses", (CONTROLLERS, WORKERS), (6.0, 20.0)),
)
_ABSENCES = (6.0, 9.0, 20.0)
_KILL_API_SERVERS = Kind("kill", (API_SERVERS,), (0.5,))
PAIRS = (
    # A member that lacks entries takes part in an election.
    Pair(Kind("kill", MEMBERS, (2.0, 6.0)), Kind("kill", ("leader/etcdlite",), (2.0, 6.0))),
    # A watch must be resumed at a server that does not have the missed changes.
    Pair(
        Kind("partition", ("workers", "scheduler-holder", "controllers-holder"), _ABSENCES), _KILL_API_SERVERS
    ),
    Pair(Kind("pause", (*ELECTED, KUBELETS, PROXIES), _ABSENCES), _KILL_API_SERVERS),
    Pair(Kind("partition", CONTROL_PLANE, _ABSENCES), COMPACTION),
    # The power fails while much is written, but not yet synced.
    Pair(Kind("disk-slow", ("controllers",), (2.0,), {"ms": (400,)}), Kind("power-off", ("controllers",))),
)
RESTORE = Kind("restore", ("all",), (10.0, 25.0), {"revision": ("bumped", "kept", "kept")})


def generate_faults(random: Random, seconds: float, action_times: Sequence[float] = ()) -> list[Step]:
    """The faults that begin within `seconds`, in their order. Some are aimed at the user's actions."""
    dice = random.random()
    if dice < SHARE_WITHOUT_FAULTS:
        return []
    times = _choose_times(random, seconds, action_times)
    if dice < SHARE_WITHOUT_FAULTS + SHARE_ONLY_ON_WORKERS:
        return _scatter(random, random.sample(ON_WORKERS, 3), times)
    kinds: list[Kind | Pair] = [random.choice(PAIRS)]
    kinds += random.sample(ON_CONTROL_PLANE, random.randint(1, 3))
    kinds += random.sample(ON_WORKERS, random.randint(0, 2))
    kinds += random.sample(FAILING_REQUESTS, random.randint(0, 2))
    steps = _scatter(random, kinds, times)
    if random.random() < SHARE_WITH_RESTORE:
        (restore,) = RESTORE.steps(random, random.uniform(seconds * 0.2, seconds * 0.8))
        return _with_restore(steps, restore)
    return steps


def _choose_times(random: Random, seconds: float, action_times: Sequence[float]) -> list[float]:
    """Independent times within the bursts. So some faults overlap, and some are far apart."""
    rate = 1 / random.choice(MEAN_PAUSES)
    calm_start = min(CALM_START, seconds / 2)
    times = []
    at = calm_start
    while at < seconds:
        if calm_start <= at % ROUND < BUSY:
            times.append(at)
        at += random.expovariate(rate)
        next_action = bisect.bisect(action_times, at)
        if next_action < len(action_times) and random.random() < 0.5:
            at = action_times[next_action] + random.choice(REACTION_TIMES)
    return times


def _scatter(random: Random, kinds: Sequence[Kind | Pair], times: Sequence[float]) -> list[Step]:
    steps = [step for at in times for step in random.choice(kinds).steps(random, at)]
    return sorted(steps, key=lambda step: step.at)


def _with_restore(steps: list[Step], restore: Step) -> list[Step]:
    """Add the restore, and drop the faults near it.

    An API server that is cut off until etcd has passed its old revision cannot notice the restore.
    """
    before = [step for step in steps if step.ends < restore.at]
    after = [step for step in steps if step.at > restore.ends + CALM_AROUND_RESTORE]
    return [*before, restore, *after]
