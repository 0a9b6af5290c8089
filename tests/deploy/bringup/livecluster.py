"""Three workers on the in-memory API server, with just enough of the controllers, scheduler and kubelets.

Those act only while the code under test sleeps, one step at a time. So code that does not wait sees pods
that are still terminating, pending or not ready.
"""

from __future__ import annotations

import itertools
from collections import Counter
from pathlib import Path
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.inventory import places, volumes, workloads
from deploy.plan.state import State
from tests.deploy.workers import BEFORE, READY, node
from tests.support.memoryapi import Server

NODES, VOLUMES = "/api/v1/nodes", "/api/v1/persistentvolumes"
PODS, CLAIMS = (f"/api/v1/namespaces/default/{name}" for name in ("pods", "persistentvolumeclaims"))
APPS, BUDGETS = "/apis/apps/v1/namespaces/default", "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
TOLERATES_ALL = [{"operator": "Exists"}]


class LiveCluster:
    """Each pod has the label `app` with the name of its workload. Each volume has a file with its name."""

    def __init__(self, server: Server, state: State) -> None:
        self.server, self.api, self.state = server, server.api, state
        self.said: list[str] = []
        self.stuck: set[str] = set()  # apps whose pods never terminate
        self.broken: set[str] = set()  # apps whose new pods never become ready
        self.waiting: dict[str, str] = {}  # apps whose new pods stay pending, with the scheduler's message
        self.fewest_ready: dict[str, int] = {}
        self._wanted: list[Object] = []  # the pods that controllers keep
        self._serials = itertools.count(10)
        server.create("/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})
        for host in BEFORE.nodes:
            self.add_node(host.name)
            (self.state.host(host.name) / "etc-work").mkdir(parents=True, exist_ok=True)
        server.on_sleep = self.step

    def add_node(self, name: str, **labels: str) -> None:
        made = node(name, **labels)
        del made["metadata"]["resourceVersion"]
        self.server.create(NODES, made)
        self.server.call("PATCH", f"{NODES}/{name}", {"spec": {"taints": None}})

    def add_volume(self, volume: Object) -> None:
        """Create a bound volume and its claim, and the volume's folder on its worker or on worker-0."""
        name, size = o.name(volume), {"storage": "1Mi"}
        modes = {"accessModes": ["ReadWriteOnce"]}
        self.server.create(VOLUMES, volume | {"spec": volume["spec"] | modes | {"capacity": size}})
        metadata = {"name": f"of-{name}", "annotations": {"pv.kubernetes.io/bind-completed": "yes"}}
        spec = {"volumeName": name, "resources": {"requests": size}, **modes}
        self.server.create(CLAIMS, {"metadata": metadata, "spec": spec, "status": {"phase": "Bound"}})
        self.rows(name).parent.mkdir(parents=True, exist_ok=True)
        self.rows(name).write_text(name)

    def add(self, kind: str, app: str, *nodes: str, claims: tuple[str, ...] = (), **spec: Any) -> None:
        """Create a workload with a ready pod on each of the nodes. `claims` go to the pods in turn."""
        spec["containers"] = [{"name": "c", "image": "c", **spec.pop("container", {})}]
        metadata: Object = {"labels": {"app": app}}
        if kind != "Pod":
            template = {"metadata": metadata, "spec": spec}
            own = {"selector": {"matchLabels": {"app": app}}, "template": template}
            own |= {} if kind == "DaemonSet" else {"replicas": len(nodes)}
            made = self.server.create(f"{APPS}/{kind.lower()}s", {"metadata": {"name": app}, "spec": own})
            owner = {
                "apiVersion": "apps/v1",
                "kind": kind,
                "name": app,
                "uid": o.uid(made),
                "controller": True,
            }
            metadata = metadata | {"ownerReferences": [owner]}
        for number, name in enumerate(nodes):
            used = claims[number :: len(nodes)]
            listed = [{"name": each, "persistentVolumeClaim": {"claimName": f"of-{each}"}} for each in used]
            pod = {"metadata": metadata | {"name": f"{app}-{number}"}, "spec": {"volumes": listed} | spec}
            self.server.create(PODS, pod | {"spec": pod["spec"] | {"nodeName": name}, "status": READY})
            self._wanted += [pod] if kind in ("ReplicaSet", "StatefulSet") else []
        self.fewest_ready[app] = len(nodes)

    def add_budget(self, app: str, healthy: int) -> None:
        spec = {"minAvailable": healthy, "selector": {"matchLabels": {"app": app}}}
        self.server.create(BUDGETS, {"metadata": {"name": app}, "spec": spec})
        self.step()

    # -- the state ----------------------------------------------------------------------------------------

    def pods(self) -> dict[str, list[str]]:
        """The nodes of each app's pods. A remark in brackets follows the node of a pod that is not ready."""
        found: dict[str, list[str]] = {}
        for pod in self.server.named(PODS).values():
            remark = (
                "(terminating)" if o.is_terminating(pod) else "" if workloads.is_ready(pod) else "(unready)"
            )
            found.setdefault(o.labels(pod)["app"], []).append(pod["spec"].get("nodeName", "") + remark)
        return {app: sorted(nodes) for app, nodes in found.items()}

    def cordoned(self) -> list[str]:
        return [name for name, each in self.server.named(NODES).items() if each["spec"].get("unschedulable")]

    def rows(self, name: str) -> Path:
        """The file of a volume, where its object says that it is."""
        [found] = volumes.find({volumes.STORED_VOLUMES: self.server.call("GET", f"{VOLUMES}/{name}")})
        return self.state.host(found.host or "worker-0") / places.folder_of(found.path) / "rows"

    def volumes(self) -> dict[str, str]:
        """The worker of each volume. It checks that the data is there."""
        found = self.server.named(VOLUMES)
        assert [self.rows(name).read_text() for name in found] == list(found)
        assert not any(map(o.is_terminating, found.values()))
        return {name: volumes.host_of(each) for name, each in found.items()}

    # -- the daemons --------------------------------------------------------------------------------------

    def step(self) -> None:
        pods = self.server.named(PODS)
        ready = Counter(o.labels(pod)["app"] for pod in pods.values() if workloads.is_ready(pod))
        self.fewest_ready = {app: min(count, ready[app]) for app, count in self.fewest_ready.items()}
        for name, budget in self.server.named(BUDGETS).items():
            self._update_budget(name, budget["spec"]["minAvailable"], ready[name])
        for pod in self._wanted:
            if o.name(pod) not in pods:
                if workloads.of(pod).kind == "ReplicaSet":
                    pod["metadata"]["name"] = f"{o.labels(pod)['app']}-{next(self._serials)}"
                self.server.create(PODS, pod)
        for name, pod in pods.items():
            app = o.labels(pod)["app"]
            if o.is_terminating(pod) and app not in self.stuck:
                self.server.call("DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 0})
            elif not pod["spec"].get("nodeName"):
                self._schedule(pod)
            elif not o.condition(pod, "Ready") and app not in self.broken:
                self._start(pod)

    def _update_budget(self, app: str, desired: int, ready: int) -> None:
        expected = sum(o.labels(pod)["app"] == app for pod in self._wanted)
        status = {"observedGeneration": 1, "expectedPods": expected, "desiredHealthy": desired}
        status |= {"currentHealthy": ready, "disruptionsAllowed": max(0, ready - desired)}
        self.server.call("PATCH", f"{BUDGETS}/{app}/status", {"status": status | {"disruptedPods": None}})

    def _schedule(self, pod: Object) -> None:
        path, spec = f"{PODS}/{o.name(pod)}", pod["spec"]
        if message := self.waiting.get(o.labels(pod)["app"]):
            condition = {"type": "PodScheduled", "status": "False", "message": message}
            self.server.call("PATCH", f"{path}/status", {"status": {"conditions": [condition]}})
            return
        used = [self.server.find(f"{VOLUMES}/{name}") for name in _volumes_of(pod)]
        for name, each in self.server.named(NODES).items():
            is_open = TOLERATES_ALL[0] in spec["tolerations"] or not each["spec"].get("unschedulable")
            is_selected = spec.get("nodeSelector", {}).items() <= o.labels(each).items()
            if is_open and is_selected and all(one and volumes.host_of(one) in ("", name) for one in used):
                binding = {"metadata": {"name": o.name(pod)}, "target": {"name": name}}
                self.server.call("POST", f"{path}/binding", binding)
                return

    def _start(self, pod: Object) -> None:
        on_its_worker = [file.read_text() for file in self.state.host(pod["spec"]["nodeName"]).rglob("rows")]
        assert set(_volumes_of(pod)) <= set(on_its_worker), f"{o.name(pod)} starts without its data"
        self.server.call("PATCH", f"{PODS}/{o.name(pod)}/status", {"status": READY})


def _volumes_of(pod: Object) -> list[str]:
    return [each["name"] for each in pod["spec"].get("volumes", ()) if "persistentVolumeClaim" in each]
