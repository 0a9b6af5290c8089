"""Checks the facts collected from a machine against its host's requirements, for `doctor` and `up`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from cryptography import x509

from deploy.machines import plan
from deploy.plan.units import Unit
from deploy.topology import Host

# Certificates and leases need clocks that agree.
CLOCK_DIFFERENCE = 5.0
SPACE = 1 << 30
# The programs that each role needs, with their Debian packages.
PROGRAMS: Mapping[str, Mapping[str, str]] = {
    "controller": {"ip": "iproute2", "nft": "nftables", "etcdctl": "etcd-client"},
    "worker": {
        "ip": "iproute2",
        "nft": "nftables",
        "iptables": "iptables",
        "conntrack": "conntrack",
        "containerd": "containerd",
        "runc": "runc",
        "/usr/lib/cni/bridge": "containernetworking-plugins",
    },
    "balancer": {"haproxy": "haproxy"},
}

IN_ANOTHER_CLUSTER = (
    "the machine belongs to another cluster; to free it, run that cluster's `hardway clean`, or run "
    "`python3 /var/lib/hardway/install.py remove` on the machine"
)
# Third-party programs that can replace a daemon (`units.NAME.exec`), with their Debian packages.
REPLACEMENT_PACKAGES = {"etcd": "etcd-server"}


def programs(host: Host, units: Iterable[Unit]) -> dict[str, str]:
    """Return the programs that a host needs, each mapped to its Debian package."""
    others = {
        unit.program: REPLACEMENT_PACKAGES.get(unit.program, unit.program) for unit in units if unit.program
    }
    return {**others, **PROGRAMS[host.role]}


def _version(libc: str) -> tuple[int, ...]:
    return tuple(int(part) for part in re.findall(r"\d+", libc))


def problems(
    host: Host, units: Sequence[Unit], found: Mapping[str, Any], here: Mapping[str, Any]
) -> Iterator[str]:
    """Yield a message for each problem that would keep a host's units from working on its machine.

    `found` is the output of `install.py facts` on that machine. `here` holds this machine's `machine` and
    `libc`, the cluster's `ca` if it has one yet, and the interval [`before`, `after`] in which the facts were
    collected.
    """
    if found["machine"] != here["machine"]:
        yield f"its architecture is {found['machine']}, but this machine's is {here['machine']}"
    if _version(found["libc"]) < _version(here["libc"]):
        yield (
            f"its operating system is too old: it has {found['libc']}, but the packed Python needs "
            f"{here['libc']}"
        )
    if found["init"] != "systemd":
        yield f"its init process is {found['init']}, not systemd"
    early, late = here["before"] - found["time"], found["time"] - here["after"]
    if max(early, late) > CLOCK_DIFFERENCE:
        yield f"its clock is {max(early, late):.0f} s {'behind' if early > late else 'ahead'}"
    for path, free in found["free"].items():
        if free < SPACE and not found["active"]:
            yield f"{path} has {free >> 20} MB free, and needs {SPACE >> 20}"
    if found["absent"]:
        packages = programs(host, units)
        names = dict.fromkeys(packages[program] for program in found["absent"])
        yield f"packages are missing: apt-get install --no-install-recommends {' '.join(names)}"
    if found["host"] not in ("", host.name):
        yield f"the machine is already installed as {found['host']}"
    elif is_of_another_cluster(found, here.get("ca", "")):
        yield IN_ANOTHER_CLUSTER
    names = dict.fromkeys(("", *(unit.name for unit in units)))
    yield from (sentence for unit, sentence in found.get("obstacles", {}).items() if unit in names)
    yield from _port_conflicts(units, found)


def is_of_another_cluster(found: Mapping[str, Any], ca: str) -> bool:
    """Return True if the machine belongs to a cluster with a different CA key. Renewal keeps a CA's key."""
    return bool(found.get("ca")) and _key(found["ca"]) != _key(ca)


def _key(certificate: str) -> object:
    try:
        return x509.load_pem_x509_certificate(certificate.encode()).public_key()
    except ValueError:
        return certificate


def _port_conflicts(units: Iterable[Unit], found: Mapping[str, Any]) -> Iterator[str]:
    """Yield a message for each required port that a program other than our own unit is using."""
    for unit in units:
        if unit.name not in found["active"]:
            for port in plan.PORTS.get(unit.name, ()):
                if str(port) in found["ports"]:
                    yield f"port {port}, which {unit.name} needs, is in use by {found['ports'][str(port)]}"
