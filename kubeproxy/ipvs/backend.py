"""Puts a plan into force with `ipvsadm`, `nft` and `ip`, in the network namespace of this process."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from pathlib import Path

from kubeproxy import addresses
from kubeproxy.compiler import SERVICE_IPS, Settings
from kubeproxy.config import IpvsOptions
from kubeproxy.ipvs import compiler, servers
from kubeproxy.ipvs.compiler import TABLE, Plan
from kubeproxy.nft import Nft, NftError, capture
from kubeproxy.rules import RuleSet, ServiceKey

SETTINGS = Path("/proc/sys/net/ipv4")
NEEDED = {
    "vs/conntrack": "1",  # masquerading and NetworkPolicies see the connections of IPVS
    "vs/expire_nodest_conn": "1",  # a flow ends with its endpoint
    "vs/expire_quiescent_template": "1",  # session affinity lets go of an endpoint that drains
}
STRICT_ARP = {"conf/all/arp_ignore": "1", "conf/all/arp_announce": "2"}


class Ipvs:
    """The back end of mode ipvs.

    The map `service-ips` of its rules has the key of each of our virtual servers, from before it is added
    until it is deleted. So a restarted proxy can tell them from those of other programs.
    """

    def __init__(self, settings: Settings, options: IpvsOptions) -> None:
        self._settings, self._options = settings, options
        self._nft, self._device = Nft(TABLE), addresses.Device(addresses.DUMMY)
        self._plan: Plan = {}
        self._servers: Plan = {}  # the plan, with node ports on each address of the node
        self._rules: RuleSet | None = None
        self._ours: set[ServiceKey] = set()

    async def program(self, old: Plan | None, new: Plan) -> bool:
        """Serve `new`. True if anything changed. Raises NftError, OSError, TimeoutError."""
        if old is None:
            self._rules = None
            self._ours |= await _recorded()
            await self._prepare()
        self._plan = new
        return await self._converge()

    async def differences(self, programmed: Plan) -> list[str]:
        """What another program has changed in our device, rules and virtual servers.

        Without a difference, it serves new addresses of the node, and deletes endpoints that have drained.
        """
        if self._rules is None or not _has_device():
            return [f"device {addresses.DUMMY}"]
        found = await self._nft.differences(self._rules)
        found += servers.differences(await _listed(), self._servers, self._options.scheduler)
        if not found:
            await self._converge()
        return found

    async def _prepare(self) -> None:
        # This also loads the module, which has the settings. 0 keeps a timeout as it is.
        await _run("ipvsadm", "--set", *map(str, self._options.timeouts))
        wanted = NEEDED | (STRICT_ARP if self._options.strict_arp else {})
        for name, value in wanted.items():
            await asyncio.to_thread((SETTINGS / name).write_text, value)
        if not _has_device():
            await _run("ip", "link", "add", addresses.DUMMY, "type", "dummy")

    async def _converge(self) -> bool:
        held, present = await self._device.held(), await _listed()
        wanted = compiler.tables(self._plan, held.own, self._settings)
        stale = servers.removals(present, self._ours, wanted.servers)
        await _restore(stale)
        self._ours = set(wanted.servers)
        changed = await self._nft.program(self._rules, wanted.rules)
        self._rules = wanted.rules
        fresh = servers.changes(present, wanted.servers, self._options.scheduler)
        await _restore(fresh)
        self._servers = wanted.servers
        await self._device.change(wanted.bound - held.ours, held.ours - wanted.bound)
        return changed or bool(stale or fresh)


async def remove() -> None:
    """Remove our servers, rules and device. A node without the device needs no program and no module."""
    if _has_device():
        await _restore(servers.removals(await _listed(), await _recorded(), {}))
        await Nft(TABLE).remove()
        await _run("ip", "link", "delete", addresses.DUMMY)


def _has_device() -> bool:
    try:
        return bool(socket.if_nametoindex(addresses.DUMMY))
    except OSError:
        return False


async def _recorded() -> set[ServiceKey]:
    status, output, _ = await capture(
        "nft", "--json", "--numeric", "list", "map", *TABLE.split(), SERVICE_IPS
    )
    try:
        return set() if status else servers.keys_in(output)
    except (ValueError, KeyError) as error:
        raise NftError(f"nft list map {SERVICE_IPS}: {error}") from None


async def _listed() -> dict[ServiceKey, servers.Virtual]:
    return servers.parse(await _run("ipvsadm", "-L", "-n"))


async def _restore(commands: Sequence[str]) -> None:
    if commands:
        await _run("ipvsadm", "--restore", stdin="".join(f"{line}\n" for line in commands))


async def _run(*argv: str, stdin: str | None = None) -> str:
    """The output of a program. The status of `ipvsadm --restore` is only that of its last line."""
    status, output, stderr = await capture(*argv, stdin=stdin)
    if status or (stderr and stdin):
        raise NftError(f"{argv[0]}: {stderr[:2000] or f'exited with status {status}'}")
    return output.decode("utf-8", "replace")
