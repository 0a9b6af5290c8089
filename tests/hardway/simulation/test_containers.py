"""The model of containers, under the real kubelet. One simulated node runs all pods of the table."""

import asyncio
import time

import pytest

from apimachinery import objects as o
from hardway.simulation.cluster import simulate
from kubeclient.resources import NAMESPACES, PODS

pytestmark = pytest.mark.slow

PROBE = {"tcpSocket": {"port": 80}, "periodSeconds": 1}
INIT = [{"name": "init", "image": "busybox"}]
SIDECAR = [{"name": "init", "image": "envoy", "restartPolicy": "Always", "startupProbe": PROBE}]
SLEEP = {"sleep": {"seconds": 5}}
SLEEP_COMMAND = {"exec": {"command": ["sh", "-c", "sleep 5"]}}
SLACK = 2.5  # simulated seconds for the runtime's calls, the relist and the period of a probe

# The settings, the container's fields and the init containers. Then the seconds until the pod is first
# ready, its restarts, and the seconds from its deletion until it is gone.
PODS_AND_FATES = {
    "plain": ({}, {}, [], 0, 0, 0),
    "script": ({}, {"command": ["sh", "-c", "check || exit 1; serve; exit $?"]}, [], 0, 0, 0),
    "init": ({}, {}, INIT, 0, 0, 0),
    "slow-init": ({"init./run-seconds": "6"}, {}, INIT, 6, 0, 0),
    "sidecar": ({"init./start-seconds": "1.5", "/stop-seconds": "3"}, {}, SIDECAR, 2, 0, 6),
    "slow-start": ({"/start-seconds": "6"}, {"readinessProbe": PROBE}, [], 6, 0, 0),
    "no-probe": ({"/start-seconds": "6"}, {}, [], 0, 0, 0),
    "startup-probe": (
        {"/start-seconds": "6"},
        {"startupProbe": {**PROBE, "failureThreshold": 9}, "livenessProbe": PROBE},
        *([], 6, 0, 0),
    ),
    "hangs-once": ({"/live": "false", "/times": "1"}, {"livenessProbe": PROBE}, [], 0, 1, 0),
    "hangs-unseen": ({"/live": "false"}, {"readinessProbe": PROBE}, [], 0, 0, 0),
    "crashes-twice": ({"/exit": "1", "/run-seconds": "3", "/times": "2"}, {}, [], 0, 2, 0),
    "hooks": ({}, {"lifecycle": {"postStart": SLEEP_COMMAND, "preStop": SLEEP}}, [], 5, 0, 5),
    "ignores-sigterm": ({"/stop-seconds": "never"}, {}, [], 0, 0, 30),
}


def make_pod(name, settings, fields, init_containers):
    annotations = {key.replace("/", "simulate.hardway.dev/"): text for key, text in settings.items()}
    spec = {"containers": [{"name": "web", "image": "nginx", **fields}], "initContainers": init_containers}
    return {"metadata": {"name": name, "annotations": annotations}, "spec": spec}


async def live_and_go(client, pod, namespace="default"):
    name = o.name(pod)

    async def seconds_until(condition):
        began = time.monotonic()
        async with asyncio.timeout(60):
            while True:
                found = await client.list(PODS, namespace, field_selector=f"metadata.name={name}")
                if condition(found["items"]):
                    return time.monotonic() - began
                await asyncio.sleep(0.5)

    await client.create(PODS, pod, namespace)
    start = await seconds_until(lambda pods: o.condition_status(pods[0], "Ready") == "True")
    await asyncio.sleep(40)
    last = await client.delete(PODS, name, namespace)
    stop = await seconds_until(lambda pods: not pods)
    return start, last["status"]["containerStatuses"][0]["restartCount"], stop


@pytest.fixture(scope="module")
def fates():
    async def main(cluster):
        async with cluster.client() as client, asyncio.TaskGroup() as group:
            slow = {"name": "slow", "annotations": {"simulate.hardway.dev/stop-seconds": "9"}}
            await client.create(NAMESPACES, {"metadata": slow})
            await asyncio.sleep(1)
            lives = {"heir": group.create_task(live_and_go(client, make_pod("heir", {}, {}, []), "slow"))}
            for name, row in PODS_AND_FATES.items():
                lives[name] = group.create_task(live_and_go(client, make_pod(name, *row[:3])))
                await asyncio.sleep(1)
        return {name: life.result() for name, life in lives.items()}

    return simulate(1, main, controllers=1, workers=1)


def test_a_pod_follows_its_namespace(fates):
    assert 9 <= fates["heir"][-1] < 9 + SLACK


@pytest.mark.parametrize("name", PODS_AND_FATES)
def test_a_pod_follows_its_annotations(fates, name):
    start, restarts, stop = fates[name]
    least_start, wanted_restarts, least_stop = PODS_AND_FATES[name][3:]
    assert least_start <= start < least_start + SLACK
    assert restarts == wanted_restarts
    assert least_stop <= stop < least_stop + SLACK
