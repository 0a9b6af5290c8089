"""The upgrades of docs/kubeadm.md, the minor one while a Deployment serves.

A newer kubeadm on the PATH upgrades a cluster of the previous minor version. If the PATH has that version's
kubeadm too, it builds the cluster.

The pinned kubeadm has no previous version here. It does the page's first upgrade, and then stands in for the
next kubeadm, because with `--force` it takes a release candidate of the next minor version.
"""

import json
import os
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

from componentbase import version
from deploy import ROOT
from deploy.bare.cluster import IGNORED
from tests.bare.hosts import Hosts, raised
from tests.programs import identity
from tests.support import pages

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(8),
    pytest.mark.needs("root", "kubeadm", "kubectl>=1.25", "apt-get"),
    pytest.mark.timeout(1800),
]

NODES = ("server", "node-0", "node-1")
PRINTED = "1.34.3"  # the version in the page's commands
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
# For each minor version, a command that fails in the previous one.
NEW_IN = {
    35: """kubectl run new --image nginx --dry-run=server -o jsonpath={.spec.hostnameOverride} \
        --overrides '{"spec": {"hostnameOverride": "kept"}}' | grep kept""",
    36: "kubectl get mutatingadmissionpolicies",
    37: "kubectl get clustertrustbundles",
}


@dataclass(frozen=True)
class Upgrade:
    """An upgrade of the control plane to `target`, which may be a release candidate."""

    target: str

    @property
    def minor(self) -> int:
        return version.minor_of(self.target)

    @property
    def kubelet(self) -> str:
        return self.target.partition("-")[0]

    def block(self, name: str) -> str:
        apply = "apply --force" if "-" in self.target else "apply --yes"
        changes = {
            "s/v1.36/v1.37/": f"s/v1.{self.minor - 1}/v1.{self.minor}/",
            f"plan v{PRINTED}": f"plan {IGNORED}",
            f"kubeadm='{PRINTED}-*'": "kubeadm",
            f"kubectl='{PRINTED}-*'": "kubectl",
            f"kubelet='{PRINTED}-*'": f"kubelet='{self.kubelet[1:]}-*'",
            f"apply --yes v{PRINTED}": f"{apply} {self.target} {IGNORED}",
        }
        return block(name, changes)


def block(name: str, changes: Mapping[str, str]) -> str:
    commands: str = dict(pages.RUN.findall((ROOT / "docs/kubeadm.md").read_text()))[name]
    for typed, instead in changes.items():
        commands = commands.replace(typed, instead)
    return commands.replace(" && ", "\n")  # bash ignores a failure in the middle of such a list


def kubelet_versions(hosts: Hosts) -> list[str]:
    table = hosts.sh("jumpbox", f"kubectl get nodes {' '.join(NODES)}")
    print(table)
    return [row.split()[-1].removesuffix("+hardway") for row in table.splitlines()[1:]]


def upgrade_kubelet(hosts: Hosts, node: str, upgrade: Upgrade) -> None:
    for each in NODES:  # a proxy has no readiness probe, so its rollout ends before it works
        hosts.sh(each, "eventually curl -sf 127.0.0.1:10256/healthz")
    hosts.sh("jumpbox", f"kubectl drain {node} --ignore-daemonsets")
    hosts.sh(node, upgrade.block("upgrade_kubelet"))
    hosts.sh("jumpbox", f"kubectl uncordon {node}")
    hosts.sh("jumpbox", f"eventually sh -c 'kubectl get node {node} | grep \" Ready .*{upgrade.kubelet}\"'")


def upgrade_as_printed(hosts: Hosts) -> None:
    hosts.sh("server", block("upgrade_kubeadm", {}))
    said = hosts.sh("server", block("upgrade_apply", {}), timeout=900)
    print(said)
    assert f'SUCCESS! A control plane node of your cluster was upgraded to "v{PRINTED}"' in said
    hosts.sh("server", block("upgrade_kubelet", {}))
    hosts.sh("jumpbox", f"eventually sh -c 'kubectl get node server | grep \" Ready .*v{PRINTED}\"'")
    assert kubelet_versions(hosts) == [f"v{PRINTED}", "v1.34.0", "v1.34.0"]


def upgrade_while_serving(hosts: Hosts, upgrade: Upgrade) -> None:
    before = kubelet_versions(hosts)
    hosts.sh("jumpbox", SERVE)
    hosts.sh("jumpbox", f"if {NEW_IN[upgrade.minor]}; then exit 1; fi")
    for upgraded, node in enumerate(NODES):
        hosts.sh(node, upgrade.block("upgrade_repository") + upgrade.block("upgrade_kubeadm"))
        step = f"kubeadm upgrade node {IGNORED}" if upgraded else upgrade.block("upgrade_apply")
        print(hosts.sh(node, step, timeout=900))
        assert kubelet_versions(hosts) == [upgrade.kubelet] * upgraded + before[upgraded:]
        upgrade_kubelet(hosts, node, upgrade)
    assert kubelet_versions(hosts) == [upgrade.kubelet] * len(NODES)
    hosts.sh("jumpbox", NEW_IN[upgrade.minor])

    for asked in ("kubectl get --raw /version", "curl -sf 127.0.0.1:10249/version"):
        assert json.loads(hosts.sh("server", asked))["gitVersion"] == f"{upgrade.target}+hardway"
    responses = hosts.sh("jumpbox", "systemctl is-active -q client; systemctl stop client; cat responses")
    print(len(responses.split()), "requests")
    assert set(responses.split()) == {"200"}


def folders_with_kubeadm(minor: int, place: Path) -> list[Path]:
    """Return a folder in `place` with the PATH's kubeadm of this minor version, or nothing."""
    for program in (Path(folder, "kubeadm") for folder in os.get_exec_path()):
        if program.is_file() and identity.version(program) == (1, minor):
            place.mkdir()
            (place / "kubeadm").symlink_to(program)
            return [place]
    return []


def test_a_deployment_serves_through_a_minor_upgrade(tmp_path: Path) -> None:
    own = subprocess.check_output(["kubeadm", "version", "-o", "short"], text=True).strip()
    is_oldest = version.minor_of(own) == version.MINORS[0]
    upgrade = Upgrade(f"v1.{version.MINORS[1]}.0-rc.0" if is_oldest else own)
    first = upgrade.minor - 1
    folders = [*folders_with_kubeadm(first, tmp_path / "older"), tmp_path / "programs"]
    with raised(tmp_path, ["kubeadm", "kubectl"]) as hosts:
        programs = [f"--programs={each}" for each in folders]
        hosts.tool("bare", "up", "--kubeadm", f"--kubernetes-version=1.{first}", *programs)
        print("built by kubeadm", hosts.sh("server", "kubeadm version -o short"))
        if is_oldest:
            upgrade_as_printed(hosts)
        upgrade_while_serving(hosts, upgrade)
