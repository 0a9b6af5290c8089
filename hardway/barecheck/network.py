"""Checks the tutorial's addresses, host names and routes (chapters 3 and 11) and pod network (chapter 9)."""

from __future__ import annotations

import json
from ipaddress import IPv4Network
from typing import NamedTuple

from hardway.barecheck.facts import (
    CNI_BIN,
    CNI_CONFIG,
    MACHINES,
    NODES,
    Facts,
    File,
    Host,
    Missing,
    Problem,
)
from hardway.probes.facts import HostFacts
from hardway.probes.network import bridge_filter


class Machine(NamedTuple):
    """A line of machines.txt."""

    address: str
    fqdn: str
    name: str
    subnet: str = ""


def machines(facts: Facts) -> dict[str, Machine]:
    """Parse and validate machines.txt, and return its entries by host name. Raises Problem if it is wrong."""
    file = facts.made("machines.txt")
    if "\r" in file.text or "\ufeff" in file.text:
        raise file.wrong(
            "has Windows line endings or a byte order mark", "The shell treats them as part of a word."
        )
    if file.text and not file.text.endswith("\n"):
        raise file.wrong("does not end with a newline", "`while read` skips such a last line.")
    found = {}
    for line in filter(str.strip, file.text.splitlines()):
        words = line.split()
        if len(words) not in (3, 4):
            raise file.wrong(
                f"has the line {line!r}",
                "Each line needs an address, an FQDN, a hostname and, for a node, a subnet.",
            )
        if line.rstrip() != " ".join(words):
            raise file.wrong(
                f"has tabs or extra spaces in {line!r}", "`cut` needs one space between columns."
            )
        found[words[2]] = Machine(*words)
    for name in MACHINES:
        if name not in found:
            raise file.wrong(f"has no line for {name}")
        if found[name].address != (address := facts.hosts[name].address):
            raise file.wrong(f"gives {name} the address {found[name].address}, but it has {address}")
    _subnets(file, found)
    return found


def _subnets(file: File, found: dict[str, Machine]) -> None:
    taken = {f"the address of {name}": IPv4Network(found[name].address) for name in MACHINES}
    for node in NODES:
        text = found[node].subnet
        try:
            subnet = IPv4Network(text if "/" in text else "")
        except ValueError:
            raise file.wrong(
                f"gives {node} the subnet {text!r}", "A subnet looks like 10.200.0.0/24."
            ) from None
        for owner, other in taken.items():
            if subnet.overlaps(other):
                raise file.wrong(f"gives {node} the subnet {subnet}, which overlaps {owner}")
        taken[f"the subnet of {node}"] = subnet


def resolve(host: Host, name: str) -> str:
    """Resolve a name using a host's /etc/hosts, or return "". Loopback resolves to the host's own address."""
    lines = (line.partition("#")[0].split() for line in host.texts.get("/etc/hosts", "").splitlines())
    literal = name if name.replace(".", "").isdigit() else ""
    address = next((words[0] for words in lines if name in words[1:] and ":" not in words[0]), literal)
    return host.address if address.startswith("127.") else address


def names(facts: Facts) -> None:
    """Check chapter 3: each machine has the right hostname, and every host resolves the machines' names."""
    listed = machines(facts)
    for name in MACHINES:
        if (hostname := facts.hosts[name].hostname) != name:
            raise Problem(
                name, f"the hostname is {hostname}, not {name}", "A node's certificate is for that name."
            )
    for host in facts.hosts.values():
        for machine in (listed[name] for name in MACHINES):
            for name in (machine.name, machine.fqdn):
                if not (address := resolve(host, name)):
                    raise Missing(host.name, f"/etc/hosts has no entry for {name}")
                if address != machine.address:
                    what = f"/etc/hosts resolves {name} to {address}, not to {machine.address}"
                    raise Problem(host.name, what, "The first entry for a name is used.")


def pod_network(facts: Facts, node: str) -> None:
    """Check that a node has the CNI plugins, and a bridge configuration with its subnet from machines.txt."""
    for plugin in ("bridge", "host-local", "loopback"):
        facts.program(node, f"{CNI_BIN}/{plugin}")
    file = facts.file(node, f"{CNI_CONFIG}/10-bridge.conf")
    try:
        ipam = json.loads(file.text)["ipam"]
        subnet = ipam["subnet"] if "subnet" in ipam else ipam["ranges"][0][0]["subnet"]
    except ValueError as error:
        raise file.wrong(f"is not JSON: {error}") from None
    except LookupError, TypeError:
        raise file.wrong("has no subnet in `ipam`") from None
    if subnet != (wanted := machines(facts)[node].subnet):
        raise file.wrong(f"has the subnet {subnet!r}, but machines.txt gives {node} {wanted}")
    if finding := bridge_filter(HostFacts(node, sysctls=facts.hosts[node].sysctls, cni_text=file.text)):
        raise Missing(node, finding.text, "Pods then cannot reach a Service whose pod is on the same node.")


def routes(facts: Facts) -> None:
    """Check chapter 11: each machine has a route to the pod subnet of every other node."""
    listed = machines(facts)
    for name in MACHINES:
        for node in (listed[each] for each in NODES):
            gateway = facts.hosts[name].routes.get(node.subnet)
            if node.name == name:
                if gateway:
                    raise Problem(name, f"its own subnet {node.subnet} has a route via {gateway}")
            elif gateway is None:
                what = f"there is no route to {node.subnet}, the pods of {node.name}"
                raise Missing(name, what, "Routes added with `ip route add` are lost when a host stops.")
            elif gateway != node.address:
                what = f"the route to {node.subnet} goes via {gateway or 'no gateway'}"
                raise Problem(name, f"{what}, but {node.name} has {node.address}")
