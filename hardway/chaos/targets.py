"""Resolves the target of a fault, `<who>` or `<who>/<unit>`, at the moment when the fault starts.

`<who>` is a host name or one of SELECTORS. Random choices use the scenario's seed, so a replay chooses the
same hosts if the cluster elects the same leaders.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from random import Random

from deploy.machines.plan import OWN as MACHINE_UNITS
from deploy.plan.units import TRACE_COLLECTOR
from deploy.systemd import OUR_NAMES
from deploy.topology.fields import UNITS

ROLES = {"controllers": "controller", "workers": "worker", "balancer": "balancer"}
CHOICE_TIMEOUT = 20.0  # seconds for which a step waits for a leader
ANY_ROLE_SELECTORS = ("any-host", "next-host", "all")


class TargetError(ValueError):
    """Raised when a target does not exist, or when no host currently has the requested role."""


@dataclass(frozen=True)
class View:
    """The cluster's current hosts and leaders.

    `holders` maps each daemon that uses leader election to the host of its active instance.
    """

    controllers: tuple[str, ...]
    workers: tuple[str, ...]
    balancers: tuple[str, ...] = ()
    leader: str | None = None
    holders: Mapping[str, str] = field(default_factory=dict)

    @property
    def hosts(self) -> tuple[str, ...]:
        return (*self.controllers, *self.workers, *self.balancers)

    def role_of(self, host: str) -> str:
        if host in self.controllers:
            return "controller"
        return "worker" if host in self.workers else "balancer"

    def named(self, words: str) -> list[str]:
        """Expand a comma-separated list of host names, plural roles or `everyone` into host names."""
        names: list[str] = []
        for word in (part.strip() for part in words.split(",")):
            if word == "everyone" or word in ROLES:
                names += [
                    host for host in self.hosts if word == "everyone" or self.role_of(host) == ROLES[word]
                ]
            else:
                names.append(word)
        return list(dict.fromkeys(names))

    def with_roles(self, roles: Collection[str]) -> View:
        """Return a copy of this view that has only the hosts with the given roles."""
        return replace(
            self,
            controllers=self.controllers if "controller" in roles else (),
            workers=self.workers if "worker" in roles else (),
            balancers=self.balancers if "balancer" in roles else (),
        )


@dataclass(frozen=True, order=True)
class Target:
    """The target of a fault: a whole host, or one unit on a host."""

    host: str
    unit: str | None = None

    def __str__(self) -> str:
        return self.host if self.unit is None else f"{self.host}/{self.unit}"


@dataclass(frozen=True)
class Choice:
    """The state from which target selectors choose hosts.

    `struck` holds the hosts that this step has already chosen, and `faulty` the targets of active faults.
    When the other side of a partition is being chosen, `own_side` holds the fault's own targets.
    """

    view: View
    random: Random
    struck: Sequence[str] = ()
    faulty: Collection[str] = ()
    own_side: Collection[str] = ()

    def leader(self) -> str:
        if self.view.leader is None:
            raise TargetError("leader: etcd has no leader at the moment")
        return self.view.leader

    def followers(self) -> list[str]:
        """Return the etcd followers that have no active fault, or all followers if each of them has one."""
        others = [host for host in self.view.controllers if host not in (self.leader(), *self.own_side)]
        healthy = [host for host in others if {host, f"{host}/etcdlite"}.isdisjoint(self.faulty)]
        return healthy or others

    def holder(self, unit: str) -> str:
        if unit not in self.view.holders:
            raise TargetError(f"{unit}-holder: no instance holds the leader election lease at the moment")
        return self.view.holders[unit]

    def one(self, hosts: Sequence[str]) -> str:
        candidates = [host for host in hosts if host not in self.own_side]
        if not candidates:
            raise TargetError("there is no such host in this topology")
        return self.random.choice(candidates)

    def next(self, hosts: Sequence[str]) -> str:
        """Return the next host that has not been chosen yet: the leader first, then in topology order."""
        if not hosts:
            raise TargetError("there is no such host in this topology")
        left = [host for host in hosts if host not in self.struck] or list(hosts)
        return self.view.leader if self.view.leader in left else left[0]

    def minority(self) -> list[str]:
        """Return a random set of as many etcd members as can fail without losing the quorum."""
        spare = (len(self.view.controllers) - 1) // 2
        return sorted(self.random.sample(list(self.view.controllers), spare))

    def majority(self) -> list[str]:
        """Return a random majority of the etcd members that includes the leader.

        The remaining members cannot form a quorum.
        """
        quorum = len(self.view.controllers) // 2 + 1
        others = [host for host in self.view.controllers if host != self.view.leader]
        chosen = [self.view.leader] if self.view.leader else []
        return sorted([*chosen, *self.random.sample(others, quorum - len(chosen))])


SELECTORS: Mapping[str, tuple[str, Callable[[Choice], str | Sequence[str]]]] = {
    "leader": ("the etcd leader", lambda c: c.leader()),
    "follower": ("an etcd follower, if possible one without a fault", lambda c: c.one(c.followers())),
    "any-controller": ("one controller", lambda c: c.one(c.view.controllers)),
    "any-worker": ("one worker", lambda c: c.one(c.view.workers)),
    "any-host": ("one host, the balancer included", lambda c: c.one(c.view.hosts)),
    "next-controller": (
        "each controller in turn, the leader first",
        lambda c: c.next(c.view.controllers),
    ),
    "next-worker": ("each worker in turn", lambda c: c.next(c.view.workers)),
    "next-host": ("each host in turn", lambda c: c.next(c.view.hosts)),
    "scheduler-holder": ("the host of the active scheduler", lambda c: c.holder("scheduler")),
    "controllers-holder": ("the host of the active controller-manager", lambda c: c.holder("controllers")),
    "controllers": ("all controllers", lambda c: c.view.controllers),
    "workers": ("all workers", lambda c: c.view.workers),
    "balancer": ("the load balancer", lambda c: c.view.balancers),
    "minority": ("as many etcd members as can fail without losing the quorum", lambda c: c.minority()),
    "majority": ("enough etcd members that the rest have no quorum", lambda c: c.majority()),
    "all": ("every host", lambda c: c.view.hosts),
}


def unit_name(name: str) -> str:
    """Translate an upstream daemon name, such as `etcd`, to Hardway's unit name.

    Other names are returned unchanged.
    """
    return OUR_NAMES.get(name, name)


def split(spec: str) -> tuple[str, str | None]:
    """Split `who/unit` into (who, unit). Raises TargetError for an empty part or an unknown unit."""
    who, slash, unit = spec.partition("/")
    if not who or (slash and not unit):
        raise TargetError(f"{spec!r} is not <host> or <host>/<unit>")
    unit = unit_name(unit)
    known = sorted({name for names in UNITS.values() for name in names} | {TRACE_COLLECTOR, *MACHINE_UNITS})
    if unit and unit not in known:
        raise TargetError(f"unknown unit {unit!r} (valid units: {', '.join(known)})")
    return who, unit or None


def check(spec: str, hosts: Sequence[str] | None = None) -> None:
    """Raise TargetError unless `spec` names a selector or one of `hosts`.

    If `hosts` is None, any host name is accepted.
    """
    who, _ = split(spec)
    if who not in SELECTORS and hosts is not None and who not in hosts:
        raise TargetError(f"{who!r} is neither a host ({', '.join(hosts)}) nor one of {', '.join(SELECTORS)}")


def resolve(spec: str, choice: Choice, role: str | None = None) -> tuple[Target, ...]:
    """Resolve a target specification to the hosts and units that it currently selects.

    Selectors such as `any-host` choose only hosts that run the unit and have the `role` that the fault needs.
    Raises TargetError if the specification is invalid or selects nothing.
    """
    who, unit = split(spec)
    check(spec, choice.view.hosts)
    roles = [role] if role else [name for name, units in UNITS.items() if unit in units]
    if who in ANY_ROLE_SELECTORS and roles:
        choice = replace(choice, view=choice.view.with_roles(roles))
    chosen = SELECTORS[who][1](choice) if who in SELECTORS else who
    names = [chosen] if isinstance(chosen, str) else list(chosen)
    return tuple(Target(name, unit) for name in names)


def resolve_peers(values: Mapping[str, object], side: Iterable[Target], choice: Choice) -> dict[str, str]:
    """Resolve selectors such as `follower` in a fault's `from` parameter to host names.

    Returns a dict with only that parameter, or an empty dict if the fault has no `from`. Raises TargetError
    if a selector cannot be resolved.
    """
    if "from" not in values:
        return {}
    choice = replace(choice, own_side={target.host for target in side})
    words = []
    for word in (part.strip() for part in str(values["from"]).split(",")):
        if word in ROLES or word in choice.view.hosts or word not in SELECTORS:
            words.append(word)
        elif word.startswith("next-"):
            raise TargetError(f"from: {word} can be used only as a target")
        else:
            words += [peer.host for peer in resolve(word, choice)]
    return {"from": ",".join(words)}


def needs_leaders(specs: Sequence[str], values: Mapping[str, object] | None = None) -> bool:
    """Return True if any target, or the `from` parameter in `values`, depends on the current leaders."""
    asking = ("leader", "follower", "next-", "-holder", "majority")
    selectors = [split(spec)[0] for spec in specs]
    if values:
        selectors.append(str(values.get("from", "")))
    return any(word in selector for selector in selectors for word in asking)
