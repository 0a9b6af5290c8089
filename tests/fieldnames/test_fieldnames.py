"""The generated types, and the two checks of field names."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from apimachinery import api
from tests.fieldnames import flagtypes, literals, plant


@pytest.mark.parametrize(
    ("source", "reported"),
    [
        ('spec["hostNetwrk"]', "hostNetwrk"),
        ('spec.get("node_name"), node_name', "node_name"),
        ('"podIp" not in status', "podIp"),
        ('meta.pop("label", None), label', "label"),
        ('meta.setdefault("anotations", {})', "anotations"),
        ('objects.dig(pod, "spec", "toleration"), toleration', "toleration"),
        ('{"name": 1, "nmae": 2}, nmae', "nmae"),
        ('{"name": 1, "image": 2, "startCommand": 3}', "startCommand"),
        ('for part in ("requests", "limit"): limit', "limit"),
        ('total(sets, "readyReplica")', "readyReplica"),
        ("f\"{pod['sepc']}\"", "sepc"),
        ('spec.get("nameOfTheNode")', "nameOfTheNode"),
        ('spec.get("hostNetwork")', ""),
        ('own = {"colour": 1}; own["colour"]', ""),
        ('kinds["Secret"]', ""),
        ('cni["prevResult"]', ""),
        ('cni["cniVersion"]', "cniVersion"),
    ],
)
def test_untyped_keys(source: str, reported: str) -> None:
    findings = literals.check({"kubelet/a.py": source}, {"kubelet": ["prevResult"], "deploy": ["cniVersion"]})
    assert [finding.key for finding in findings] == reported.split()


TYPED = """
from apimachinery import objects
from apimachinery.api import Node, Pod, ReplicaSet

def use(pod: Pod, node: Node) -> ReplicaSet:
    objects.spec(pod).get("hostNetwork")
    pod.get("spec", {}).get("containers", [])[0]["image"].upper()
    pod.get("nodeName")  # wrong
    objects.spec(node).get("hostNetwork")  # wrong
    (pod.get("spec") or {}).get("phase")  # wrong
    pod.get("spec", {}).get("phase")  # wrong
    print("labels" in objects.meta(pod))
    print("labels" in pod)  # wrong
    objects.status(pod).pop("nodeName")  # wrong
    pod["metadata"].setdefault("kind", "")  # wrong
    pod["spec"] = {"replicas": 1}  # wrong
    if ready := objects.condition(pod, "Ready"):
        ready.get("lastHeartbeatTime")  # wrong
    return pod  # wrong

from apimachinery import api
from kubeclient.informer import Informer, InformerFactory
from kubeclient.resources import PODS
from kubeclient.rest import RestClient

async def fetch(client: RestClient, factory: InformerFactory) -> None:
    pod = await client.get(PODS, "web", "default")
    pod["spec"]["nodeName"]
    pod["spec"]["replicas"]  # wrong
    node: api.Node = await client.update(PODS, pod)  # wrong
    nodes: Informer[api.Node] = factory.informer(PODS)  # wrong
    factory.informer(PODS).store.list()[0]["data"]  # wrong
    factory.informer(PODS.untyped).store.list()[0]["data"]
"""
FLAGS = """
from componentbase.flags import Values

def use(values: Values) -> int:
    values.changed("secure-port")
    values.secure_prot  # wrong
    values.secure_port.upper()  # wrong
    values.bind_address.upper()
    values.feature_gates[0].upper()
    values.feature_gates.upper()  # wrong
    return values.leader_elect_lease_duration  # wrong
"""


def test_a_daemon_knows_no_flag_of_another() -> None:
    assert ("etcd_servers", "list") in flagtypes.known_to("apiserver/app.py")
    assert "etcd_servers" not in dict(flagtypes.known_to("scheduler/app.py"))


@pytest.mark.slow
@pytest.mark.parametrize("source", [TYPED, FLAGS], ids=["fields", "flags"])
def test_a_wrong_name_or_type_fails_mypy(source: str, tmp_path: Path) -> None:
    (tmp_path / "typed.py").write_text(source)
    command = [sys.executable, "-m", "mypy", f"--cache-dir={tmp_path}/cache", str(tmp_path / "typed.py")]
    output = subprocess.run(command, capture_output=True, text=True, timeout=100).stdout
    wrong = {number for number, line in enumerate(source.splitlines(), 1) if line.endswith("# wrong")}
    assert {int(number) for number in re.findall(r":(\d+): error", output)} == wrong, output


def test_at_run_time_an_object_is_a_dict() -> None:
    assert type(api.Pod(kind="Pod")) is dict
    assert not hasattr(api, "__path__")


def test_the_main_paths_exist() -> None:
    assert len(list(plant.main_files())) >= 40
