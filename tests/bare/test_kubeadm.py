"""The real kubeadm with our daemons. The commands of docs/kubeadm.md build the cluster of these tests."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from deploy import ROOT
from deploy.bare import layout
from deploy.bare.access import BareHost
from hardway.smoke import checks, clients, manifests
from tests.bare.hosts import Hosts, raised
from tests.support import pages

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(7),
    pytest.mark.needs("root", "kubeadm", "kubectl>=1.25", "etcdctl"),
    pytest.mark.timeout(1800),
]

WORKERS = ("node-0", "node-1")
ADMIN = "export KUBECONFIG=/etc/kubernetes/admin.conf\n"
SETTLED = "eventually kubectl -n kube-system wait --for condition=Ready --timeout 2m pods --all"


class OnJumpbox(clients.Kubectl):
    def __init__(self, hosts: Hosts) -> None:
        self._argv = BareHost(hosts.state, "jumpbox").command(["kubectl"])


def follow_the_page(hosts: Hosts) -> None:
    (for_a_full_disk,) = re.findall(r"--eviction-hard.*", (ROOT / "docs/bare.md").read_text())
    for host in ("server", *WORKERS):
        hosts.sh(host, f"echo 'KUBELET_EXTRA_ARGS={for_a_full_disk}' > /etc/default/kubelet")
    (commands,) = re.findall(r"```bash\n(.*?)```", (ROOT / "docs/kubeadm.md").read_text(), re.S)
    hosts.sh("jumpbox", commands + SETTLED, timeout=1200)


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    with raised(tmp_path_factory.mktemp("kubeadm"), ["kubeadm", "kubectl"]) as made:
        made.sh("node-0", "echo mine > /usr/local/bin/kubectl")
        follow_the_page(made)
        yield made


def test_install_moves_a_program_of_the_user_aside(hosts: Hosts) -> None:
    shown = hosts.sh("node-0", "command -v kubectl; cat /usr/local/bin/kubectl.orig")
    assert shown == "/usr/bin/kubectl\nmine\n"


def test_pods_services_and_dns_pass_the_smoke_test(hosts: Hosts) -> None:
    def on_host(host: str, argv: Sequence[str]) -> str:
        return clients.run(BareHost(hosts.state, host).command(argv))

    addresses = {host.name: host.address for host in layout.HOSTS}
    context = checks.Context(
        OnJumpbox(hosts), "smoke", ["server"], WORKERS, addresses, on_host, Path(), Path(), ""
    )
    context.client.create("/api/v1/namespaces", manifests.namespace(context.namespace))
    passed = {name: check(context) for name, check in checks.CHECKS if check in checks.NEEDS}
    print(*passed.items(), sep="\n")
    assert passed["nodes Ready"] == "node-0, node-1, server"
    assert {"deployment runs", "NodePort from every host", "DNS name resolves"} <= passed.keys()
    outside = ["nslookup", "-type=a", f"{layout.REGISTRY_NAMES[0]}."]
    assert layout.REGISTRY.address in context.client.execute("smoke", "client", outside)


def test_a_legacy_name_of_our_images_is_pulled_from_the_reserved_registry(hosts: Hosts) -> None:
    hosts.sh("node-0", "crictl pull hardway/haproxy:1")
    names = hosts.sh("node-0", "crictl images")
    assert "hardway.internal/haproxy" in names and "hardway.internal/overlay" in names
    assert "docker.io/hardway/" not in names


def test_a_pod_is_a_slice_with_its_limits(hosts: Hosts) -> None:
    pod = """{"spec": {"nodeName": "node-0", "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "c", "image": "busybox", "args": ["sleep", "9999"],
        "resources": {"limits": {"cpu": "500m", "memory": "64Mi"}}}]}}"""
    run = f"kubectl run limited --image busybox --overrides {shlex.quote(pod)} -o jsonpath={{.metadata.uid}}"
    unit = f"kubepods-pod{hosts.sh('jumpbox', run).replace('-', '_')}.slice"
    hosts.sh("jumpbox", "kubectl wait --for condition=Ready --timeout 3m pod/limited")
    hosts.sh("node-0", f"systemctl daemon-reload; systemctl is-active {unit}")
    page = hosts.sh("jumpbox", "kubectl get --raw /api/v1/nodes/node-0/proxy/metrics/cadvisor")
    series = rf'container_spec_memory_limit_bytes.*container="(\w*)".*{unit}.*image="(.*?)".* (\d+)'
    limits = [(name, "pause" in image, int(limit)) for name, image, limit in re.findall(series, page)]
    # The pod's cgroup, its sandbox, which has no limit of its own, and its container.
    assert sorted(limits) == [("", False, 64 * 2**20), ("", True, 0), ("c", False, 64 * 2**20)]
    hosts.sh("jumpbox", "kubectl delete pod limited")
    hosts.sh("node-0", f"eventually eval '! systemctl is-active {unit}'")


def test_a_token_works_until_it_is_deleted(hosts: Hosts) -> None:
    token = hosts.sh("server", "kubeadm token create").strip()
    assert token in hosts.sh("server", "kubeadm token list")
    who = f"kubectl -s https://server:6443 --certificate-authority /etc/kubernetes/pki/ca.crt --token {token}"
    assert f"system:bootstrap:{token[:6]}" in hosts.sh("server", f"eventually {who} auth whoami")
    hosts.sh("server", f"kubeadm token delete {token}")
    assert "Unauthorized" in hosts.sh("server", f"eventually eval '! {who} auth whoami' 2>&1")


def test_renewed_certificates_are_served_and_survive_a_poweroff(hosts: Hosts) -> None:
    serial = "openssl x509 -noout -serial -in /etc/kubernetes/pki/apiserver.crt"
    before = hosts.sh("server", serial)
    hosts.sh("server", "kubeadm certs renew all")
    hosts.must("down")
    hosts.must("up")
    hosts.sh("server", ADMIN + "eventually kubectl get --raw /readyz")
    served = "openssl s_client -connect server:6443 > hello || true; openssl x509 -noout -serial -in hello"
    assert before != hosts.sh("server", served) == hosts.sh("server", serial)
    lookup = "until nslookup -type=a kubernetes.default.svc.cluster.local; do sleep 1; done"
    hosts.sh("server", ADMIN + f"kubectl create job lookup --image busybox -- sh -c '{lookup}'")
    hosts.sh("server", ADMIN + "kubectl wait --for condition=Complete --timeout 4m job/lookup")
    assert "10.96.0.1\n" in hosts.sh("server", ADMIN + "kubectl logs job/lookup")


def test_a_snapshot_brings_a_deleted_object_back(hosts: Hosts) -> None:
    blocks = dict(pages.RUN.findall((ROOT / "docs/kubeadm.md").read_text()))
    hosts.sh("server", ADMIN + "kubectl create configmap saved")
    status = hosts.sh("server", blocks["save"]).splitlines()[-2]
    in_pod = "kubectl -n kube-system exec etcd-server -- etcdutl snapshot status -w table /var/lib/etcd/copy"
    assert status in hosts.sh("server", f"{ADMIN}cp ~/snapshot.db /var/lib/etcd/copy; {in_pod}")
    hosts.sh("server", ADMIN + "kubectl delete configmap saved")
    hosts.sh("server", blocks["stop"] + blocks["restore"] + blocks["start"])
    hosts.sh("server", ADMIN + "eventually kubectl get configmap saved\n" + SETTLED)
    hosts.sh("server", "find /var/lib/etcd -mindepth 1 -delete")  # `kubeadm reset` knows only the new folder


def test_reset_leaves_hosts_that_can_begin_again(hosts: Hosts) -> None:
    for host in (*WORKERS, "server"):
        logs = "{ journalctl; cat /var/log/pods/*/*/*.log; } | { grep -B 3 -A 30 Traceback || true; }"
        assert hosts.sh(host, logs) == ""
        hosts.sh(host, "kubeadm reset --force")
        assert hosts.sh(host, "crictl pods -q; find /var/lib/kubelet /etc/kubernetes -type f") == ""
    follow_the_page(hosts)
    assert "smoke" not in hosts.sh("jumpbox", "kubectl get namespaces")
