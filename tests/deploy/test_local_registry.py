"""The local registry on the loopback, with the real `docker-registry` behind it."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml

from componentbase import accounts, portguard, programs
from componentbase.http import server as http
from deploy.gateway import localregistry, plan, prepare, pulls
from deploy.gateway.collector import Collector
from deploy.gateway.distribution import Distribution
from deploy.gateway.localregistry import LocalRegistry, listen
from deploy.plan import sizes
from deploy.topology import TOPOLOGIES, TopologyError, parse
from tests.deploy.archives import digest, oci
from tests.support import skopeo
from tests.support.ports import free_port
from tests.support.sockets import short_folder

pytestmark = pytest.mark.medium

TOPOLOGY: dict[str, Any] = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
LOOPBACK = IPv4Network("127.0.0.0/8")
BLOB = b"content"
Program = Callable[[], Awaitable[Path]]


def test_each_cluster_has_a_port_of_its_own() -> None:
    released = {key: value for key, value in TOPOLOGY.items() if key != "localRegistry"}
    assert parse(TOPOLOGY).local_registry_name == parse(released).local_registry_name == "localhost:5000"
    ports = {parse(sizes.named(TOPOLOGY, name)).local_registry for name in ("lab", "two", "three")}
    assert len(ports) == 3 and None not in ports
    assert parse({**TOPOLOGY, "localRegistry": 5555}).local_registry_name == "localhost:5555"
    without = parse({**TOPOLOGY, "localRegistry": "none"})
    assert without.local_registry_name == "" and "registry-port" not in plan.gateway(without, {}).flags


@pytest.mark.parametrize("value", [True, None, 80, 70000, "localhost:5000", {}])
def test_other_settings_are_refused_by_name(value: object) -> None:
    with pytest.raises(TopologyError, match=r"localRegistry: .* auto, none, or a port"):
        parse({**TOPOLOGY, "localRegistry": value})


def test_machines_have_no_registry() -> None:
    hosts = [{**host, "machine": f"ssh://{host['address']}"} for host in TOPOLOGY["hosts"]]
    network = {**TOPOLOGY["network"], "loadBalancers": None}
    far = {"name": "far", "network": network, "hosts": hosts}
    assert parse(far).local_registry is None
    with pytest.raises(TopologyError, match="localRegistry: not supported for hosts with `machine`"):
        parse({**far, "localRegistry": 5000})


def test_the_account_of_a_connection_is_known_until_it_is_closed() -> None:
    with contextlib.ExitStack() as stack:
        found = accounts.Accounts(stack.enter_context(accounts.new_socket()))
        for server in [stack.enter_context(each) for each in listen(free_port())]:
            address = server.getsockname()[:2]
            with socket.create_connection(address) as client:
                stack.enter_context(server.accept()[0])
                ends = client.getsockname()[:2], address
                assert found.of(*ends) == (os.geteuid(), os.fstat(client.fileno()).st_ino)
            assert found.of(*ends) is None
            assert found.of(address, (address[0], 1)) is None, "a listening socket is no client"


def test_a_cause_stays_in_the_first_line() -> None:
    response = localregistry._refused(b"HEAD /v2/a/manifests/1 HTTP/1.1", pulls.Refusal(503, "one\r\nTwo: ü"))
    assert response.startswith(b"HTTP/1.1 503 one Two:  \r\nContent-Type:") and response.endswith(b"\r\n\r\n")


@dataclass
class Running:
    """The URLs of a registry for the machine and for hosts, and whether it has got its port, in turn."""

    machine: str
    cluster: str
    opened: asyncio.Queue[bool]
    report: Path
    client: httpx.AsyncClient

    @property
    def problem(self) -> str:
        return str(json.loads(self.report.read_text())["problem"])

    async def push(self, url: str) -> httpx.Response:
        begun = await self.client.post(f"{url}/app/blobs/uploads/")
        if begun.status_code != 202:
            return begun
        place = httpx.URL(url).join(begun.headers["Location"]).copy_merge_params({"digest": digest(BLOB)})
        return await self.client.put(place, content=BLOB)


@contextlib.asynccontextmanager
async def running(
    folder: Path,
    program: Program = prepare.registry_program,
    *,
    port: int = 0,
    owner: int = os.geteuid(),
    hosts: IPv4Network = LOOPBACK,
    pods: IPv4Network | None = None,
) -> AsyncIterator[Running]:
    port, inner = port or free_port(), socket.create_server(("127.0.0.1", 0))
    opened: asyncio.Queue[bool] = asyncio.Queue()
    with short_folder() as run, accounts.new_socket() as asking:
        process = Distribution(run, folder / "images", program)
        guard = portguard.Guard(accounts.Accounts(asking), {owner})
        collector = Collector(folder / "images", folder)
        registry = LocalRegistry(port, process, guard, folder / "report.json", collector)
        async with (
            httpx.AsyncClient(trust_env=False, timeout=60, verify=False) as client,
            asyncio.TaskGroup() as group,
        ):
            task = group.create_task(registry.run(opened.put_nowait))
            for_hosts = group.create_task(
                http.serve(pulls.application(hosts, registry.forward, pods), sock=inner)
            )
            cluster = f"http://127.0.0.1:{inner.getsockname()[1]}/v2"
            yield Running(f"http://localhost:{port}/v2", cluster, opened, folder / "report.json", client)
            task.cancel()
            for_hosts.cancel()


async def absent() -> Path:
    raise prepare.NotPrepared("package docker-registry: not downloaded")


def test_the_owner_pushes_and_hosts_only_pull_also_after_a_restart(tmp_path: Path) -> None:
    async def run() -> None:
        async with running(tmp_path) as first:
            assert await first.opened.get()
            assert not (tmp_path / "images").exists()
            assert (await first.push(first.cluster)).status_code == 405
            assert (await first.push(first.machine)).status_code == 201
        assert not first.report.exists()
        async with running(tmp_path) as second:
            blob = f"{second.cluster}/app/blobs/{digest(BLOB)}"
            assert (await second.client.delete(blob)).status_code == 405
            assert (await second.client.get(blob)).content == BLOB
            assert (await second.client.head(f"{blob}?ns=a")).headers["Content-Length"] == str(len(BLOB))
            assert (await second.client.get(blob, headers={"Range": "bytes=3-"})).content == BLOB[3:]

    asyncio.run(run())


def test_pods_push_if_the_topology_allows_it_but_never_delete(tmp_path: Path) -> None:
    async def run() -> None:
        async with running(tmp_path, hosts=IPv4Network("10.240.0.0/24"), pods=LOOPBACK) as there:
            assert await there.opened.get()
            image = f"docker://{httpx.URL(there.cluster).netloc.decode()}/app:1"
            code, _, errors = await programs.run(
                [*skopeo.COPY, f"oci-archive:{oci(tmp_path / 'a.tar')}", image]
            )
            assert code == 0, errors
            assert (await there.client.get(f"{there.machine}/app/tags/list")).json()["tags"] == ["1"]
            assert (await there.push(there.cluster)).status_code == 201
            blob = f"{there.cluster}/app/blobs/{digest(BLOB)}"
            assert (await there.client.delete(blob)).status_code == 405
            assert (await there.client.get(blob)).content == BLOB
            upload = (await there.client.post(f"{there.cluster}/app/blobs/uploads/")).headers["Location"]
            assert (await there.client.delete(httpx.URL(there.cluster).join(upload))).status_code == 204

    asyncio.run(run())


def test_only_the_topology_opens_the_registry_to_pods() -> None:
    opened = {**TOPOLOGY, "pushFromPods": True}
    assert "registry-pods" not in plan.gateway(parse(TOPOLOGY), {}).flags
    assert plan.gateway(parse(opened), {}).flags["registry-pods"] == "10.200.0.0/16"
    with pytest.raises(TopologyError, match="pushFromPods: needs the local registry"):
        parse({**opened, "localRegistry": "none"})


def test_other_accounts_and_pods_are_refused(tmp_path: Path) -> None:
    async def run() -> None:
        others = IPv4Network("10.240.0.0/24")
        async with running(tmp_path, absent, owner=os.geteuid() + 1, hosts=others) as there:
            assert await there.opened.get()
            refused = await there.push(there.machine)
            assert refused.status_code == 403
            assert "only the owner of the cluster and root" in refused.json()["errors"][0]["message"]
            assert (await there.client.get(f"{there.cluster}/")).status_code == 403
            assert there.problem == "", "they do not start the registry"

    asyncio.run(run())


def test_web_pages_and_tls_are_refused(tmp_path: Path) -> None:
    async def run() -> None:
        async with running(tmp_path) as there:
            assert await there.opened.get()
            upload = f"{there.machine}/app/blobs/uploads/"
            for foreign in ({"Host": "site.example:5000"}, {"Origin": "http://localhost:3000"}):
                assert (await there.client.post(upload)).status_code == 202  # the connection could stay open
                assert (await there.client.post(upload, headers=foreign)).status_code == 403
            with pytest.raises(httpx.ConnectError, match="SSL"):
                await there.client.get(upload.replace("http:", "https:"))

    asyncio.run(run())


def test_a_missing_package_is_named_and_tried_again(tmp_path: Path) -> None:
    async def broken() -> Path:
        return Path("/bin/false")

    turns: list[Program] = [prepare.registry_program, broken, absent]

    async def run() -> None:
        async with running(tmp_path, lambda: turns.pop()()) as there:
            assert await there.opened.get()
            response = await there.client.get(f"{there.cluster}/app/manifests/1")
            assert response.status_code == 503 and "docker-registry: not downloaded" in response.text
            assert there.problem == "it cannot start: package docker-registry: not downloaded"
            assert "false exited with 1" in (await there.push(there.machine)).text
            assert (await there.push(there.machine)).status_code == 201
            assert there.problem == ""

    asyncio.run(run())


def test_a_tool_shows_the_cause_of_a_refusal(tmp_path: Path) -> None:
    async def run() -> str:
        port = free_port()
        async with running(tmp_path, absent, port=port) as there:
            assert await there.opened.get()
            ends = f"oci-archive:{oci(tmp_path / 'app.tar')}", f"docker://localhost:{port}/app:1"
            return (await programs.run([*skopeo.COPY, *ends]))[2]

    assert "the local registry cannot start: package docker-registry: not downloaded" in asyncio.run(run())


def test_a_port_in_use_is_named_and_taken_once_it_is_free(tmp_path: Path) -> None:
    port = free_port()
    *free, taken = listen(port)  # IPv6, if the machine has it
    for each in free:
        each.close()

    async def run() -> None:
        async with running(tmp_path, absent, port=port) as there:
            with taken:
                assert not await there.opened.get()
                assert f"port {port} is used by another program" in there.problem
            while not await there.opened.get():
                pass
            assert there.problem == ""

    asyncio.run(run())
