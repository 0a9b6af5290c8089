"""Cluster IPs as IPAddress objects (KEP-1880).

An address is taken by creating the object with its name. Two Services therefore cannot get the same one, even
with several apiservers and ranges.

If the server crashes between taking an address and writing the Service, the address leaks. `repair` frees
addresses that it has found leaked three times in a row.
"""

from __future__ import annotations

import contextlib
import ipaddress
import itertools
import logging
import random
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from apimachinery import objects as o
from apimachinery.scheme import Scheme
from apiserver.kinds.serviceaddresses import ADDRESSES, MANAGED_BY, MANAGER, address_object, is_ready
from apiserver.storage import codec
from apiserver.storage.cacher import Cacher
from apiserver.storage.interface import PREFIX, KeyExists, RevisionMismatch, Store

logger = logging.getLogger("apiserver.allocation")

Owner = tuple[str, str]  # namespace and name of a Service
Network = ipaddress.IPv4Network | ipaddress.IPv6Network
BASE = f"{PREFIX}{ADDRESSES}/"
GUESSES = 16  # random attempts before a range is searched
LEAK_SIGHTINGS = 3


class Taken(Exception):
    """The requested address or port is in use."""


class Full(Exception):
    """The range has no free address or port."""


def usable(network: Network) -> range:
    """The offsets that Services may use: without the network address, and IPv4's broadcast address."""
    has_broadcast = network.version == 4
    return range(1, network.num_addresses - 1 if has_broadcast else network.num_addresses)


def bands(places: range, kept: int) -> list[range]:
    """The parts of a range, in the order in which random choices use them.

    The first `kept` places come last. So users can name one of them, as for cluster DNS, and find it free.
    """
    return [band for band in (places[kept:], places[:kept]) if band]


def holds(network: Network, address: str) -> bool:
    try:
        found = ipaddress.ip_address(address)
    except ValueError:
        return False
    return found in network and int(found) - int(network.network_address) in usable(network)


def ready_ranges(cacher: Cacher, scheme: Scheme, default: Network) -> list[Network]:
    """The server's own range, then those of all other ready ServiceCIDRs of its family.

    The own range needs no ServiceCIDR, but is left out while that is being deleted. This is how
    administrators move all Services to another range.
    """
    kind = scheme.built_in("networking.k8s.io", "servicecidrs")
    ready: list[Network] = []
    terminating: list[Network] = []
    for entry in cacher.of(kind).scan():
        cidr = entry.decoded()
        networks = [ipaddress.ip_network(text) for text in cidr["spec"]["cidrs"]]
        if is_ready(cidr):
            ready += [network for network in networks if network.version == default.version]
        elif "deletionTimestamp" in cidr["metadata"]:
            terminating += networks
    if default not in terminating:
        ready.insert(0, default)
    return list(dict.fromkeys(ready))


def is_cached(cacher: Cacher, scheme: Scheme, address: str) -> bool:
    """True if the watch cache has an IPAddress for this address. The cache may lag behind etcd."""
    kind = scheme.resource("networking.k8s.io", "v1", "ipaddresses")
    return kind is not None and cacher.of(kind).get(address) is not None


def _in_random_order(places: range) -> Iterator[int]:
    """Yield some guesses, and then all places. Only an almost full band gets that far, and it is small."""
    yield from (random.randrange(places.start, places.stop) for _ in range(GUESSES))
    yield from random.sample(places, len(places))


class Addresses:
    def __init__(self, store: Store, seems_taken: Callable[[str], bool] | None = None) -> None:
        """`seems_taken` is a hint that saves requests to etcd. It may be wrong in both directions."""
        self._store = store
        self._seems_taken = seems_taken or (lambda address: False)
        self._leaks: dict[str, int] = {}

    async def take(self, address: str, owner: Owner, now: float) -> None:
        """Take one address. Raises Taken."""
        made = address_object(address, *owner, uid=str(uuid.uuid4()), created=o.format_time(now))
        try:
            await self._store.create(BASE + address, codec.to_storage(made))
        except KeyExists:
            raise Taken(address) from None

    async def is_taken(self, address: str) -> bool:
        return (await self._store.get(BASE + address))[0] is not None

    async def take_any(self, networks: Sequence[Network], owner: Owner, now: float) -> str:
        """Take a random free address from the first range that has one. Raises Full.
        It is random, so that an address is not used again right after it was freed.
        """
        skipped = []
        for network in networks:
            for places in bands(usable(network), kept=min(max(16, network.num_addresses // 16), 256)):
                guesses = self._guesses(network, places)
                if (first := next(guesses, None)) is None:
                    skipped.append((network, places))
                    continue
                if found := await self._first(network, itertools.chain([first], guesses), owner, now):
                    return found
                # So many misses mean that the band is almost full, and thus small enough to search.
                if found := await self._search(network, places, owner, now):
                    return found
        for network, places in skipped:  # the hint may not know yet that an address was freed
            if found := await self._search(network, places, owner, now):
                return found
        raise Full

    def _guesses(self, network: Network, places: range) -> Iterator[int]:
        """Choose some random places that seem free. There are none if the band seems full."""
        free = (place for place in _in_random_order(places) if not self._seems_taken(str(network[place])))
        return itertools.islice(free, GUESSES)

    async def _search(self, network: Network, places: range, owner: Owner, now: float) -> str:
        held = await self.held()
        free = [place for place in places if str(network[place]) not in held]
        random.shuffle(free)
        return await self._first(network, free, owner, now)

    async def _first(self, network: Network, places: Iterable[int], owner: Owner, now: float) -> str:
        for place in places:
            try:
                await self.take(str(network[place]), owner, now)
            except Taken:
                continue
            return str(network[place])
        return ""

    async def held(self) -> dict[str, bool]:
        """All addresses in use, each with True if an apiserver took it."""
        page = await self._store.list(BASE)
        return {
            item.key[len(BASE) :]: (codec.decode(item.value)["metadata"].get("labels") or {}).get(MANAGED_BY)
            == MANAGER
            for item in page.readable()
        }

    async def give_back(self, addresses: Iterable[str]) -> None:
        for address in addresses:
            stored, _ = await self._store.get(BASE + address)
            if stored is not None:
                try:
                    await self._store.delete(stored.key, stored.revision)
                except RevisionMismatch:
                    continue  # it was already deleted

    async def restore(self, owners: Mapping[str, Owner], now: float) -> None:
        """Take addresses that Services have but nobody holds. Another API server may be faster."""
        for address, owner in owners.items():
            with contextlib.suppress(Taken):
                await self.take(address, owner, now)
                logger.warning(
                    "restored a missing IPAddress", extra={"ip": address, "service": "/".join(owner)}
                )

    async def repair(self, owners: Mapping[str, Owner], now: float) -> None:
        """Take addresses that Services have but nobody holds, and free leaked ones.
        An address is freed after LEAK_SIGHTINGS repairs in a row found it leaked. Addresses that
        others created are not touched.
        """
        held = await self.held()
        await self.restore({address: owner for address, owner in owners.items() if address not in held}, now)
        leaked = [address for address, ours in held.items() if ours and address not in owners]
        self._leaks = {address: self._leaks.get(address, 0) + 1 for address in leaked}
        for address, seen in self._leaks.items():
            if seen >= LEAK_SIGHTINGS:
                logger.warning("freeing an IPAddress that no Service has", extra={"ip": address})
                await self.give_back([address])
