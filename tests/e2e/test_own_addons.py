"""A cluster without our pod network, proxy, DNS and metrics server, and then with those of the user.

kube-proxy and CoreDNS are the real programs. Neither conda-forge nor Debian has flannel or metrics-server, so
`manifests/own` has small programs that use the same paths, names and APIs.
"""

from __future__ import annotations

import json
import platform
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from componentbase import installed
from deploy.images import python
from deploy.images.oci import Entry, Image, write_archive
from pki.selfsigned import serving_pair
from tests.e2e.cluster import Cluster, eventually, small_topology
from tests.programs.identity import shell_test
from tests.support.needs import require

pytestmark = [pytest.mark.timeout(1500), pytest.mark.minutes(2)]
OWN = Path(__file__).parent / "manifests/own"
SYSTEM = ("-n", "kube-system")
PLUGINS = (*installed.CNI_PLUGINS, "ptp")
SLOW = 300


@pytest.fixture
def bare(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """A cluster that is not up yet. Its CNI plugins are copies, because the test overwrites one."""
    require("containerd", "nft", "kube-proxy", "coredns")
    with tempfile.TemporaryDirectory(prefix="hardway-e2e-") as place:
        folder = Path(place)
        (folder / "cni").mkdir()
        for name in PLUGINS:
            shutil.copy(installed.cni_folder() / name, folder / "cni")
        monkeypatch.setenv("CNI_PATH", str(folder / "cni"))
        cluster = Cluster(small_topology(folder, "own"), folder / "state")
        document = yaml.safe_load(cluster.topology.read_text())
        document["network"] |= {"podNetwork": "none", "proxyMode": "none", "loadBalancers": "none"}
        document["addons"] = dict.fromkeys(("dns", "metrics", "ingress", "webui"), False)
        cluster.topology.write_text(yaml.safe_dump(document))
        try:
            yield cluster
        finally:
            print(cluster.kubectl("get", "pods,events", "-A", code=None))
            cluster.hardway("clean")


def image_of(name: str, *helpers: str) -> Image:
    """An image with a program of the PATH, the programs that it calls, and their libraries."""
    program = Path(str(shutil.which(name))).resolve()
    entries = [Entry(f"bin/{name}", source=program), *(python.program_entries(helpers) if helpers else ())]
    entries += [Entry(str(each), source=each.resolve()) for each in python.libraries([program])]
    return Image(
        references=(f"docker.io/own/{name}:1",),
        entries=list({each.path.lstrip("/"): each for each in entries}.values()),
        machine=platform.machine(),
        entrypoint=(f"/bin/{name}",),
        environment={"PATH": "/bin"},
    )


def install(cluster: Cluster, manifest: str, workload: str) -> None:
    provisioner = cluster.get(*SYSTEM, "deployment/local-path-provisioner")
    image = provisioner["spec"]["template"]["spec"]["containers"][0]["image"]
    cluster.kubectl("apply", "-f", "-", stdin=(OWN / manifest).read_text().replace("PYTHON_IMAGE", image))
    cluster.kubectl(*SYSTEM, "rollout", "status", workload, f"--timeout={SLOW}s", timeout=SLOW + 30)


def not_replaced(cluster: Cluster) -> set[str]:
    """`status` exits with 0 only for a healthy cluster."""
    rows = json.loads(cluster.hardway("status", "-o", "json"))["leftOut"]
    return {row["leftOut"] for row in rows if row["state"] != "replaced"}


def check_without(cluster: Cluster) -> None:
    said = cluster.hardway("up", "--timeout=400", timeout=500)
    assert "No pod network (`network.podNetwork: none`)" in said
    assert "Point the proxy to the API server at https://10.240.0.30:6443" in said
    assert cluster.kubectl("get", "nodes").count("NotReady") == 2
    assert cluster.on_host("worker-0", "ls", "-A", "/etc/cni/net.d") == ""
    assert cluster.on_host("worker-0", "ls", "/opt/cni/bin").split() == sorted(PLUGINS)
    assert "kube-proxy" not in cluster.on_host("worker-0", "nft", "list", "tables")
    assert "metrics-server" not in cluster.on_host("controller-0", "ps", "-e", "-o", "comm")
    assert not_replaced(cluster) >= {"pod network", "proxy", "DNS", "metrics server"}
    assert "The cluster has no pod network" in cluster.hardway("why", "node/worker-0")
    assert "4 passed, 0 failed, 9 skipped" in cluster.hardway("smoke")


def replace_all(cluster: Cluster) -> None:
    archive, pair = cluster.topology.with_name("own.tar"), cluster.topology.with_name("pair.pem")
    write_archive([image_of("kube-proxy", "nft"), image_of("coredns")], archive)
    cluster.hardway("load", str(archive), timeout=SLOW)
    pair.write_bytes(b"".join(serving_pair("metrics-server")))
    cluster.kubectl(*SYSTEM, "create", "secret", "generic", "metrics-server", f"--from-file={pair}")
    install(cluster, "proxy.yaml", "daemonset/kube-proxy")
    install(cluster, "network.yaml", "daemonset/network")
    cluster.kubectl("wait", "nodes", "--all", "--for=condition=Ready", "--timeout=100s")
    install(cluster, "dns.yaml", "deployment/coredns")
    install(cluster, "metrics.yaml", "deployment/metrics-server")
    for name in ("kube-proxy", "coredns"):
        pods = cluster.get(*SYSTEM, "pods")["items"]
        node = next(pod["spec"]["nodeName"] for pod in pods if pod["metadata"]["name"].startswith(name))
        # Our kube-proxy runs there too, for NetworkPolicies. Only that of the image has this path.
        cluster.on_host(node, "sh", "-c", shell_test(name, f"pgrep -of ^/bin/{name}"))


def test_the_smoke_test_passes_with_the_users_own_add_ons(bare: Cluster) -> None:
    plugins = bare.topology.with_name("cni")
    before = {path.name: path.read_bytes() for path in plugins.iterdir()}
    check_without(bare)
    replace_all(bare)
    assert bare.hardway("smoke", timeout=900).rstrip().endswith("13 passed, 0 failed")
    eventually("the user's metrics", lambda: bare.kubectl("top", "nodes").count(" 77m ") == 2, 120)
    lookup = ("nslookup", "-type=a", "printer.test.", "10.32.0.10")
    assert "192.0.2.7" in bare.kubectl(*SYSTEM, "exec", "daemonset/network", "-c", "install", "--", *lookup)
    assert not_replaced(bare) == {"load balancers", "Ingress controller", "web page"}

    assert bare.on_host("worker-0", "cat", "/opt/cni/bin/bridge") == "replaced\n"
    assert {path.name: path.read_bytes() for path in plugins.iterdir()} == before
    assert not any(map(Path.exists, (Path("/opt/cni/bin/own"), Path("/etc/cni/net.d/10-own.conflist"))))

    assert "No pod network" not in bare.hardway("up", "--timeout=400", timeout=500)
    assert bare.on_host("worker-0", "ls", "-A", "/etc/cni/net.d") == "10-own.conflist\n"
    assert bare.get(*SYSTEM, "service/kube-dns")["spec"]["ports"][0]["name"] == "udp"
