"""A cluster without containerd, and one without root.

Each test removes its cluster, and the machine must be as before.
"""

from __future__ import annotations

import urllib.request

from tests.e2e import applications
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.smallcluster import small_cluster


def run_a_pod(cluster: Cluster) -> None:
    """Test what the smoke test leaves out. Other tests cover terminals, copying files and port-forward."""
    cluster.kubectl("run", "web", "--image=busybox:1.35", "--restart=Never", "--", "sleep", "600")
    cluster.kubectl("wait", "pod/web", "--for=condition=Ready", "--timeout=60s")
    assert cluster.kubectl("exec", "-i", "web", "--", "wc", "-c", stdin="x" * 100_000).strip() == "100000"
    assert "exit code 7" in cluster.kubectl("exec", "web", "--", "sh", "-c", "exit 7", code=7)
    status = cluster.get("pod", "web")["status"]
    assert status["containerStatuses"][0]["containerID"].startswith("embedded://")
    worker = {"10.240.0.20": "worker-0", "10.240.0.21": "worker-1"}[status["hostIP"]]
    cluster.hardway("restart", worker, "kubelet")
    eventually(
        "the kubelet is back", lambda: cluster.kubectl("exec", "web", "--", "echo", "still") == "still\n"
    )
    assert cluster.get("pod", "web")["status"]["containerStatuses"][0]["restartCount"] == 0
    cluster.kubectl("delete", "pod", "web", "--now", "--timeout=60s")


def run_a_loaded_image(cluster: Cluster) -> None:
    archive = applications.archive(cluster.topology.parent)
    assert "all workers have it" in cluster.hardway("load", str(archive), "--as", "mine:1")
    cluster.kubectl("run", "mine", "--image=mine:1")
    cluster.kubectl("wait", "pod/mine", "--for=condition=Ready", "--timeout=60s")


def serve_nginx(cluster: Cluster) -> None:
    """The first example of the README, in a pod that replaces the image's pages."""
    pages = "/usr/share/nginx/html"
    cluster.kubectl("run", "nginx", "--image=nginx")
    cluster.kubectl("wait", "pod/nginx", "--for=condition=Ready", "--timeout=120s")
    replace = f"rm -r {pages} && mkdir {pages} && echo mine > {pages}/index.html"
    fetch = "curl --silent --retry 5 --retry-connrefused http://127.0.0.1"
    assert cluster.kubectl("exec", "nginx", "--", "sh", "-c", f"{replace} && {fetch}") == "mine\n"


def fail_for_a_second_user(cluster: Cluster) -> None:
    cluster.kubectl("run", "db", "--image=busybox:1.35", "--restart=Never", "--", "chown", "999", "/tmp")
    cluster.kubectl("wait", "pod/db", "--for=jsonpath={.status.phase}=Failed", "--timeout=60s")
    assert "uidmap" in cluster.hardway("why", "pod/db")


def serve_an_ingress(cluster: Cluster) -> None:
    """The machine and a pod reach it. Its backend comes first, since an address does not wait for one."""
    serving = "echo hello > /var/www/index.html; exec httpd -f -p 8080 -h /var/www"
    cluster.kubectl(
        "run", "site", "--image=busybox:1.35", "--port=8080", "--expose", "--", "sh", "-c", serving
    )
    slices = ("endpointslices", "-l", "kubernetes.io/service-name=site")
    eventually("a backend", lambda: '"ready": true' in cluster.kubectl("get", *slices, "-o", "json"))
    cluster.kubectl("create", "ingress", "site", "--rule=/*=site:8080")
    eventually("an address", lambda: cluster.get("ingress", "site")["status"]["loadBalancer"]["ingress"], 180)
    url = cluster.hardway("open", "ingress/site", "--url").strip()
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as response:
        assert response.read() == b"hello\n"
    address = cluster.get("ingress", "site")["status"]["loadBalancer"]["ingress"][0]["ip"]
    fetch = ("wget", "-q", "-T", "5", "-O", "-", f"http://{address}/")
    eventually("a pod reaches it", lambda: cluster.kubectl("exec", "site", "--", *fetch) == "hello\n")


def test_without_containerd() -> None:
    """containerd and the CNI plugins are missing, so `auto` selects the embedded runtime."""
    with small_cluster("bare", rootless=False) as (cluster, said):
        assert "runtime: embedded, since" in said
        assert "AppArmor and SELinux profiles are not applied" in said
        assert "limits are not enforced" not in said
        assert ", 0 failed" in cluster.hardway("smoke", timeout=400)
        run_a_pod(cluster)
        serve_an_ingress(cluster)


def test_without_root() -> None:
    """The user has only a number: no name, no home, no ranges in /etc/subuid."""
    with small_cluster("user", rootless=True) as (cluster, said):
        assert "runtime: embedded, since the command is not running as root" in said
        assert "NOT ISOLATED on worker-0, worker-1: users are not told apart" in said
        assert "NOT ISOLATED on worker-0, worker-1: CPU, memory and process limits are not enforced" in said
        annotations = cluster.get("node", "worker-0")["metadata"]["annotations"]
        assert "users are not told apart" in annotations["hardway.dev/not-isolated"]
        assert ", 0 failed" in cluster.hardway("smoke", timeout=400)
        run_a_pod(cluster)
        run_a_loaded_image(cluster)
        serve_nginx(cluster)
        fail_for_a_second_user(cluster)
        serve_an_ingress(cluster)
        assert "worker-1" in cluster.hardway("status")
