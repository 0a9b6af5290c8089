"""`smoke` passes on a cluster that works, and each defect fails the check that is meant for it."""

from __future__ import annotations

import base64
import copy
import json
import os
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from apimachinery.objects import Object
from deploy.addons.leftout import DNS, NETWORK
from deploy.plan.state import State
from hardway.smoke import checks, manifests, runner
from hardway.smoke.clients import Curl, Failed, Kubectl
from pki import kubeconfig, layout
from tests.hardway.supervisors import sized
from tests.support.virtualsleep import sleeping

pytestmark = pytest.mark.medium

SMALL = sized(1, 1)
BASE = "/api/v1/namespaces/smoke"
READY = {"conditions": [{"type": "Ready", "status": "True"}]}
# It keeps its arguments and its input. The file `code-METHOD`, if it exists, has the status code.
CURL = """
here=${0%/*}; echo "$@" >> $here/arguments
while read -r line || [ "$line" ]; do echo "$line"; done > $here/input
while [ "$1" != --request ]; do shift; done
code=403; [ -e $here/code-$2 ] && read -r code < $here/code-$2
read -r body < $here/body; printf '%s\\n%s' "$body" $code
"""


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


class Cluster:
    """A model of a cluster, as the checks see it. Its attributes and `defects` say what is wrong with it."""

    name = "model"

    def __init__(self, workers: Sequence[str]) -> None:
        self.workers, self.objects, self.reads = workers, dict[str, Object](), Counter[str]()
        self.defects: set[str] = set()
        self.members = [True, True]
        self.stored = b"k8s:enc:aescbc:v1:key1:???"
        self.replica_nodes = [workers[0], workers[:2][-1]]
        self.dns_pods = [("controller-0", READY), (workers[0], {}), (workers[-1], READY)]
        self.lost = ""  # a pattern of commands in pods that fail in one round
        self.commands: list[str] = []
        self.objects |= {f"/api/v1/nodes/{name}": {"metadata": {"name": name}} for name in workers}

    def create(self, path: str, manifest: Object) -> None:
        place = f"{path}/{manifest['metadata']['name']}"
        if place in self.objects or (manifest["kind"] != "Namespace" and BASE not in self.objects):
            raise Failed(f"cannot create {place}")
        self.objects[place] = copy.deepcopy(manifest)

    def delete(self, path: str) -> None:
        if "stays" in self.defects and path == BASE:
            raise Failed("the API is gone")
        self.objects.pop(path, None)

    def get(self, path: str) -> Object:
        if path == "/api/v1/nodes":
            late = (
                {"conditions": [{"type": "Ready", "status": "Unknown"}]} if "node" in self.defects else READY
            )
            return {"items": [{"metadata": {"name": name}, "status": late} for name in self.workers]}
        if "kube-dns" in path:
            return {"items": [{"spec": {"nodeName": node}, "status": now} for node, now in self.dns_pods]}
        if "app%3Dweb" in path:
            return {"items": [{"spec": {"nodeName": "unready"}}, *map(self._replica, self.replica_nodes)]}
        if path not in self.objects:
            raise Failed(f"{path} is not found")
        self.reads[path] += 1
        return self._with_state(copy.deepcopy(self.objects[path]), self.reads[path])

    def _replica(self, node: str) -> Object:
        status = READY | {"podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}]}
        return {"metadata": {"name": "web-0"}, "spec": {"nodeName": node}, "status": status}

    def _with_state(self, found: Object, reads: int) -> Object:
        """A pod is ready, and a Deployment complete, only after it has been read once."""
        name, kind = found["metadata"]["name"], found.get("kind")
        if kind == "Secret":
            found["data"] = {"mykey": encoded(b"x" if "value" in self.defects else checks.PLAINTEXT.encode())}
        elif kind == "Deployment":
            found["status"] = {"availableReplicas": 1 if "replica" in self.defects else min(reads, 2)}
        elif kind == "Service":
            found["spec"] |= {"clusterIP": f"ip-of-{name}", "clusterIPs": ["10.1.0.1", "fd01::1"]}
            found["spec"]["ports"][0]["nodePort"] = 30000
        elif kind == "Pod":
            found["status"] = {"podIP": "10.0.0.9"} | (
                READY if reads > 1 and name not in self.defects else {}
            )
        return found

    def logs(self, namespace: str, pod: str) -> str:
        return "crashed" if "log" in self.defects else "serving\nmore"

    def execute(self, namespace: str, pod: str, argv: Sequence[str]) -> str:
        if argv == ["hostname"]:
            return "node\n" if "hostname" in self.defects else f"{pod}\n"
        self.get(f"{BASE}/pods/{pod}")
        rounds = int(re.findall(r"seq (\d+)", argv[-1])[0])
        self.commands.append(command := f"{pod}: {argv[-1].partition('; do ')[2]}")
        if any("networkpolicies" in path for path in self.objects) and "policy" not in self.defects:
            return ""
        if self.commands.count(command) == 1 and "timeout 2" not in command:  # the rules come late
            return ""
        return "success\n" * (rounds - bool(rounds > 1 and self.lost and re.search(self.lost, command)))

    def on_host(self, host: str, argv: Sequence[str]) -> str:
        if "health" in argv:
            return json.dumps([{"endpoint": "a", "health": each} for each in self.members])
        if "etcdctl" in argv:
            return json.dumps({"kvs": [{"value": encoded(self.stored)}]} if self.stored else {})
        if f"from {host}" in self.defects:
            raise Failed("no route")
        return manifests.GREETING

    def node_of(self, pod: str) -> str:
        return self.objects[f"{BASE}/pods/{pod}"]["spec"]["nodeSelector"]["kubernetes.io/hostname"]


@pytest.fixture(scope="module")
def state(tmp_path_factory: pytest.TempPathFactory) -> State:
    layout.generate(folder := tmp_path_factory.mktemp("keys"), SMALL.cluster_names())
    return State("lab", folder)


@pytest.fixture(autouse=True)
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The folder of the scripts that stand for curl and kubectl."""
    for name, script in (("curl", CURL), ("kubectl", 'echo "$@" >> ${0%/*}/arguments; echo {}')):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "body").write_text('{"reason": "Forbidden", "message": "not you"}\n')
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    with sleeping():
        yield tmp_path


class Smoke:
    def __init__(self, state: State, capsys: pytest.CaptureFixture[str]) -> None:
        self.state, self.capsys, self.cluster = state, capsys, Cluster(["a", "b", "c"])
        self.lines: list[str] = []

    def failures(self, **changes: object) -> list[str]:
        """Run all checks, and return the names of those that fail."""
        cluster, config = self.cluster, self.state.kubeconfig
        addresses = {name: name for name in ("one", "two", *cluster.workers)}
        given = (
            cluster,
            "smoke",
            ["one", "two"][: changes.pop("controllers", 2)],
            cluster.workers,
            addresses,
        )
        code = runner.run_checks(
            checks.Context(*given, cluster.on_host, config, config, "https://api", **changes)
        )
        self.lines = self.capsys.readouterr().out.splitlines()
        failed = [re.findall(r"s  (.*?):", line)[0] for line in self.lines if line.startswith("  FAILED")]
        assert code == bool(failed) and f" {len(failed)} failed" in self.lines[-1]
        return failed

    def said(self, text: str) -> bool:
        return any(line.endswith(text) for line in self.lines)


@pytest.fixture
def smoke(state: State, capsys: pytest.CaptureFixture[str]) -> Smoke:
    return Smoke(state, capsys)


def test_a_healthy_cluster_passes_and_loses_the_namespace(smoke: Smoke) -> None:
    assert smoke.failures() == [] and smoke.lines[-1] == "13 passed, 0 failed"
    assert BASE not in smoke.cluster.objects
    assert [smoke.cluster.node_of(pod) for pod in ("client", "near", "neighbour")] == ["c", "c", "c"]
    for text in ("2 members", "key1:...", "on a, b", "by another node", "8 of 8 times", "3 attempts refused"):
        assert smoke.said(text)


def test_the_smallest_cluster_passes(smoke: Smoke, programs: Path) -> None:
    smoke.cluster = Cluster(["a"])
    smoke.cluster.members, smoke.cluster.dns_pods, smoke.cluster.defects = [True], [], {"stays"}
    assert smoke.failures(controllers=1, has_policies=False) == []
    for text in ("1 member", "by any node", "not enforced", "2 attempts refused", "the API is gone"):
        assert smoke.said(text)
    assert smoke.lines[-1] == "12 passed, 0 failed, 1 skipped"
    assert "/api/v1/nodes?dryRun=All" in (programs / "arguments").read_text()


@pytest.mark.parametrize(
    ("attribute", "value", "failed"),
    [
        ("members", [True, False], "members healthy"),
        ("members", [True], "members healthy"),
        ("defects", {"node"}, "nodes Ready"),
        ("stored", b"{}", "secret unreadable in etcd"),
        ("stored", b"", "secret unreadable in etcd"),
        ("stored", b"k8s:enc:" + checks.PLAINTEXT.encode(), "secret unreadable in etcd"),
        ("stored", b"k8s:enc:" + base64.b64encode(checks.PLAINTEXT.encode()), "secret unreadable in etcd"),
        ("defects", {"value"}, "secret unreadable in etcd"),
        ("replica_nodes", ["a", "a"], "deployment runs"),
        ("defects", {"log"}, "logs"),
        ("defects", {"hostname"}, "exec"),
        ("defects", {"client"}, "ClusterIP from a pod"),
        ("lost", "http://ip-of-web/", "ClusterIP from a pod"),
        ("defects", {"from one"}, "NodePort from every host"),
        ("defects", {"from c"}, "NodePort from every host"),
        ("lost", "client: .*nslookup", "DNS name resolves"),
        ("lost", "http://web/", "DNS name resolves"),
        ("defects", {"near"}, "Service and DNS within a node"),
        ("lost", "http://ip-of-near/", "Service and DNS within a node"),
        ("lost", "neighbour: .*nslookup", "Service and DNS within a node"),
        ("defects", {"policy"}, "NetworkPolicy within a node"),
        ("lost", "http://10.0.0.9", "NetworkPolicy within a node"),
    ],
)
def test_a_defect_fails_only_its_check(smoke: Smoke, attribute: str, value: object, failed: str) -> None:
    setattr(smoke.cluster, attribute, value)
    assert smoke.failures() == [failed]


def test_checks_go_on_after_a_deployment_that_does_not_become_available(smoke: Smoke) -> None:
    smoke.cluster.defects, smoke.cluster.workers = {"replica"}, ["a", "b"]
    assert smoke.failures() == ["deployment runs"]
    assert smoke.said("logs: the Deployment has no ready pod") and smoke.said("1 failed, 2 skipped")
    assert smoke.said("deployment web available: timed out after 60s")


@pytest.mark.parametrize(
    ("file", "text", "failed"),
    [
        ("code-GET", "200", ["unbound user denied", "kubelet confined to its node"]),
        ("body", '{"reason": "Other", "message": ""}', ["unbound user denied"]),
        ("code-PUT", "200", ["kubelet confined to its node"]),
        ("code-DELETE", "404", ["kubelet confined to its node"]),
    ],
)
def test_only_a_refusal_counts_as_denied(
    smoke: Smoke, programs: Path, file: str, text: str, failed: list[str]
) -> None:
    (programs / file).write_text(f"{text}\n")
    assert smoke.failures() == failed


@pytest.mark.parametrize("lost", ["", r"\[fd01::1\]", r"\[fd00::1\]:8080", r"\[c6\]:30000", "type=aaaa"])
def test_a_dual_stack_cluster_is_checked_over_ipv6_too(smoke: Smoke, lost: str) -> None:
    smoke.cluster.lost = lost
    failed = smoke.failures(ipv6_addresses={name: f"{name}6" for name in "abc"})
    assert failed == (["Services and pods over IPv6"] if lost else [])


def test_checks_of_parts_that_are_left_out_are_skipped(smoke: Smoke) -> None:
    smoke.cluster.lost = "nslookup"
    assert smoke.failures(absent={DNS: "no DNS"}, ipv6_addresses=dict.fromkeys("abc", "")) == []
    assert smoke.lines[-1] == "13 passed, 0 failed, 1 skipped" and smoke.said("DNS name resolves: no DNS")
    smoke.cluster = Cluster(["a"])
    assert smoke.failures(absent={NETWORK: "no network"}) == []
    assert smoke.lines[-1] == "4 passed, 0 failed, 9 skipped"


def test_curl_keeps_the_keys_private_and_removes_them(state: State, programs: Path) -> None:
    (programs / "code-POST").write_text("399\n")
    (programs / "code-DELETE").write_text("400\n")
    with Curl(state.kubeconfig) as curl:
        curl.create("/things", {"a": 1})
        words = (programs / "arguments").read_text().split()
        key = Path(words[words.index("--key") + 1])
        assert (key.read_bytes(), key.stat().st_mode & 0o777) == (
            kubeconfig.load(state.kubeconfig).key_pem,
            0o600,
        )
        assert f"{SMALL.outside_server}/things" in words and (programs / "input").read_text() == '{"a": 1}\n'
        with pytest.raises(Failed, match="DELETE /things/a: 400"):
            curl.delete("/things/a")
        assert (programs / "arguments").read_text().count("--data-binary") == 1
        assert (programs / "input").read_text() == ""
    assert not key.exists()


def test_kubectl_creates_and_deletes(state: State, programs: Path) -> None:
    Kubectl(state.kubeconfig).create("/things", {})
    Kubectl(state.kubeconfig).delete("/things/a")
    lines = (programs / "arguments").read_text().splitlines()
    assert [line.split()[3:] for line in lines] == [["create", "-f", "-"], ["delete", "--raw", "/things/a"]]


def test_the_unbound_user_has_a_private_kubeconfig(state: State) -> None:
    file = runner.unbound_kubeconfig(state, SMALL)
    assert (kubeconfig.load(file).server, file.stat().st_mode & 0o777) == (SMALL.outside_server, 0o600)
