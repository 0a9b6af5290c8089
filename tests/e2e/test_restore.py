"""The blocks of the manual: etcdctl restores all members, and the cluster moves to the real etcd."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

import pytest
import yaml

from tests.e2e.cluster import Cluster, eventually, run
from tests.programs.identity import assert_real_etcd
from tests.support import pages
from tests.support.needs import ROOT

pytestmark = [
    pytest.mark.own_cluster,
    pytest.mark.needs("etcdctl"),
    pytest.mark.timeout(900),
    pytest.mark.minutes(3),
]
PAGES = (ROOT / "docs/etcd.md").read_text() + (ROOT / "docs/backup.md").read_text()
BLOCKS = dict(pages.RUN.findall(PAGES))
KEPT = ("deployment/web", "secret/password")


def type_block(name: str, cluster: Cluster, folder: Path) -> str:
    return type_text(BLOCKS[name], cluster, folder)


def type_text(text: str, cluster: Cluster, folder: Path) -> str:
    """Run commands with a `hardway` that is bound to the test's cluster."""
    bound = [sys.executable, "-m", "hardway", f"--topology={cluster.topology}", f"--state={cluster.state}"]
    setup = f'cd {shlex.quote(str(folder))}; hardway() {{ {shlex.join(bound)} "$@"; }}\n'
    return run(["env", f"PYTHONPATH={ROOT}", "bash", "-euo", "pipefail", "-c", setup + text], timeout=800)


def kept(cluster: Cluster) -> list[object]:
    cluster.kubectl("rollout", "status", "deployment/web")
    return [(obj["metadata"]["uid"], obj.get("data")) for obj in cluster.get(*KEPT)["items"]]


@pytest.fixture(scope="module")
def before(cluster: Cluster) -> list[object]:
    cluster.kubectl("create", "deployment", "web", "--image=busybox", "--replicas=2", "--", "httpd", "-f")
    cluster.kubectl("create", "secret", "generic", "password", "--from-literal=a=b")
    return kept(cluster)


def test_all_members_are_lost_and_restored(cluster: Cluster, before: list[object], tmp_path: Path) -> None:
    type_block("save", cluster, tmp_path)
    cluster.kubectl("delete", "secret/password")
    cluster.kubectl("create", "configmap", "later")
    assert " 0 failed" in type_block("restore", cluster, tmp_path)
    assert kept(cluster) == before
    assert "NotFound" in cluster.kubectl("get", "configmap/later", code=1)
    assert len(cluster.etcdctl("controller-2", "member", "list").splitlines()) == 3
    assert "TOTAL KEYS" in cluster.on_host(
        "controller-0", "etcdutl", "-w", "table", "snapshot", "status", "/var/lib/backup.db"
    )


def test_it_is_restored_under_running_api_servers(
    cluster: Cluster, before: list[object], tmp_path: Path
) -> None:
    peers = {f"controller-{number}": f"https://10.240.0.1{number}:2380" for number in range(3)}
    members = ",".join(f"{host}={url}" for host, url in peers.items())

    def server_processes() -> list[str]:
        return [
            cluster.on_host(host, "systemctl", "show", "-p", "MainPID", "kube-apiserver") for host in peers
        ]

    processes = server_processes()
    type_block("save", cluster, tmp_path)
    cluster.kubectl("delete", *KEPT)
    cluster.kubectl("create", "configmap", "lost")
    for host, url in peers.items():
        script = (
            "systemctl stop etcd && rm -r /var/lib/etcd && cat > /var/lib/backup.db"
            " && etcdctl snapshot restore /var/lib/backup.db --data-dir /var/lib/etcd"
            f" --name {host} --initial-cluster {members} --initial-advertise-peer-urls {url}"
        )
        type_text(f"hardway exec {host} -- sh -c '{script}' < backup.db", cluster, tmp_path)
    for host in peers:
        cluster.on_host(host, "systemctl", "start", "etcd")

    def all_have_noticed() -> bool:
        return all(
            "etcd was restored" in cluster.hardway("logs", "-n", "100000", host, "apiserver")
            for host in peers
        )

    eventually("all API servers notice the restore", all_have_noticed, timeout=120)
    eventually("the API is ready", lambda: cluster.kubectl("get", "--raw=/readyz", code=None).strip() == "ok")
    assert kept(cluster) == before
    assert "NotFound" in cluster.kubectl("get", "configmap/lost", code=1)
    cluster.kubectl("create", "configmap", "fresh")
    assert cluster.get("configmap/fresh")["metadata"]["name"] == "fresh"
    assert " 0 failed" in cluster.hardway("smoke")
    assert server_processes() == processes


@pytest.mark.needs("etcd")
def test_it_moves_to_the_real_etcd(cluster: Cluster, before: list[object], tmp_path: Path) -> None:
    # The page's second topology is this cluster's own, with the page's line for the units.
    (units,) = (line for line in pages.code_lines(PAGES) if line.startswith("units:"))
    document = {**yaml.safe_load(cluster.topology.read_text()), **yaml.safe_load(units)}
    (tmp_path / "real.yaml").write_text(yaml.safe_dump(document))
    moved = Cluster(tmp_path / "real.yaml", tmp_path / "real")
    try:
        type_block("move", cluster, tmp_path)
        assert_real_etcd(moved.on_host("controller-0", "curl", "-s", "http://127.0.0.1:2381/metrics"))
        assert kept(moved) == before
        moved.hardway("smoke")
    finally:
        moved.hardway("clean")
