"""Allocates cluster IPs and node ports. They are unique in the cluster, even with several apiservers.

Addresses are IPAddress objects (addresses.py). Ports are one bitmap in etcd, in the format of Kubernetes
(RangeAllocation below /registry/ranges/); it is changed only by compare-and-swap. If the server crashes
between taking a port and writing the Service, the port leaks. `repair` compares with the Services, and frees
ports that it has found leaked three times in a row.
"""

from __future__ import annotations

import asyncio
import base64
import ipaddress
import random
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from apimachinery import errors, field
from apimachinery.objects import Object
from apiserver.allocation.addresses import (
    LEAK_SIGHTINGS,
    Addresses,
    Full,
    Network,
    Owner,
    Taken,
    bands,
    holds,
)
from apiserver.kinds import servicefamilies
from apiserver.kinds.servicerules import has_node_ports, is_balancer, needs_health_port
from apiserver.options import node_ports, service_ranges
from apiserver.registry import storageerrors
from apiserver.storage import codec
from apiserver.storage.interface import PREFIX, KeyExists, RevisionMismatch, StorageError, Store

MAX_SWAPS = 64


class Bitmap:
    """The used numbers of 0..size-1, shared through etcd."""

    def __init__(self, store: Store, name: str, shown: str, size: int) -> None:
        self._store = store
        self._key = f"{PREFIX}ranges/{name}"
        self._shown = shown
        self.size = size
        self._leaks: dict[int, int] = {}

    async def take(self, number: int) -> None:
        def claim(used: int) -> int:
            if used >> number & 1:
                raise Taken
            return used | 1 << number

        await self._change(claim)

    async def is_taken(self, number: int) -> bool:
        stored, _ = await self._store.get(self._key)
        return bool(stored and self._decode(stored.value) >> number & 1)

    async def take_any(self) -> int:
        """Take a random free number.
        It is random, so that a number is not used again right after it was freed.
        """
        chosen = 0

        def claim(used: int) -> int:
            nonlocal chosen
            for among in bands(range(self.size), kept=min(max(16, self.size // 32), 128)):
                start = random.randrange(len(among))
                for offset in range(len(among)):
                    chosen = among[(start + offset) % len(among)]
                    if not used >> chosen & 1:
                        return used | 1 << chosen
            raise Full

        await self._change(claim)
        return chosen

    async def give_back(self, numbers: Iterable[int]) -> None:
        mask = 0
        for number in numbers:
            mask |= 1 << number
        if mask:
            await self._change(lambda used: used & ~mask)

    async def repair(self, in_use: set[int]) -> None:
        """Mark used numbers, and free those that LEAK_SIGHTINGS repairs in a row found unused."""
        earlier = self._leaks  # `mend` runs again if it loses a swap, and that is no further sighting

        def mend(used: int) -> int:
            leaked = {number for number in range(self.size) if used >> number & 1} - in_use
            self._leaks = {number: earlier.get(number, 0) + 1 for number in leaked}
            for number, seen in self._leaks.items():
                if seen >= LEAK_SIGHTINGS:
                    used &= ~(1 << number)
            for number in in_use:
                used |= 1 << number
            return used

        await self._change(mend)

    async def _change(self, edit: Any) -> None:
        for attempt in range(MAX_SWAPS):
            stored, _ = await self._store.get(self._key)
            used = self._decode(stored.value) if stored else 0
            wanted = edit(used)
            if stored and wanted == used:
                return
            value = codec.encode(self._encode(wanted))
            try:
                if stored:
                    await self._store.update(self._key, value, stored.revision)
                else:
                    await self._store.create(self._key, value)
                return
            except KeyExists, RevisionMismatch:
                await asyncio.sleep(random.random() * 0.002 * min(attempt + 1, 10))
        raise errors.service_unavailable(f"could not allocate from {self._shown}: too much contention")

    def _decode(self, value: bytes) -> int:
        document = codec.decode(value)
        if document.get("range") != self._shown:
            raise errors.internal_error(
                f"the stored range {document.get('range')} is not {self._shown}: change it back or repair"
            )
        return int.from_bytes(base64.b64decode(document.get("data", "")), "big")

    def _encode(self, used: int) -> Object:
        data = base64.b64encode(used.to_bytes((self.size + 7) // 8, "big")).decode()
        return {
            "kind": "RangeAllocation",
            "apiVersion": "v1",
            "metadata": {},
            "range": self._shown,
            "data": data,
        }


class ServiceReservation:
    """The addresses and ports that one write of a Service takes, and those that it frees when it succeeds."""

    def __init__(self, addresses: Addresses, ports: Bitmap) -> None:
        self._addresses, self._ports = addresses, ports
        self.taken: tuple[set[str], set[int]] = (set(), set())
        self.releasing: tuple[set[str], set[int]] = (set(), set())

    async def commit(self) -> None:
        await self._give_back(self.releasing)

    async def rollback(self) -> None:
        await self._give_back(self.taken)

    async def _give_back(self, what: tuple[set[str], set[int]]) -> None:
        await _quietly(self._addresses.give_back(what[0]))
        await _quietly(self._ports.give_back(what[1]))


async def _quietly(work: Any) -> None:
    """Ignore errors when values are freed. `repair` frees them later."""
    try:
        await work
    except StorageError, errors.StatusError:
        return


class DryRunTaker:
    """Checks addresses and ports for a dry run, and takes none."""

    def __init__(self, addresses: Addresses, ports: Bitmap) -> None:
        self._addresses, self._ports = addresses, ports
        self._next = ports.size
        self._seen: set[int] = set()

    async def take_address(self, address: str, _owner: Owner) -> None:
        if await self._addresses.is_taken(address):
            raise Taken

    async def any_address(self, networks: Sequence[Network], _owner: Owner) -> str:
        if not networks:
            raise Full
        return str(networks[0].network_address)

    async def take_port(self, number: int) -> None:
        if number in self._seen or await self._ports.is_taken(number):
            raise Taken
        self._seen.add(number)

    async def any_port(self) -> int:
        self._next += 1
        return self._next - 1


class RecordingTaker:
    """Takes addresses and ports for a write, and records them in the reservation."""

    def __init__(self, addresses: Addresses, ports: Bitmap, out: ServiceReservation) -> None:
        self._addresses, self._ports, self._out = addresses, ports, out

    async def take_address(self, address: str, owner: Owner) -> None:
        await self._addresses.take(address, owner, time.time())
        self._out.taken[0].add(address)

    async def any_address(self, networks: Sequence[Network], owner: Owner) -> str:
        address = await self._addresses.take_any(networks, owner, time.time())
        self._out.taken[0].add(address)
        return address

    async def take_port(self, number: int) -> None:
        await self._ports.take(number)
        self._out.taken[1].add(number)

    async def any_port(self) -> int:
        number = await self._ports.take_any()
        self._out.taken[1].add(number)
        return number


Taker = DryRunTaker | RecordingTaker


class ServiceAllocator:
    """The allocator for the IP families, addresses and node ports of Services.
    It works like registry/core/service/storage/alloc.go.
    """

    def __init__(
        self,
        store: Store,
        cidrs: str,
        ports: str,
        ranges: Callable[[Network], Sequence[Network]] | None = None,
        seems_taken: Callable[[str], bool] | None = None,
    ) -> None:
        """`ranges` returns all ranges of a family, given the one that the flag has for it."""
        self._networks = {f"IPv{network.version}": network for network in service_ranges(cidrs)}
        self._families = tuple(self._networks)
        self._ranges = ranges or (lambda default: [default])
        self._port_range = node_ports(ports)
        self._ports = Bitmap(store, "servicenodeports", ports, len(self._port_range))
        self._addresses = Addresses(store, seems_taken)

    async def reserve(self, new: Object | None, old: Object | None, dry_run: bool) -> ServiceReservation:
        out = ServiceReservation(self._addresses, self._ports)
        taker: Taker = RecordingTaker(self._addresses, self._ports, out)
        if dry_run:
            taker = DryRunTaker(self._addresses, self._ports)
        if new is not None:
            try:
                await self._fill(new, old, taker)
            except StorageError as error:
                await out.rollback()
                raise storageerrors.as_status(error) from error
            except BaseException:
                await out.rollback()
                raise
        if old is not None and not dry_run:
            out.releasing[0].update(addresses_of(old) - addresses_of(new))
            out.releasing[1].update(self._ports_of(old) - self._ports_of(new))
        return out

    async def _fill(self, new: Object, old: Object | None, taker: Taker) -> None:
        spec, before = new["spec"], old["spec"] if old else None
        if before is not None:
            inherit(spec, before)
        servicefamilies.normalize(spec, before)
        if causes := servicefamilies.settle(spec, before, self._families):
            raise errors.invalid("", "Service", new["metadata"]["name"], causes)
        await self._take_ips(new, old, taker)
        if has_node_ports(spec):
            await self._take_ports(new, old, taker)
        if needs_health_port(spec) and not (before and needs_health_port(before)):
            await self._take_health_port(spec, taker)

    async def repair(self, services: Iterable[Object]) -> None:
        """Compare the allocated values with the existing Services."""
        owners: dict[str, Owner] = {}
        ports: set[int] = set()
        for service in services:
            owner = service["metadata"]["namespace"], service["metadata"]["name"]
            owners.update(dict.fromkeys(addresses_of(service), owner))
            ports |= self._ports_of(service)
        await self._ports.repair(ports)
        await self._addresses.repair(owners, time.time())

    async def restore(self, owners: Mapping[str, Owner]) -> None:
        """Take addresses again that these Services have."""
        await self._addresses.restore(owners, time.time())

    async def _take_ips(self, new: Object, old: Object | None, taker: Taker) -> None:
        """Take an address for each family that the Service did not have before.

        Validation keeps the other addresses unchanged.
        """
        spec = new["spec"]
        if spec.get("type") == "ExternalName":
            return
        before = old["spec"] if old is not None and old["spec"].get("type") != "ExternalName" else None
        # A Service is headless or not from its start. Validation refuses an update that says otherwise.
        if servicefamilies.is_headless(before or spec):
            return
        had = 0 if before is None else len(before.get("ipFamilies") or ()) or 1
        added = list(enumerate(spec.get("ipFamilies") or ()))[had:]
        # An update to a headless Service can name a family that the cluster lacks. Validation refuses it.
        missing = [(at, family) for at, family in added if family in self._networks]
        if not missing:
            return
        # Upstream's errors show "" for the addresses that are still to be chosen.
        named = list(spec.get("clusterIPs") or ())
        named += [""] * (len(spec["ipFamilies"]) - len(named))
        addresses = list(named)
        for at, family in missing:
            addresses[at] = await self._take_ip(new, family, named[at], named, taker)
        spec["clusterIPs"] = addresses
        spec["clusterIP"] = addresses[0]

    async def _take_ip(self, new: Object, family: str, wanted: str, named: list[str], taker: Taker) -> str:
        owner = new["metadata"].get("namespace", ""), new["metadata"]["name"]
        ranges = self._ranges(self._networks[family])
        if not wanted:
            try:
                return await taker.any_address(ranges, owner)
            except Full:
                raise errors.internal_error("failed to allocate a serviceIP: range is full") from None
        why = "the provided network does not match the current range"
        if any(holds(network, wanted) for network in ranges):
            try:
                await taker.take_address(str(ipaddress.ip_address(wanted)), owner)
                return wanted
            except Taken:
                why = "provided IP is already allocated"
        cause = field.invalid("spec.clusterIPs", named, f"failed to allocate IP {wanted}: {why}")
        raise errors.invalid("", "Service", owner[1], [cause])

    async def _take_ports(self, new: Object, old: Object | None, taker: Taker) -> None:
        """Take the node ports. A port that the client names is taken even if the Service needs none."""
        spec = new["spec"]
        may_choose = _allocates_node_ports(spec)
        wanting = {
            f"spec.ports[{at}].nodePort": port
            for at, port in enumerate(spec.get("ports") or [])
            if port.get("nodePort") or may_choose
        }
        if old is None:
            await self._first_ports(new, wanting, taker)
        else:
            await self._other_ports(new, wanting, old["spec"].get("ports") or (), taker)

    async def _first_ports(self, new: Object, ports: Mapping[str, Object], taker: Taker) -> None:
        """Ports with the same number but different protocols share their node port."""
        # The object is validated later: a port may lack its number.
        requested: dict[int, int] = {}
        for port in ports.values():
            if port.get("nodePort"):
                requested.setdefault(port.get("port", 0), port["nodePort"])
        shared: dict[int, int] = {}
        for path, port in ports.items():
            number = port.get("port", 0)
            had = shared.get(number, 0)
            wanted = port.get("nodePort") or had or requested.get(number, 0)
            if not wanted:
                wanted = self._port_at(await self._any_port(taker))
            elif wanted != had:
                await self._claim_port(new, path, wanted, taker)
            port["nodePort"] = wanted
            shared.setdefault(number, wanted)

    async def _other_ports(
        self, new: Object, ports: Mapping[str, Object], old: Iterable[Object], taker: Taker
    ) -> None:
        held = {port.get("nodePort") for port in old}
        seen: set[tuple[str, int]] = set()
        for path, port in ports.items():
            wanted = port.get("nodePort") or self._port_at(await self._any_port(taker))
            if port.get("nodePort") and wanted not in held:
                await self._claim_port(new, path, wanted, taker)
            port["nodePort"] = wanted
            held.add(wanted)
            key = port["protocol"], wanted
            if key in seen:
                raise errors.status(500, "", f"duplicate nodePort: {{{key[0]} {key[1]}}}")
            seen.add(key)

    async def _take_health_port(self, spec: Object, taker: Taker) -> None:
        """Take `healthCheckNodePort`. Load balancers use it to find nodes with local endpoints."""
        wanted = spec.get("healthCheckNodePort")
        if not wanted:
            spec["healthCheckNodePort"] = self._port_at(await self._any_port(taker))
        elif why := await self._try_port(wanted, taker):
            raise errors.internal_error(f"failed to allocate requested HealthCheck NodePort {wanted}: {why}")

    def _port_at(self, number: int) -> int:
        return self._port_range[0] + number

    async def _any_port(self, taker: Taker) -> int:
        try:
            return await taker.any_port()
        except Full:
            raise errors.internal_error("failed to allocate a nodePort: range is full") from None

    async def _claim_port(self, new: Object, path: str, wanted: int, taker: Taker) -> None:
        if why := await self._try_port(wanted, taker):
            raise errors.invalid("", "Service", new["metadata"]["name"], [field.invalid(path, wanted, why)])

    async def _try_port(self, wanted: int, taker: Taker) -> str:
        """Take a port. Returns the reason if that fails, otherwise ""."""
        if wanted not in self._port_range:
            shown = f"{self._port_range[0]}-{self._port_range[-1]}"
            return f"provided port is not in the valid range. The range of valid ports is {shown}"
        try:
            await taker.take_port(self._port_range.index(wanted))
        except Taken:
            return "provided port is already allocated"
        return ""

    def _ports_of(self, service: Object | None) -> set[int]:
        spec = (service or {}).get("spec") or {}
        ports = [port.get("nodePort") for port in spec.get("ports") or []] if has_node_ports(spec) else []
        if needs_health_port(spec):
            ports.append(spec.get("healthCheckNodePort"))
        return {self._port_range.index(port) for port in ports if port in self._port_range}


def addresses_of(service: Object | None) -> set[str]:
    """The cluster IPs of a Service."""
    spec = (service or {}).get("spec") or {}
    if spec.get("type") == "ExternalName":
        return set()
    return {spec.get("clusterIP") or "", *(spec.get("clusterIPs") or ())} - {"", "None"}


def _allocates_node_ports(spec: Object) -> bool:
    """True if each port gets a node port without asking for one. A load balancer can do without."""
    if is_balancer(spec):
        return spec.get("allocateLoadBalancerNodePorts") is not False
    return has_node_ports(spec)


def inherit(spec: Object, old: Object) -> None:
    """Keep allocated values that an update leaves out (patchAllocatedValues)."""
    if "ExternalName" not in (spec.get("type"), old.get("type")):
        spec["clusterIP"] = spec.get("clusterIP") or old.get("clusterIP", "")
        if spec["clusterIP"] == old.get("clusterIP") and not spec.get("clusterIPs") and old.get("clusterIPs"):
            spec["clusterIPs"] = list(old["clusterIPs"])
    if _allocates_node_ports(spec) and _allocates_node_ports(old):
        _inherit_ports(spec.get("ports") or [], old.get("ports") or [])
    if needs_health_port(spec) and needs_health_port(old) and not spec.get("healthCheckNodePort"):
        spec["healthCheckNodePort"] = old.get("healthCheckNodePort", 0)


def _inherit_ports(ports: list[Object], old: list[Object]) -> None:
    """Keep node ports by the names of their ports.
    A node port that the client has moved to another port stays there.
    """
    known = {port.get("name", ""): port.get("nodePort") for port in old}
    used = {port.get("nodePort") for port in ports} & set(known.values())
    for port in ports:
        before = known.get(port.get("name", ""))
        if not port.get("nodePort") and before and before not in used:
            port["nodePort"] = before
            used.add(before)
