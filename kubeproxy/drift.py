"""Finds where the kernel's rules have drifted from those that we wrote. Pure.

The tools do not print a rule as it was written. They reorder it, add defaults and join ranges, and each
version does so in its own way. So both texts are reduced to what all versions keep:

    written   meta l4proto tcp ip saddr { 10.0.0.0/25, 10.0.0.128/25 } dnat to 10.200.0.5:80
    listed    meta l4proto 6 ip saddr 10.0.0.0/24 dnat to 10.200.0.5:80
    both      {"l4proto 6", "saddr 10.0.0.0/24", "dnat", "10.200.0.5:80"}

Upstream has no comparison. It writes some chains in each sync, and all of them once an hour.
"""

from __future__ import annotations

import ipaddress
import itertools
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

Terms = frozenset[str]
"""The matches and the action of one rule, or the elements of a set."""
Contents = dict[str, list[Terms]]
"""The rules of each chain in their order, and the elements of each set or map. Empty ones are left out."""


def differing(written: Mapping[str, list[Terms]], listed: Mapping[str, list[Terms]]) -> list[str]:
    """The names of the chains, sets and maps that differ."""
    names = written.keys() | listed.keys()
    return sorted(name for name in names if written.get(name) != listed.get(name))


# -- nftables ------------------------------------------------------------------------------------------------

_PROTOCOL_NUMBERS = {"tcp": "6", "udp": "17", "sctp": "132"}
_PROTOCOL_NAME = re.compile(r"(?<= )(tcp|udp|sctp)(?= )")
LISTED_OBJECT = re.compile(r"^\t(chain|set|map) (\S+) \{\n(.*?)^\t\}", re.MULTILINE | re.DOTALL)
LISTED_ELEMENTS = re.compile(r"elements = (\{.*?\})", re.DOTALL)
_ADDRESS_MATCH = re.compile(r"([sd]addr (?:!= )?)(\{[^}]*\}|[\da-f]*[.:][\da-f.:/-]+)")
_MARK_OPERATION = re.compile(r"mark ([&|^]) (0x[0-9a-f]+)( [=!]=)?")
_NFT_TERM = re.compile(
    r"""
      (?:jump|goto|hook|priority|policy|state|l4proto|mod)\ [^\s,;]+
    | \d+\ dport\ [\d-]+                          # a protocol with its ports
    | name\ "[^"]+" | nd-[a-z-]+                  # an interface, or a type of ICMPv6
    | (?:!=\ )?@\S+                               # a set or a map
    | (?:\d+\.){3}\d+(?::|\ \.\ )\d+              # an endpoint
    | \b[\da-f]+:[\da-f:]+(?:\]:|\ \.\ )\d+       # one of IPv6
    | \b(?:accept|drop|reject|return|masquerade|dnat|mark|fib|saddr|daddr)\b
    """,
    re.VERBOSE,
)


def nft_written(transaction: str) -> Contents:
    """The table after a transaction that fills it from scratch."""
    contents: Contents = defaultdict(list)
    for line in transaction.splitlines():
        match line.split(" ", 5):
            case ["add", "chain" | "rule", _, _, name, hook_or_rule]:
                contents[f"chain {name}"].append(_nft_rule(hook_or_rule))
            case ["add", "element", _, _, name, elements]:
                contents[f"elements of {name}"].append(_nft_elements(elements))
    return contents


def nft_listed(listing: str) -> Contents:
    """The table in the output of `nft --numeric-priority list table`."""
    contents: Contents = {}
    for kind, name, body in LISTED_OBJECT.findall(listing):
        if kind == "chain":
            if body:
                contents[f"chain {name}"] = [_nft_rule(line) for line in body.splitlines()]
            continue
        # The kernel itself fills the sets for session affinity.
        is_dynamic = "\tflags dynamic" in body
        elements = LISTED_ELEMENTS.search(body)
        if elements and not is_dynamic:
            contents[f"elements of {name}"] = [_nft_elements(elements[1])]
    return contents


def _with_protocol_numbers(text: str) -> str:
    """nft prints a protocol's name only if /etc/protocols exists."""
    return _PROTOCOL_NAME.sub(lambda name: _PROTOCOL_NUMBERS[name[0]], f" {text.strip()} ").strip()


def _nft_elements(text: str) -> Terms:
    return frozenset(_with_protocol_numbers(element) for element in text.strip("{}").split(","))


def _nft_rule(text: str) -> Terms:
    terms = set(_NFT_TERM.findall(_with_protocol_numbers(text)))
    for operator, bits, comparison in _MARK_OPERATION.findall(text):
        terms.add(f"mark {operator} {int(bits, 16):#x}{comparison}")
    for field, addresses in _ADDRESS_MATCH.findall(text):
        try:
            networks = ipaddress.collapse_addresses(_networks(addresses))
        except ValueError, TypeError:
            return frozenset([text])  # we write no such rule
        terms.update(f"{field}{network}" for network in networks)
    return frozenset(terms)


def _networks(addresses: str) -> Iterator[Any]:
    """Networks of IPv4, or of IPv6."""
    for item in addresses.strip("{}").split(","):
        first, _, last = item.strip().partition("-")
        if last:
            ends = ipaddress.ip_address(first), ipaddress.ip_address(last)
            yield from ipaddress.summarize_address_range(*ends)
        else:
            yield ipaddress.ip_network(first, strict=False)


# -- iptables ------------------------------------------------------------------------------------------------

_OPTION = re.compile(r'(! )?(-[-\w]+)(?: ("(?:[^"\\]|\\.)*"|[^-!\s]\S*))?')
# These say nothing of a packet, or iptables-save adds them.
_SKIPPED_OPTIONS = frozenset(["-m", "--comment", "--reject-with", "--mask", "--rsource"])


def iptables_chains(lines: Iterable[str]) -> Contents:
    """The chains as `table/CHAIN`, from the input of iptables-restore or the output of iptables-save."""
    contents: Contents = defaultdict(list)
    table = ""
    for line in lines:
        if line.startswith("*"):
            table = line[1:]
        elif line.startswith("-A "):
            chain, _, rule = line.removeprefix("-A ").partition(" ")
            contents[f"{table}/{chain}"] += iptables_rules(rule)
    return contents


def iptables_rules(text: str) -> list[Terms]:
    """The kernel's rules for one line. It gets a rule for each address of a list."""
    # iptables-save prints both operations on a mark in their general form.
    text = re.sub(r"--or-mark (\S+)", r"--set-xmark \1/\1", text)
    text = re.sub(r"--xor-mark (\S+)", r"--set-xmark \1/0x0", text)
    alternatives: list[list[str]] = []
    for negation, option, value in _OPTION.findall(text):
        if option in _SKIPPED_OPTIONS:
            continue
        values = [value]
        if option in ("-s", "-d"):
            values = [_without_host_prefix(address) for address in value.split(",")]
        elif option == "--probability" and float(value):
            values = [f"1/{round(1 / float(value))}"]  # the kernel rounds it
        alternatives.append([f"{negation}{option} {each}" for each in values])
    any_address = {"-s 0.0.0.0/0", "-d 0.0.0.0/0", "-s ::/0", "-d ::/0"}
    return [frozenset(terms) - any_address for terms in itertools.product(*alternatives)]


def _without_host_prefix(address: str) -> str:
    return address.removesuffix("/128" if ":" in address else "/32")
