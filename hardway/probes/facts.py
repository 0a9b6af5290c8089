"""What an inspection has seen on a host, and the findings that follow from it. Pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from deploy.bringup.checkresult import CheckResult


class Attempt(NamedTuple):
    """A TCP connection without data, from the pod or host that has the address `source`.

    With a `name` it is a DNS query. Without an `address`, that goes to the server in the pod's resolv.conf.
    """

    source: str
    address: str
    port: int
    name: str = ""


class Process(NamedTuple):
    """A process in the host's own network, with the TCP ports on which it listens."""

    pid: int
    session: int
    name: str
    is_stopped: bool = False
    ports: Sequence[int] = ()


class PodNetwork(NamedTuple):
    """The inside of a pod's network namespace."""

    listeners: Sequence[tuple[str, int]] = ()
    nameserver: str = ""
    has_default_route: bool = True


@dataclass(frozen=True)
class HostFacts:
    """One host. Links and routes are as `ip -json` prints them. Rules are None if they cannot be read."""

    host: str
    links: Sequence[Mapping[str, Any]] = ()
    routes: Sequence[Mapping[str, Any]] = ()
    sysctls: Mapping[str, str] = field(default_factory=dict)
    nftables: str | None = None
    iptables: str | None = None
    ipvs: str = ""
    cni_file: str = ""
    cni_text: str = ""
    processes: Sequence[Process] = ()
    pods: Mapping[str, PodNetwork] = field(default_factory=dict)
    outcomes: Mapping[Attempt, str] = field(default_factory=dict)

    def has_address(self, address: str) -> bool:
        return any(each.get("local") == address for link in self.links for each in link["addr_info"])


class Topic(enum.Enum):
    """What a finding is about. An earlier topic can cause a later one, so they are shown in this order."""

    HOST = "host"
    DAEMON = "units"
    SETTING = "setting"
    POD_RANGE = "pod range"
    ROUTE = "route"
    SERVICE_RULES = "Service rules"
    POLICY_RULES = "policy rules"
    LISTENER = "listener"
    CONNECTION = "connection"
    DNS = "DNS"


@dataclass(frozen=True)
class Finding:
    """A problem of a host. `unit` is the daemon concerned. One that is not `fatal` may be meant."""

    topic: Topic
    host: str
    text: str
    cure: str = ""
    unit: str = ""
    fatal: bool = True

    def __str__(self) -> str:
        return f"{self.host}: {self.text}" if self.host else self.text

    @property
    def rank(self) -> tuple[bool, int]:
        """The key that sorts causes before their effects."""
        return not self.fatal, list(Topic).index(self.topic)

    def as_result(self) -> CheckResult:
        return CheckResult(self.topic.value, False, str(self), self.cure, self.fatal)
