"""Renders the rule set for nftables. Pure.

Every change is one `nft -f -` transaction: the kernel applies all of it or nothing, and no packet sees a
state in between. Only our own table is changed. Its sets that remember clients for session affinity survive
even when everything is programmed again. `nft.py` runs the transactions.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

import orjson

from apimachinery.ipfamilies import host_port
from kubeproxy import rules as r
from kubeproxy.family import IPV4, IPFamily, of_table
from kubeproxy.rules import AddressKey, AddressSet, Chain, Key, Rule, RuleSet, ServiceKey, SlotKey, Target

TABLE = "ip kube-proxy"
MARK = "0x4000"
"""The masquerade mark kube-proxy uses by default (masqueradeBit 14)."""
SLOTS = "service-endpoints"

# One map per protocol, because nft rejects a key for any transport header in a rule for one protocol.
SLOT_MAPS = {protocol: f"{SLOTS}-{protocol}" for protocol in ("tcp", "udp", "sctp")}

# The type of each verdict map's keys, and the part of a packet that is looked up. `{ip}` is the header.
_BY_SERVICE = "{address} . inet_proto . inet_service", "{ip} daddr . meta l4proto . th dport"
_BY_PORT = "inet_proto . inet_service", "meta l4proto . th dport"
_MAP_KEYS = {
    "service-nodeports": _BY_PORT,
    "no-endpoint-nodeports": _BY_PORT,
    "from-pods": ("{address}", "{ip} saddr"),
    "to-pods": ("{address}", "{ip} daddr"),
}


def table_of(family: IPFamily, table: str = TABLE) -> str:
    """The table of that name in this family."""
    return f"{family.nft} {table.partition(' ')[2]}"


@dataclass(frozen=True, slots=True)
class Inventory:
    """The content of our table by name: chains, maps, and sets with their timeout in seconds (0: none)."""

    chains: frozenset[str] = frozenset()
    maps: frozenset[str] = frozenset()
    sets: Mapping[str, int] = field(default_factory=dict)


def inventory(listing: bytes) -> Inventory:
    """Parse `nft --json list table`. Raises ValueError for any other input."""
    found: dict[str, dict[str, int]] = {"chain": {}, "map": {}, "set": {}}
    for entry in orjson.loads(listing)["nftables"]:
        for kind, fields in entry.items():
            if kind in found:
                found[kind][str(fields["name"])] = int(fields.get("timeout", 0))
    return Inventory(frozenset(found["chain"]), frozenset(found["map"]), found["set"])


def full(ruleset: RuleSet, present: Inventory | None = None, *, table: str = TABLE) -> str:
    """A transaction that replaces the whole content of the table with `ruleset`.

    Sets learnt from packets stay if they are in `present` and in `ruleset`.
    """
    lines = [f"add table {table}"]
    kept: set[str] = set()
    if present is None:
        # The first `add` is needed because `delete` fails without a table.
        lines += [f"delete table {table}", f"add table {table}"]
    else:
        kept = {
            name for name, timeout in present.sets.items() if timeout and _timeout(ruleset, name) == timeout
        }
        lines += _clear(table, present, kept, ruleset)
    fresh = {name: members for name, members in ruleset.sets.items() if name not in kept}
    lines += _declare(table, ruleset.chains, fresh, ruleset.maps)
    family = of_table(table)
    for protocol, name in SLOT_MAPS.items() if table == table_of(family) else ():
        destination = f"{family.nft} daddr . {protocol} dport"
        key = f"{destination} . numgen random mod 2 : {destination}"
        lines.append(f"add map {table} {name} {{ typeof {key}; }}")
    for name, chain in ruleset.chains.items():
        lines += _fill_chain(table, name, chain)
    for name, elements in ruleset.maps.items():
        lines += _elements(table, "add", name, [_pair(key, verdict) for key, verdict in elements.items()])
    lines += _slot_changes(table, {}, ruleset.slots)[1]
    for name, members in fresh.items():
        lines += _elements(table, "add", name, _listed(members, members.addresses))
    return "\n".join(lines) + "\n"


def _timeout(ruleset: RuleSet, name: str) -> int:
    return ruleset.sets[name].timeout if name in ruleset.sets else 0


def _clear(table: str, present: Inventory, kept: set[str], ruleset: RuleSet) -> list[str]:
    """Empty the table, except for the sets in `kept`.

    References are removed before the objects they refer to. Chains are emptied and stay until `sweep`. Those
    at a hook are deleted at once: nothing refers to them, and the hook may have changed.
    """
    hooked = [name for name, chain in ruleset.chains.items() if chain.hook and name in present.chains]
    return [
        f"flush table {table}",
        *(f"flush map {table} {name}" for name in sorted(present.maps)),
        *(f"delete chain {table} {name}" for name in sorted(hooked)),
        *(f"delete map {table} {name}" for name in sorted(present.maps)),
        *(f"delete set {table} {name}" for name in sorted(present.sets) if name not in kept),
    ]


def update(old: RuleSet, new: RuleSet, *, table: str = TABLE) -> str:
    """A transaction that turns `old` into `new`; "" when they are equal.

    New names are declared first. Old sets are deleted last, when nothing refers to them any more. Old chains
    are only emptied, and a later `sweep` deletes them.
    """
    added = {name: chain for name, chain in new.chains.items() if name not in old.chains}
    removed = [name for name in old.chains if name not in new.chains]
    changed = {name: chain for name, chain in new.chains.items() if old.chains.get(name) != chain}
    new_sets = {name: each for name, each in new.sets.items() if name not in old.sets}
    gone_sets = [name for name in old.sets if name not in new.sets]
    lines = _declare(table, added, new_sets, {})
    for name, elements in new.maps.items():
        before = old.maps.get(name, {})
        stale = [key for key, verdict in before.items() if elements.get(key) != verdict]
        lines += _elements(table, "delete", name, [_key(key) for key in stale])
    stale_slots, fresh_slots = _slot_changes(table, old.slots, new.slots)
    lines += stale_slots
    lines += [f"flush chain {table} {name}" for name in (*changed, *removed) if name not in added]
    for name, chain in changed.items():
        lines += _fill_chain(table, name, chain)
    for name, elements in new.maps.items():
        before = old.maps.get(name, {})
        fresh = [_pair(key, verdict) for key, verdict in elements.items() if before.get(key) != verdict]
        lines += _elements(table, "add", name, fresh)
    lines += fresh_slots
    for name, members in new.sets.items():
        lines += _members(table, name, old.sets.get(name, AddressSet()), members)
    lines += [f"delete set {table} {name}" for name in gone_sets]
    return "\n".join(lines) + "\n" if lines else ""


def sweep(chains: Iterable[str], *, table: str = TABLE) -> str:
    """A transaction that deletes chains emptied by an earlier one; "" for none.

    Kernels before 6.2 need a moment after a transaction to see that a map element no longer refers to a
    chain. They refuse to delete the chain in the same transaction.
    """
    return "".join(f"delete chain {table} {name}\n" for name in sorted(chains))


def _members(table: str, name: str, before: AddressSet, after: AddressSet) -> list[str]:
    lines = _elements(table, "delete", name, _listed(after, before.addresses - after.addresses))
    return lines + _elements(table, "add", name, _listed(after, after.addresses - before.addresses))


def _listed(members: AddressSet, addresses: frozenset[str]) -> list[str]:
    return [f"{each} . {each}" if members.twin else each for each in sorted(addresses)]


def _declare(
    table: str,
    chains: Mapping[str, Chain],
    sets: Mapping[str, AddressSet],
    maps: Mapping[str, Mapping[Key, r.Verdict]],
) -> list[str]:
    lines: list[str] = []
    address = f"ipv{of_table(table).version}_addr"
    for name, members in sets.items():
        learnt = f" size 65535; flags dynamic,timeout; timeout {members.timeout}s;" if members.timeout else ""
        kind = address
        if members.twin or members.ports:
            kind += f" . {address}" if members.twin else " . inet_service"
        lines.append(f"add set {table} {name} {{ type {kind};{learnt} }}")
    for name, chain in chains.items():
        hook = chain.hook
        spec = (
            f" {{ type {hook.kind} hook {hook.point} priority {hook.priority}; policy accept; }}"
            if hook
            else ""
        )
        lines.append(f"add chain {table} {name}{spec}")
    for name in maps:
        kind = _MAP_KEYS.get(name, _BY_SERVICE)[0].format(address=address)
        lines.append(f"add map {table} {name} {{ type {kind} : verdict; }}")
    return lines


def _fill_chain(table: str, name: str, chain: Chain) -> list[str]:
    family = of_table(table)
    return [f"add rule {table} {name} {render_rule(rule, family)}" for rule in chain.rules]


def _elements(table: str, verb: str, name: str, items: Iterable[str]) -> list[str]:
    listed = ", ".join(items)
    return [f"{verb} element {table} {name} {{ {listed} }}"] if listed else []


def _key(key: Key) -> str:
    if isinstance(key, AddressKey):
        return key.ip
    if isinstance(key, ServiceKey):
        return f"{key.ip} . {key.protocol} . {key.port}"
    return f"{key.protocol} . {key.port}"


def _pair(key: Key, verdict: r.Verdict) -> str:
    return f"{_key(key)} : {render_action(verdict)}"


def _slot_changes(
    table: str, old: Mapping[SlotKey, Target], new: Mapping[SlotKey, Target]
) -> tuple[list[str], list[str]]:
    """The commands that remove entries from the endpoint maps, and those that add entries."""
    stale: dict[str, list[str]] = {protocol: [] for protocol in SLOT_MAPS}
    fresh: dict[str, list[str]] = {protocol: [] for protocol in SLOT_MAPS}
    for key, target in old.items():
        if new.get(key) != target:
            stale[key.protocol].append(_slot(key))
    for key, target in new.items():
        if old.get(key) != target:
            fresh[key.protocol].append(f"{_slot(key)} : {target.ip} . {target.port}")
    deletions: list[str] = []
    additions: list[str] = []
    for protocol, name in SLOT_MAPS.items():
        deletions += _elements(table, "delete", name, stale[protocol])
        additions += _elements(table, "add", name, fresh[protocol])
    return deletions, additions


def _slot(key: SlotKey) -> str:
    return f"{key.ip} . {key.port} . {key.slot}"


def render_rule(rule: Rule, family: IPFamily = IPV4) -> str:
    matches = [render_match(match, family.nft) for match in rule.matches]
    return " ".join([*matches, render_action(rule.action, family.nft)])


def render_match(match: r.Match, ip: str = IPV4.nft) -> str:
    """`ip` is nft's name of the IP header."""
    match match:
        case r.SourceIn(networks, negate):
            return _in_networks("saddr", networks, negate)
        case r.DestinationIn(networks, negate):
            return _in_networks("daddr", networks, negate)
        case r.SourceInSet(name) | r.SeenWithin(name):
            return f"{ip} saddr @{name}"
        case r.DestinationInSet(name):
            return f"{ip} daddr @{name}"
        case r.SourceIsHost():
            return "fib saddr type local"
        case r.DestinationIsHost():
            return "fib daddr type local"
        case r.NewConnection():
            return "ct state new"
        case r.OpenConnection():
            return "ct state established,related"
        case r.InvalidState():
            return "ct state invalid"
        case r.PortsIn(protocol, first, last):
            return f"{protocol} dport {first if first == last else f'{first}-{last}'}"
        case r.DestinationPortInSet(name, protocol):
            return f"{ip} daddr . {protocol} dport @{name}"
        case r.Marked(negate):
            return f"meta mark & {MARK} {'==' if negate else '!='} 0"
        case r.Protocol(name):
            return f"meta l4proto {name}"
        case r.DestinationPort(protocol, port):
            return f"{protocol} dport {port}"
        case r.Hairpin(name, translated):
            return f"{'ct status dnat ' if translated else ''}{ip} saddr . {ip} daddr @{name}"
        case r.OneIn(count):
            return f"numgen random mod {count} 0"
        case r.OnBridge(name, by_br_netfilter):
            return f'meta {"iifname" if by_br_netfilter else "ibrname"} "{name}"'
        case r.NeighbourDiscovery():
            return "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert }"


def render_action(action: r.Action, ip: str = IPV4.nft) -> str:
    match action:
        case r.Jump(chain):
            return f"jump {chain}"
        case r.Goto(chain):
            return f"goto {chain}"
        case r.Drop():
            return "drop"
        case r.Accept():
            return "accept"
        case r.Reject():
            return "reject"
        case r.Return():
            return "return"
        case r.SetMark():
            return f"meta mark set meta mark | {MARK}"
        case r.ClearMark():
            return f"meta mark set meta mark ^ {MARK}"
        case r.Masquerade():
            return "masquerade fully-random"
        case r.Dnat(address, port):
            return f"dnat to {host_port(address, port)}"
        case r.KeepDestination():
            return f"dnat to {ip} daddr"
        case r.DnatSpread(targets):
            return _to_any_target(targets, ip)
        case r.DnatSlot(protocol, count):
            value = f"{ip} daddr . {protocol} dport . numgen random mod {count}"
            return f"dnat {ip} to {value} map @{SLOT_MAPS[protocol]}"
        case r.Lookup(name):
            return f"{_MAP_KEYS.get(name, _BY_SERVICE)[1].format(ip=ip)} vmap @{name}"
        case r.Balance(chains):
            return _to_any_chain(chains)
        case r.Remember(name):
            return f"update @{name} {{ {ip} saddr }}"


def _to_any_target(targets: tuple[Target, ...], ip: str) -> str:
    if len(targets) == 1:
        return f"dnat to {host_port(*targets[0])}"
    table = ", ".join(f"{number} : {each.ip} . {each.port}" for number, each in enumerate(targets))
    return f"dnat {ip} to numgen random mod {len(targets)} map {{ {table} }}"


def _to_any_chain(chains: tuple[str, ...]) -> str:
    if len(chains) == 1:
        return f"goto {chains[0]}"
    table = ", ".join(f"{number} : goto {chain}" for number, chain in enumerate(chains))
    return f"numgen random mod {len(chains)} vmap {{ {table} }}"


def _in_networks(end: str, networks: tuple[str, ...], negate: bool) -> str:
    """All networks are of one family."""
    family = "ip6" if any(":" in network for network in networks) else "ip"
    listed = networks[0] if len(networks) == 1 else "{ " + ", ".join(networks) + " }"
    return f"{family} {end} {'!= ' if negate else ''}{listed}"
