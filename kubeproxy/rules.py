"""The rule set as a value: chains of rules, verdict maps and address sets, independent of the back end.

It has the parts of nftables and iptables that a service proxy needs. One definition can be rendered for the
kernel (`kubeproxy.nftables`, `kubeproxy.iptables`) and interpreted for a test or a trace (`kubeproxy.trace`).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

# -- matches -------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class SourceIn:
    """The source address is (not) in one of these networks or addresses."""

    networks: tuple[str, ...]
    negate: bool = False


@dataclass(frozen=True, slots=True)
class DestinationIn:
    networks: tuple[str, ...]
    negate: bool = False


@dataclass(frozen=True, slots=True)
class SourceInSet:
    """The source address is in a named set."""

    set: str


@dataclass(frozen=True, slots=True)
class DestinationInSet:
    set: str


@dataclass(frozen=True, slots=True)
class SourceIsHost:
    """The source is one of this host's own addresses."""


@dataclass(frozen=True, slots=True)
class DestinationIsHost:
    """The destination is one of this host's own addresses."""


@dataclass(frozen=True, slots=True)
class NewConnection:
    """The packet opens a connection."""


@dataclass(frozen=True, slots=True)
class OpenConnection:
    """The packet belongs to an accepted connection, or to one related to it."""


@dataclass(frozen=True, slots=True)
class InvalidState:
    """Connection tracking cannot place the packet, as when it is outside the TCP window."""


@dataclass(frozen=True, slots=True)
class PortsIn:
    """The packet's protocol, and a destination port from `first` to `last`, both included."""

    protocol: str
    first: int
    last: int


@dataclass(frozen=True, slots=True)
class DestinationPortInSet:
    """Destination address and port, with this protocol, are in a named set of `address . port`."""

    set: str
    protocol: str


@dataclass(frozen=True, slots=True)
class Marked:
    """The packet does (not) carry the masquerade mark."""

    negate: bool = False


@dataclass(frozen=True, slots=True)
class Protocol:
    name: str


@dataclass(frozen=True, slots=True)
class DestinationPort:
    """The packet's protocol and destination port."""

    protocol: str
    port: int


@dataclass(frozen=True, slots=True)
class Hairpin:
    """A service sent the packet back to its sender; the address is in a named set.

    With `translated`, a rule must have done so. Connection tracking has no such note of IPVS.
    """

    set: str
    translated: bool = True


@dataclass(frozen=True, slots=True)
class OneIn:
    """True once in `count` times, at random."""

    count: int


@dataclass(frozen=True, slots=True)
class SeenWithin:
    """`Remember` put the source address into a set at most `seconds` ago."""

    set: str
    seconds: int


@dataclass(frozen=True, slots=True)
class OnBridge:
    """The packet has come in by a port of this bridge. A table for IP sees it only `by_br_netfilter`."""

    name: str
    by_br_netfilter: bool


@dataclass(frozen=True, slots=True)
class NeighbourDiscovery:
    """The packet asks for the MAC address of an IPv6 address, or tells it."""


Match = (
    SourceIn
    | DestinationIn
    | SourceInSet
    | DestinationInSet
    | SourceIsHost
    | DestinationIsHost
    | NewConnection
    | OpenConnection
    | InvalidState
    | PortsIn
    | DestinationPortInSet
    | Marked
    | Protocol
    | DestinationPort
    | Hairpin
    | OneIn
    | SeenWithin
    | OnBridge
    | NeighbourDiscovery
)

# -- actions -------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Jump:
    """Go through another chain and come back."""

    chain: str


@dataclass(frozen=True, slots=True)
class Goto:
    """Continue in another chain and do not come back."""

    chain: str


@dataclass(frozen=True, slots=True)
class Drop:
    pass


@dataclass(frozen=True, slots=True)
class Accept:
    """Accept the packet and skip the later rules of this hook."""


@dataclass(frozen=True, slots=True)
class Reject:
    """Refuse with an ICMP error."""


@dataclass(frozen=True, slots=True)
class Return:
    pass


@dataclass(frozen=True, slots=True)
class SetMark:
    """Mark the packet, so that it is masqueraded when it leaves."""


@dataclass(frozen=True, slots=True)
class ClearMark:
    pass


@dataclass(frozen=True, slots=True)
class Masquerade:
    """Replace the source address with that of the outgoing interface."""


@dataclass(frozen=True, slots=True)
class Dnat:
    ip: str
    port: int


@dataclass(frozen=True, slots=True)
class KeepDestination:
    """Translate the destination to itself, so that no later rule of any table translates it."""


class Target(NamedTuple):
    """The destination of a connection."""

    ip: str
    port: int


@dataclass(frozen=True, slots=True)
class DnatSpread:
    """Send the connection to one of these targets, all equally likely."""

    targets: tuple[Target, ...]


@dataclass(frozen=True, slots=True)
class DnatSlot:
    """Send the connection to an entry of the rule set's `slots`.

    The entry is found by the packet's destination and a random number below `count`. It works for
    packets of this protocol.
    """

    protocol: str
    count: int


@dataclass(frozen=True, slots=True)
class Lookup:
    """Look the packet up in a verdict map and execute the verdict; continue if there is none."""

    map: str


@dataclass(frozen=True, slots=True)
class Balance:
    """Go to one of these chains at random, all equally likely."""

    chains: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Remember:
    """Add the source address to a set, until the set's timeout."""

    set: str


Verdict = Goto | Jump | Drop
Action = (
    Jump
    | Goto
    | Drop
    | Accept
    | Reject
    | Return
    | SetMark
    | ClearMark
    | Masquerade
    | Dnat
    | KeepDestination
    | DnatSpread
    | DnatSlot
    | Lookup
    | Balance
    | Remember
)


@dataclass(frozen=True, slots=True)
class Rule:
    """If every match holds, execute the action. The comment is for readers."""

    matches: tuple[Match, ...]
    action: Action
    comment: str = ""


@dataclass(frozen=True, slots=True)
class Hook:
    """The position of a base chain in the kernel's packet path. `kind` is nat or filter."""

    kind: str
    point: str
    priority: int


@dataclass(frozen=True, slots=True)
class Chain:
    rules: tuple[Rule, ...]
    hook: Hook | None = None


class ServiceKey(NamedTuple):
    """A key of a verdict map: destination address, protocol and port."""

    ip: str
    protocol: str
    port: int


class PortKey(NamedTuple):
    """A key of a verdict map: protocol and port."""

    protocol: str
    port: int


class AddressKey(NamedTuple):
    """A key of a verdict map: only an address."""

    ip: str


Key = ServiceKey | PortKey | AddressKey


class SlotKey(NamedTuple):
    """One of the endpoints behind an address; `slot` counts from 0."""

    ip: str
    protocol: str
    port: int
    slot: int


@dataclass(frozen=True, slots=True)
class AddressSet:
    """Fixed addresses, or, with a timeout in seconds, addresses learnt from packets by `Remember`.

    In a `twin` set an address means packets from it to itself. In a `ports` set the members have the form
    `address . port`.
    """

    addresses: frozenset[str] = frozenset()
    timeout: int = 0
    twin: bool = False
    ports: bool = False


@dataclass(frozen=True, slots=True)
class RuleSet:
    """The complete program of the proxy. Equal values have the same effect."""

    chains: Mapping[str, Chain] = field(default_factory=dict)
    maps: Mapping[str, Mapping[Key, Verdict]] = field(default_factory=dict)
    sets: Mapping[str, AddressSet] = field(default_factory=dict)
    slots: Mapping[SlotKey, Target] = field(default_factory=dict)
