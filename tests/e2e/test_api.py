"""API features for clients: extension servers, conversion, policies, flow control, schemas, apply.

A sample extension server (and conversion webhook) runs in the cluster's router, behind a Service without
selector.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from apimachinery.objects import Object
from tests.apiserver.aggregation.credentials import Credentials
from tests.apiserver.aggregation.extension import GROUP, VERSION
from tests.e2e.cluster import Cluster, eventually

ROOT = Path(__file__).resolve().parents[2]
PORT = 9443
NAMESPACE = "api-tests"


def applied(cluster: Cluster, *documents: Object, code: int | None = 0) -> str:
    return cluster.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(documents), code=code)


@contextlib.contextmanager
def extension(cluster: Cluster, directory: Path) -> Iterator[None]:
    """Run the sample server in the router's namespace."""
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    server = ["-m", "tests.apiserver.aggregation.extension", "--port", str(PORT)]
    files = {"--cert": directory / "cert.pem", "--key": directory / "cert-key.pem"}
    files["--client-ca"] = cluster.state / "pki" / "front-proxy-ca.pem"
    flags = [text for flag, path in files.items() for text in (flag, str(path))]
    command = [
        sys.executable,
        "-m",
        "hardway",
        *where,
        "exec",
        "router",
        "--",
        sys.executable,
        *server,
        *flags,
    ]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    process = subprocess.Popen(command, cwd=ROOT, env=environment, start_new_session=True)
    try:
        yield
    finally:
        os.killpg(process.pid, signal.SIGTERM)
        process.wait(30)


def sample_service(router: str) -> list[Object]:
    labels = {"kubernetes.io/service-name": "sample"}
    return [
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "sample", "namespace": "default"},
            "spec": {"ports": [{"port": 443}]},
        },
        {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"name": "sample-1", "namespace": "default", "labels": labels},
            "addressType": "IPv4",
            "ports": [{"port": PORT, "name": "", "protocol": "TCP"}],
            "endpoints": [{"addresses": [router], "conditions": {"ready": True}}],
        },
    ]


@pytest.fixture(scope="module")
def sample(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Credentials]:
    """The extension server behind its Service, and a namespace for the tests."""
    credentials = Credentials(tmp_path_factory.mktemp("sample"))
    router = yaml.safe_load(cluster.topology.read_text())["network"]["router"].partition("/")[0]
    applied(
        cluster,
        *sample_service(router),
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}},
    )
    try:
        with extension(cluster, credentials.directory):
            yield credentials
    finally:
        cluster.kubectl("delete", "service/sample", "endpointslice/sample-1", "-n", "default")
        cluster.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def test_an_extension_server_responds_for_its_group(cluster: Cluster, sample: Credentials) -> None:
    service = {
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": f"{VERSION}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "version": VERSION,
            "groupPriorityMinimum": 2000,
            "versionPriority": 20,
            "caBundle": sample.bundle,
            "service": {"namespace": "default", "name": "sample"},
        },
    }
    applied(cluster, service)
    try:
        cluster.kubectl("wait", f"apiservice/{VERSION}.{GROUP}", "--for=condition=Available", "--timeout=60s")
        eventually(
            "every server knows it",
            lambda: '"weight": 7' in cluster.kubectl("get", "flunders", "one", "-o", "json", code=None),
        )
        assert "flunders" in cluster.kubectl("api-resources", "--api-group", GROUP)
        assert "Flunder is a fish" in cluster.kubectl("explain", "flunders")
        found = cluster.get("fl", "one")
        assert found["user"]["groups"] == ["system:masters", "system:authenticated"]
    finally:
        cluster.kubectl("delete", "apiservice", f"{VERSION}.{GROUP}")
    assert "Local" in cluster.kubectl("get", "apiservices", "v1.apps")


def crd_with(bundle: str) -> Object:
    def version(name: str, member: str) -> Object:
        spec = {"type": "object", "properties": {member: {"type": "integer"}}}
        schema = {"type": "object", "properties": {"spec": spec}}
        return {
            "name": name,
            "served": True,
            "storage": name == "v1",
            "schema": {"openAPIV3Schema": schema},
        }

    service = {"namespace": "default", "name": "sample", "path": "/convert"}
    webhook = {
        "clientConfig": {"service": service, "caBundle": bundle},
        "conversionReviewVersions": ["v1"],
    }
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "ropes.e2e.example.com"},
        "spec": {
            "group": "e2e.example.com",
            "scope": "Namespaced",
            "names": {"plural": "ropes", "kind": "Rope"},
            "versions": [version("v1", "size"), version("v2", "length")],
            "conversion": {"strategy": "Webhook", "webhook": webhook},
        },
    }


def test_custom_resources_are_converted_by_webhook(cluster: Cluster, sample: Credentials) -> None:
    applied(cluster, crd_with(sample.bundle))
    try:
        cluster.kubectl("wait", "crd/ropes.e2e.example.com", "--for=condition=Established", "--timeout=60s")
        rope = {
            "apiVersion": "e2e.example.com/v2",
            "kind": "Rope",
            "metadata": {"name": "r", "namespace": NAMESPACE},
            "spec": {"length": 5},
        }
        eventually("a rope is made", lambda: "rope.e2e.example.com/r" in applied(cluster, rope, code=None))
        assert cluster.get("ropes.v1.e2e.example.com", "r", "-n", NAMESPACE)["spec"] == {"size": 5}
        cluster.kubectl(
            *("patch", "ropes.v1.e2e.example.com", "r", "-n", NAMESPACE),
            *("--type=merge", "-p", '{"spec":{"size":6}}'),
        )
        listed = cluster.get("ropes.v2.e2e.example.com", "-n", NAMESPACE)["items"]
        assert [item["spec"] for item in listed] == [{"length": 6}]
    finally:
        cluster.kubectl("delete", "crd", "ropes.e2e.example.com")


def test_an_admission_policy_denies(cluster: Cluster, sample: Credentials) -> None:
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
    named = {"matchLabels": {"kubernetes.io/metadata.name": NAMESPACE}}
    policy = {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicy",
        "metadata": {"name": "e2e"},
        "spec": {
            "matchConstraints": {"resourceRules": [rule], "namespaceSelector": named},
            "validations": [{"expression": "!object.metadata.name.startsWith('bad')"}],
        },
    }
    binding = {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicyBinding",
        "metadata": {"name": "e2e"},
        "spec": {"policyName": "e2e", "validationActions": ["Deny"]},
    }
    applied(cluster, policy, binding)
    try:

        def denied() -> bool:
            text = cluster.kubectl(
                "create", "configmap", "bad", "-n", NAMESPACE, "--dry-run=server", code=None
            )
            return "ValidatingAdmissionPolicy 'e2e' with binding 'e2e' denied request" in text

        eventually("it is denied", denied)
        cluster.kubectl("create", "configmap", "good", "-n", NAMESPACE)
    finally:
        cluster.kubectl("delete", "validatingadmissionpolicybinding/e2e", "validatingadmissionpolicy/e2e")


def test_a_namespace_enforces_a_pod_security_standard(cluster: Cluster, sample: Credentials) -> None:
    cluster.kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")

    def refused() -> bool:
        text = cluster.kubectl(
            "run", "p", "--image=busybox:1.35", "-n", NAMESPACE, "--dry-run=server", code=None
        )
        return 'violates PodSecurity "restricted:latest": allowPrivilegeEscalation != false' in text

    eventually("it is refused", refused)
    cluster.kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce-")


def test_flow_control_is_visible(cluster: Cluster) -> None:
    assert "workload-low" in cluster.kubectl("get", "prioritylevelconfigurations")
    schemas = cluster.kubectl("get", "flowschemas")
    assert "system-leader-election" in schemas and "MISSINGPL" in schemas
    told = cluster.kubectl("get", "--raw", "/version", "-v=8")
    assert "gitVersion" in told
    text = cluster.kubectl("get", "namespaces", "-v=8")
    assert "X-Kubernetes-Pf-Flowschema-Uid" in text
    assert "apiserver_flowcontrol_dispatched_requests_total" in cluster.kubectl("get", "--raw", "/metrics")


def test_schemas_are_published(cluster: Cluster) -> None:
    explained = cluster.kubectl("explain", "pod.spec", "--recursive")
    for name in ("ephemeralContainers", "topologySpreadConstraints", "requiredDuringSchedulingIgnored"):
        assert name in explained
    index = json.loads(cluster.kubectl("get", "--raw", "/openapi/v3"))["paths"]
    assert {"api/v1", "apis/apps/v1", "apis/flowcontrol.apiserver.k8s.io/v1"} <= set(index)
    document = json.loads(cluster.kubectl("get", "--raw", index["apis/apps/v1"]["serverRelativeURL"]))
    assert "io.k8s.api.apps.v1.Deployment" in document["components"]["schemas"]


@pytest.mark.core
def test_server_side_apply_conflicts_and_is_forced(cluster: Cluster) -> None:
    config = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "shared"},
        "data": {"key": "mine"},
    }
    other = {**config, "data": {"key": "theirs"}}

    def apply(what: Object, manager: str, *flags: str, code: int | None = 0) -> str:
        options = ("apply", "--server-side", f"--field-manager={manager}", *flags, "-f", "-")
        return cluster.kubectl(*options, stdin=yaml.safe_dump(what), code=code)

    apply(config, "one")
    text = apply(other, "two", code=1)
    assert 'Apply failed with 1 conflict: conflict with "one": .data.key' in text
    apply(other, "two", "--force-conflicts")
    assert cluster.get("configmap", "shared")["data"] == {"key": "theirs"}
    changed = {**config, "data": {"key": "again"}}
    text = cluster.kubectl("diff", "-f", "-", stdin=yaml.safe_dump(changed), code=1)
    assert "-  key: theirs" in text and "+  key: again" in text
    cluster.kubectl("delete", "configmap", "shared")


def test_get_watch_shows_changes_as_they_come(cluster: Cluster, sample: Credentials) -> None:
    argv = ["kubectl", "--kubeconfig", str(cluster.kubeconfig), "get", "configmaps", "-n", NAMESPACE, "-w"]
    with subprocess.Popen([*argv, "--output-watch-events"], stdout=subprocess.PIPE, text=True) as watching:
        assert watching.stdout is not None
        try:
            lines = iter(watching.stdout.readline, "")
            assert next(lines).startswith("EVENT")
            cluster.kubectl("create", "configmap", "watched", "-n", NAMESPACE)
            assert any("ADDED" in line and "watched" in line for line in lines)
            cluster.kubectl("delete", "configmap", "watched", "-n", NAMESPACE)
            assert any("DELETED" in line and "watched" in line for line in lines)
        finally:
            watching.terminate()
