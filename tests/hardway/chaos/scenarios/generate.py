"""Scenario files that a user could write, drawn from the file format itself.

Faults, parameters, targets and expectations come from the product's own lists, so a new one is generated
without a change here. Only the product's validation decides what is kept.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from random import Random
from typing import Any

from deploy.systemd import REAL_NAMES
from hardway.chaos import targets
from hardway.chaos.catalogue import CLUSTER, FAULTS, MAINTENANCE, RELEASES, SCHEDULABLE, Entry, Parameter
from hardway.chaos.scenarios import schema
from hardway.simulation import faults
from hardway.simulation.daemons import UNITS

Document = dict[str, Any]

CLUSTER_PLAN = faults.PlannedCluster.with_workers()
HOSTS = [host.name for host in CLUSTER_PLAN.topology.hosts]
WHO = [*targets.SELECTORS, *HOSTS]
MEMBERS = ("leader", "leader", "follower", "majority", "minority", "next-controller", *HOSTS[:3])
UNIT_NAMES = [unit for units in UNITS.values() for unit in units]
# Most faults leave etcd alone. So some scenarios have only those that Raft is made for.
AGAINST_RAFT = ("kill", "kill", "pause", "partition", "partition", "power-off", "restart", "torn-wal")
SHARE_AGAINST_RAFT = 0.4
# Seconds, on both sides of an election, a client's timeout and a lease. A node is lost only after LONG ones.
SHORT = (0.5, 2, 4)
DURATIONS = (*SHORT, 6, 9, 9, 12, 18)
LONG = (40, 70, 130)
SHARE_OF_LONG = 0.025
# A long fault hardly ever hits a worker by chance, and only then `pods-moved` has something to judge.
LOSES_A_WORKER = 20  # each such seed
LOSSES = (("power-off", "any-worker"), ("partition", "any-worker"), ("kill", "any-worker/kubelet"))
ROLES = ("everyone", "controllers", "controllers", "workers", "balancer", "controllers,balancer")
TEXTS = {
    "from": (*ROLES, *HOSTS, "leader", "follower", "any-worker"),
    "workload": ("all", "web"),
}
NUMBERS = {"port": (6443, 6443, 2379, 2380), "seconds": (-3600, -20, 2, 90, 3600), "leave": (0,)}
COSTLY = ("rolls-out", "backups-complete")  # they make a run longer
ATTEMPTS = 60


def _value(random: Random, parameter: Parameter) -> object:
    if choices := parameter.choices or TEXTS.get(parameter.name) or NUMBERS.get(parameter.name):
        return random.choice(choices)
    assert parameter.least is not None and parameter.most is not None
    least = max(parameter.least, 1)
    return math.floor(math.exp(random.uniform(math.log(least), math.log(parameter.most))))


def _target(random: Random, entry: Entry, *, against_raft: bool) -> str:
    if entry.target == CLUSTER:
        return "all"
    who = random.choice(MEMBERS if against_raft else WHO)
    unit = "etcdlite" if against_raft else random.choice(UNIT_NAMES)
    name = random.choice((unit, REAL_NAMES.get(unit, unit)))
    return random.choice((who, f"{who}/{name}", f"{who}/{name}"))


def _fault(random: Random, entry: Entry, *, against_raft: bool) -> Document:
    fault: Document = {"fault": entry.name, "target": _target(random, entry, against_raft=against_raft)}
    if values := {each.name: _value(random, each) for each in entry.parameters if random.random() < 0.6}:
        fault["with"] = values
    return fault


def _times(random: Random) -> Document:
    times: Document = {"at": f"{random.choice((0, 0, 1, 1, 2, 3, 4.5))}s"}
    repeats = random.random() < 0.2
    if random.random() < 0.7:
        usual = LONG if random.random() < SHARE_OF_LONG else DURATIONS
        times["for"] = f"{random.choice(SHORT if repeats else usual)}s"
    if repeats:
        times |= {"every": f"{random.choice((1, 2, 3))}s", "times": random.choice((2, 3))}
    elif random.random() < 0.12:
        times["until"] = random.choice(schema.UNTIL)
    return times


def _is_accepted(document: Document) -> bool:
    try:
        scenario = schema.parse(document)
    except schema.ScenarioError:
        return False
    return not faults.why_not_under_own_load(scenario)


def _lose_a_worker(document: Document, random: Random) -> None:
    fault, target = random.choice(LOSSES)
    step = {"at": "1s", "for": f"{max(LONG)}s", "fault": fault, "target": target}
    if random.random() < 0.7:
        step["until"] = "pods-moved"
    document["faults"].append(step)
    document["workload"]["replicas"] = 3  # one on each worker
    document["expect"] = sorted({"pods-moved", *document.get("expect", ())})


def generate(seed: int, *, also_real: bool = False) -> Document:
    """A file that validation accepts for a simulation. With `also_real`, for a real cluster too."""
    random = Random(f"scenario file {seed}")
    against_raft = random.random() < SHARE_AGAINST_RAFT
    usable = [name for name in (*faults.SIMULATED, *MAINTENANCE) if name not in RELEASES]
    usable = [name for name in usable if not also_real or name in FAULTS or name in MAINTENANCE]
    document: Document = {
        "name": f"seed-{seed}",
        "title": "A generated scenario",
        "seed": seed,
        "length": "12s",
        # The usual load would take most of the CPU time.
        "workload": {
            "storeClients": random.choice((1, 2)),
            "apiWriters": 1,
            "replicas": random.choice((1, 2, 3)),
            "toleration": random.choice(("0s", "5s")),
            "pause": random.choice(("700ms", "2s")),
        },
        "expect": [name for name in schema.ASKED if random.random() < (0.2 if name in COSTLY else 0.7)],
    }
    if not document["expect"]:
        del document["expect"]

    def add(field: str, times: Callable[[], Document]) -> None:
        """The kind is chosen first, or those that fit most targets would crowd out the others."""
        entry = SCHEDULABLE[random.choice(AGAINST_RAFT if against_raft else usable)]
        for _ in range(ATTEMPTS):
            step = times() | _fault(random, entry, against_raft=against_raft)
            if field == "prepare":
                step.pop("with", None)  # with a delay of seconds, no load starts, and the run has no verdict
            steps = [*document.get(field, ()), step]
            if _is_accepted(document | {field: steps}):
                document[field] = steps
                return

    wanted = random.choice((1, 2, 3, 3, 4, 5))
    while len(document.get("faults", ())) < wanted:
        add("faults", lambda: _times(random))
    if random.random() < 0.15:
        add("prepare", dict)
    if seed % LOSES_A_WORKER == 0:
        _lose_a_worker(document, random)
    last_start = max(step.at + step.every * (step.times - 1) for step in schema.parse(document).steps)
    document["length"] = f"{last_start}s"
    return document
