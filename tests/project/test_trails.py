"""The code that docs/contributing/how-it-works.md shows is the code that runs."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Awaitable, Callable
from pathlib import Path

import httpx
import pytest

from apiserver.storage import transform
from apiserver.storage.etcd import EtcdStore
from componentbase import virtualtime
from componentbase.clock import RealClock
from controllers import app as controllers
from controllers import registry
from etcdlite import app
from etcdlite.client import EtcdClient
from etcdlite.client.ops import compare_mod, op_put
from etcdlite.mvcc import swap
from etcdlite.server.kv import KV
from kubeclient.rest import RestClient
from kubelet.config.file import KubeletConfig
from kubelet.simulated.hollow import HollowNodes, run_hollow_nodes
from scheduler import app as scheduler
from tests.apiserver.harness import CONFIG_MAPS, DEFAULT_ACCOUNT, PODS, config_map, harness, pod
from tests.apiserver.rest.watchers import TABLE, connected
from tests.etcdlite.consensus import harness as consensus
from tests.etcdlite.server import members
from tests.support.trails import ROOT, Ran, not_run, recording

pytestmark = pytest.mark.medium

ETCD_WRITE = "A write to etcd"


def ran_in_a_member(folder: Path, write: Callable[[EtcdClient], Awaitable[object]]) -> Ran:
    """The functions that run for one call to a member of this process."""
    member = members.member("etcdlite", folder)
    flags = [word for word in member.command if word.startswith("--")]

    async def main(ran: Ran) -> Ran:
        async with (
            app.opened(app.declare_flags().parse(flags, {})) as server,
            asyncio.TaskGroup() as tasks,
            EtcdClient([member.client_url], timeout=60) as client,
        ):
            running = tasks.create_task(server.run())
            await client.range(b"a")  # it is repeated until the member serves
            ran.clear()
            await write(client)
            found = ran.copy()
            running.cancel()
        return found

    with recording() as ran:
        return asyncio.run(main(ran))


def test_a_put_runs_the_trail_of_a_write_to_etcd(tmp_path: Path) -> None:
    assert not_run(ETCD_WRITE, ran_in_a_member(tmp_path, lambda client: client.put(b"a", b"b"))) == []


def test_the_write_of_an_apiserver_differs_only_where_the_page_says_so(tmp_path: Path) -> None:
    ran = ran_in_a_member(tmp_path, lambda client: client.txn([compare_mod(b"a", 0)], [op_put(b"a", b"b")]))
    assert not_run(ETCD_WRITE, ran) == ["KV.put", "etcdlite/mvcc/txn.py", "apply_put"]
    assert {KV.txn.__code__, swap.attempt.__code__} <= ran


def test_the_death_of_a_leader_runs_its_trail(tmp_path: Path) -> None:
    async def main() -> Ran:
        async with consensus.running(tmp_path, 3, election_timeout=2.0) as cluster:
            leader = await cluster.leader()
            follower, _ = await cluster.followers()
            with recording() as ran:
                await cluster.stop(leader)
                await cluster.put(follower, b"a", seconds=60)
        return ran

    assert not_run("The leader dies", virtualtime.run(main())) == []


def test_a_get_and_a_put_run_their_trails(tmp_path: Path) -> None:
    async def ask(http: httpx.AsyncClient) -> None:
        await http.post("/api/v1/namespaces/default/serviceaccounts", json=DEFAULT_ACCOUNT)
        await http.post(PODS, json=pod("web"))
        await http.post(CONFIG_MAPS, json=config_map("a"))
        with recording() as ran:
            assert (await http.get(f"{PODS}/web", headers=TABLE)).status_code == 200
        assert not_run("A GET of the API", ran) == []
        async with http.stream("GET", f"{CONFIG_MAPS}?watch=1") as watch:
            lines = watch.aiter_lines()
            await anext(lines)
            with recording() as ran:
                assert (await http.put(f"{CONFIG_MAPS}/a", json=config_map("a", k="v"))).status_code == 200
                assert "MODIFIED" in await anext(lines)
        assert not_run("A PUT to the API", ran) == []

    async def main(url: str) -> None:
        async with EtcdClient([url], timeout=60) as client:
            store = EtcdStore(client, lambda key: transform.PLAIN)
            async with harness(store=store) as api, connected(api) as http:
                await ask(http)

    with members.serving("etcdlite", tmp_path) as url:
        asyncio.run(main(url))


async def run_daemons(kubeconfig: Path) -> None:
    """Run two controllers, the scheduler and the kubelet of a hollow node until cancelled."""
    flags = [f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0"]
    manager = controllers.declare_flags().parse(flags)
    entries = registry.select(["deployment-controller", "replicaset-controller"])
    scheduling = scheduler.declare_flags().parse(flags)
    async with RestClient.from_kubeconfig(kubeconfig) as client, asyncio.TaskGroup() as tasks:
        tasks.create_task(controllers.Manager(manager, controllers.to_options(manager), entries).run())
        tasks.create_task(scheduler._run(scheduling, scheduler.configuration(scheduling)))
        tasks.create_task(run_hollow_nodes(HollowNodes(1, "node-", KubeletConfig()), client, RealClock()))


def test_a_deployment_runs_the_trail_to_its_container(tmp_path: Path) -> None:
    deployments = "/apis/apps/v1/namespaces/default/deployments"
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "nginx"}]}}
    deployment = {
        "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": labels}, "template": template},
    }

    async def deploy(http: httpx.AsyncClient) -> Ran:
        await http.post("/api/v1/namespaces/default/serviceaccounts", json=DEFAULT_ACCOUNT)
        async with http.stream("GET", f"{deployments}?watch=1") as watch:
            lines = watch.aiter_lines()
            with recording() as ran:
                assert (await http.post(deployments, json=deployment)).status_code == 201
                while '"availableReplicas":1' not in await anext(lines):
                    pass
        return ran

    async def main() -> Ran:
        # No controller runs that would take the taint off a new node.
        no_taint = "--disable-admission-plugins=TaintNodesByCondition"
        async with harness(no_taint) as api, connected(api) as http, asyncio.TaskGroup() as tasks:
            document = {
                "clusters": [{"name": "c", "cluster": {"server": str(http.base_url)}}],
                "users": [{"name": "u", "user": {}}],
                "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
                "current-context": "c",
            }
            (tmp_path / "kubeconfig").write_text(json.dumps(document))
            daemons = tasks.create_task(run_daemons(tmp_path / "kubeconfig"))
            ran = await deploy(http)
            daemons.cancel()
        return ran

    assert not_run("A Deployment becomes a container", asyncio.run(main())) == []


def test_each_file_and_function_of_a_trail_is_a_link() -> None:
    """`make docs` checks that the linked file defines the function."""
    page = (ROOT / "docs/contributing/how-it-works.md").read_text()
    named = re.findall(r"`([\w/]+\.py|[A-Z]\w*\.\w+|\w+\(\))`(?:\]\(\.\./\.\./([^)]+)\))?", page)
    assert named
    assert [name for name, target in named if not target] == []
    assert [name for name, target in named if name.endswith(".py") and name != target] == []
