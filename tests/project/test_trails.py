"""The code that docs/contributing/how-it-works.md shows is the code that runs."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncIterator
from pathlib import Path

import httpx
import pytest

from apiserver import options, tls
from apiserver.storage import transform
from apiserver.storage.etcd import EtcdStore
from apiserver.storage.interface import Store
from componentbase import virtualtime
from componentbase.clock import RealClock
from componentbase.http.server import serve
from controllers import app as controllers
from controllers import registry
from etcdlite import app
from etcdlite.client import EtcdClient
from kubeclient.rest import RestClient
from kubelet.config.file import KubeletConfig
from kubelet.simulated.hollow import HollowNodes, run_hollow_nodes
from pki.selfsigned import ensure_pair
from scheduler import app as scheduler
from tests.apiserver.harness import (
    CONFIG_MAPS,
    DEFAULT_ACCOUNT,
    FLAGS,
    PODS,
    Harness,
    config_map,
    harness,
    pod,
)
from tests.apiserver.rest.watchers import TABLE, connected
from tests.etcdlite.consensus import harness as consensus
from tests.etcdlite.server import members
from tests.support.trails import ROOT, Ran, not_run, recording

pytestmark = pytest.mark.medium

PAGE = ROOT / "docs/contributing/how-it-works.md"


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
        with recording() as ran:
            assert (await http.put(f"{CONFIG_MAPS}/a", json=config_map("a", k="v"))).status_code == 200
        assert not_run("A PUT to the API", ran) == []

    async def main(url: str) -> None:
        async with EtcdClient([url], timeout=60) as client:
            store = EtcdStore(client, lambda key: transform.PLAIN)
            async with harness(store=store) as api, connected(api) as http:
                await ask(http)

    with members.serving("etcdlite", tmp_path) as url:
        asyncio.run(main(url))


@contextlib.asynccontextmanager
async def cluster(
    folder: Path, store: Store | None = None
) -> AsyncIterator[tuple[Harness, httpx.AsyncClient]]:
    """Run an API server, two controllers, the scheduler and the kubelet of a hollow node in this process."""
    # No controller runs that would take the taint off a new node.
    no_taint = "--disable-admission-plugins=TaintNodesByCondition"
    async with harness(no_taint, store=store) as api, connected(api) as http, asyncio.TaskGroup() as tasks:
        document = {
            "clusters": [{"name": "c", "cluster": {"server": str(http.base_url)}}],
            "users": [{"name": "u", "user": {}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "current-context": "c",
        }
        (folder / "kubeconfig").write_text(json.dumps(document))
        await http.post("/api/v1/namespaces/default/serviceaccounts", json=DEFAULT_ACCOUNT)
        daemons = tasks.create_task(run_daemons(folder / "kubeconfig"))
        yield api, http
        daemons.cancel()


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


@contextlib.asynccontextmanager
async def etcd_in_this_process(folder: Path) -> AsyncIterator[Store]:
    member = members.member("etcdlite", folder)
    flags = [word for word in member.command if word.startswith("--")]
    async with (
        app.opened(app.declare_flags().parse(flags, {})) as server,
        asyncio.TaskGroup() as tasks,
        EtcdClient([member.client_url], timeout=60) as client,
    ):
        running = tasks.create_task(server.run())
        await client.range(b"a")  # it is repeated until the member serves
        yield EtcdStore(client, lambda key: transform.PLAIN)
        running.cancel()


@contextlib.asynccontextmanager
async def like_curl(api: Harness, folder: Path) -> AsyncIterator[httpx.AsyncClient]:
    """A client that reaches the server over TLS, and offers HTTP/2."""
    certificate, key = ensure_pair(folder / "serving", "kube-apiserver", ("127.0.0.1",), ())
    values = options.parse([*FLAGS, f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}"])
    port: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    async with asyncio.TaskGroup() as tasks:
        listener = tasks.create_task(
            serve(api.server.app, ssl_context=tls.serving_context(values), on_listening=port.set_result)
        )
        url = f"https://127.0.0.1:{await port}"
        transport = httpx.AsyncHTTPTransport(verify=False, http2=True)
        async with httpx.AsyncClient(transport=transport, base_url=url, timeout=120) as client:
            yield client
        listener.cancel()


def test_the_request_of_the_page_runs_the_trail_to_its_container(tmp_path: Path) -> None:
    ((path, body),) = re.findall(r"(?s):6443(\S+) .*? -d '(.*?)'", PAGE.read_text())

    async def main() -> Ran:
        async with (
            etcd_in_this_process(tmp_path) as store,
            cluster(tmp_path, store) as (api, http),
            like_curl(api, tmp_path) as curl,
            http.stream("GET", f"{path}?watch=1") as watch,
        ):
            lines = watch.aiter_lines()
            with recording() as ran:
                response = await curl.post(path, json=json.loads(body))
                assert response.status_code == 201
                while '"phase":"Running"' not in await anext(lines):
                    pass
            created = response.json()
            assert created["status"]["phase"] == "Pending" and "nodeName" not in created["spec"]
            assert created["spec"]["volumes"][0]["name"].startswith("kube-api-access-")
            assert (await curl.post(path, json=json.loads(body))).status_code == 409
        return ran

    assert not_run("From curl to a running container", asyncio.run(main())) == []


def test_a_deployment_runs_the_trail_to_its_container(tmp_path: Path) -> None:
    deployments = "/apis/apps/v1/namespaces/default/deployments"
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "nginx"}]}}
    deployment = {
        "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": labels}, "template": template},
    }

    async def main() -> Ran:
        async with cluster(tmp_path) as (_, http), http.stream("GET", f"{deployments}?watch=1") as watch:
            lines = watch.aiter_lines()
            with recording() as ran:
                assert (await http.post(deployments, json=deployment)).status_code == 201
                while '"availableReplicas":1' not in await anext(lines):
                    pass
        return ran

    assert not_run("A Deployment becomes a container", asyncio.run(main())) == []


def test_each_file_and_function_of_a_trail_is_a_link() -> None:
    """`make docs` checks that the linked file defines the function."""
    page = PAGE.read_text()
    named = re.findall(r"`([\w/]+\.py|[A-Z]\w*\.\w+|\w+\(\))`(?:\]\(\.\./\.\./([^)]+)\))?", page)
    assert named
    assert [name for name, target in named if not target] == []
    assert [name for name, target in named if name.endswith(".py") and name != target] == []
