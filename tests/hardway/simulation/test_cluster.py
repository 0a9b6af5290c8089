"""The real daemons on the simulated machine."""

import asyncio
import collections
import gc
import os
import subprocess
import sys
from pathlib import Path

import pytest

from apimachinery.errors import StatusError
from apiserver.app import Server
from controllers.app import Manager
from etcdlite.server.server import EtcdServer
from hardway.simulation.cluster import ApiRequest, simulate
from hardway.simulation.supervisor import Exit
from kubeclient.informer import Informer
from kubeclient.resources import CONFIGMAPS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS
from kubelet.agent import Kubelet

pytestmark = pytest.mark.slow

WORKER, CONTROLLER = "worker-0", "controller-0"


async def start_pod_with_claim(cluster):
    size, access = {"storage": "1Gi"}, {"accessModes": ["ReadWriteOnce"]}
    without_signer = [  # the pod must not wait for these
        {"podCertificate": {"signerName": "example.com/a", "keyType": "ED25519", "keyPath": "key"}},
        {"clusterTrustBundle": {"name": "absent", "path": "ca"}},
    ]
    volumes = [
        {"name": "data", "persistentVolumeClaim": {"claimName": "a"}},
        {"name": "identity", "projected": {"sources": without_signer}},
    ]
    mounts = [{"name": each["name"], "mountPath": f"/{each['name']}"} for each in volumes]
    pod = {"containers": [{"name": "main", "image": "web:1", "volumeMounts": mounts}], "volumes": volumes}
    async with cluster.client() as client:
        for resource, spec, namespace in (
            (PERSISTENTVOLUMES, {**access, "capacity": size, "hostPath": {"path": "/data"}}, ""),
            (PERSISTENTVOLUMECLAIMS, {**access, "resources": {"requests": size}}, "default"),
            (PODS, pod, "default"),
        ):
            await client.create(resource, {"metadata": {"name": "a"}, "spec": spec}, namespace)
    await asyncio.sleep(20)


def test_containers_and_rules_outlive_their_daemons_but_not_the_power():
    async def main(cluster):
        requests = set()
        cluster.observe(
            ApiRequest, lambda request: requests.add((request.user, request.info.resource, request.code))
        )
        await start_pod_with_claim(cluster)
        assert (f"system:node:{WORKER}", "persistentvolumes", 200) in requests
        [container], rules = cluster.containers(WORKER), cluster.proxy_rules(WORKER)

        cluster.stop(WORKER, "kubeproxy")
        cluster.kill(WORKER, "kubelet")
        await asyncio.sleep(20)
        assert (cluster.containers(WORKER), cluster.proxy_rules(WORKER)) == ([container], rules)
        assert [cluster.is_running(WORKER, unit) for unit in ("kubelet", "kubeproxy")] == [True, False]

        for host in (WORKER, CONTROLLER):
            cluster.power_off(host)
            cluster.power_on(host)
        assert (cluster.containers(WORKER), cluster.proxy_rules(WORKER)) == ([], None)
        await asyncio.sleep(40)
        [successor] = cluster.containers(WORKER)
        assert successor.pod_uid == container.pod_uid and successor.id != container.id

    simulate(1, main, controllers=1, workers=1)


def test_a_write_that_is_made_to_fail_has_no_effect():
    async def main(cluster):
        async with cluster.client() as client:
            cluster.fail_writes(1.0)
            with pytest.raises(StatusError) as refusal:
                await client.create(CONFIGMAPS, {"metadata": {"name": "a"}}, "default")
            assert refusal.value.code >= 500
            cluster.fail_writes(0.0)
            await client.create(CONFIGMAPS, {"metadata": {"name": "a"}}, "default")  # the name is still free

    simulate(1, main, controllers=1, workers=1)


def test_a_wrong_flag_is_reported_as_an_exit():
    async def main(cluster):
        exits = []
        cluster.observe(Exit, lambda exited: exits.append((exited.unit, str(exited.error))))
        cluster.stop(CONTROLLER, "scheduler")
        cluster.start(CONTROLLER, "scheduler", {"no-such-flag": "1"})
        await asyncio.sleep(1)
        return exits[0]

    unit, message = simulate(1, main, controllers=1, workers=1)
    assert unit == "scheduler" and "no-such-flag" in message


def usage(cluster):
    cluster.machine.collect_garbage()
    kinds = (Server, EtcdServer, Manager, Kubelet, Informer)
    objects = collections.Counter(type(each) for each in gc.get_objects() if issubclass(type(each), kinds))
    return objects, len(list(Path("/dev/fd").iterdir()))


def test_dead_daemons_leave_no_memory_and_no_descriptors():
    async def main(cluster):
        await start_pod_with_claim(cluster)
        after_each_round = []
        for end in (cluster.kill, cluster.terminate, cluster.kill):
            for host in (CONTROLLER, WORKER):
                for unit in cluster.units(host):
                    end(host, unit)
            await asyncio.sleep(120)  # beyond the first resync of the pod, so that all watches have begun
            cluster.disk(CONTROLLER).sync_all()
            after_each_round.append(usage(cluster))
        return after_each_round

    first, *later = simulate(1, main, controllers=1, workers=1)
    assert first[0][Server] == first[0][EtcdServer] == 1
    assert later == [first, first]


def storm(seed, folder, **variables):
    folder.mkdir()
    environment = {**os.environ, "PYTHONHASHSEED": "0", "TMPDIR": str(folder), **variables}
    command = [sys.executable, "-m", "tests.hardway.simulation.storm", str(seed), "30"]
    done = subprocess.run(
        command, env=environment, capture_output=True, text=True, cwd=Path(__file__).parents[3]
    )
    assert (done.returncode, done.stderr, list(folder.iterdir())) == (0, "", [])
    return done.stdout.splitlines()


def test_a_seed_has_one_history_whatever_the_addresses_paths_collections_and_environment(tmp_path):
    first = storm(1, tmp_path / "a")
    other = {"PYTHONMALLOC": "malloc", "TZ": "JST-9", "HTTPS_PROXY": "http://127.0.0.1:1", "PATH": ""}
    assert storm(1, tmp_path / "a longer name: ü", COLLECT_OFTEN="1", **other) == first
    assert not set(storm(2, tmp_path / "b")[-3:]) & set(first)
