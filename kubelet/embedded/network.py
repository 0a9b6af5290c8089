"""The network of pods: uses the CNI plugins if they are installed, otherwise creates the same bridge itself.

Both read the node's CNI configuration (`*.conflist`, version 0.4.0 or 1.0.0). So pods get the same interfaces
and addresses of the same range. Without the plugins, only `bridge` with `host-local` addresses is supported.
Any other configuration is an error that names the plugin.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import json
import logging
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from componentbase import installed, programs
from componentbase.ethernet import mac_address
from componentbase.tasks import deadline
from kubelet.cri.interface import RuntimeFailure
from kubelet.embedded import cni

log = logging.getLogger(__name__)

CONFIGURATIONS = Path("/etc/cni/net.d")
ADDRESSES = Path("/run/cni/networks")
TIMEOUT = 30.0
INTERFACE = "eth0"


@dataclass(frozen=True, slots=True)
class PodLink:
    """The pod to connect. The holder process is in its network namespace."""

    sandbox: str
    pid: int  # 0 if the process and its namespace are gone
    name: str
    namespace: str
    ports: tuple[Mapping[str, Any], ...] = ()

    @property
    def netns(self) -> str:
        return f"/proc/{self.pid}/ns/net" if self.pid else ""


async def _run(argv: Sequence[str], data: str, environment: Mapping[str, str]) -> tuple[int, str, str]:
    async with deadline(TIMEOUT, argv[0]):
        code, out, err = await programs.run(argv, data.encode(), {**os.environ, **environment})
    return code, out.decode(errors="replace"), err


class PodNetwork:
    """Connects pods to the network and disconnects them."""

    def __init__(
        self,
        configurations: Path = CONFIGURATIONS,
        plugins: Path | None = None,
        addresses: Path = ADDRESSES,
    ) -> None:
        self.configurations, self.addresses = configurations, addresses
        self.plugins = plugins or installed.cni_folder()

    def configuration(self) -> Mapping[str, Any] | None:
        """The first network configuration of the node; None if there is none. Raises OSError, ValueError."""
        for path in sorted(self.configurations.glob("*.conflist")):
            try:
                return cni.decode_network(path.read_bytes())
            except ValueError as error:
                raise ValueError(f"{path}: {error}") from None
        return None

    @property
    def real(self) -> bool:
        """True if the CNI plugins are installed."""
        return (self.plugins / "bridge").exists()

    async def connect(self, link: PodLink) -> tuple[dict[str, Any], list[str]]:
        """Connect the pod. Returns the data for `disconnect`, and the addresses. Raises `RuntimeFailure`."""
        try:
            network = self.configuration()
            if network is None:
                raise RuntimeFailure("cni plugin not initialized")
            if self.real:
                result = await self._add(network, link)
            else:
                result = await Bridge(network, self.addresses).add(link)
        except (OSError, TimeoutError, ValueError) as error:
            raise RuntimeFailure(f"failed to setup network for sandbox {link.sandbox}: {error}") from error
        return {"network": dict(network), "result": result}, cni.addresses_of(result)

    async def disconnect(self, link: PodLink, held: Mapping[str, Any]) -> None:
        """Disconnect the pod. Idempotent. Raises `RuntimeFailure`."""
        network = held["network"]
        try:
            if not self.real:
                await Bridge(network, self.addresses).delete(link)
                return
            for plugin in reversed(network["plugins"]):
                await self._call("DEL", network, plugin, link, held["result"])
        except (OSError, TimeoutError, ValueError) as error:
            raise RuntimeFailure(f"failed to destroy network for sandbox {link.sandbox}: {error}") from error

    async def _add(self, network: Mapping[str, Any], link: PodLink) -> dict[str, Any]:
        result: dict[str, Any] = {}
        try:
            for plugin in network["plugins"]:
                result = await self._call("ADD", network, plugin, link, result)
            if not cni.addresses_of(result):
                raise ValueError("the plugins gave the pod no address")
        except BaseException:
            await asyncio.shield(self._take_back(network, link))
            raise
        return result

    async def _take_back(self, network: Mapping[str, Any], link: PodLink) -> None:
        """A failed ADD needs its DEL too (CNI specification, section 3), or the pod's address stays taken."""
        for plugin in reversed(network["plugins"]):
            with contextlib.suppress(OSError, TimeoutError, ValueError):
                await self._call("DEL", network, plugin, link, {})

    async def _call(
        self,
        verb: str,
        network: Mapping[str, Any],
        plugin: Mapping[str, Any],
        link: PodLink,
        previous: Mapping[str, Any],
    ) -> dict[str, Any]:
        """Run one plugin (CNI specification, section 4) and return its result."""
        document = {**plugin, "cniVersion": network["cniVersion"], "name": network["name"]}
        if (plugin.get("capabilities") or {}).get("portMappings"):
            document["runtimeConfig"] = {"portMappings": list(link.ports)}
        document.pop("capabilities", None)
        if previous:
            document["prevResult"] = previous
        environment = {
            "CNI_COMMAND": verb,
            "CNI_CONTAINERID": link.sandbox,
            "CNI_NETNS": link.netns,
            "CNI_IFNAME": INTERFACE,
            "CNI_PATH": str(self.plugins),
            "CNI_ARGS": f"IgnoreUnknown=1;K8S_POD_NAMESPACE={link.namespace};K8S_POD_NAME={link.name}",
        }
        argv = [str(self.plugins / plugin["type"])]
        code, out, err = await _run(argv, json.dumps(document), environment)
        failed = f'plugin type="{plugin["type"]}" failed ({verb.lower()})'
        if code != 0:
            raise OSError(f"{failed}: {cni.decode_error(out, err)}")
        if verb == "DEL" or not out.strip():
            return dict(previous)
        try:
            return cni.decode_result(out)
        except ValueError as error:
            raise ValueError(f"{failed}: {error}") from None


class Bridge:
    """Replaces the plugins `bridge` and `host-local`. It needs only the programs `ip` and `nsenter`."""

    def __init__(self, network: Mapping[str, Any], addresses: Path) -> None:
        first, *others = network["plugins"]
        if first["type"] != "bridge" or (first.get("ipam") or {}).get("type") != "host-local":
            raise ValueError(
                f"network {network['name']}: without the CNI plugins only bridge with host-local is supported"
            )
        unknown = [each["type"] for each in others if each["type"] != "portmap"]
        if unknown:
            raise ValueError(f"network {network['name']}: plugin {unknown[0]} is not installed")
        self.name = str(first.get("bridge", "cni0"))
        ipam = first["ipam"]
        if len(ipam.get("ranges") or ()) > 1:
            raise ValueError(f"network {network['name']}: dual stack needs the CNI plugins")
        subnet = ipam["ranges"][0][0]["subnet"] if ipam.get("ranges") else ipam["subnet"]
        self.subnet = ipaddress.IPv4Network(subnet)
        self.routes = [str(each["dst"]) for each in ipam.get("routes") or [{"dst": "0.0.0.0/0"}]]
        self.hairpin = bool(first.get("hairpinMode"))
        self.mtu = int(first.get("mtu") or 0)
        self.leases = addresses / str(network["name"])

    @property
    def gateway(self) -> str:
        return f"{self.subnet[1]}/{self.subnet.prefixlen}"

    def lease(self, sandbox: str) -> str:
        """Reserve a free address.

        As with host-local, a file named after the address contains the sandbox's id.
        """
        self.leases.mkdir(parents=True, exist_ok=True)
        for address in list(self.subnet.hosts())[1:]:
            try:
                with (self.leases / str(address)).open("x") as file:
                    file.write(sandbox)
                return str(address)
            except FileExistsError:
                continue
        raise OSError(f"no IP addresses available in {self.subnet}")

    def release(self, sandbox: str) -> None:
        for path in self.leases.glob("*"):
            if path.read_text() == sandbox:
                path.unlink(missing_ok=True)

    async def add(self, link: PodLink) -> dict[str, Any]:
        """Connect a pod. Returns a CNI result."""
        if link.ports:
            raise ValueError("hostPort needs the CNI plugin portmap, which is not installed")
        address = f"{self.lease(link.sandbox)}/{self.subnet.prefixlen}"
        try:
            await self._ip(host_plan(self, link), force=True)
            await asyncio.to_thread(_ignore_router_advertisements, self.name)
            await self._ip(cable_plan(self, link))
            await self._ip(pod_plan(self, address), inside=link.netns)
            if any(ipaddress.ip_network(each, strict=False).is_loopback for each in self.routes):
                await _route_loopback(link)
        except BaseException:
            self.release(link.sandbox)
            raise
        return {"cniVersion": "0.4.0", "ips": [{"version": "4", "address": address}]}

    async def delete(self, link: PodLink) -> None:
        await self._ip([f"link delete {cable(link)}"], force=True)
        self.release(link.sandbox)

    async def _ip(self, plan: Sequence[str], *, inside: str = "", force: bool = False) -> None:
        argv = ["nsenter", f"--net={inside}"] if inside else []
        argv += ["ip", *(["-force"] if force else []), "-batch", "-"]
        code, _, err = await _run(argv, "\n".join(plan) + "\n", {})
        if code != 0 and not force:
            raise OSError(f"ip: {err}")


def _ignore_router_advertisements(bridge: str) -> None:
    """Keep pods from becoming the node's IPv6 router (CVE-2020-10749). Blocking."""
    try:
        Path(f"/proc/sys/net/ipv6/conf/{bridge}/accept_ra").write_text("0")
    except FileNotFoundError:
        pass  # the kernel has no IPv6
    except OSError as error:
        log.warning("%s still accepts router advertisements: %s", bridge, error)


async def _route_loopback(link: PodLink) -> None:
    """Let the pod use its routes to addresses in 127.0.0.0/8. With plugins, `tuning` does this."""
    setting = f"/proc/sys/net/ipv4/conf/{INTERFACE}/route_localnet"
    code, _, err = await _run(["nsenter", f"--net={link.netns}", "tee", setting], "1", {})
    if code != 0:
        raise OSError(f"route_localnet: {err}")


def cable(link: PodLink) -> str:
    """The host's end of a pod's veth pair. Interface names have at most 15 characters."""
    return f"veth{link.sandbox[:8]}"


def host_plan(bridge: Bridge, link: PodLink) -> list[str]:
    """Commands that create the node's bridge, which may exist already, and delete an old veth pair."""
    return [
        f"link add {bridge.name} address {mac_address(bridge.subnet[1])} type bridge",
        f"address add {bridge.gateway} dev {bridge.name}",
        f"link set {bridge.name} up",
        f"link delete {cable(link)}",
    ]


def cable_plan(bridge: Bridge, link: PodLink) -> list[str]:
    """Commands that create a veth pair between the bridge and the pod."""
    hairpin = "on" if bridge.hairpin else "off"
    mtu = f" mtu {bridge.mtu}" if bridge.mtu else ""
    return [
        f"link add {cable(link)}{mtu} type veth peer name {INTERFACE}{mtu} netns {link.pid}",
        f"link set {cable(link)} master {bridge.name}",
        f"link set {cable(link)} type bridge_slave hairpin {hairpin}",
        f"link set {cable(link)} up",
    ]


def pod_plan(bridge: Bridge, address: str) -> list[str]:
    """Commands for the pod's interface: its address and routes."""
    return [
        f"link set {INTERFACE} address {mac_address(ipaddress.IPv4Interface(address).ip)}",
        f"address add {address} dev {INTERFACE}",
        f"link set {INTERFACE} up",
        *(f"route add {each} via {bridge.subnet[1]} dev {INTERFACE} onlink" for each in bridge.routes),
    ]
