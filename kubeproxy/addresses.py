"""Adds the services' addresses to the node: each is a /32, with a label that marks it as ours."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import NamedTuple, Protocol

import orjson

from kubeproxy.nft import output_of

LABEL = "lo:kubeproxy"
"""The label of mode userspace. The name of its device comes before the colon."""
DUMMY = "kube-ipvs0"
"""The device of mode ipvs, and so the label of its addresses."""


class Assigned(NamedTuple):
    """The IPv4 addresses of this network namespace.

    `ours` are those that this program has added for services, `own` are the node's. `networks` are the
    networks of the node's addresses. All other addresses there belong to other machines and pods.
    """

    ours: frozenset[str]
    own: frozenset[str]
    networks: tuple[str, ...] = ()


class AddressError(OSError):
    """An address could not be listed, added or removed; the text is the error message of `ip`."""


class Addresses(Protocol):
    """An interface to the addresses of a node."""

    async def held(self) -> Assigned:
        """The addresses that the node has. Raises OSError, TimeoutError."""
        ...

    async def change(self, add: Iterable[str], remove: Iterable[str]) -> None:
        """Add and remove addresses. Raises OSError, TimeoutError."""
        ...


def parse(listing: bytes, label: str = LABEL) -> Assigned:
    """Parse `ip -json -4 address show`. Raises ValueError, KeyError for any other input."""
    ours: set[str] = set()
    own: set[str] = set()
    networks: set[str] = set()
    for link in orjson.loads(listing):
        for each in link.get("addr_info") or ():
            if each.get("label") == label:
                ours.add(each["local"])
            elif each.get("local") and each.get("label") not in (LABEL, DUMMY):
                own.add(each["local"])
                networks.add(str(ipaddress.IPv4Network((each["local"], each["prefixlen"]), strict=False)))
    return Assigned(frozenset(ours), frozenset(own), tuple(sorted(networks)))


def batch(add: Iterable[str], remove: Iterable[str], label: str = LABEL) -> str:
    """Input of `ip -batch`.

    With scope host the addresses are never chosen as a source towards other machines.
    """
    device = label.partition(":")[0]
    lines = [f"address replace {ip}/32 dev {device} label {label} scope host" for ip in sorted(add)]
    lines += [f"address delete {ip}/32 dev {device}" for ip in sorted(remove)]
    return "".join(f"{line}\n" for line in lines)


class Device:
    """The addresses with one label, in the network namespace of this process."""

    def __init__(self, label: str = LABEL) -> None:
        self._label = label

    async def held(self) -> Assigned:
        output = await output_of("ip", "-json", "-4", "address", "show", error=AddressError)
        try:
            return parse(output, self._label)
        except (ValueError, KeyError) as error:
            raise AddressError(f"ip address show: {error}") from None

    async def change(self, add: Iterable[str], remove: Iterable[str]) -> None:
        text = batch(add, remove, self._label)
        if text:
            # With -force an address that is already gone does not stop the others.
            await output_of("ip", "-force", "-batch", "-", stdin=text, error=AddressError)


async def remove(addresses: Addresses) -> None:
    """Remove all of our addresses. Raises OSError, TimeoutError."""
    await addresses.change((), (await addresses.held()).ours)
