"""A cluster that a release made goes on with today's code, and so does its backup."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from componentbase.version import NEWEST, SOURCE_VERSION
from deploy.migration import UNRECORDED_VERSION
from deploy.system import debs, packages
from tests.e2e.cluster import Cluster, eventually, run
from tests.released import environments
from tests.released.version import TODAY, Version
from tests.support import pages
from tests.support.needs import PROMISED, RELEASES
from tests.support.ports import free_port

pytestmark = [pytest.mark.minutes(5), pytest.mark.needs("root", "busybox", "containerd", "kubectl", "ipv6")]
BETA = "admissionregistration.k8s.io/v1beta1"  # the first releases served it without `--runtime-config`
KEPT = """
apiVersion: v1
kind: Secret
metadata: {name: kept}
stringData: {word: released}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: kept}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kept}
spec:
  selector: {matchLabels: {app: kept}}
  template:
    metadata: {labels: {app: kept}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: kept}}]
      containers:
      - name: main
        image: busybox:1.35
        command: [httpd, -f, -p, "8080", -h, /data]
        envFrom: [{secretRef: {name: kept}}]
        volumeMounts: [{name: data, mountPath: /data}]
"""
# The client's log has a line for each request. It gets the Service's address from its environment.
CLIENT = """
apiVersion: v1
kind: Service
metadata: {name: kept}
spec: {selector: {app: kept}, ports: [{port: 8080}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: client}
spec:
  selector: {matchLabels: {app: client}}
  template:
    metadata: {labels: {app: client}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: busybox:1.35
        command:
        - sh
        - -c
        - while sleep 0.2; do wget -qO- -T 10 $KEPT_SERVICE_HOST:8080/file || echo failed; done
"""


@pytest.fixture
def cluster(release: Version) -> Iterator[Cluster]:
    """The release's own topology, on another port. `Cluster.hardway` is today's command."""
    with tempfile.TemporaryDirectory(prefix="hardway-released-") as name:
        topology = Path(name) / "lab.yaml"
        topology.write_text(release.page("deploy/topologies/lab.yaml").replace(":6443", f":{free_port()}"))
        made = Cluster(topology, Path(name) / "state")
        yield made
        made.hardway("clean")


def where(cluster: Cluster) -> list[str]:
    return ["--topology", str(cluster.topology), "--state", str(cluster.state)]


def inside(cluster: Cluster, script: str) -> str:
    return cluster.kubectl("exec", "deployment/kept", "--", "sh", "-c", script)


def routes(cluster: Cluster) -> set[str]:
    resources = cluster.kubectl("api-resources", "-o", "name").split()
    paths = json.loads(cluster.kubectl("get", "--raw", "/"))["paths"]
    return {*resources, *cluster.kubectl("api-versions").split(), *paths}


def runs_containerd(cluster: Cluster, program: str | Path) -> bool:
    reported = cluster.get("node", "worker-0")["status"]["nodeInfo"]["containerRuntimeVersion"]
    return packages.version_in(reported) == packages.version_in(packages.says(program, "--version"))


def versions(cluster: Cluster) -> set[str]:
    """The versions of Kubernetes that the API and the nodes report."""
    nodes = {node["status"]["nodeInfo"]["kubeletVersion"] for node in cluster.get("nodes")["items"]}
    return {json.loads(cluster.kubectl("get", "--raw", "/version"))["gitVersion"], *nodes}


def pods_of_the_application(cluster: Cluster) -> dict[str, int]:
    """The restart count of each ready pod, by its UID."""
    pods = cluster.get("pods", "--selector=app in (kept, client)")["items"]
    return {
        pod["metadata"]["uid"]: container["restartCount"]
        for pod in pods
        for container in pod["status"].get("containerStatuses", ())
        if container["ready"]
    }


def responses(cluster: Cluster) -> list[str]:
    return cluster.kubectl("logs", "client-0").splitlines()


@contextlib.contextmanager
def changed_to_the_newest_version(cluster: Cluster) -> Iterator[None]:
    """After one restart by `down` and `up`, the same pods serve every request until the block ends."""
    eventually("both pods are ready", lambda: len(pods_of_the_application(cluster)) == 2, 120)
    eventually("the client is served", lambda: responses(cluster)[-1:] == ["written"], 120)
    before, (old,) = pods_of_the_application(cluster), versions(cluster)
    cluster.hardway("down")
    cluster.hardway("up", f"--kubernetes-version={NEWEST}")
    restarted = {uid: count + 1 for uid, count in before.items()}
    eventually("the same pods run again", lambda: pods_of_the_application(cluster) == restarted, 120)
    eventually("the client is served again", lambda: responses(cluster)[-1:] == ["written"], 120)
    served = len(responses(cluster))
    assert versions(cluster) == {SOURCE_VERSION}
    if old != SOURCE_VERSION:
        back = f"--kubernetes-version={old.partition('+')[0]}"
        assert "cannot go back" in cluster.hardway("up", back, code=1)
    yield
    since = responses(cluster)[served:]
    print(len(since), "requests since the change")
    assert set(since) == {"written"} and pods_of_the_application(cluster) == restarted


def run_its_blocks(release: Version, cluster: Cluster) -> None:
    blocks = dict(pages.RUN.findall(release.page("README.md") + release.page("docs/clients.md")))
    server = cluster.kubectl("config", "view", "--minify", "-o", "jsonpath={.clusters[0].cluster.server}")
    # Later pages expect the command on the PATH.
    function = f'hardway() {{ {shlex.join([sys.executable, "-m", "hardway", *where(cluster)])} "$@"; }}\n'
    for name in ("kubectl", "curl", "etcdctl"):
        script = function + blocks[name].replace(".venv/bin/hardway", "hardway")
        script = script.replace("https://127.0.0.1:6443", server)
        run(["env", f"HOME={cluster.state.parent}", "bash", "-euo", "pipefail", "-c", script], timeout=400)


def run_its_fault_from_python(release: Version, cluster: Cluster) -> None:
    shown = re.search(
        r"(?s)<!-- file: kill_leader.py -->\n```python\n(.*?)```", release.page("docs/chaos.md")
    )
    assert shown
    opening = f"Cluster.open(state={str(cluster.state)!r}, topology={str(cluster.topology)!r})"
    output = TODAY.output("-c", shown[1].replace("Cluster.open()", opening))
    old_leader, new_leader = re.findall(r"leader is (controller-\d)", output)
    assert old_leader != new_leader
    assert output.endswith("faults in force: []\n")


def gain_ipv6(cluster: Cluster) -> None:
    """The pod then has both families and its data, and the Services and the version stay as they are."""

    def service_addresses() -> dict[str, list[str]]:
        services = cluster.get("services", "--all-namespaces")["items"]
        return {each["metadata"]["uid"]: each["spec"]["clusterIPs"] for each in services}

    addresses, released_topology = service_addresses(), cluster.topology.read_text()
    document, before = yaml.safe_load(released_topology), versions(cluster)
    document["network"]["ipFamily"] = "dual"
    cluster.hardway("down")
    cluster.topology.write_text(yaml.safe_dump(document))
    cluster.hardway("up")
    eventually("the pod has IPv6", lambda: "inet6 fd00:" in inside(cluster, "ip address"), 120)
    assert inside(cluster, "echo $word; cat /data/file") == "released\nwritten\n"
    assert service_addresses() == addresses and versions(cluster) == before
    cluster.hardway("clean")
    cluster.topology.write_text(released_topology)


@pytest.mark.parametrize("release", RELEASES, indirect=True)
def test_its_state_and_its_backup_open(release: Version, cluster: Cluster) -> None:
    then, backup = release.hardway(*where(cluster)), cluster.state.parent / "backup.tar"
    manual = release.etcd_page() + release.page("docs/backup.md")
    has_backups = "hardway backup" in manual
    programs_then = Path(release.interpreter).parent
    if not (programs_then / "containerd").exists():  # earlier releases used the distribution's containerd
        programs_then = debs.unpacked("containerd") / "usr/bin"
    # The hosts of the first releases inherit TMPDIR, but do not have that folder.
    run(["env", "--unset=TMPDIR", f"PATH={programs_then}:{os.environ['PATH']}", *then, "up"], timeout=400)
    assert runs_containerd(cluster, programs_then / "containerd")
    cluster.kubectl("apply", "-f", "-", stdin=KEPT)
    cluster.kubectl("rollout", "status", "deployment/kept", "--timeout=120s", timeout=150)
    inside(cluster, "echo written > /data/file")
    eventually("every API is served", lambda: "pods.metrics.k8s.io" in routes(cluster))
    served = routes(cluster)
    its_version = {f"{UNRECORDED_VERSION}+hardway"} if release.commit == RELEASES[0] else versions(cluster)
    is_newest = release.commit == RELEASES[-1]  # the one cluster that every run starts
    if is_newest:
        cluster.kubectl("apply", "-f", "-", stdin=CLIENT)
        cluster.kubectl("rollout", "status", "statefulset/client", "--timeout=120s", timeout=150)
    if has_backups:
        run([*then, "backup", str(backup)])
    assert release.is_current or "run `hardway down` and `hardway up`" in cluster.hardway("up", code=1)
    assert "stopped" in cluster.hardway("down")  # a user pulls while the cluster runs

    cluster.hardway("up")
    eventually(
        "the pod has its data",
        lambda: inside(cluster, "echo $word; cat /data/file") == "released\nwritten\n",
        120,
    )
    eventually("every API is served", lambda: "pods.metrics.k8s.io" in routes(cluster))
    assert runs_containerd(cluster, "containerd")
    assert versions(cluster) == its_version
    assert served - routes(cluster) <= {BETA, f"/apis/{BETA}"}
    assert cluster.get("ingressclass", "hardway")["spec"] == {"controller": "hardway.dev/ingress"}
    if is_newest:
        promised = environments.built(PROMISED)
        with changed_to_the_newest_version(cluster):
            run_its_blocks(promised, cluster)
            run_its_fault_from_python(promised, cluster)
    gain_ipv6(cluster)

    if has_backups:
        cluster.hardway("restore", str(backup))
        cluster.hardway("up")
        eventually("the pod runs again", lambda: inside(cluster, "echo $word") == "released\n", 120)
        assert versions(cluster) == its_version
        if "--without volumes" in manual:
            assert inside(cluster, "cat /data/file") == "written\n"
