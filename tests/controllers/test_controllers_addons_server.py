"""Two add-on managers as processes, with a real etcdlite and apiserver, keep the default add-ons."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from apimachinery import errors, yamldoc
from apimachinery.objects import Object
from controllers.addons.plan import MODE_LABEL, RECONCILE
from deploy import addons
from deploy.addons.table import ADDONS
from kubeclient import resources as r
from kubeclient.rest import RestClient
from tests.apiserver import devserver
from tests.controllers.processes import Manager, until
from tests.deploy.addonvalues import VALUES

pytestmark = pytest.mark.needs("etcd")


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[devserver.Running]:
    with devserver.running(tmp_path_factory.mktemp("addons")) as running:
        yield running


def started(server: devserver.Running, folder: Path, log: Path) -> Manager:
    """A running add-on manager."""
    manager = Manager("controllers.addons", [f"--kubeconfig={server.admin}", f"--addon-path={folder}"], log)
    manager.start()
    return manager


def fill(folder: Path) -> list[Object]:
    """Write the default add-ons into the folder, and return their objects."""
    objects = []
    for name in ADDONS:
        for obj in addons.load(name, VALUES):
            obj["metadata"]["labels"] = {**obj["metadata"].get("labels", {}), MODE_LABEL: RECONCILE}
            objects.append(obj)
    folder.joinpath("lab.yaml").write_bytes(b"---\n".join(map(yamldoc.write, objects)))
    return objects


async def scenario(client: RestClient, first: Manager, second: Manager, folder: Path) -> None:
    async def binding() -> Object:
        return await client.get(r.CLUSTERROLEBINDINGS, "system:clusterdns")

    async def dns() -> Object:
        return await client.get(r.DEPLOYMENTS, "clusterdns", "kube-system")

    await until(binding, first)
    await until(dns, first)
    first.kill()
    await client.delete(r.CLUSTERROLEBINDINGS, "system:clusterdns")
    await client.patch(r.DEPLOYMENTS, "clusterdns", {"spec": {"replicas": 0}}, "kube-system")
    await until(binding, second)

    async def restored() -> bool:
        return (await dns())["spec"]["replicas"] == 2

    await until(restored, second)
    (folder / "lab.yaml").unlink()

    async def gone() -> bool:
        try:
            await binding()
        except errors.StatusError as error:
            return errors.is_not_found(error)
        return False

    await until(gone, second)


@pytest.mark.slow
def test_the_next_leader_repairs_what_the_killed_one_cannot(
    server: devserver.Running, tmp_path: Path
) -> None:
    folder = tmp_path / "addons"
    folder.mkdir()
    assert fill(folder)
    first = started(server, folder, tmp_path / "first.log")

    async def work() -> None:
        async with RestClient.from_kubeconfig(server.admin) as client:
            await until(lambda: client.get(r.LEASES, "addon-manager", "kube-system"), first)
            second = started(server, folder, tmp_path / "second.log")
            try:
                await asyncio.wait_for(scenario(client, first, second, folder), 100)
            finally:
                second.kill()

    try:
        asyncio.run(work())
    finally:
        first.kill()
    print((tmp_path / "second.log").read_text())
