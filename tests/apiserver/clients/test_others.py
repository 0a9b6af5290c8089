"""kubernetes_asyncio, lightkube, kr8s, and an operator written with kopf."""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.apiserver.clients.conftest import Kubectl
from tests.apiserver.devserver import Running
from tests.support.polling import poll

# The libraries leave sockets to the garbage collector.
pytestmark = [
    pytest.mark.medium,
    pytest.mark.filterwarnings(
        "ignore::ResourceWarning",
        "ignore::pytest.PytestUnraisableExceptionWarning",
        "ignore::DeprecationWarning",
    ),
    pytest.mark.fork_group("clients"),
]


def test_kubernetes_asyncio(server: Running) -> None:
    library: Any = importlib.import_module("kubernetes_asyncio")

    async def body() -> None:
        configuration = library.client.Configuration()
        await library.config.load_kube_config(str(server.admin), client_configuration=configuration)
        async with library.client.ApiClient(configuration) as client:
            core = library.client.CoreV1Api(client)
            await core.create_namespaced_config_map(
                "default", {"metadata": {"name": "aio"}, "data": {"a": "1"}}
            )
            seen = []
            async with library.watch.Watch() as watch:
                async for event in watch.stream(
                    core.list_namespaced_config_map,
                    "default",
                    field_selector="metadata.name=aio",
                    timeout_seconds=5,
                ):
                    seen.append(event["type"])
                    if event["type"] == "ADDED":
                        await core.delete_namespaced_config_map("aio", "default")
                    else:
                        break
            assert seen == ["ADDED", "DELETED"]

    asyncio.run(body())


def test_lightkube(server: Running, widgets: str) -> None:
    library: Any = importlib.import_module("lightkube")
    from lightkube.generic_resource import create_namespaced_resource
    from lightkube.models.meta_v1 import ObjectMeta
    from lightkube.resources.core_v1 import ConfigMap

    client = library.Client(
        config=library.KubeConfig.from_file(str(server.admin)), field_manager="lightkube-test"
    )
    client.create(ConfigMap(metadata=ObjectMeta(name="lk", namespace="default"), data={"a": "1"}))
    client.patch(ConfigMap, "lk", {"data": {"b": "2"}}, namespace="default")
    assert client.get(ConfigMap, "lk", namespace="default").data == {"a": "1", "b": "2"}
    applied = ConfigMap(
        apiVersion="v1",
        kind="ConfigMap",
        metadata=ObjectMeta(name="lk", namespace="default"),
        data={"c": "3"},
    )
    assert client.apply(applied).data == {"a": "1", "b": "2", "c": "3"}
    assert "lk" in [item.metadata.name for item in client.list(ConfigMap, namespace="default", chunk_size=1)]
    client.delete(ConfigMap, "lk", namespace="default")
    widget = create_namespaced_resource("clients.example.com", "v1", "Widget", "widgets")
    made = client.create(widget(metadata=ObjectMeta(name="lk", namespace="default"), spec={"size": 1}))
    assert made["spec"]["color"] == "red"
    client.delete(widget, "lk", namespace="default")


# The package warns about every version that is newer than itself.
@pytest.mark.filterwarnings("ignore:Kubernetes version .* is not supported:UserWarning")
def test_kr8s(server: Running, widgets: str) -> None:
    """Its blocking API would leave a thread with an open connection in this process."""
    library: Any = importlib.import_module("kr8s.asyncio")
    metadata = {"name": "kr", "namespace": "default"}
    content = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "1"}}

    async def body() -> None:
        api = await library.api(kubeconfig=str(server.admin))
        found = await library.objects.ConfigMap(content, api=api)
        await found.create()
        await found.patch({"data": {"b": "2"}})
        await found.refresh()
        assert found.data == {"a": "1", "b": "2"}
        await found.label(tier="x")
        labelled = api.get("configmaps", namespace="default", label_selector="tier=x")
        assert [item.name async for item in labelled] == ["kr"]
        await found.delete()
        assert not await found.exists()
        await api._session.aclose()  # kr8s has no public way to close it

    asyncio.run(body())


OPERATOR = """
import kopf

@kopf.on.create("clients.example.com", "v1", "widgets")
def created(spec, **_):
    return {"doubled": spec["size"] * 2}

@kopf.on.delete("clients.example.com", "v1", "widgets")
def deleted(name, logger, **_):
    logger.info("cleaned up %s", name)
"""


@pytest.mark.slow
def test_a_kopf_operator(server: Running, widgets: str, kubectl: Kubectl, tmp_path: Path) -> None:
    script = tmp_path / "widget_operator.py"
    script.write_text(OPERATOR)
    log = tmp_path / "kopf.log"
    with log.open("wb") as out:
        command = [sys.executable, "-m", "kopf", "run", "--namespace=default", "--standalone", str(script)]
        environment = {**os.environ, "KUBECONFIG": str(server.admin)}
        operator = subprocess.Popen(command, env=environment, stdout=out, stderr=out, cwd=tmp_path)
    try:
        widget = {"apiVersion": widgets, "kind": "Widget", "metadata": {"name": "kopf"}, "spec": {"size": 4}}
        kubectl("apply", "-f", "-", stdin=json.dumps(widget))
        try:
            poll(lambda: "created" in _status(kubectl), 30, pause=0.2)
        finally:
            print(log.read_text())
        assert _status(kubectl)["created"] == {"doubled": 8}
        kubectl("delete", "widget", "kopf", "--timeout=20s")
        assert "cleaned up kopf" in log.read_text()
    finally:
        operator.terminate()
        operator.wait(20)


def _status(kubectl: Kubectl) -> Any:
    return json.loads(kubectl("get", "widget", "kopf", "-o", "json")).get("status") or {}
