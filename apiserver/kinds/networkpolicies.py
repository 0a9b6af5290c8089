"""NetworkPolicies: the allowed traffic of pods."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from apimachinery import field, selectors
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import column, spec_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import ipchecks

DIRECTIONS = (("ingress", "from"), ("egress", "to"))
PROTOCOLS = ("TCP", "UDP", "SCTP")
TYPES = ("Ingress", "Egress")


def _default(policy: Object) -> None:
    spec = common.spec_for(policy)
    spec.setdefault("podSelector", {})
    for direction, _ in DIRECTIONS:
        for rule in spec.get(direction) or ():
            for port in rule.get("ports") or ():
                port.setdefault("protocol", "TCP")
    if not spec.get("policyTypes"):
        spec["policyTypes"] = ["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]


def _validate(policy: Object) -> Iterator[Cause]:
    yield from _spec(spec_of(policy), ())


def _revalidate(new: Object, old: Object) -> Iterator[Cause]:
    """CIDR ranges that are already stored are accepted unchanged."""
    known: set[Any] = set()
    for direction, peers in DIRECTIONS:
        for rule in spec_of(old).get(direction) or ():
            for peer in rule.get(peers) or ():
                block = peer.get("ipBlock") or {}
                known |= {block.get("cidr"), *(block.get("except") or ())}
    yield from _spec(spec_of(new), known)


def _warnings(policy: Object, _old: Object | None) -> Iterator[str]:
    for direction, side in (("ingress", "from"), ("egress", "to")):
        for at, rule in enumerate(spec_of(policy).get(direction) or ()):
            for index, peer in enumerate(rule.get(side) or ()):
                block, path = peer.get("ipBlock") or {}, f"spec.{direction}[{at}].{side}[{index}].ipBlock"
                yield from ipchecks.cidr_warnings(f"{path}.cidr", block.get("cidr", ""))
                for position, cidr in enumerate(block.get("except") or ()):
                    yield from ipchecks.cidr_warnings(f"{path}.except[{position}]", cidr)


def _spec(spec: Mapping[str, Any], known: Collection[str]) -> Iterator[Cause]:
    yield from selectors.validate_label_selector(spec.get("podSelector") or {}, "spec.podSelector")
    for direction, peers in DIRECTIONS:
        for at, rule in enumerate(spec.get(direction) or ()):
            path = f"spec.{direction}[{at}]"
            for index, port in enumerate(rule.get("ports") or ()):
                yield from _port(port, f"{path}.ports[{index}]")
            for index, peer in enumerate(rule.get(peers) or ()):
                yield from _peer(peer, f"{path}.{peers}[{index}]", known)
    types = spec.get("policyTypes") or []
    if len(types) > len(TYPES):
        yield field.invalid("spec.policyTypes", types, "may not specify more than two policyTypes")
        return
    for at, kind in enumerate(types):
        yield from checks.supported(f"spec.policyTypes[{at}]", kind, TYPES)


def _port(port: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from checks.supported(f"{path}.protocol", port.get("protocol"), PROTOCOLS)
    number, end = port.get("port"), port.get("endPort")
    if number is not None:
        yield from checks.port_or_name(f"{path}.port", number)
    if end is None:
        return
    if number is None:
        yield field.invalid(f"{path}.endPort", end, "may not be specified when `port` is not specified")
    elif isinstance(number, str):
        yield field.invalid(f"{path}.endPort", end, "may not be specified when `port` is non-numeric")
    else:
        if end < number:
            yield field.invalid(f"{path}.endPort", end, "must be greater than or equal to `port`")
        yield from common.port_number(f"{path}.endPort", end)


def _peer(peer: Mapping[str, Any], path: str, known: Collection[str]) -> Iterator[Cause]:
    chosen = [name for name in ("podSelector", "namespaceSelector") if peer.get(name) is not None]
    for name in chosen:
        yield from selectors.validate_label_selector(peer[name], f"{path}.{name}")
    block = peer.get("ipBlock")
    if block is not None:
        yield from _block(block, f"{path}.ipBlock", known)
        if chosen:
            yield field.forbidden(path, "may not specify both ipBlock and another peer")
    elif not chosen:
        yield field.required(path, "must specify a peer")


def _block(block: Mapping[str, Any], path: str, known: Collection[str]) -> Iterator[Cause]:
    cidr = block.get("cidr") or ""
    if not cidr:
        yield field.required(f"{path}.cidr")
        return
    yield from ipchecks.cidr(f"{path}.cidr", cidr, known)
    outer = ipchecks.parse_cidr(cidr)
    if outer is None:
        return
    for at, text in enumerate(block.get("except") or ()):
        here = f"{path}.except[{at}]"
        yield from ipchecks.cidr(here, text, known)
        inner = ipchecks.parse_cidr(text)
        if inner is not None and not _strictly_inside(inner[1], outer[1]):
            yield field.invalid(here, text, "must be a strict subset of `cidr`")


def _strictly_inside(inner: ipchecks.Network, outer: ipchecks.Network) -> bool:
    return inner.network_address in outer and inner.prefixlen > outer.prefixlen


NETWORK_POLICY = Kind(
    group="networking.k8s.io",
    version="v1",
    kind="NetworkPolicy",
    resource="networkpolicies",
    namespaced=True,
    short_names=("netpol",),
    columns=(
        common.NAME,
        column("Pod-Selector", lambda policy: common.selector_text(spec_of(policy).get("podSelector") or {})),
        common.AGE,
    ),
    strategy=Strategy(
        default=_default,
        validate=_validate,
        revalidate=_revalidate,
        warnings=_warnings,
    ),
)

KINDS = (NETWORK_POLICY,)
