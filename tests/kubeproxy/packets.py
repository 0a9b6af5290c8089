"""Traces packets through compiled rules."""

from __future__ import annotations

from typing import Any

import pytest

from kubeproxy import compiler, iptables_compiler
from kubeproxy.backends import DUAL_STACK_MODES
from kubeproxy.compiler import Settings
from kubeproxy.family import IPV4, IPV6, IPFamily
from kubeproxy.ipvs import compiler as ipvs
from kubeproxy.rules import RuleSet
from kubeproxy.trace import Outcome, Packet, Tracer
from tests.kubeproxy.objects import endpoint, service
from tests.support.families import translated

NODE = "node-a"
HOST = frozenset({"10.240.0.20", "10.200.0.1"})
SETTINGS = Settings(cluster_cidrs=("10.200.0.0/16",))
POD, OUTSIDE, HOST_IP = "10.200.0.9", "192.0.2.7", "10.240.0.20"
A, B = endpoint("10.200.0.5", "node-a"), endpoint("10.200.1.6", "node-b")
MODES: dict[str, Any] = {"nftables": compiler, "iptables": iptables_compiler, "ipvs": ipvs}
DUAL_STACK_HOST = HOST | translated(IPV6, HOST)
modes_and_families = pytest.mark.parametrize(
    ("mode", "family"),
    [*((mode, IPV4) for mode in MODES), *((mode, IPV6) for mode in DUAL_STACK_MODES)],
    ids=lambda value: getattr(value, "name", None),
)


def settings_of(family: IPFamily) -> Settings:
    return Settings(translated(family, SETTINGS.cluster_cidrs), family=family)


def send(
    rules: RuleSet, source: str, destination: str, port: int, *, pick: int = 0, protocol: str = "tcp"
) -> Outcome:
    packet = Packet(source, destination, port, protocol, from_host=source in DUAL_STACK_HOST)
    return Tracer(rules, DUAL_STACK_HOST, lambda n: pick % n).send(packet)


def fate(outcome: Outcome) -> str:
    """The destination, as in `10.200.0.5:8080`, with ` masq` if the source is replaced; or another verdict
    (`drop`).
    """
    if outcome.verdict != "accept":
        return outcome.verdict
    ip, port = outcome.destination
    return f"{ip}:{port}" + (" masq" if outcome.masqueraded else "")


def node_port(**spec: Any) -> Any:
    return service(type="NodePort", ports=[{"name": "http", "port": 80, "nodePort": 30080}], **spec)
