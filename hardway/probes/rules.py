"""Parses a host's packet filter to find Service endpoints, isolated pods and other drop rules. No I/O.

The upstream kube-proxy names its chains differently from ours, so this module does not rely on chain names.
It turns the nftables and iptables rules into one graph, and searches it from the kernel's hook to collect the
reachable endpoints.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from ipaddress import IPv4Address
from typing import NamedTuple

from deploy.advice import hardway
from deploy.bringup.finding import Finding, Topic
from hardway.probes.facts import HostFacts
from kubeproxy import drift, nftables, policy
from kubeproxy.family import FAMILIES, IPFamily, of_address

Endpoint = tuple[str, int]
HOOK = "PREROUTING"
# Nft and iptables print numbers if /etc/protocols is missing.
PROTOCOLS = {"6": "tcp", "17": "udp", "132": "sctp"}
# Matches the tables that belong to the cluster's daemons, and those in which nftables stores iptables rules.
_KNOWN_TABLE = re.compile(r"\S+ (kube-|kubelet-|cni_|hardway-(?!chaos)).*|ip6? (nat|filter|raw|mangle)")
_TABLE = re.compile(r"^table (\S+ \S+) \{[^\n]*\n(.*?)^\}", re.MULTILINE | re.DOTALL)
_ADDRESS = r"\d+\.\d+\.\d+\.\d+|[\da-f]*:[\da-f:]*:[\da-f]*"
_ENDPOINT = re.compile(rf"(?:\bto|-destination| :) \[?({_ADDRESS})(?:\]?:| \. )(\d+)")
_NEXT = re.compile(r"(?:\bjump |\bgoto |@|-[jg] )([^\s,]+)")


class _Edge(NamedTuple):
    """A rule or map element in the rule graph. An empty protocol or port matches any value."""

    protocol: str
    port: str
    text: str


class Rules:
    """The packet filter rules that are active on one host."""

    def __init__(self, facts: HostFacts) -> None:
        self.facts = facts
        self.tables: dict[str, str] = dict(_TABLE.findall(facts.nftables or ""))
        # Keyed by the name of the chain or map, and the destination address that the rule matches, if any.
        self._edges: dict[tuple[str, str], list[_Edge]] = defaultdict(list)
        for family in FAMILIES:
            self._add_nftables(self.tables.get(nftables.table_of(family), ""))
        self._add_iptables(facts.iptables or "")
        self._add_ipvs(facts.ipvs)
        self._policies = {
            family: drift.nft_listed(self.tables.get(nftables.table_of(family, policy.TABLE), ""))
            for family in FAMILIES
        }

    def _add(self, name: str, text: str, address: str = "", protocol: str = "", port: str = "") -> None:
        self._edges[name, address].append(_Edge(PROTOCOLS.get(protocol, protocol), port, text))

    def _add_nftables(self, table: str) -> None:
        for kind, name, body in drift.LISTED_OBJECT.findall(table):
            if kind == "chain":
                self._add(HOOK if "type nat hook prerouting" in body else name, body)
            elif kind == "map" and (elements := drift.LISTED_ELEMENTS.search(body)):
                for element in elements[1].strip("{}").split(","):
                    match element.partition(" : ")[0].partition(" comment ")[0].strip().split(" . "):
                        case [address, port, _] if name.startswith(nftables.SLOTS):
                            self._add(name, element, address, "", port)
                        case [address, protocol, port]:
                            self._add(name, element, address, protocol, port)

    def _add_iptables(self, saved: str) -> None:
        for table in re.findall(r"^\*nat\n(.*?)^COMMIT", saved, re.MULTILINE | re.DOTALL):
            for chain, rule in re.findall(r"^-A (\S+)(.*)", table, re.MULTILINE):
                options = dict(re.findall(r"(?<!!) (-d|-p|--dport) ([^\s/]+)", rule))
                if "--dst-type LOCAL" not in rule:  # skip the rules for node ports and host ports
                    self._add(chain, rule, *(options.get(each, "") for each in ("-d", "-p", "--dport")))

    def _add_ipvs(self, listing: str) -> None:
        """Add the IPVS rules from /proc/net/ip_vs, where each virtual server precedes its endpoints."""
        server = ("", "", "")
        for first, digits, port, rest in re.findall(r"(\w+|->) +([\dA-F]{8}):([\dA-F]{4})(.*)", listing):
            address = str(IPv4Address(int(digits, 16)))
            if first != "->":
                server = (address, first.lower(), str(int(port, 16)))
            elif rest.split()[1:2] != ["0"]:  # an endpoint with weight 0 is only draining
                self._add(HOOK, f"to {address}:{int(port, 16)}", *server)

    def endpoints(self, address: str, protocol: str, port: int) -> set[Endpoint] | None:
        """Return the endpoints to which the rules forward a Service port, or None if they are unknown."""
        found: set[Endpoint] = set()
        waiting, seen = [HOOK], {HOOK}
        while waiting:
            name = waiting.pop()
            for edge in (*self._edges.get((name, ""), ()), *self._edges.get((name, address), ())):
                if edge.protocol in ("", protocol) and edge.port in ("", str(port)):
                    found |= {(ip, int(number)) for ip, number in _ENDPOINT.findall(edge.text)}
                    following = set(_NEXT.findall(edge.text)) - seen
                    seen |= following
                    waiting += following
        found = {each for each in found if of_address(each[0]) is of_address(address)}
        loopback = (each for link in self.facts.links if link["ifname"] == "lo" for each in link["addr_info"])
        # True if a userspace proxy handles this address.
        is_relayed = any(each["local"] == address for each in loopback)
        is_unknown = is_relayed or self.facts.nftables is None or self.facts.iptables is None
        return None if is_unknown and not found else found

    def isolated(self, family: IPFamily, direction: str) -> set[str]:
        """Return the pod addresses that NetworkPolicy rules isolate.

        `direction` is the name of an nftables map.
        """
        table = self._policies[family]
        if not any(f"@{direction}" in rule for rule in table.get(f"chain {policy.FORWARD}", ())):
            return set()
        found = set()
        for elements in table.get(f"elements of {direction}", ()):
            for element in elements:
                address, _, chain = element.partition(" : jump ")
                if any("drop" in rule for rule in table.get(f"chain {chain}", ())):
                    found.add(address)
        return found

    def drops_as_unknown(self, address: str) -> bool:
        """Return True if the policy rules drop traffic to this address because it is not yet a known pod."""
        table = self._policies[of_address(address)]
        is_known = any(address in each for each in table.get(f"elements of {policy.KNOWN_PODS}", ()))
        return "chain to-unknown" in table and not is_known

    def firewalls(self, port: int = 0) -> Iterator[Finding]:
        """Yield a finding for each foreign nftables table that drops packets.

        For each table and for iptables, one rule is quoted: the first that names `port`, or else the first.
        """
        host, saved = self.facts.host, self.facts.iptables or ""
        for name, table in self.tables.items():
            rule = _likeliest(re.findall(r"(?m)^\t\t(.*\b(?:drop|reject)\b.*)", table), port)
            if rule and not _KNOWN_TABLE.fullmatch(name):
                fix = f"See `{hardway('exec', host, '--', 'nft', 'list', 'table', name)}`."
                if re.search("chaos|fault_", name):
                    fix = f"Run `{hardway('chaos undo')}` to end all injected faults."
                text = f"the table {name} drops packets (`{rule[:120]}`)"
                yield Finding(Topic.CONNECTION, host, text, fix, fatal=False)
        dropping = re.findall(r"(?m)^(?::\w+ DROP|-A (?!KUBE-|CNI-).* -j (?:DROP|REJECT))", saved)
        if rule := _likeliest(dropping, port):
            fix = f"See `{hardway('exec', host, '--', 'iptables-save')}`."
            yield Finding(
                Topic.CONNECTION, host, f"iptables drops packets (`{rule[:120]}`)", fix, fatal=False
            )


def names_port(text: str, port: int) -> bool:
    return bool(port and re.search(rf"(?<![\d.]){port}(?![\d.])", text))


def _likeliest(rules: list[str], port: int) -> str:
    return min(rules, key=lambda rule: not names_port(rule, port), default="")
