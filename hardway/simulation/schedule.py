"""Pure functions that generate a random schedule of faults. The same seed always produces the same schedule.

Each schedule uses only a few kinds of faults (swarm testing), because in an even mix one fault hides the
effect of another. For example, a daemon that is killed often never keeps a stale cache long enough to act on
it.

Faults come in bursts. The user keeps working after a burst, which exercises the state that it left in the
daemons.
"""

from __future__ import annotations

import bisect
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from random import Random

from componentbase import wellknown
from hardway.chaos.catalogue import SCHEDULABLE, Value
from hardway.chaos.scenarios.schema import Moment, Step
from hardway.simulation.settings import TWO_TO_SPARE, Settings
from hardway.simulation.situations import Situation
from hardway.simulation.user.actions import Action
from hardway.simulation.user.generator import ROUND
from hardway.simulation.user.script import Script
from hardway.simulation.user.stories import STORE, fail_over

# `one-ROLE` expands to the name of one host, and `each-ROLE` to one step per host. They are resolved here and
# not at run time, so that a fault keeps its target when other faults are left out.
MEMBERS = ("leader/etcdlite", "one-controller/etcdlite")
API_SERVERS = ("one-controller/apiserver",)
MANAGER = "controllers-holder/controllers"
ELECTED = ("scheduler-holder/scheduler", MANAGER)
WORKERS = ("one-worker",)
KUBELETS = ("one-worker/kubelet", "each-worker/kubelet")
NODE_AGENTS = (*KUBELETS, *KUBELETS, "each-worker/kubeproxy")
CONTROL_PLANE = ("leader", "controllers-holder", "scheduler-holder", "one-controller", "one-controller")

# Durations in seconds, both below and above the election timeout, leader lease and node grace period.
SHORT = (0.5, 2.0, 6.0, 20.0)
LONG = (2.0, 10.0, 30.0, 70.0)
MEAN_PAUSES = (5.0, 8.0, 12.0)  # between the starts of two faults
# Delays after an action at which the daemons are in the middle of handling it.
REACTION_TIMES = (0.01, 0.03, 0.1, 0.3)
DIRECTIONS = ("both", "in", "out")

SHARE_WITHOUT_FAULTS = 0.03
# In these runs the leaders are long-lived and accumulate a lot of state. More control plane hosts would only
# cost CPU time.
SHARE_ONLY_ON_WORKERS = 0.5  # of the clusters with one control plane host
SHARE_WITH_RESTORE = 0.15  # of the remaining runs
SHARE_WITH_NEW_MEMBER = 0.2  # of the runs without a restore
SHARE_WITH_MISSED_CHANGE = 0.7  # of the runs without a restore, if etcd tolerates two failed members
MISSED_CHANGE_SECONDS = 12.0
SHARE_WITH_LOST_NODE = 0.4
# A later fault would hide the node loss: a restarted controller manager restarts its timers, and a restarted
# kubelet repairs any incorrect state.
SHARE_WITH_LOSS_AT_THE_END = 0.5  # of the runs that lose a node; the loss ends its burst of faults
SHARE_AIMED_AT_DISKS = 0.5  # of the actions on the database
BURST_STARTS = (8.0, 20.0, 35.0)  # seconds into each of the user's rounds
BURST = 70.0  # seconds
CALM_AROUND_RESTORE = 15.0  # seconds
# How long a deleted Node stays absent, in seconds. Its pods are deleted after 40 to 60 seconds.
NODE_ABSENCES = (1.0, 20.0, 75.0)


@dataclass(frozen=True)
class Kind:
    """A kind of fault, with the possible choices for its target, duration and parameters."""

    fault: str
    targets: tuple[str, ...]
    durations: tuple[float | None, ...] = SHORT
    parameters: dict[str, tuple[Value, ...]] = field(default_factory=dict)
    moments: tuple[Situation, ...] = ()
    """The situations that can trigger the fault. If there are any, the fault waits for one of them."""

    def steps(self, random: Random, at: float, settings: Settings) -> list[Step]:
        parameters = {name: random.choice(values) for name, values in self.parameters.items()}
        if settings.controllers == 1:
            parameters.pop("from", None)  # there is no other control plane host to be cut off from
        moment = None
        if self.moments:
            moment = Moment(random.choice(self.moments).value, random.choice((0.0, 0.003, *REACTION_TIMES)))
        step = Step(
            at=round(at, 2),
            fault=self.fault,
            target=random.choice(self.targets),
            duration=random.choice(self.durations),
            values=SCHEDULABLE[self.fault].values(parameters),
            optional=True,
            moment=moment,
        )
        return [replace(step, target=target) for target in _name_hosts(step.target, random, settings)]


def _name_hosts(target: str, random: Random, settings: Settings) -> list[str]:
    who, slash, unit = target.partition("/")
    how_many, _, role = who.partition("-")
    if how_many not in ("one", "each"):
        return [target]
    hosts = settings.hosts(role) if how_many == "each" else [random.choice(settings.hosts(role))]
    return [f"{host}{slash}{unit}" for host in hosts]


@dataclass(frozen=True)
class Pair:
    """Two overlapping faults that reach a rare code path only in combination.

    The second fault starts while the first is active. If it has no targets, it hits the same host as the
    first. If it has trigger situations, it starts waiting for one when the first fault begins.
    """

    first: Kind
    second: Kind

    def steps(self, random: Random, at: float, settings: Settings) -> list[Step]:
        first = self.first.steps(random, at, settings)
        ends = first[0].ends
        second_at = at if self.second.moments else random.choice((random.uniform(at, ends), ends))
        second = replace(self.second, targets=self.second.targets or (first[0].target.partition("/")[0],))
        return first + second.steps(random, second_at, settings)


_CONNECTIONS: dict[str, tuple[Value, ...]] = {"connection": ("watches", "watches", "requests", "all")}
_POD_MOMENTS = (Situation.BINDING, Situation.POD_DELETION, Situation.POD_END)
_BRIEFLY = (0.5, 2.0)
_ABSENCES = (6.0, 9.0, 20.0)

ON_WORKERS = (
    Kind("kill", NODE_AGENTS, LONG),
    Kind("kill", ("each-worker/kubelet",), (0.5, 2.0, 10.0), moments=_POD_MOMENTS),
    Kind("restart", NODE_AGENTS, (None,)),
    Kind("pause", NODE_AGENTS, LONG),
    Kind("power-off", WORKERS, LONG),
    Kind("partition", WORKERS, LONG, {"direction": DIRECTIONS}),
    Kind("lose-responses", ("each-worker",), LONG),
    Kind("stall", NODE_AGENTS, LONG, _CONNECTIONS),
    Kind("loss", WORKERS, SHORT, {"percent": (10, 40)}),
    Kind("clock", ("one-worker/kubelet",), LONG, {"seconds": (-90, -5, 5, 90)}),
)
# The node returns around the end of its grace period, or of its pods' short toleration, or after both.
_LOSSES = (55.0, 65.0, 85.0, 85.0)
LOST_NODE = (
    Kind("power-off", WORKERS, _LOSSES),
    Kind("partition", WORKERS, _LOSSES),
    Kind("kill", KUBELETS, _LOSSES),
    Kind("pause", KUBELETS, _LOSSES),
)
ON_ETCD = (
    Kind("kill", MEMBERS),
    Kind("torn-wal", MEMBERS),
    Kind("pause", MEMBERS),
    Kind("power-off", ("leader", "controllers", "all", "one-controller", "one-controller")),
    Kind(
        "partition",
        ("leader", "one-controller"),
        SHORT,
        {"direction": DIRECTIONS, "traffic": ("store-peers",)},
    ),
    Kind("disk-slow", ("leader", "controllers"), SHORT, {"ms": (50, 400)}),
    Kind("disk-full", ("leader", "one-controller")),
)
ON_CONTROL_PLANE = (
    Kind("kill", API_SERVERS),
    Kind("kill", ELECTED),
    Kind("kill", (MANAGER,), _BRIEFLY, moments=(Situation.POD_CREATION, *_POD_MOMENTS)),
    Kind("restart", (*MEMBERS, *API_SERVERS, *ELECTED), (None,)),
    Kind("restart", ELECTED, (None,), moments=(Situation.POD_CREATION, *_POD_MOMENTS)),
    Kind("pause", API_SERVERS),
    Kind("pause", ELECTED, (6.0, 25.0), moments=(Situation.POD_CREATION,)),
    # The daemon continues with a cache that is missing its own writes.
    Kind("stall", ELECTED, _ABSENCES, {"connection": ("watches",)}, moments=(Situation.POD_CREATION,)),
    Kind("stall", ELECTED, SHORT, _CONNECTIONS),
    Kind("stall", API_SERVERS, SHORT, {"connection": ("all",), "port": (wellknown.ETCD_PORT,)}),
    Kind("partition", CONTROL_PLANE, SHORT, {"direction": DIRECTIONS, "from": ("everyone", "controllers")}),
    Kind("lose-responses", CONTROL_PLANE),
    Kind("loss", CONTROL_PLANE, SHORT, {"percent": (5, 30)}),
    Kind("delay", CONTROL_PLANE, SHORT, {"ms": (20, 200, 800)}),
    Kind("clock", (*API_SERVERS, *ELECTED), SHORT, {"seconds": (-20, -2, 2, 20)}),
    Kind("balancer", ("balancer",)),
    Kind("sleep", ("all",), (2.0, 20.0)),
)
# These faults exercise the error paths of more daemons than any others.
FAILING_REQUESTS = (
    Kind("fail-writes", ("all",), (6.0, 20.0), {"percent": (15, 40)}),
    Kind("lose-requests", ("each-controller", "each-controller", "each-worker"), (6.0, 20.0)),
    Kind("lose-responses", ("each-controller", "each-worker"), (6.0, 20.0)),
)
_KILL_LEADER = Kind("kill", ("leader/etcdlite",), (2.0, 6.0))
_CUT_OFF_LEADER = Kind("partition", ("leader",), (3.0, 6.0), {"traffic": ("store-peers",)})
ETCD_PAIRS = (
    # A member that lacks entries takes part in an election.
    Pair(Kind("kill", MEMBERS, (2.0, 6.0)), _KILL_LEADER),
    # A new leader fails before it has committed anything, or the voters lose their unsynced state.
    Pair(_CUT_OFF_LEADER, replace(_KILL_LEADER, moments=(Situation.ELECTION,))),
    Pair(_KILL_LEADER, replace(_CUT_OFF_LEADER, moments=(Situation.ELECTION,))),
    Pair(
        _CUT_OFF_LEADER,
        Kind("kill", ("each-controller/etcdlite",), _BRIEFLY, moments=(Situation.VOTE, Situation.TRUNCATION)),
    ),
    # A member dies while it installs a snapshot.
    Pair(
        Kind("kill", ("one-controller/etcdlite",), _ABSENCES),
        Kind("power-off", (), _BRIEFLY, moments=(Situation.SNAPSHOT,)),
    ),
    # The power fails while a lot of data has been written but not yet synced.
    Pair(Kind("disk-slow", ("controllers",), (2.0,), {"ms": (400,)}), Kind("power-off", ("controllers",))),
)
_KILL_API_SERVERS = Kind("kill", ("each-controller/apiserver",), (0.5,))
_COMPACTION = Kind("compact", ("all",), (None,))
WATCH_PAIRS = (
    # A watch must be resumed at a server that does not have the missed changes.
    Pair(
        Kind("partition", ("workers", "scheduler-holder", "controllers-holder"), _ABSENCES), _KILL_API_SERVERS
    ),
    Pair(
        Kind("pause", (*ELECTED, "each-worker/kubelet", "each-worker/kubeproxy"), _ABSENCES),
        _KILL_API_SERVERS,
    ),
    # The same for a leader, which keeps its lease and therefore its in-memory state.
    Pair(Kind("stall", ELECTED, _ABSENCES, {"connection": ("watches",)}), _KILL_API_SERVERS),
    # A watch cache must be reloaded while clients are watching it.
    Pair(Kind("partition", CONTROL_PLANE, (9.0, 20.0), {"from": ("controllers",)}), _COMPACTION),
    # A new leader is replaced while it starts.
    Pair(
        Kind("kill", (MANAGER,), _BRIEFLY),
        Kind("restart", (MANAGER,), (None,), moments=(Situation.TAKEOVER,)),
    ),
)
FAILING_CSI = Kind("fail-csi", ("all",), (8.0, 15.0, 25.0), {"percent": (30, 50)})
_DISK_MOMENTS = (Situation.ATTACH, Situation.STAGE, Situation.UNPUBLISH, Situation.DETACH)
ON_DISKS = (
    *[FAILING_CSI] * 3,
    replace(FAILING_CSI, durations=_BRIEFLY, parameters={"percent": (100,)}, moments=_DISK_MOMENTS),
    Kind("kill", KUBELETS, (0.5, 2.0, 10.0), moments=_DISK_MOMENTS),
    Kind("power-off", WORKERS, _BRIEFLY, moments=_DISK_MOMENTS),
    Kind("restart", (MANAGER,), (None,), moments=_DISK_MOMENTS),
)
RESTORE = Kind("restore", ("all",), (10.0, 25.0), {"revision": ("bumped", "kept", "kept")})
NEW_MEMBER = Kind("replace-member", ("leader", "one-controller"), (None,))


def generate_faults(
    random: Random, seconds: float, settings: Settings, actions: Sequence[Action] = ()
) -> list[Step]:
    """Generate the faults that start within `seconds`, in time order.

    Some are timed to coincide with user actions.
    """
    steps = [step for step in _restarts_for_deleted_nodes(random, actions) if step.at < seconds]
    if random.random() < SHARE_WITHOUT_FAULTS:
        return steps
    times = _choose_times(random, seconds, [action.at for action in actions])
    if random.random() < SHARE_WITH_LOST_NODE and seconds > BURST:
        lost_at = random.uniform(5, BURST / 2)
        if random.random() < SHARE_WITH_LOSS_AT_THE_END:
            lost_at += BURST / 2
            times = [at for at in times if at < lost_at or at > ROUND]
        steps += random.choice(LOST_NODE).steps(random, lost_at, settings)
    if settings.controllers == 1 and random.random() < SHARE_ONLY_ON_WORKERS:
        steps += _scatter(random, random.sample(ON_WORKERS, 3), times, settings)
    else:
        steps += _scatter(random, _choose_kinds(random, settings), times, settings)
        at = random.uniform(seconds * 0.2, seconds * 0.7)
        if random.random() < SHARE_WITH_RESTORE:
            steps = _with_restore(steps, *RESTORE.steps(random, at, settings))
        elif settings.controllers >= TWO_TO_SPARE and random.random() < SHARE_WITH_MISSED_CHANGE:
            steps += _missed_change(random, random.choice(times or [at]), settings)
        elif random.random() < SHARE_WITH_NEW_MEMBER and settings.controllers > 1:
            steps += NEW_MEMBER.steps(random, at, settings)
    steps += _aim_at_disks(random, actions, steps, settings)
    return sorted(steps, key=lambda step: step.at)


def _missed_change(random: Random, at: float, settings: Settings) -> list[Step]:
    """Return the steps that replace an etcd member while another member is down.

    The absent member may then return to a leader that it has never seen.
    """
    away, replaced = random.sample(settings.hosts("controller"), 2)
    absence = Kind(random.choice(("kill", "pause")), (f"{away}/etcdlite",), (MISSED_CHANGE_SECONDS,))
    election = Kind("restart", ("leader/etcdlite",), (None,))
    return [
        *absence.steps(random, at, settings),
        *replace(NEW_MEMBER, targets=(replaced,)).steps(random, at + 0.5, settings),
        *election.steps(random, at + MISSED_CHANGE_SECONDS - 2, settings),
    ]


def _aim_at_disks(
    random: Random, actions: Sequence[Action], others: Sequence[Step], settings: Settings
) -> list[Step]:
    """Return faults that start together with some of the actions that move, expand or delete a disk."""
    times = sorted({int(action.at) for action in actions if STORE.name in action.name})
    chosen = [at for at in times if random.random() < SHARE_AIMED_AT_DISKS]
    steps = _scatter(random, ON_DISKS, chosen, settings)
    for restore in (step for step in others if step.fault == RESTORE.fault):
        steps = [step for step in _with_restore(steps, restore) if step is not restore]
    return steps


def generate_failovers(random: Random, faults: Sequence[Step], actions: Sequence[Action]) -> list[Action]:
    """Return actions that mark a lost worker as out of service, so that its disks skip the detach timeout."""
    losses = [step for step in faults if step.duration in _LOSSES]
    if not losses or not any(action.name == STORE.name for action in actions):
        return []
    loss = random.choice(losses)
    node = loss.target.partition("/")[0]
    script = Script(random, [node])
    fail_over(script, loss.at, loss.ends)
    return script.actions


def _choose_kinds(random: Random, settings: Settings) -> list[Kind | Pair]:
    kinds: list[Kind | Pair] = [random.choice(WATCH_PAIRS), random.choice(ON_ETCD)]
    if settings.controllers > 1:
        kinds.append(random.choice(ETCD_PAIRS))
    kinds += random.sample(ON_CONTROL_PLANE, random.randint(1, 3))
    kinds += random.sample(ON_WORKERS, random.randint(0, 2))
    kinds += random.sample(FAILING_REQUESTS, random.randint(0, 2))
    return kinds


def _restarts_for_deleted_nodes(random: Random, actions: Sequence[Action]) -> list[Step]:
    """Return a kubelet restart for each deleted Node, because a kubelet registers only at startup."""
    return [
        Step(round(action.at + random.choice(NODE_ABSENCES), 2), "restart", f"{action.name}/kubelet")
        for action in actions
        if (action.verb, action.kind) == ("delete", "Node")
    ]


def _choose_times(random: Random, seconds: float, action_times: Sequence[float]) -> list[float]:
    """Choose random start times for faults within the bursts, some overlapping and some far apart."""
    rate = 1 / random.choice(MEAN_PAUSES)
    calm_start = min(random.choice(BURST_STARTS), seconds / 2)
    times = []
    at = calm_start
    while at < seconds:
        if calm_start <= at % ROUND < calm_start + BURST:
            times.append(at)
        at += random.expovariate(rate)
        next_action = bisect.bisect(action_times, at)
        if next_action < len(action_times) and random.random() < 0.5:
            at = action_times[next_action] + random.choice(REACTION_TIMES)
    return times


def _scatter(
    random: Random, kinds: Sequence[Kind | Pair], times: Sequence[float], settings: Settings
) -> list[Step]:
    return [step for at in times for step in random.choice(kinds).steps(random, at, settings)]


def _with_restore(steps: list[Step], restore: Step) -> list[Step]:
    """Add an etcd restore to the steps, and drop the faults that are close to it in time.

    An API server cannot detect the restore if it is cut off until etcd has passed the server's old revision.
    """
    before = [step for step in steps if step.ends < restore.at]
    after = [step for step in steps if step.at > restore.ends + CALM_AROUND_RESTORE]
    return [*before, restore, *after]
