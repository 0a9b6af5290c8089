"""Real requests judge `trace`, `why` and `status`, on one cluster that is broken and repaired in turn.

The requests are those of wget in a pod, and of kubectl. They share no code with the commands.
The run's seed chooses the states, their order, and the workers for them.
"""

from __future__ import annotations

import contextlib
import random
import re
import shlex
import shutil
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from string import Template

import pytest
import yaml

from deploy import topology
from deploy.access import runtimes
from deploy.plan.state import State
from hardway.drills import catalogue, engine, schema
from hardway.probes.snapshot import SETTLING
from tests.e2e.brokenstates import PROXY_CONFIG, RESTART_PROXY, STATES, Broken, Steps
from tests.e2e.cluster import SMALL, Cluster, CommandFailed, eventually
from tests.e2e.manifests import manifest
from tests.support import seeds

pytestmark = [
    pytest.mark.minutes(4),
    pytest.mark.needs("root", "kubectl", "nft", "iptables", "kube-proxy"),
    pytest.mark.own_cluster(
        hosts=SMALL,
        addons={"metrics": False, "ingress": False, "webui": False},
        # Daemons would repair some slips between the request and the commands.
        units={"cloudcontroller": {"flags": {"route-reconciliation-period": "1h"}}},
    ),
]
SEED = seeds.seed()
CHOSEN = seeds.sample(sorted(STATES), 7)
WORKERS = ("worker-0", "worker-1")
# It needs neither the API nor the runtime, which may be the broken part. Any status of HTTP is a response.
WGET = """
for file in $(grep -lzx HOSTNAME={pod} /proc/[0-9]*/environ 2> /dev/null); do
    pid=$(echo $file | cut -d / -f 3)
    timeout 4 nsenter --target $pid --net --mount /bin/busybox wget -S -O - http://{name}
    exit
done
"""


@dataclass(frozen=True)
class Scene:
    """The cluster, the namespace of the request's Service, and the values for `$A` and the like."""

    cluster: Cluster
    values: Mapping[str, str]
    namespace: str = "default"

    def fill(self, text: str) -> str:
        return Template(text).safe_substitute(self.values)

    def run(self, steps: Steps) -> None:
        for place, line in ((self.fill(place), self.fill(line)) for place, line in steps):
            if place in ("hardway", "kubectl"):
                getattr(self.cluster, place)(*shlex.split(line))
            elif place == "router":  # its own processes are in the machine's network
                self.cluster.hardway("exec", place, "--", "sh", "-ec", line)
            else:
                self.cluster.on_host(place, "sh", "-ec", line)

    def client(self, state: Broken) -> tuple[str, str, str]:
        """Find the namespace, name and node of the pod that sends the request."""
        if state.client != "client":
            return "default", self.fill(state.client), self.values["A"]
        (pod,) = self.cluster.get("pods", "-n", self.namespace, "-l", "app=client")["items"]
        return self.namespace, pod["metadata"]["name"], pod["spec"]["nodeName"]

    def responds(self, pod: str, node: str, service: str) -> bool:
        script = WGET.format(pod=pod, name=f"{service}.{self.namespace}.svc.cluster.local.")
        return "HTTP/1." in self.cluster.on_host(node, "sh", "-c", script, code=None)

    def succeeds(self, *words: str) -> bool:
        try:
            self.cluster.kubectl("--request-timeout=8s", *words)
        except CommandFailed:
            return False
        return True

    def await_health(self) -> None:
        """Wait for the requests first. `status` must then agree."""
        for client, server in (WORKERS, WORKERS[::-1]):
            eventually(
                "a response", partial(self.responds, f"client-{client}", client, f"web-{server}"), 240, 2
            )
        assert engine.wait(partial(engine.health_problem, *_loaded(self.cluster)), 240) == ""


def _loaded(cluster: Cluster) -> tuple[topology.Topology, State]:
    loaded = topology.load(cluster.topology)
    state = State(loaded.name, cluster.state)
    return runtimes.settled(loaded, state)[0], state


def _objects(node: str) -> Iterator[str]:
    for role in ("client", "web", "vault"):
        name, command = f"{role}-{node}", ["httpd", "-f", "-p", "8080", "-h", "/etc"]
        container = {"name": "c", "image": "busybox:1.35", "command": command}
        labels, spec = {"name": name, "role": role}, {"nodeName": node, "containers": [container]}
        yield manifest("v1", "Pod", name, metadata={"labels": labels}, spec=spec)
        yield manifest(
            "v1",
            "Service",
            name,
            spec={"selector": {"name": name}, "ports": [{"port": 80, "targetPort": 8080}]},
        )


@pytest.fixture(scope="module")
def ranges(cluster: Cluster) -> dict[str, str]:
    """Start the pods. Returns the range of each node."""
    policy = manifest(
        "networking.k8s.io/v1",
        "NetworkPolicy",
        "closed",
        spec={"podSelector": {"matchLabels": {"role": "vault"}}},
    )
    objects = [policy, *(each for node in WORKERS for each in _objects(node))]
    cluster.kubectl("apply", "-f", "-", stdin="\n".join(objects))
    for node in WORKERS:
        settings = r"nftables: {syncPeriod: 1h}\niptables: {syncPeriod: 1h}\n"
        settings += r"conntrack: {maxPerCore: 0}\n"  # the real proxy may not set the machine's limit
        cluster.on_host(node, "sh", "-ec", f"printf '{settings}' >> {PROXY_CONFIG}; {RESTART_PROXY}")
    cluster.kubectl("wait", "pods", "--all", "--for=condition=Ready", "--timeout=110s")
    Scene(cluster, {}).await_health()
    return {node["metadata"]["name"]: node["spec"]["podCIDR"] for node in cluster.get("nodes")["items"]}


@contextlib.contextmanager
def _drilled(scene: Scene, name: str, aside: Path) -> Iterator[Scene]:
    drill = schema.load(catalogue.SHIPPED / f"{name}.yaml")
    started, _ = engine.prepare(*_loaded(scene.cluster), drill)
    before = started.remember()
    try:
        started.plant()
        started.await_symptom()
        yield replace(scene, namespace=started.executor.namespace) if STATES[name].service == "web" else scene
    finally:
        started.heal(before, aside)


@contextlib.contextmanager
def _slipped(scene: Scene, state: Broken) -> Iterator[Scene]:
    try:
        scene.run(state.breaks)
        yield scene
    finally:
        scene.run(state.repairs)
        scene.await_health()


def _contradictions(
    state: Broken, said: Mapping[str, str], responses: set[bool], *, has_api: bool
) -> Iterator[str]:
    """`responses` has both values if only some of the requests have succeeded."""
    is_as_meant = responses == {not state.service.startswith("vault")}
    verdict = said["trace"].splitlines()[-1]
    if verdict in ("arrives", "does not arrive") and (verdict == "arrives") not in responses:
        yield f"trace says: {verdict}"
    for command in ("trace", "why"):
        if has_api and re.search("the API (does not respond|fails)", said[command]):
            yield f"{command} blames the API"
    # The policy of one client is no fault of the Service.
    is_clients_fault = state.named_by == ("trace",)
    if "No fault found" in said["why"].splitlines()[0] and not is_as_meant and not is_clients_fault:
        yield "why says: healthy"
    if " is not healthy" in said["why"] and is_as_meant and not state.about:
        yield "why says: not healthy"
    if ("is degraded" in said["status"]) != ("status" in state.named_by):
        yield "status is wrong"
    if "expired" in state.cause and any("restore" in text or "quorum" in text for text in said.values()):
        yield "a certificate is taken for a lost quorum"


@pytest.mark.parametrize("name", random.Random(SEED).sample(CHOSEN, len(CHOSEN)))
def test_a_broken_state(cluster: Cluster, ranges: dict[str, str], name: str, tmp_path: Path) -> None:
    state, (first, second) = STATES[name], random.Random(f"{SEED} {name}").sample(WORKERS, 2)
    values = {"A": first, "B": second, "PODS_A": ranges[first], "PODS_B": ranges[second]}
    values |= {"ADDRESS_B": f"10.240.0.2{second[-1]}", "REAL_PROXY": str(shutil.which("kube-proxy"))}
    whole = Scene(cluster, values)
    with _drilled(whole, name, tmp_path) if state.is_drill else _slipped(whole, state) as scene:
        if state.is_drill or state.service == "late":
            time.sleep(SETTLING)
        (namespace, pod, node), service = scene.client(state), scene.fill(state.service)
        commands = {
            "status": ["status"],
            "why": ["why", scene.fill(state.about) or f"service/{service}", "-n", scene.namespace],
            "trace": ["trace", f"pod/{namespace}/{pod}", f"svc/{scene.namespace}/{service}"],
        }
        with ThreadPoolExecutor(8) as pool:
            requests = [pool.submit(scene.responds, pod, node, service) for _ in range(3)]
            api = pool.submit(scene.succeeds, "get", "--raw", "/api/v1/nodes")
            jobs = {
                command: pool.submit(cluster.hardway, *words, code=None)
                for command, words in commands.items()
            }
    said, responses = (
        {command: job.result() for command, job in jobs.items()},
        {each.result() for each in requests},
    )
    print(f"{name}: responses {responses}, API {api.result()}", *said.values(), sep="\n")
    contradictions = list(_contradictions(state, said, responses, has_api=api.result()))
    unnamed = [
        each for each in state.named_by if not re.search(scene.fill(state.cause), said[each].splitlines()[0])
    ]
    assert (contradictions, unnamed) == ([], [])


def test_a_busy_cluster_has_no_problem(cluster: Cluster, ranges: dict[str, str]) -> None:
    """Pods, endpoints and their policy's rules keep changing while the commands look."""
    cluster.kubectl(
        "create", "deployment", "busy", "--image=busybox:1.35", "--replicas=4", "--", "sleep", "999"
    )
    cluster.kubectl("expose", "deployment", "busy", "--port=80")
    for round_ in range(8 if seeds.IS_LONG else 4):
        labels = {"role": "vault" if round_ % 2 else "web", "round": str(round_)}
        template = {"metadata": {"labels": labels}, "spec": {"terminationGracePeriodSeconds": 0}}
        cluster.kubectl("patch", "deployment", "busy", "-p", yaml.safe_dump({"spec": {"template": template}}))
        assert not re.search(
            r"(?m)^(FAIL|warn +(\w+ rules|connection|not inspected))", cluster.hardway("status")
        )
        about = ("service/web-worker-0", "node/worker-1", "networkpolicy/closed", "pod/web-worker-1")[
            round_ % 4
        ]
        assert "No fault found" in cluster.hardway("why", about).splitlines()[0]
        traced = cluster.hardway("trace", "client-worker-0", "svc/web-worker-1")
        assert traced.startswith(" 1 ") and "observed: a TCP connection" in traced
    cluster.kubectl("delete", "deployment/busy", "service/busy")
