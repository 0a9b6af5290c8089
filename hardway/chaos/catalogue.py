"""The catalogue of faults: their names, targets and parameters, and the functions that build them.

An entry builds a `Fault` from (cluster, targets, parameters, key), without changing anything. Everything that
the fault creates, such as a table or a file, is named after the key. Any process can therefore rebuild the
same object and undo a fault that another process applied. `active.py` applies, records and undoes faults.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from componentbase import wellknown
from hardway.chaos.cluster import Cluster, Layout
from hardway.chaos.faults import certificates, daemons, disks, hosts, links, machine, members
from hardway.chaos.faults.fault import Fault, FaultError, Part
from hardway.chaos.targets import Target, unit_name

Value = str | float
Values = Mapping[str, Value]
Build = Callable[[Cluster, tuple[Target, ...], Values, str], Fault]

UNIT = "unit"  # one daemon: host/unit
ANY = "host or unit"  # targeting a host targets all its units
HOST = "host"
HOSTS = "hosts"  # several hosts at once, such as one side of a partition
CLUSTER = "cluster"  # all hosts at once: the target must be `all`
MEMBER = "member"  # the etcd member of a controller


class CatalogueError(ValueError):
    """Raised for an unknown fault, an unknown parameter or an invalid value."""


@dataclass(frozen=True)
class Parameter:
    """A parameter of a fault.

    It is an enumeration if `choices` is set, a number if its default is a number, and otherwise free text.
    """

    name: str
    default: Value
    help: str
    choices: tuple[str, ...] = ()
    least: float | None = None
    most: float | None = None

    def parse(self, text: object) -> Value:
        """Parse a value from the command line or a YAML file. Raises CatalogueError if it is invalid."""
        if self.choices:
            if str(text) not in self.choices:
                raise CatalogueError(f"{self.name}: {text!r} is not one of {', '.join(self.choices)}")
            return str(text)
        if isinstance(self.default, str):
            return str(text)
        try:
            number = float(str(text))
        except ValueError:
            number = math.nan
        if not math.isfinite(number):
            raise CatalogueError(f"{self.name}: {text!r} is not a number")
        if (self.least is not None and number < self.least) or (self.most is not None and number > self.most):
            raise CatalogueError(f"{self.name}: {text} is not between {self.least:g} and {self.most:g}")
        return number


@dataclass(frozen=True)
class Entry:
    """The definition of one kind of fault in the catalogue.

    `target` is the kind of target, `only` restricts the fault to hosts of one role, and `unit` is the default
    unit. A `lasting` fault stays active until it is undone. Other faults happen once, or keep their units or
    hosts down for the given duration. `needs` is a prerequisite fault, which is injected first unless it is
    already active. With `several`, the fault can target more than one unit at once. `changes` are the parts
    of the target that the fault changes, which determine the faults that it can overlap with.
    """

    name: str
    summary: str
    target: str
    build: Build
    parameters: tuple[Parameter, ...] = ()
    only: str | None = None
    unit: str | None = None
    lasting: bool = True
    needs: str | None = None
    several: bool = False
    changes: tuple[Part, ...] = (Part.PROCESS,)

    def values(self, given: Mapping[str, object]) -> dict[str, Value]:
        """Parse the given parameters and add the defaults. Raises CatalogueError for an unknown parameter."""
        known = {parameter.name: parameter for parameter in self.parameters}
        for name in given:
            if name not in known:
                there = ", ".join(known) or "none"
                raise CatalogueError(f"{self.name}: unknown parameter {name!r} (valid parameters: {there})")
        return {name: known[name].parse(given.get(name, known[name].default)) for name in known}

    @property
    def takes_several(self) -> bool:
        return self.several or self.target in (HOSTS, CLUSTER)

    def groups(self, targets: tuple[Target, ...]) -> list[tuple[Target, ...]]:
        """Group the targets by injection. A fault that takes a single target is injected once per target."""
        return [targets] if self.takes_several else [(target,) for target in targets]

    def check(self, cluster: Layout, targets: tuple[Target, ...]) -> tuple[Target, ...]:
        """Validate a fault's targets, and return them with the default unit filled in.

        Raises CatalogueError if a target does not suit this kind of fault.
        """
        if self.target == CLUSTER:
            if set(targets) != {Target(host.name) for host in cluster.topology.hosts}:
                raise CatalogueError(
                    f"{self.name}: this fault affects the whole cluster, so its target must be `all`"
                )
            return targets
        if not targets or (len(targets) > 1 and not self.takes_several):
            raise CatalogueError(f"{self.name}: this fault takes one target at a time, not {len(targets)}")
        return tuple(self._check_one(cluster, target) for target in targets)

    def _check_one(self, cluster: Layout, target: Target) -> Target:
        role = cluster.topology.host(target.host).role
        if self.only is not None and role != self.only:
            raise CatalogueError(f"{self.name}: {target.host} is a {role}, not a {self.only}")
        unit = unit_name(target.unit) if target.unit else self.unit
        if self.target in (HOST, HOSTS):
            if target.unit is not None:
                raise CatalogueError(f"{self.name}: this fault targets a whole host, not the unit {target}")
            return target
        if unit is None and self.target != ANY:
            units = ", ".join(f"{target.host}/{name}" for name in cluster.units(target.host))
            raise CatalogueError(f"{self.name}: this fault targets a unit; choose one of: {units}")
        if unit is not None and unit not in cluster.units(target.host):
            raise CatalogueError(f"{self.name}: {target.host} does not run {unit}")
        return Target(target.host, unit)


def _choice(name: str, default: str, help_: str, *others: str) -> Parameter:
    return Parameter(name, default, help_, choices=(default, *others))


def _number(name: str, default: float, help_: str, least: float, most: float) -> Parameter:
    return Parameter(name, default, help_, least=least, most=most)


_etcd_entry = partial(Entry, only="controller", unit="etcdlite")

PEERS = Parameter(
    "from", "everyone", "the hosts that become unreachable: `everyone`, or a list such as `workers,follower`"
)

ENTRIES = (
    Entry(
        "kill",
        "kill the target with SIGKILL; with a duration, keep it stopped for that long",
        ANY,
        daemons.killed,
        lasting=False,
        several=True,
    ),
    Entry(
        "pause",
        "freeze the target with SIGSTOP; its connections stay open",
        ANY,
        daemons.paused,
        several=True,
    ),
    Entry(
        "restart",
        "stop the daemon with SIGTERM, and start it again",
        UNIT,
        daemons.restarted,
        lasting=False,
        several=True,
    ),
    Entry(
        "partition",
        "cut hosts off from the network; by default they can still reach each other",
        HOSTS,
        links.partitioned,
        (
            PEERS,
            _choice(
                "direction", "both", "drop only incoming (`in`) or only outgoing (`out`) packets", "in", "out"
            ),
            _choice("sides", "together", "`apart` also cuts the targets off from each other", "apart"),
            _choice(
                "traffic",
                "all",
                "`store-peers` drops only the traffic between etcd members, not client traffic",
                "store-peers",
            ),
        ),
        changes=(Part.PACKET_FILTER,),
    ),
    Entry(
        "delay",
        "add network latency to a host, in both directions",
        HOST,
        links.delayed,
        (
            _number("ms", 100, "the delay in each direction, in milliseconds", 1, 10_000),
            _number("jitter", 0, "the random variation of the delay, in milliseconds", 0, 10_000),
        ),
        changes=(Part.LATENCY,),
    ),
    Entry(
        "loss",
        "drop a random share of a host's packets",
        HOST,
        links.lossy,
        (_number("percent", 10, "the percentage of packets to drop", 0.01, 99.99), PEERS),
        changes=(Part.PACKET_FILTER,),
    ),
    Entry(
        "rate",
        "limit the outgoing bandwidth of a host",
        HOST,
        links.throttled,
        (_number("kbit", 1000, "kilobits per second", 8, 10_000_000),),
        changes=(Part.BANDWIDTH,),
    ),
    Entry(
        "stall",
        "keep a daemon's connection open but block its data; new connections work",
        UNIT,
        links.stalled,
        (
            _choice(
                "connection",
                "watches",
                "the connection to stall: the one for `watches`, for `requests`, or `all`",
                "requests",
                "all",
            ),
            _number("port", wellknown.API_PORT, "the server's port", 1, 65535),
        ),
        changes=(Part.PACKET_FILTER,),
    ),
    _etcd_entry(
        "small-disk",
        "restart an etcd member with its data on a small disk that can be filled",
        MEMBER,
        disks.small,
        (_number("mb", 256, "the size of the disk, in MiB", 16, 4096),),
        changes=(Part.PROCESS, Part.DATA),
    ),
    _etcd_entry(
        "disk-full",
        "fill the disk that holds an etcd member's data directory",
        MEMBER,
        disks.full,
        (_number("leave", 0, "the number of bytes to leave free", 0, 1 << 30),),
        needs="small-disk",
        changes=(Part.FREE_SPACE,),
    ),
    _etcd_entry(
        "watched-disk",
        "restart an etcd member so that its fsync calls can be delayed or failed",
        MEMBER,
        disks.watched,
        changes=(Part.PROCESS, Part.FSYNC_FILTER),
    ),
    _etcd_entry(
        "disk-slow",
        "delay every fsync of an etcd member",
        MEMBER,
        disks.slow,
        (_number("ms", 200, "the delay of each fsync, in milliseconds", 1, 60_000),),
        needs="watched-disk",
        several=True,
        changes=(Part.FSYNC,),
    ),
    _etcd_entry(
        "disk-fail",
        "make every fsync of an etcd member fail with EIO",
        MEMBER,
        disks.failing,
        needs="watched-disk",
        changes=(Part.FSYNC,),
    ),
    Entry(
        "clock",
        "restart a daemon with a shifted wall clock; its monotonic clock stays correct",
        UNIT,
        hosts.clock,
        (_number("seconds", 3600, "how far the clock is ahead, or behind if negative", -3.2e9, 3.2e9),),
    ),
    Entry(
        "certificate",
        "restart a daemon with invalid serving certificates",
        UNIT,
        certificates.invalidated,
        (_choice("flaw", "expired", "`expired`, or signed by `another-ca`", "another-ca"),),
    ),
    _etcd_entry(
        "torn-wal",
        "kill an etcd member and leave a partial record in its log, which it must truncate",
        MEMBER,
        disks.torn_wal,
        lasting=False,
        changes=(Part.PROCESS, Part.FREE_SPACE),
    ),
    _etcd_entry(
        "corrupt-wal",
        "flip a byte in an etcd member's log, so that it must refuse to start until the fault is undone",
        MEMBER,
        disks.corrupt_wal,
        changes=(Part.PROCESS, Part.DATA),
    ),
    _etcd_entry(
        "replace-member",
        "remove an etcd member, delete its data, and add a new member in its place",
        MEMBER,
        members.replaced,
        lasting=False,
        changes=(Part.PROCESS, Part.FREE_SPACE, Part.FSYNC, Part.PACKET_FILTER),
    ),
    Entry(
        "starve",
        "simulate a busy machine: limit all hosts and pods to a share of one CPU core",
        CLUSTER,
        machine.starved,
        (_number("percent", 10, "the CPU limit, as a percentage of one core", 1, 6400),),
        changes=(),
    ),
    Entry(
        "sleep",
        "simulate a suspended machine: freeze every process while the clocks keep running",
        CLUSTER,
        machine.asleep,
        changes=(),
    ),
    Entry(
        "power-off",
        "kill all processes of a host at the same moment",
        HOSTS,
        hosts.powered_off,
        changes=tuple(Part),
    ),
    Entry("power-on", "start hosts that are down", HOSTS, hosts.powered_on, lasting=False, changes=()),
    Entry(
        "balancer", "kill the load balancer with SIGKILL", ANY, daemons.killed, only="balancer", lasting=False
    ),
)

FAULTS: Mapping[str, Entry] = {entry.name: entry for entry in ENTRIES}


def _refuse(cluster: Cluster, targets: tuple[Target, ...], values: Values, key: str) -> Fault:
    raise FaultError("this fault can be used only in a scenario")


# Scenarios that use these faults need `--simulate`. They are implemented in `hardway/simulation/faults.py`.
ONLY_SIMULATED = (
    Entry("lose-requests", "drop many of a host's requests to the API server", HOST, _refuse),
    Entry("lose-responses", "apply a host's API requests, but drop many responses", HOST, _refuse),
    Entry(
        "fail-writes",
        "make random API writes fail without taking effect",
        CLUSTER,
        _refuse,
        (_number("percent", 30, "the percentage of writes that fail", 0.01, 100),),
    ),
    Entry(
        "fail-csi",
        "make random CSI calls fail, or take effect and lose their response",
        CLUSTER,
        _refuse,
        (_number("percent", 30, "the percentage of calls that fail", 0.01, 100),),
    ),
    Entry(
        "compact", "compact etcd's history, so that watches cannot resume", CLUSTER, _refuse, lasting=False
    ),
    Entry(
        "restore",
        "snapshot etcd when the fault starts, and restore it at the end while the API servers are running",
        CLUSTER,
        _refuse,
        (_choice("revision", "bumped", "`bumped` and marked as compacted, or `kept` as it was", "kept"),),
    ),
)
# These faults act on a scenario's workloads through the API. See `running/maintenance/faults.py`.
ONLY_IN_SCENARIOS = (
    Entry(
        "rollout",
        "restart the scenario's workloads, like `kubectl rollout restart`",
        CLUSTER,
        _refuse,
        (Parameter("workload", "all", "the name of one workload, or `all`"),),
        lasting=False,
    ),
    Entry(
        "drain",
        "cordon each target in turn, and evict the scenario's pods from it",
        HOSTS,
        _refuse,
        only="worker",
        lasting=False,
    ),
    Entry(
        "upgrade",
        "upgrade from the `--from` manifests to the `-f` manifests",
        CLUSTER,
        _refuse,
        lasting=False,
    ),
    Entry("rollback", "roll back to the `--from` manifests", CLUSTER, _refuse, lasting=False),
)
RELEASES = ("upgrade", "rollback")  # implemented in `hardway/application/run/upgrades.py`
MAINTENANCE: Mapping[str, Entry] = {entry.name: entry for entry in ONLY_IN_SCENARIOS}
SCHEDULABLE: Mapping[str, Entry] = {
    entry.name: entry for entry in (*ENTRIES, *ONLY_SIMULATED, *ONLY_IN_SCENARIOS)
}


def entry(name: str) -> Entry:
    """Return the catalogue entry for a fault name. Raises CatalogueError if there is no such fault."""
    if name not in FAULTS:
        raise CatalogueError(f"unknown fault {name!r} (valid faults: {', '.join(FAULTS)})")
    return FAULTS[name]


def describe() -> list[dict[str, Any]]:
    """Return the whole catalogue as plain data, for example to build a form."""
    return [
        {
            "name": each.name,
            "summary": each.summary,
            "target": each.target,
            "role": each.only,
            "unit": each.unit,
            "lasting": each.lasting,
            "parameters": [
                {"name": p.name, "default": p.default, "help": p.help, "choices": list(p.choices)}
                for p in each.parameters
            ],
        }
        for each in ENTRIES
    ]
