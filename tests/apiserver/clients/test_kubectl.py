"""An unmodified kubectl with one apiserver on the real etcd."""

from __future__ import annotations

import json
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from componentbase import tlsutil
from tests.apiserver.devserver import Running, running
from tests.apiserver.registry.managedfields import owned

pytestmark = [pytest.mark.medium, pytest.mark.needs("etcd", "kubectl"), pytest.mark.fork_group("clients")]

MANIFEST = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: busybox, ports: [{containerPort: 80}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}
"""


@pytest.fixture(
    scope="module", params=["provided", pytest.param("newest", marks=pytest.mark.needs("kubectl>=1.36"))]
)
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    """A new server for each kubectl: the one that set-up provides, and the newest packaged one."""
    with running(tmp_path_factory.mktemp("dev")) as started:
        yield started


def kubectl(
    server: Running, *arguments: str, stdin: str = "", config: Path | None = None, code: int = 0
) -> str:
    """Run kubectl and return its output, or the error text of an expected failure."""
    command = [
        "kubectl",
        f"--kubeconfig={config or server.admin}",
        f"--cache-dir={server.directory / 'cache'}",
        *arguments,
    ]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == code, f"{arguments}: {done.stdout}{done.stderr}"
    return done.stderr if code and done.stderr else done.stdout


def test_apply_is_idempotent_and_get_describe_delete_work(server: Running) -> None:
    first = kubectl(server, "apply", "-f", "-", stdin=MANIFEST)
    assert "deployment.apps/web created" in first and "service/web created" in first
    assert kubectl(server, "apply", "-f", "-", stdin=MANIFEST).count("unchanged") == 2
    assert "0/3" in kubectl(server, "get", "deploy", "-o", "wide")
    assert "10.32.0." in kubectl(server, "describe", "service", "web")
    kubectl(server, "set", "image", "deploy/web", "c=busybox:2")
    assert "configured" in kubectl(
        server, "apply", "-f", "-", stdin=MANIFEST.replace("replicas: 3", "replicas: 5")
    )
    kubectl(server, "scale", "deploy/web", "--replicas=2")
    found = json.loads(kubectl(server, "get", "deploy", "web", "-o", "json"))
    assert found["spec"]["replicas"] == 2 and found["metadata"]["generation"] == 4
    assert "deleted" in kubectl(server, "delete", "-f", "-", stdin=MANIFEST)


def deployment(name: str) -> str:
    return MANIFEST.partition("---")[0].replace("name: web", f"name: {name}")


def server_side(server: Running, manifest: str, *more: str, code: int = 0) -> str:
    return kubectl(server, "apply", "--server-side", "-f", "-", *more, stdin=manifest, code=code)


def test_kubectl_applies_conflicts_and_forces(server: Running) -> None:
    manifest = deployment("one")
    assert server_side(server, manifest) == "deployment.apps/one serverside-applied\n"
    kubectl(server, "scale", "deploy/one", "--replicas=2")
    refused = server_side(server, manifest, code=1)
    assert 'Apply failed with 1 conflict: conflict with "kubectl" with subresource "scale"' in refused
    assert ".spec.replicas" in refused and "--force-conflicts" in refused
    server_side(server, manifest, "--force-conflicts")
    assert kubectl(server, "get", "deploy", "one", "-o", "jsonpath={.spec.replicas}") == "3"
    other = server_side(server, manifest.replace("busybox", "b:2"), "--field-manager=other", code=1)
    assert 'conflict with "kubectl": .spec.template.spec.containers[name="c"].image' in other
    wrong = server_side(server, manifest.replace("replicas", "replica"), code=1)
    assert ".spec.replica: field not declared in schema" in wrong


def test_kubectl_diff_shows_what_an_apply_would_change(server: Running) -> None:
    manifest = deployment("two")
    server_side(server, manifest)
    assert kubectl(server, "diff", "--server-side", "-f", "-", stdin=manifest) == ""
    changed = manifest.replace("busybox", "busybox:2")
    shown = kubectl(server, "diff", "--server-side", "-f", "-", stdin=changed, code=1)
    assert "-      - image: busybox\n" in shown and "+      - image: busybox:2\n" in shown
    assert kubectl(server, "get", "deploy", "two", "-o", "jsonpath={..image}") == "busybox"


def test_kubectl_shows_managed_fields_on_request(server: Running) -> None:
    kubectl(server, "create", "configmap", "owned", "--from-literal=a=b")
    assert "managedFields" not in kubectl(server, "get", "cm", "owned", "-o", "yaml")
    shown = json.loads(kubectl(server, "get", "cm", "owned", "-o", "json", "--show-managed-fields"))
    assert owned(shown) == {("kubectl-create", "Update", ""): {"f:data": {".": {}, "f:a": {}}}}


def test_kubectl_moves_from_client_side_to_server_side_and_back(server: Running) -> None:
    manifest = deployment("three")
    kubectl(server, "apply", "-f", "-", stdin=manifest)
    server_side(server, manifest.replace("replicas: 3", "replicas: 4"))
    shown = json.loads(kubectl(server, "get", "deploy", "three", "-o", "json", "--show-managed-fields"))
    assert shown["spec"]["replicas"] == 4
    assert ("kubectl", "Apply", "") in owned(shown)
    assert ("kubectl-client-side-apply", "Update", "") not in owned(shown)
    assert "configured" in kubectl(server, "apply", "-f", "-", stdin=manifest)
    assert kubectl(server, "get", "deploy", "three", "-o", "jsonpath={.spec.replicas}") == "3"


def test_discovery_and_schemas(server: Running) -> None:
    listed = kubectl(server, "api-resources", "-o", "name").split()
    assert {
        "pods",
        "deployments.apps",
        "leases.coordination.k8s.io",
        "clusterroles.rbac.authorization.k8s.io",
    } <= set(listed)
    assert "Container image name" in kubectl(server, "explain", "pod.spec.containers.image")
    assert "FIELDS" in kubectl(server, "explain", "deployment", "--recursive")


def test_typed_commands_which_send_protobuf(server: Running) -> None:
    kubectl(server, "create", "configmap", "c", "--from-literal=a=b")
    assert kubectl(server, "get", "configmap", "c", "-o", "jsonpath={.data.a}") == "b"
    kubectl(server, "create", "namespace", "n")
    kubectl(server, "-n", "n", "create", "serviceaccount", "default")
    kubectl(server, "-n", "n", "create", "deployment", "d", "--image=i", "--replicas=2")
    assert kubectl(server, "-n", "n", "get", "deploy", "d", "-o", "jsonpath={.spec.replicas}") == "2"
    kubectl(server, "-n", "n", "autoscale", "deployment", "d", "--min=1", "--max=3", "--cpu-percent=50")
    assert kubectl(server, "-n", "n", "get", "hpa", "d", "-o", "jsonpath={.spec.maxReplicas}") == "3"
    assert kubectl(server, "auth", "can-i", "list", "pods").strip() == "yes"
    token = kubectl(server, "-n", "n", "create", "token", "default").strip()
    who = kubectl(server, "auth", "whoami", f"--token={token}", "-o", "json", config=anonymous(server))
    assert json.loads(who)["status"]["userInfo"]["username"] == "system:serviceaccount:n:default"


def anonymous(server: Running) -> Path:
    """A kubeconfig without credentials."""
    path = server.directory / "anonymous.kubeconfig"
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "x",
        "clusters": [
            {
                "name": "x",
                "cluster": {
                    "server": f"https://127.0.0.1:{server.port}",
                    "certificate-authority": str(server.inventory.path("ca.pem")),
                },
            }
        ],
        "contexts": [{"name": "x", "context": {"cluster": "x", "user": "x"}}],
        "users": [{"name": "x", "user": {}}],
    }
    path.write_text(json.dumps(document))
    return path


def test_secrets_are_unreadable_in_etcd(server: Running) -> None:
    kubectl(server, "create", "secret", "generic", "s", "--from-literal=word=hunter2-in-the-clear")
    pki = server.inventory.directory
    command = [
        "etcdctl",
        f"--endpoints=https://127.0.0.1:{server.etcd_port}",
        f"--cacert={pki / 'etcd-ca.pem'}",
    ]
    command += [f"--cert={pki / 'etcd-client.pem'}", f"--key={pki / 'etcd-client-key.pem'}"]
    done = subprocess.run(
        [*command, "get", "/registry/secrets/default/s"],
        capture_output=True,
        timeout=20,
        check=True,
        env={"ETCDCTL_API": "3", "PATH": os.environ["PATH"]},
    )
    assert b"k8s:enc:aescbc:v1:" in done.stdout and b"hunter2" not in done.stdout


def test_no_certificate_and_a_foreign_one_are_turned_away(server: Running) -> None:
    pki = server.inventory.directory
    url = f"https://127.0.0.1:{server.port}"
    with httpx.Client(verify=tlsutil.client_context(pki / "ca.pem"), trust_env=False) as client:
        refused = client.get(f"{url}/api/v1/pods")
        assert refused.status_code == 403 and 'User "system:anonymous"' in refused.json()["message"]
        assert (
            client.get(f"{url}/api/v1/pods", headers={"authorization": "Bearer nonsense"}).status_code == 401
        )
        assert client.get(f"{url}/version").json()["gitVersion"].startswith("v1.37")
        assert client.get(f"{url}/metrics").status_code == 403
    context = tlsutil.client_context(pki / "ca.pem", pki / "etcd-client.pem", pki / "etcd-client-key.pem")
    with httpx.Client(verify=context, trust_env=False) as client:
        response = client.get(f"{url}/api/v1/pods")
    assert (response.status_code, response.json()["reason"]) == (401, "Unauthorized")


def test_watch_streams_and_a_shutdown_closes_it_cleanly(tmp_path: Path) -> None:
    with running(tmp_path / "dev") as started:
        pki = started.inventory.directory
        context = tlsutil.client_context(pki / "ca.pem", pki / "admin.pem", pki / "admin-key.pem")
        url = f"https://127.0.0.1:{started.port}/api/v1/namespaces"
        with (
            httpx.Client(verify=context, trust_env=False, timeout=20) as client,
            client.stream("GET", f"{url}?watch=1") as watch,
        ):
            lines = watch.iter_lines()
            assert json.loads(next(lines))["type"] == "ADDED"
            started.processes[1].terminate()
            for _ in lines:  # this raises if the watch is cut off at the end of the grace period
                pass
        assert started.processes[1].wait(15) == 0


@pytest.mark.slow
def test_writes_fail_in_time_without_etcd_and_go_on_after(tmp_path: Path) -> None:
    with running(tmp_path / "dev") as started:
        etcd = started.processes[0]
        pki = started.inventory.directory
        context = tlsutil.client_context(pki / "ca.pem", pki / "admin.pem", pki / "admin-key.pem")
        url = f"https://127.0.0.1:{started.port}/api/v1/namespaces/default/configmaps"
        with httpx.Client(verify=context, trust_env=False, timeout=40) as client:
            etcd.send_signal(19)
            begun = time.monotonic()
            response = client.post(url, json={"metadata": {"name": "x"}})
            assert response.status_code in (503, 504) and response.json()["kind"] == "Status"
            assert time.monotonic() - begun < 30
            assert client.get(f"{url}?resourceVersion=0").status_code == 200
            assert client.get(f"{url}?timeout=5s").status_code in (503, 504)  # a read waits that long
            etcd.send_signal(18)
            deadline = time.monotonic() + 20
            while client.get(url).status_code != 200:
                assert time.monotonic() < deadline
            assert client.post(url, json={"metadata": {"name": "y"}}).status_code == 201
