"""The gateway's objects in a real API: the ConfigMap of the local registry, and events of failed builds."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from apimachinery.objects import Object
from deploy.gateway import hosting, notices, preloaded
from deploy.images import digests, standard
from kubeclient.events import EventRecorder
from kubeclient.resources import CONFIGMAPS, EVENTS, NAMESPACES, PODS, SERVICEACCOUNTS
from kubeclient.rest import RestClient
from tests.apiserver import devserver
from tests.support.needs import require

pytestmark = pytest.mark.medium


@pytest.fixture(scope="module")
def admin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    require("etcd")
    with devserver.running(tmp_path_factory.mktemp("gateway")) as running:
        yield running.admin


async def published(client: RestClient) -> list[Object]:
    found = await client.list(
        CONFIGMAPS, "kube-public", field_selector="metadata.name=local-registry-hosting"
    )
    return [yaml.safe_load(each["data"]["localRegistryHosting.v1"]) for each in found["items"]]


def test_the_registry_is_published_while_its_port_is_ours_and_the_users_own_stays(admin: Path) -> None:
    async def run() -> None:
        async with RestClient.from_kubeconfig(str(admin)) as client:
            for name, is_open, expected in (("a:1", True, "a:1"), ("b:2", True, "b:2"), ("b:2", False, "")):
                port = hosting.Hosting(name)
                port.set_open(is_open)
                await port.step(client)
                assert await published(client) == ([{"host": expected}] if expected else [])
            await hosting.publish(client, "a:1", "c:3")
            assert await published(client) == [{"host": "a:1", "hostFromClusterNetwork": "c:3"}]
            await hosting.publish(client, "")
            own = {"metadata": {"name": hosting.NAME}, "data": {"localRegistryHosting.v1": "host: own"}}
            for is_written_over_ours in (False, True):
                if is_written_over_ours:  # as by `kubectl apply`, which keeps our label
                    await hosting.publish(client, "a:1")
                    await client.patch(CONFIGMAPS, hosting.NAME, own, "kube-public")
                else:
                    await client.create(CONFIGMAPS, own, "kube-public")
                for name in ("a:1", ""):
                    await hosting.publish(client, name)
                    assert await published(client) == [{"host": "own"}]
                await client.delete(CONFIGMAPS, hosting.NAME, "kube-public")

    asyncio.run(run())


@pytest.mark.parametrize("is_online", [False, True])
def test_pods_learn_why_their_substitute_image_is_absent(admin: Path, is_online: bool) -> None:
    space = "online" if is_online else "offline"

    async def online() -> bool:
        return is_online

    async def run() -> list[Object]:
        async with RestClient.from_kubeconfig(str(admin)) as client, asyncio.TaskGroup() as group:
            await client.create(NAMESPACES, {"metadata": {"name": space}})
            await client.create(SERVICEACCOUNTS, {"metadata": {"name": "default"}}, space)
            for name, image in (("a", "nginx:1.27"), ("b", "nginx"), ("c", "nginx:1.91"), ("d", "redis")):
                spec = {"containers": [{"name": "c", "image": image}]}
                await client.create(PODS, {"metadata": {"name": name}, "spec": spec}, space)
            recorder, failures = EventRecorder(client, "gateway"), notices.Notices(online)
            sending = group.create_task(recorder.run())
            failures.add_missing("library/nginx", "1.91")
            failures.add_missing("library/redis", "latest")
            failures.add_missing("hardway/substitutes/nginx", "1.27", "1.22.1")
            failures.add("hardway/substitutes/nginx", "latest", "package nginx: not downloaded")
            await failures.step(client, recorder)
            async with asyncio.timeout(60):
                while len(events := (await client.list(EVENTS, space))["items"]) < (1 if is_online else 4):
                    pass
            sending.cancel()
            return list(events)

    event, *others = sorted(asyncio.run(run()), key=lambda each: each["reason"], reverse=True)
    assert (event["involvedObject"]["kind"], event["involvedObject"]["name"]) == ("Pod", "b")
    assert event["reason"] == "FailedToBuildImage" and event["message"].endswith("nginx: not downloaded")
    assert [each["reason"] for each in others] == ([] if is_online else ["ClusterOffline"] * 3)
    for each in others:
        assert "These images work offline: nginx, " in each["message"]
        assert ("substitute is nginx 1.22.1" in each["message"]) == (each["involvedObject"]["name"] == "a")
        assert ("Check the tag" in each["message"]) == (each["involvedObject"]["name"] == "c")


def test_only_containers_that_wait_are_told() -> None:
    spec = {"ephemeralContainers": [{"name": "c", "image": "hardway.internal/toolbox"}]}
    names = notices.names("hardway/toolbox", "latest")
    for state, waits in (("waiting", True), ("running", False)):
        status = {"ephemeralContainerStatuses": [{"name": "c", "state": {state: {}}}]}
        assert notices.waits_for({"spec": spec, "status": status}, names) is waits


def test_pods_of_another_kubelet_learn_that_they_run_a_substitute(admin: Path, tmp_path: Path) -> None:
    standard.build_basic(tmp_path)
    pause_id, pause_digest = (
        each
        for each, version in digests.versions_in([standard.basic(tmp_path).path]).items()
        if version == "3.9"
    )
    pods = {
        "real": (standard.PAUSE_IMAGE, f"registry.k8s.io/pause@sha256:{'0' * 64}"),
        "own-name": ("hardway.internal/pause:1", pause_id),
        "our-kubelet": (standard.PAUSE_IMAGE, f"hardway.internal/substitutes/pause:3.9@{pause_id}"),
        "by-id": (standard.PAUSE_IMAGE, pause_id),
        "by-digest": (standard.PAUSE_IMAGE, f"docker.io/library/import@{pause_digest}"),
    }

    async def run() -> list[Object]:
        async with RestClient.from_kubeconfig(str(admin)) as client, asyncio.TaskGroup() as group:
            await client.create(NAMESPACES, {"metadata": {"name": "other"}})
            await client.create(SERVICEACCOUNTS, {"metadata": {"name": "default"}}, "other")
            recorder = EventRecorder(client, "gateway")
            running = [recorder.run(), preloaded.report_preloaded(client, recorder, tmp_path)]
            started = [group.create_task(each) for each in running]
            for name, (image, image_id) in pods.items():
                spec = {"containers": [{"name": "c", "image": image}]}
                pod = await client.create(PODS, {"metadata": {"name": name}, "spec": spec}, "other")
                status = {"name": "c", "image": image, "imageID": image_id, "containerID": "containerd://1"}
                for is_ready in (False, True):
                    pod["status"]["containerStatuses"] = [status | {"ready": is_ready, "restartCount": 0}]
                    pod = await client.update(PODS, pod, subresource="status")
            async with asyncio.timeout(60):
                while len(events := (await client.list(EVENTS, "other"))["items"]) < 2:
                    pass
            for task in started:
                task.cancel()
            return list(events)

    events = asyncio.run(run())
    told = sorted((each["involvedObject"]["name"], each["reason"], each["count"]) for each in events)
    assert told == [("by-digest", "SubstituteImage", 1), ("by-id", "SubstituteImage", 1)]
    assert "Hardway's build of pause 3.9" in events[0]["message"]
