"""The upgrades of docs/kubeadm.md: the first as it is printed, then a minor one while a Deployment serves.

The pinned kubeadm is 1.34. It refuses the release 1.35, but with `--force` it takes a release candidate.
So it stands in for the newer kubeadm of the page, whose packages tests/bare/test_apt.py covers.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping

import pytest

from deploy import ROOT
from tests.bare.hosts import Hosts, raised
from tests.support import pages

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(8),
    pytest.mark.needs("root", "kubeadm", "kubectl>=1.25", "apt-get"),
    pytest.mark.timeout(1800),
]

NODES = ("server", "node-0", "node-1")
CANDIDATE = "v1.35.0-rc.0"
FOR_THE_PINNED_KUBEADM = {
    "s/v1.35/v1.36/": "s/v1.34/v1.35/",
    "plan v1.34.3": "plan",
    "kubeadm='1.34.3-*'": "kubeadm",
    "kubectl='1.34.3-*'": "kubectl",
    "kubelet='1.34.3-*'": "kubelet='1.35.0-*'",
    "apply --yes v1.34.3": f"apply --force {CANDIDATE}",
}
# The budget keeps one pod through a drain. The sleep lets the proxies drop a pod before it stops.
SERVE = """
kubectl create deployment web --image nginx --replicas 0
kubectl patch deployment web --patch '{"spec": {"replicas": 2, "template": {"spec": {"containers": [{
    "name": "nginx", "readinessProbe": {"tcpSocket": {"port": 80}},
    "lifecycle": {"preStop": {"sleep": {"seconds": 10}}}}]}}}}'
kubectl create poddisruptionbudget web --selector app=web --min-available 1
kubectl create service nodeport web --tcp 80 --node-port 30080
kubectl rollout status --timeout 4m deployment/web
for node in 10.240.0.{10,20,21}; do eventually curl -sf -m 10 -o /dev/null $node:30080; done
cat > client <<'END'
while sleep 0.5; do
    curl -s -m 10 -o /dev/null -w '%{http_code}\\n' '10.240.0.{10,20,21}:30080' >> /root/responses
done
END
systemd-run --unit client sh /root/client
"""
NEW_IN_1_35 = """kubectl run new --image nginx --dry-run=server -o jsonpath={.spec.hostnameOverride} \
    --overrides '{"spec": {"hostnameOverride": "kept"}}'"""


def block(name: str, changes: Mapping[str, str] = FOR_THE_PINNED_KUBEADM) -> str:
    commands: str = dict(pages.RUN.findall((ROOT / "docs/kubeadm.md").read_text()))[name]
    for typed, instead in changes.items():
        commands = commands.replace(typed, instead)
    return commands.replace(" && ", "\n")  # bash ignores a failure in the middle of such a list


def kubelet_versions(hosts: Hosts) -> list[str]:
    table = hosts.sh("jumpbox", f"kubectl get nodes {' '.join(NODES)}")
    print(table)
    return [row.split()[-1].removesuffix("+hardway") for row in table.splitlines()[1:]]


def upgrade_kubelet(hosts: Hosts, node: str) -> None:
    for each in NODES:  # a proxy has no readiness probe, so its rollout ends before it works
        hosts.sh(each, "eventually curl -sf 127.0.0.1:10256/healthz")
    hosts.sh("jumpbox", f"kubectl drain {node} --ignore-daemonsets")
    hosts.sh(node, block("upgrade_kubelet"))
    hosts.sh("jumpbox", f"kubectl uncordon {node}")
    hosts.sh("jumpbox", f"eventually sh -c 'kubectl get node {node} | grep \" Ready .*v1.35\"'")


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    with raised(tmp_path_factory.mktemp("upgrade"), ["kubeadm", "kubectl"]) as made:
        made.tool("bare", "up", "--kubeadm", "--kubernetes-version", "v1.34.0")
        yield made


def test_the_first_upgrade_works_as_it_is_printed(hosts: Hosts) -> None:
    hosts.sh("server", block("upgrade_kubeadm", {}))
    said = hosts.sh("server", block("upgrade_apply", {}), timeout=900)
    print(said)
    assert 'SUCCESS! A control plane node of your cluster was upgraded to "v1.34.3"' in said
    hosts.sh("server", block("upgrade_kubelet", {}))
    hosts.sh("jumpbox", "eventually sh -c 'kubectl get node server | grep \" Ready .*v1.34.3\"'")
    assert kubelet_versions(hosts) == ["v1.34.3", "v1.34.0", "v1.34.0"]


def test_a_deployment_serves_through_a_minor_upgrade(hosts: Hosts) -> None:
    before = kubelet_versions(hosts)
    hosts.sh("jumpbox", SERVE)
    assert hosts.sh("jumpbox", NEW_IN_1_35) == ""
    for upgraded, node in enumerate(NODES):
        hosts.sh(node, block("upgrade_repository") + block("upgrade_kubeadm"))
        hosts.sh(node, "kubeadm upgrade node" if upgraded else block("upgrade_apply"), timeout=900)
        assert kubelet_versions(hosts) == ["v1.35.0"] * upgraded + before[upgraded:]
        upgrade_kubelet(hosts, node)
    assert kubelet_versions(hosts) == ["v1.35.0"] * len(NODES)
    assert hosts.sh("jumpbox", NEW_IN_1_35) == "kept"

    for asked in ("kubectl get --raw /version", "curl -sf 127.0.0.1:10249/version"):
        assert json.loads(hosts.sh("server", asked))["gitVersion"] == f"{CANDIDATE}+hardway"
    responses = hosts.sh("jumpbox", "systemctl is-active -q client; systemctl stop client; cat responses")
    print(len(responses.split()), "requests")
    assert set(responses.split()) == {"200"}
