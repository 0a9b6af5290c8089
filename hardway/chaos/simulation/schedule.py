"""Generates a schedule of faults. The same random numbers give the same schedule. Pure.

Each schedule has only a few kinds of faults (swarm testing). In an even mix, one fault hides the effect of
another: a daemon that is killed often never keeps a stale cache for long enough to act on it.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random

from hardway.chaos.catalogue import SCHEDULABLE, Value
from hardway.chaos.schema import Step

CONTROLLERS = ("controller-0", "controller-1", "controller-2")
WORKERS = ("worker-0", "worker-1", "worker-2")

# Hosts are named, and not left to `any-worker`. So a fault keeps its target when others are left out.
MEMBERS = ("leader/etcdlite", "leader/etcdlite", *(f"{host}/etcdlite" for host in CONTROLLERS))
API_SERVERS = tuple(f"{host}/apiserver" for host in CONTROLLERS)
ELECTED = ("scheduler-holder/scheduler", "controllers-holder/controllers")
KUBELETS = tuple(f"{host}/kubelet" for host in WORKERS)
NODE_AGENTS = (*KUBELETS, *(f"{host}/kubeproxy" for host in WORKERS))
CONTROL_PLANE = ("leader", "controllers-holder", "scheduler-holder", *CONTROLLERS)

# Seconds. They lie on both sides of an election timeout, of a leader's lease, and of a node's grace period.
SHORT = (0.5, 2.0, 6.0, 20.0)
LONG = (2.0, 10.0, 30.0, 70.0)
MEAN_PAUSES = (6.0, 12.0, 25.0)  # between the starts of two faults
DIRECTIONS = ("both", "in", "out")

SHARE_WITHOUT_FAULTS = 0.1
SHARE_ONLY_ON_WORKERS = 0.15  # some promises hold only while the control plane has fresh caches
SHARE_WITH_RESTORE = 0.3  # of the others
CALM_START = 40.0  # seconds; most other schedules check those promises before their first fault
CALM_AROUND_RESTORE = 15.0  # seconds


@dataclass(frozen=True)
class Kind:
    """A fault, with the choices for its target, its duration and its parameters."""

    fault: str
    targets: tuple[str, ...]
    durations: tuple[float | None, ...] = SHORT
    parameters: dict[str, tuple[Value, ...]] = field(default_factory=dict)

    def step(self, random: Random, at: float) -> Step:
        chosen = {name: random.choice(values) for name, values in self.parameters.items()}
        return Step(
            at=round(at, 2),
            fault=self.fault,
            target=random.choice(self.targets),
            duration=random.choice(self.durations),
            values=SCHEDULABLE[self.fault].values(chosen),
            optional=True,
        )


ON_WORKERS = (
    Kind("kill", NODE_AGENTS, LONG),
    Kind("pause", NODE_AGENTS, LONG),
    Kind("power-off", WORKERS, LONG),
    Kind("partition", WORKERS, LONG, {"direction": DIRECTIONS}),
    Kind("lose-responses", WORKERS),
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
RESTORE = Kind("restore", ("all",), (10.0, 25.0), {"revision": ("bumped", "kept", "kept")})


def generate_faults(random: Random, seconds: float) -> list[Step]:
    """The faults that begin within `seconds`, in their order."""
    dice = random.random()
    if dice < SHARE_WITHOUT_FAULTS:
        return []
    if dice < SHARE_WITHOUT_FAULTS + SHARE_ONLY_ON_WORKERS:
        return _scatter(random, random.sample(ON_WORKERS, 3), seconds)
    kinds = random.sample(ON_CONTROL_PLANE, random.randint(2, 4))
    kinds += random.sample(ON_WORKERS, random.randint(0, 2))
    if random.random() < 0.5:
        kinds.append(COMPACTION)  # it matters only to a watch that another fault has interrupted
    calm_until = random.choice((0.0, 1.0, 1.0)) * min(CALM_START, seconds / 3)
    steps = [step for step in _scatter(random, kinds, seconds) if step.at >= calm_until]
    if random.random() < SHARE_WITH_RESTORE:
        return _with_restore(steps, RESTORE.step(random, random.uniform(0.0, seconds * 0.8)))
    return steps


def _scatter(random: Random, kinds: list[Kind], seconds: float) -> list[Step]:
    """Faults at independent times. So some overlap, and some are far apart."""
    rate = 1 / random.choice(MEAN_PAUSES)
    steps = []
    at = random.expovariate(rate)
    while at < seconds:
        steps.append(random.choice(kinds).step(random, at))
        at += random.expovariate(rate)
    return steps


def _with_restore(steps: list[Step], restore: Step) -> list[Step]:
    """Add the restore, and drop the faults near it.

    An API server that is cut off until etcd has passed its old revision cannot notice the restore.
    """
    before = [step for step in steps if step.ends < restore.at]
    after = [step for step in steps if step.at > restore.ends + CALM_AROUND_RESTORE]
    return [*before, restore, *after]
