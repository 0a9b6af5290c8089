"""Sets up the cluster's network: a bridge in an outer namespace, and a veth pair to each host.

Pure functions generate the input for `ip -batch`, and `run` passes it to `ip` inside a namespace. No
interface is ever added to the machine's own namespace, because both ends of each veth pair are created inside
the cluster.
"""

from __future__ import annotations

import fcntl
import ipaddress
import os
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path

from componentbase import linux
from componentbase.ethernet import mac_address
from deploy import ExpectedError
from deploy.topology import Host, Network
from deploy.topology.model import IPV6_SUBNET

BRIDGE = "lab0"
IFNAMSIZ = 16
# Pod traffic passes through the router and leaves on the interface it arrived on, so the router must not send
# ICMP redirects. Reverse-path filtering would drop packets that kube-proxy rewrites.
ROUTER_SYSCTLS = {
    "net/ipv4/ip_forward": "1",
    "net/ipv4/conf/all/send_redirects": "0",
    "net/ipv4/conf/default/send_redirects": "0",
    "net/ipv4/conf/all/rp_filter": "0",
    "net/ipv4/conf/default/rp_filter": "0",
    # Hash the ports too, so that connections of one client to a load balancer reach several nodes.
    "net/ipv4/fib_multipath_hash_policy": "1",
    "net/ipv4/icmp_ratelimit": "0",  # for UNROUTED_PODS
}
HOST_SYSCTLS = {
    "net/ipv4/ip_forward": "1",
    "net/ipv4/conf/all/rp_filter": "0",
    "net/ipv4/conf/default/rp_filter": "0",
    "net/ipv4/conf/all/accept_redirects": "0",
    "net/ipv4/conf/default/accept_redirects": "0",
    # When a pod reaches another pod on its node through a Service, the response crosses the bridge, and
    # kube-proxy's rules must see it. Without br_netfilter the node routes the response instead, and must not
    # redirect pods to the direct path.
    "net/ipv4/conf/all/send_redirects": "0",
    "net/ipv4/conf/default/send_redirects": "0",
    "net/bridge/bridge-nf-call-iptables": "1",
}
# Only for dual-stack clusters. All addresses are assigned in advance, so interfaces can skip duplicate
# address detection, which takes a second.
IPV6_SYSCTLS = {
    "net/ipv6/conf/all/disable_ipv6": "0",
    "net/ipv6/conf/default/disable_ipv6": "0",
    "net/ipv6/conf/all/forwarding": "1",
    "net/ipv6/conf/default/accept_dad": "0",
    "net/bridge/bridge-nf-call-ip6tables": "1",
}
# Pods have `route_localnet` set if the load balancers are in 127.0.0.0/8, so they would accept frames that a
# neighbour sends to their loopback address. Packets for a load balancer go to the node, which translates
# them.
LOOPBACK_GUARD = """\
table %s hardway-loopback {
    chain forward {
        type filter hook forward priority 0;
        ip daddr 127.0.0.0/8 drop
        ip saddr 127.0.0.0/8 drop
    }
}
"""
# The kernel reports a missing route to a host only once a second, so most connections would hang. After a
# start, a webhook would then delay the write of the cloud controller's Lease, without which no route is made.
# The hook also sees frames that are only bridged, when a host has its own route to another host's pods.
UNROUTED_PODS = """\
table ip hardway-unrouted {
    chain prerouting {
        type filter hook prerouting priority 0;
        ether daddr %s ip daddr %s fib daddr oif missing reject with icmp type net-unreachable
    }
}
"""
BRIDGE_NETFILTER = "/proc/sys/net/bridge/bridge-nf-call-iptables"
TIMEOUT = 10.0
NS_GET_NSTYPE = 0xB703  # ioctl_ns(2)


class NetworkError(ExpectedError):
    """The cluster's network could not be set up. The message contains the error from `ip`."""


def router_plan(network: Network) -> list[str]:
    """Return the `ip` commands that create the router's bridge with the gateway address."""
    return [
        "link set lo up",
        f"link add {BRIDGE} address {mac_address(network.router.ip)} type bridge",
        f"address add {network.router} dev {BRIDGE}",
        *_ipv6_address(network, str(network.router.ip), BRIDGE),
        f"link set {BRIDGE} up",
    ]


def bridge_port(host: Host) -> str:
    """Return the name of a host's interface on the bridge: its own name, if the kernel allows that."""
    return host.name if len(host.name) < IFNAMSIZ else f"_{ipaddress.IPv4Address(host.address).packed.hex()}"


def cable_plan(host: Host, pid: int) -> list[str]:
    """Return the `ip` commands that connect the bridge by a veth pair to `eth0` of the host with this pid."""
    port = bridge_port(host)
    return [
        f"link add name {port} type veth peer name eth0 address {mac_address(host.address)} netns {pid}",
        f"link set dev {port} master {BRIDGE}",
        f"link set dev {port} up",
    ]


def host_plan(host: Host, network: Network) -> list[str]:
    """Return the `ip` commands that set a host's address and default route for each IP family."""
    return [
        "link set lo up",
        f"address add {host.address}/{network.router.network.prefixlen} dev eth0",
        *_ipv6_address(network, host.address, "eth0"),
        "link set eth0 up",
        *(f"route add default via {gateway}" for gateway in network.addresses_of(str(network.router.ip))),
        *_balancer_route(network, host.address),
    ]


def _balancer_route(network: Network, address: str) -> list[str]:
    """Return the `ip` command that lets a host use load balancers in 127.0.0.0/8.

    The proxy translates such a connection to a pod. Its source would be 127.0.0.1, and the kernel sends no
    packet with that source out of the host. So the route sets the host's own address as the source.
    """
    balancers = network.load_balancers
    if balancers is None or not balancers.is_loopback:
        return []
    return [f"route replace local {balancers} dev lo src {address}"]


def _ipv6_address(network: Network, address: str, device: str) -> list[str]:
    """Return the `ip` command that adds the IPv6 counterpart of an IPv4 address, in a dual-stack cluster."""
    return [
        f"address add {each}/{IPV6_SUBNET} dev {device} nodad" for each in network.addresses_of(address)[1:]
    ]


def run(namespace: str | Path, plan: Sequence[str], *, force: bool = False) -> None:
    """Run `ip` commands in the network namespace at `namespace`. With `force`, continue after failures.

    Raises NetworkError with the message from `ip`, which identifies the failed line.
    """
    command = ["ip", *(["-force"] if force else []), "-batch", "-"]
    if (cause := feed(namespace, command, "\n".join(plan) + "\n")) and not force:
        raise NetworkError(f"ip: {cause}")


def set_sysctls(values: dict[str, str]) -> None:
    """Set sysctls in the current network namespace, skipping those that this kernel does not have."""
    for name, value in values.items():
        path = Path("/proc/sys") / name
        if path.exists():
            path.write_text(value)


def is_namespace(path: Path) -> bool:
    """Return True if a network namespace is mounted on this file."""
    try:
        with path.open("rb") as file:
            return fcntl.ioctl(file, NS_GET_NSTYPE) == linux.CLONE_NEWNET
    except OSError:
        return False


def open_router(path: Path, network: Network) -> bool:
    """Create the outer network namespace and pin it at `path`. Returns False if it already exists."""
    if is_namespace(path):
        return False
    path.touch(mode=0o600)
    _pin_fresh(path, ROUTER_SYSCTLS | (IPV6_SYSCTLS if network.ipv6 else {}))
    run(path, router_plan(network))
    rule = UNROUTED_PODS % (mac_address(network.router.ip), network.pods)
    feed(path, ["nft", "-f", "-"], rule)  # if this fails, the kernel's reports remain
    return True


def _pin_fresh(path: Path, sysctls: dict[str, str]) -> None:
    """Mount a new network namespace on `path`. A child creates it, so this process does not enter it."""
    ours, theirs = socket.socketpair()
    pid = os.fork()
    if pid == 0:
        code = 1
        try:
            ours.close()
            linux.unshare(linux.CLONE_NEWNET)
            set_sysctls(sysctls)
            theirs.sendall(b"made")
            theirs.recv(1)
            code = 0
        except OSError as error:
            theirs.sendall(f"{error}".encode())
        finally:
            os._exit(code)
    theirs.close()
    with ours:
        ours.settimeout(TIMEOUT)
        try:
            said = ours.recv(1000)
            if said != b"made":
                raise NetworkError(f"cannot create a network namespace: {said.decode(errors='replace')}")
            linux.mount(f"/proc/{pid}/ns/net", path, flags=linux.MS_BIND)
        finally:
            ours.close()
            os.waitpid(pid, 0)


def close_router(path: Path) -> None:
    """Unmount the outer namespace. The kernel removes the bridge and routes with it."""
    while is_namespace(path):
        linux.unmount(path, linux.MNT_DETACH)
    path.unlink(missing_ok=True)


def connect_host(router: Path, host: Host, network: Network, pid: int) -> None:
    """Connect the host to the bridge, after removing the interface of its previous run."""
    inside = f"/proc/{pid}/ns/net"
    run(router, [f"link delete dev {bridge_port(host)}"], force=True)
    for name, value in IPV6_SYSCTLS.items() if network.ipv6 else ():
        feed(inside, ["tee", f"/proc/sys/{name}"], value)  # as in `set_sysctls`, the kernel may lack one
    run(router, cable_plan(host, pid))
    run(inside, host_plan(host, network))


def guard_loopbacks(pid: int) -> str:
    """Stop a host's pods from reaching each other's loopback. Returns an error message, or "".

    Some kernels have no nftables for bridges. With br_netfilter, an IP table sees the frames instead.
    """
    inside = f"/proc/{pid}/ns/net"
    cause = feed(inside, ["nft", "-f", "-"], LOOPBACK_GUARD % "bridge")
    if cause and not feed(inside, ["tee", BRIDGE_NETFILTER], "1"):
        cause = feed(inside, ["nft", "-f", "-"], LOOPBACK_GUARD % "ip")
    return cause.partition("\n")[0]


def feed(namespace: str | Path, command: Sequence[str], text: str) -> str:
    """Run a command with this input in a network namespace. Returns its errors, or "" if it succeeds."""
    arguments = ["nsenter", f"--net={namespace}", *command]
    done = subprocess.run(arguments, input=text, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    return (done.stderr.strip() or f"exit code {done.returncode}") if done.returncode else ""
