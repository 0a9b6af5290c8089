"""Generated creates and updates of Services get the same responses from both dual-stack API servers."""

from __future__ import annotations

import contextlib
import ipaddress
import random
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.real import servers
from tests.support.seeds import sample

pytestmark = pytest.mark.needs("kube-apiserver")
IPV4, IPV6 = "10.96.0.0/16", "fd00:96::/108"
SERVICES = "/api/v1/namespaces/default/services"
STORIES, UPDATES = 150, 4
FIELDS = ("type", "clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy")
ADDRESS = re.compile(r"10\.96\.\d+\.\d+|fd00:96::(?:[\da-f]+(?::[\da-f]+)?)?")
STATIC = 256  # the first addresses of a range, which a server chooses last
KEPT = "kept"  # stands for an address that the server has given the Service


@contextlib.contextmanager
def both(folder: Path, ranges: str) -> Iterator[list[httpx.Client]]:
    # The real server needs an address of the primary family. It only names it, and does not listen there.
    advertised = "10.9.9.9" if ranges.startswith(IPV4) else "fd00:9::9"
    flags = [f"--service-cluster-ip-range={ranges}", f"--advertise-address={advertised}"]
    with contextlib.ExitStack() as stack:
        clients = []
        for start in (servers.real, servers.ours):
            running = stack.enter_context(start(folder / start.__name__, overrides=flags))
            clients.append(stack.enter_context(servers.client_of(running.admin)))
        yield clients


def draw(chance: random.Random, story: int) -> dict[str, Any]:
    """Some fields of a spec. None removes one. The named addresses are in the band for static ones."""
    four, six = f"10.96.0.{story + 20}", f"fd00:96::{story + 20:x}"
    choices: dict[str, list[Any]] = {
        "type": ["ClusterIP", "ClusterIP", "NodePort", "ExternalName"],
        "selector": [{"app": "a"}, None],
        "ipFamilyPolicy": [None, "SingleStack", "PreferDualStack", "RequireDualStack"],
        "ipFamilies": [None, ["IPv4"], ["IPv6"], ["IPv4", "IPv6"], ["IPv6", "IPv4"], ["IPv6", "IPv6"]],
        "clusterIPs": [
            *(None, ["None"], [four], [six], [four, six], [six, four], [four, "fd00:99::1"]),
            *([KEPT], [KEPT, four], [KEPT, six]),
        ],
    }
    return {name: chance.choice(values) for name, values in choices.items() if chance.random() < 0.45}


def changed(spec: dict[str, Any], change: dict[str, Any]) -> dict[str, Any]:
    spec = spec | change
    if "clusterIPs" in change:
        kept = spec.get("clusterIP")
        addresses = [kept if each == KEPT else each for each in change["clusterIPs"] or ()]
        spec["clusterIPs"] = [each for each in addresses if each]
        spec["clusterIP"] = next(iter(spec["clusterIPs"]), None)
    spec["externalName"] = "example.test" if spec.get("type") == "ExternalName" else None
    spec["ports"] = [{"port": 80}]
    return {name: value for name, value in spec.items() if value}


def comparable(response: httpx.Response) -> str:
    """The outcome, with only the family of each address that a server has chosen at random."""

    def named_or_family(found: re.Match[str]) -> str:
        address = ipaddress.ip_address(found[0])
        first = ipaddress.ip_network(IPV4 if address.version == 4 else IPV6).network_address
        return found[0] if int(address) - int(first) < STATIC else f"<IPv{address.version}>"

    body = response.json()
    if response.is_success:
        outcome: Any = [body["spec"].get(name) for name in FIELDS]
    else:
        outcome = sorted({f"{cause['field']}: {cause['message']}" for cause in body["details"]["causes"]})
    return ADDRESS.sub(named_or_family, f"{response.status_code} {outcome}")


def used_and_allocated(client: httpx.Client) -> tuple[set[str], set[str]]:
    """The addresses that Services have, and those with an IPAddress object."""
    services = client.get(SERVICES).json()["items"]
    used = {address for each in services for address in each["spec"].get("clusterIPs", ())} - {"None"}
    allocated = client.get("/apis/networking.k8s.io/v1/ipaddresses").json()["items"]
    return used, {each["metadata"]["name"] for each in allocated}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("ranges", sample([f"{IPV4},{IPV6}", f"{IPV6},{IPV4}"], 1))
def test_generated_services(ranges: str, tmp_path: Path) -> None:
    chance = random.Random(ranges)
    differences, with_two_addresses = [], 0
    with both(tmp_path, ranges) as clients:
        for story in range(STORIES):
            name, history = f"s{story}", []
            stored: list[dict[str, Any]] = []
            for _ in range(1 + UPDATES):
                history.append(change := draw(chance, story))
                responses = []
                for side, client in enumerate(clients):
                    spec = changed(stored[side] if stored else {}, change)
                    method, path = ("PUT", f"{SERVICES}/{name}") if stored else ("POST", SERVICES)
                    responses.append(
                        client.request(method, path, json={"metadata": {"name": name}, "spec": spec})
                    )
                real, ours = map(comparable, responses)
                if real != ours:
                    differences.append(f"{history}\n  real: {real}\n  ours: {ours}")
                    break
                if responses[0].is_success:
                    stored = [response.json()["spec"] for response in responses]
                    with_two_addresses += len(stored[0].get("clusterIPs", ())) == 2
        (used_by_real, _), (used, allocated) = map(used_and_allocated, clients)
    assert not differences, f"{len(differences)} differences:\n" + "\n".join(differences[:12])
    assert with_two_addresses > 30
    assert len(used) == len(used_by_real)
    # The real server is no judge here: after these updates, some of its Services lack their IPAddress.
    assert allocated == used
