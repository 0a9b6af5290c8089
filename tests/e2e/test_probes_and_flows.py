"""Probes that depend on each other, UDP flows that follow an endpoint, and the other modes of kube-proxy.

The requests come from outside the pods. busybox has no Python, so some pods use the cluster DNS image.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest
import yaml

from apimachinery.objects import Object
from tests.e2e import groups
from tests.e2e.cluster import Cluster, eventually

pytestmark = [groups.NODES, pytest.mark.minutes(2)]
NAMESPACE = "e2e-flows"
PROXY_CONFIG = "/etc/kubernetes/kube-proxy-config.yaml"
SWITCHED_NODE = "worker-0"

HEALTH = """
import asyncio, pathlib
from componentbase.grpcwire.server import Server, Unary

async def check(request, call):
    well = not pathlib.Path("/tmp/ill").exists()
    return bytes([8, 1 if well else 2])

async def main():
    async with Server({"/grpc.health.v1.Health/Check": Unary(check)}) as server:
        await server.listen("0.0.0.0", 9000)
        await asyncio.Event().wait()

asyncio.run(main())
"""
ECHO = """
import socket
listening = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
listening.bind(("0.0.0.0", 5300))
while True:
    _, peer = listening.recvfrom(99)
    listening.sendto(socket.gethostname().encode(), peer)
"""
# One socket, so one flow, that never rests for as long as a connection tracker would need to forget it.
CALLER = """
import socket, sys, time
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as flow:
    flow.settimeout(0.2)
    flow.connect((sys.argv[1], 5300))
    deadline, last = time.monotonic() + 120, ""
    while time.monotonic() < deadline and last != sys.argv[2]:
        try:
            flow.send(b"who")
            said = flow.recv(99).decode()
        except OSError:
            continue
        if said != last:
            print(said, flush=True)
        last = said
        time.sleep(0.05)
"""


def probed(image: str) -> list[Object]:
    """Pods whose probes check files that the tests create and delete, and a Service for each pod."""

    def present(file: str, **more: int) -> Object:
        return {"exec": {"command": ["test", "-e", f"/tmp/{file}"]}, "periodSeconds": 1, **more}

    slow = {
        "name": "main",
        "image": "busybox:1.35",
        "command": ["sleep", "3600"],
        "startupProbe": present("started", failureThreshold=300),
        "livenessProbe": present("alive", failureThreshold=1),
        "readinessProbe": present("ready"),
    }
    asked = {
        "name": "main",
        "image": image,
        "command": ["python3", "-c", HEALTH],
        "readinessProbe": {"grpc": {"port": 9000}, "periodSeconds": 1, "failureThreshold": 1},
        "volumeMounts": [{"name": "tmp", "mountPath": "/tmp"}],
    }
    objects: list[Object] = []
    for name, container in (("slow", slow), ("asked", asked)):
        metadata = {"name": name, "labels": {"app": name}}
        volumes = [{"name": "tmp", "emptyDir": {}}]
        spec = {"terminationGracePeriodSeconds": 0, "volumes": volumes, "containers": [container]}
        objects.append({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
        service = {"selector": {"app": name}, "ports": [{"port": 80}]}
        objects.append({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": service})
    return objects


def talkers(image: str) -> list[Object]:
    """Two UDP servers on different nodes, and a Service that selects the first."""
    objects: list[Object] = []
    for name, node in (("udp-a", "worker-0"), ("udp-b", "worker-1")):
        container = {"name": "main", "image": image, "command": ["python3", "-c", ECHO]}
        spec = {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container]}
        metadata = {"name": name, "labels": {"app": name}}
        objects.append({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    ports = [{"port": 5300, "protocol": "UDP"}]
    spec = {"selector": {"app": "udp-a"}, "ports": ports}
    objects.append({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "udp"}, "spec": spec})
    return objects


class Flows:
    """The namespace with all these pods."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def kubectl(self, *arguments: str, stdin: str | None = None, code: int | None = 0) -> str:
        return self.cluster.kubectl("-n", NAMESPACE, *arguments, stdin=stdin, code=code)

    def touch(self, pod: str, file: str) -> None:
        self.kubectl("exec", pod, "--", "python3" if pod == "asked" else "touch", *self._made(pod, file))

    @staticmethod
    def _made(pod: str, file: str) -> list[str]:
        path = f"/tmp/{file}"
        return ["-c", f"open({path!r}, 'w')"] if pod == "asked" else [path]

    def container(self, pod: str) -> Object:
        found: Object = json.loads(self.kubectl("get", "pod", pod, "-o", "json"))["status"]
        statuses: list[Object] = found.get("containerStatuses") or [{}]
        return statuses[0]

    def serving(self, service: str) -> list[bool]:
        """The ready condition of each endpoint."""
        label = f"kubernetes.io/service-name={service}"
        listed = json.loads(self.kubectl("get", "endpointslices", "-l", label, "-o", "json"))["items"]
        return [bool(each["conditions"]["ready"]) for item in listed for each in item.get("endpoints") or ()]

    def until_udp_is_served(self) -> None:
        self.kubectl("wait", "--for=condition=Ready", "pod/udp-a", "pod/udp-b", "--timeout=120s")
        eventually("endpoint", lambda: self.serving("udp") == [True], 60)


@pytest.fixture(scope="module")
def flows(cluster: Cluster) -> Iterator[Flows]:
    cluster.kubectl("create", "namespace", NAMESPACE)
    made = Flows(cluster)
    eventually("account", lambda: "default" in made.kubectl("get", "serviceaccounts", "-o", "name"))
    where = "jsonpath={.spec.template.spec.containers[0].image}"
    image = cluster.kubectl("-n", "kube-system", "get", "deployment", "clusterdns", "-o", where).strip()
    objects = [*probed(image), *talkers(image)]
    made.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(objects))
    yield made
    cluster.kubectl("delete", "namespace", NAMESPACE, "--timeout=120s")


def test_startup_holds_liveness_back_and_readiness_decides_who_serves(flows: Flows) -> None:
    eventually("it runs", lambda: "running" in flows.container("slow")["state"], 120)
    flows.touch("slow", "ready")
    # Liveness and readiness would both have a response by now: neither is asked before startup is through.
    eventually("events", lambda: "Startup probe failed" in flows.kubectl("get", "events"), 60)
    held = flows.container("slow")
    assert (held["restartCount"], held["started"], held["ready"]) == (0, False, False)
    assert flows.serving("slow") == [False]
    flows.touch("slow", "alive")
    flows.touch("slow", "started")
    eventually("serving", lambda: flows.serving("slow") == [True], 60)
    assert flows.container("slow")["restartCount"] == 0
    flows.kubectl("exec", "slow", "--", "rm", "/tmp/ready")
    eventually("out of the Service", lambda: flows.serving("slow") == [False], 60)
    assert flows.container("slow")["restartCount"] == 0, "readiness restarts nobody"
    flows.kubectl("exec", "slow", "--", "rm", "/tmp/alive")
    eventually("restarted by liveness", lambda: flows.container("slow")["restartCount"] == 1, 60)


def test_grpc_health_decides_who_serves(flows: Flows) -> None:
    eventually("serving", lambda: flows.serving("asked") == [True], 120)
    flows.touch("asked", "ill")
    eventually("NOT_SERVING", lambda: flows.serving("asked") == [False], 60)
    eventually("event", lambda: "Readiness probe failed" in flows.kubectl("get", "events"), 60)
    flows.kubectl("exec", "asked", "--", "python3", "-c", "import os; os.remove('/tmp/ill')")
    eventually("serving again", lambda: flows.serving("asked") == [True], 60)


def test_a_udp_flow_follows_its_service(flows: Flows) -> None:
    flows.until_udp_is_served()
    address = flows.kubectl("get", "service", "udp", "-o", "jsonpath={.spec.clusterIP}").strip()
    cluster = flows.cluster
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    command = [sys.executable, "-c", CALLER, address]
    flow_moves(flows, [sys.executable, "-m", "hardway", *where, "exec", "worker-2", "--", *command])


def flow_moves(flows: Flows, argv: list[str]) -> None:
    """A running UDP flow changes from one server to the other when the Service does."""
    old = flows.kubectl("get", "service", "udp", "-o", "jsonpath={.spec.selector.app}").strip()
    new = "udp-b" if old == "udp-a" else "udp-a"
    with subprocess.Popen([*argv, new], stdout=subprocess.PIPE, text=True) as caller:
        assert caller.stdout is not None
        assert caller.stdout.readline().strip() == old
        flows.kubectl("patch", "service", "udp", "-p", json.dumps({"spec": {"selector": {"app": new}}}))
        assert caller.stdout.readline().strip() == new, "the old flow was forgotten"
        assert caller.wait(60) == 0


@pytest.fixture
def switch(flows: Flows) -> Iterator[Callable[[str], None]]:
    """Returns a function that changes the proxy mode of one worker in its configuration file."""
    cluster = flows.cluster
    before = cluster.on_host(SWITCHED_NODE, "cat", PROXY_CONFIG)
    now = [yaml.safe_load(before)["mode"]]

    def put(mode: str) -> None:
        text = yaml.safe_dump({**yaml.safe_load(before), "mode": mode})
        cluster.on_host(SWITCHED_NODE, "sh", "-c", f'printf %s "$1" > {PROXY_CONFIG}', "sh", text)
        cluster.hardway("restart", SWITCHED_NODE, "kubeproxy")
        now.append(mode)

    yield put
    if now[-1] != now[0]:
        put(now[0])


def left(cluster: Cluster) -> set[str]:
    """The modes that have left rules or addresses on the node, and "policies" if there are policy rules."""
    looks = "nft list tables; iptables-save -t nat 2>/dev/null; ip -4 address show dev lo"
    found = cluster.on_host(SWITCHED_NODE, "sh", "-c", looks)
    signs = {
        "nftables": "table ip kube-proxy",
        "iptables": "KUBE-SVC",
        "userspace": "lo:kubeproxy",
        "policies": "table ip hardway-policy",
    }
    return {mode for mode, sign in signs.items() if sign in found}


def check_that_iptables_takes_over(cluster: Cluster) -> None:
    eventually("only rules of iptables", lambda: left(cluster) == {"iptables", "policies"}, 90)
    saved = cluster.on_host(SWITCHED_NODE, "iptables-save", "-t", "nat")
    assert f"{NAMESPACE}/udp" in saved
    request = ["curl", "-sk", "-m", "5", "https://10.32.0.1/version"]
    eventually("a Service through them", lambda: "gitVersion" in cluster.on_host(SWITCHED_NODE, *request), 60)


def check_that_the_proxy_relays(flows: Flows) -> None:
    cluster = flows.cluster
    eventually("no rules at all, addresses instead", lambda: left(cluster) == {"userspace"}, 90)
    talking = ["-n", NAMESPACE, "exec", "udp-a", "--", "python3", "-c"]
    tls = (
        "import ssl, urllib.request as r; ssl._create_default_https_context = ssl._create_unverified_context"
    )
    ask = f"{tls}; print(r.urlopen('https://kubernetes.default.svc.cluster.local/version', timeout=9).read())"
    assert "gitVersion" in cluster.kubectl(*talking, ask), (
        "DNS over UDP, then TCP, both by a pod of this node"
    )
    traced = cluster.hardway("trace", f"pod/{NAMESPACE}/udp-a", f"svc/{NAMESPACE}/udp", code=1)
    assert f"{SWITCHED_NODE} relays" in traced, "the mode is this node's alone"
    # The pod is one of the two servers itself: one of the ways leads back to where it began.
    flow_moves(flows, ["kubectl", "--kubeconfig", str(cluster.kubeconfig), *talking, CALLER, "udp"])


def test_each_back_end_takes_over_and_leaves_nothing(flows: Flows, switch: Callable[[str], None]) -> None:
    flows.until_udp_is_served()
    switch("iptables")
    check_that_iptables_takes_over(flows.cluster)
    switch("userspace")
    check_that_the_proxy_relays(flows)
    switch("nftables")
    eventually("nftables again", lambda: left(flows.cluster) == {"nftables", "policies"}, 90)
