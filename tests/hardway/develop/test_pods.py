"""`restart` of daemons that run in pods, and the warnings of `status` about their code."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from apimachinery.objects import Object
from deploy.addons.folders import Folders
from deploy.images import origins
from deploy.system import sources
from hardway.develop.pods import PODS, PodRestart
from hardway.develop.restart import Restart
from hardway.probes import health
from hardway.status import outdated
from ociimage import ownimages
from tests.hardway.supervisors import MemoryPlan, running, sized
from tests.support import memoryapi
from tests.support.keys import write_keys

pytestmark = pytest.mark.medium
SMALL = sized(1, 1, runtime="embedded")
OLD, USED = (f"{ownimages.REGISTRY}/clusterdns:{digit * 12}" for digit in "01")
DEPLOYMENTS = "/apis/apps/v1/namespaces/kube-system/deployments"
TEMPLATES = "/api/v1/namespaces/kube-system/podtemplates"
CONTAINERS = [{"name": "main", "image": OLD}, {"name": "theirs", "image": "busybox"}]
TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": CONTAINERS}}


def pod(name: str, image: str = OLD, *, node: str = "worker-0", **metadata: object) -> Object:
    spec = {"nodeName": node, "containers": [{"name": "main", "image": image}]}
    return {"metadata": {"name": name, "namespace": "kube-system", **metadata}, "spec": spec}


@dataclass
class Cluster:
    plan: MemoryPlan
    server: memoryapi.Server

    def add_deployment(self, name: str, replicas: int) -> None:
        spec = {"replicas": replicas, "selector": {"matchLabels": {"a": "b"}}, "template": TEMPLATE}
        self.server.create(DEPLOYMENTS, {"metadata": {"name": name}, "spec": spec})

    def add_new_pod(self, name: str, ready: str = "", restarts: int = 0, state: str = "running") -> None:
        """Add a pod of the Deployment webui, with the annotations of its template."""
        marks = self.server.find(f"{DEPLOYMENTS}/webui")["spec"]["template"]["metadata"]["annotations"]
        self.server.create(PODS, pod(name, annotations=marks))
        container = {"name": "main", "restartCount": restarts, "state": {state: {}}}
        self.report(name, ready, containerStatuses=[container])

    def report(self, name: str, ready: str, **status: object) -> None:
        status["conditions"] = [{"type": "Ready", "status": ready}] if ready else []
        self.server.call("PATCH", f"{PODS}/{name}/status", {"status": status})

    def roll_out(self, name: str, *steps: object) -> int:
        """Take one step whenever the command sleeps. It must return after the last step, and not before."""
        left = list(steps)
        self.server.on_sleep = lambda: left.pop(0)()
        count = PodRestart(self.plan, name).roll_out_addon()
        assert left == []
        return count


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    plan = running(SMALL, tmp_path)
    write_keys(plan.state.root, SMALL.cluster_names())
    with memoryapi.serving() as server:
        server.create("/api/v1/namespaces/kube-system/serviceaccounts", {"metadata": {"name": "default"}})
        yield Cluster(plan, server)


def test_an_add_on_is_restarted_when_it_has_only_new_pods_that_are_ready(cluster: Cluster) -> None:
    server, folders = cluster.server, Folders(SMALL, cluster.plan.state)
    cluster.add_deployment("webui", 1)
    folders.write("40-webui.yaml", f"image: {OLD}".encode())
    for name in ("webui-old", "another"):
        server.create(PODS, pod(name))
        cluster.report(name, "True")
    count = cluster.roll_out(
        "webui",
        lambda: None,
        lambda: cluster.add_new_pod("webui-new", state="waiting"),
        lambda: cluster.report("webui-new", "True"),
        lambda: (server.call("DELETE", f"{PODS}/webui-old"), cluster.report("webui-new", "False")),
        lambda: (cluster.report("webui-new", "True"), server.fail(f"GET {PODS}", 503)),
        lambda: None,
    )
    new = cluster.plan.daemons_image.references[0]
    containers = server.find(f"{DEPLOYMENTS}/webui")["spec"]["template"]["spec"]["containers"]
    assert (count, [each["image"] for each in containers]) == (1, [new, "busybox"])
    assert folders.copies()["40-webui.yaml"]["controller-0"].read_text() == f"image: {new}"


def test_a_new_pod_that_exits_twice_ends_the_restart(cluster: Cluster) -> None:
    cluster.add_deployment("webui", 2)
    with pytest.raises(health.NotWorking, match="webui-b keeps exiting"):
        cluster.roll_out(
            "webui",
            lambda: cluster.add_new_pod("webui-a", restarts=1),
            lambda: (
                cluster.add_new_pod("webui-b", restarts=1, state="waiting"),
                cluster.server.fail(f"GET {PODS}/webui-b/log", 400),
            ),
        )


def test_the_ingress_proxy_has_a_template_and_may_have_no_pod(cluster: Cluster) -> None:
    with pytest.raises(ValueError, match="does not have the add-on 50-ingress"):
        cluster.roll_out("ingress")
    cluster.server.create(TEMPLATES, {"metadata": {"name": "ingress"}, "template": TEMPLATE})
    assert cluster.roll_out("ingress", lambda: None) == 0
    assert OLD not in json.dumps(cluster.server.find(f"{TEMPLATES}/ingress")["template"])


def test_a_restart_records_its_sources_and_removes_unused_archives(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    state, archive = cluster.plan.state, cluster.plan.daemons_image
    state.images.mkdir(exist_ok=True)
    kept = {archive.path.name, f"clusterdns-{'1' * 12}.tar", f"clusterdns-{'2' * 12}.tar"}
    for name in (*kept, f"clusterdns-{'0' * 12}.tar"):
        (state.images / name).touch()  # so nothing is built
    Folders(SMALL, state).write("mine.yaml", f"image: {OLD[:-12]}{'2' * 12}".encode())
    cluster.server.create(PODS, pod("mine", USED))
    cluster.add_deployment("local-path-provisioner", 0)
    Restart(cluster.plan, "local-path-provisioner").run()
    assert {path.name for path in state.images.iterdir()} == kept
    assert origins.recall(state, archive.references[0])
    printed = capsys.readouterr().out
    assert "built an image from the code" in printed and "restarted (pods: 0)" in printed


def test_status_names_the_pods_whose_image_has_older_code(tmp_path: Path) -> None:
    state, now = running(SMALL, tmp_path).state, sources.take_snapshot()
    origins.remember(state, USED, now)
    edited = ("hardway/webui/__main__.py", "hardway/webui/app.py", "clusterdns/coredns.py")
    origins.remember(state, OLD, {name: version for name, version in now.items() if name not in edited})
    pods = [
        *(pod("webui-a", node="b"), pod("webui-b", node="a"), pod("clusterdns-a")),
        *(pod("webui-c", USED), pod("webui-d", node=""), pod("webui-e", deletionTimestamp="now")),
        *(pod("webui-f", namespace="default"), pod("webui-g", f"theirs:{'0' * 12}"), pod("other")),
        pod("ingress-a"),
    ]
    assert [(each.text, each.fix) for each in outdated.of_pods(pods, state)] == [
        (
            "webui on a, b runs older code than is on disk: hardway/webui/__main__.py and 1 more changed",
            "hardway restart webui",
        ),
        (
            "clusterdns on worker-0 runs older code than is on disk: clusterdns/coredns.py changed",
            "hardway restart clusterdns",
        ),
    ]
