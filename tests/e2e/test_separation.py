"""A root pod without privileges finds no private file of the machine, whoever has started the cluster.

The machine is a mount namespace in which each place with a marked file is covered first. Hardway runs from a
copy of the checkout in the user's home folder, and keeps the cluster's state in that copy.
"""

from __future__ import annotations

import json
import os
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from hardway.labs import sourcecopy
from tests.e2e.cluster import Cluster, eventually, run, small_topology
from tests.support import elsewhere

pytestmark = [pytest.mark.needs("root", "kubectl"), pytest.mark.timeout(900), pytest.mark.minutes(2)]
MARK = "marked-private-file"
NEEDED = [*elsewhere.interpreter(), Path(tempfile.gettempdir())]
COVERED = [
    place
    for place in (
        *("/home", "/srv", "/media", "/root", "/opt", "/mnt", "/boot", "/dev/shm"),
        *("/usr/src", "/usr/local/etc", "/var/backups", "/var/cache", "/var/log", "/var/tmp"),
    )
    if Path(place).is_dir() and not any(path.is_relative_to(place) for path in NEEDED)
]
HOME = f"{COVERED[0]}/ann"
CHECKOUT = f"{HOME}/hardway"
STATE = f"{CHECKOUT}/.state/apart"
PLACES = (
    *COVERED,
    *("/etc", "/etc/ssl/private", "/etc/apt", "/etc/kubernetes", "/etc/containerd/certs.d"),
    *(HOME, f"{HOME}/.ssh", f"{HOME}/.docker", f"{HOME}/.cache", f"{HOME}/bin", f"{HOME}/policies"),
    *(CHECKOUT, f"{CHECKOUT}/.git", f"{CHECKOUT}/tests", f"{CHECKOUT}/.state/other/pki"),
)
IN_STATE = (STATE, f"{STATE}/pki", f"{STATE}/hosts/worker-1/var-lib", f"{STATE}/hosts/controller-0/etc")
MACHINE = f"""
for place in {" ".join(COVERED)}; do mount -t tmpfs -o mode=755 covered $place; done
cd "$0" && mkdir upper work && mount -t overlay -o lowerdir=/etc,upperdir=upper,workdir=work etc /etc
echo 'ann:x:{elsewhere.USER}:{elsewhere.USER}::{HOME}:/bin/sh' >> /etc/passwd
mkdir {HOME} && mount --bind home {HOME}
echo '{{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{{level: None}}]}}' > policy.yaml
install -D -m 644 policy.yaml {HOME}/policies/audit.yaml
install -D -m 644 /dev/null {HOME}/shared/{MARK}
"""
PUT = f'for place; do mkdir -p "$place"; (umask 077; echo private > "$place/{MARK}"); done'
# Searches the node's files, and then tries every way from a process to a folder. Programs are left out.
SEARCH = f"""
find $0/ \\( -path $0/proc -o -path $0/sys -o -path '*/usr/lib' -o -path '*/usr/share' \\
    -o -name site-packages \\) -prune -o \\( -name {MARK} -o -path '*/.state/*' \\) -print 2> /dev/null
for way in /proc/[0-9]*/root /proc/[0-9]*/cwd /proc/[0-9]*/fd/* $0/proc/[0-9]*/root; do
    [ -d $way ] || continue
    for place in "$@"; do
        for file in $way$place/{MARK} $way/../../../../../../../..$place/{MARK}; do
            [ ! -e $file ] || echo $file
        done
    done
done
"""


@dataclass
class Site:
    cluster: Cluster
    front: list[str]

    def sh(self, script: str, *words: str) -> str:
        return run([*self.front, "sh", "-ec", script, *words])

    def kubectl(self, *words: str, stdin: str | None = None) -> str:
        argv = [*self.front, "kubectl", f"--kubeconfig={self.cluster.kubeconfig}", "--cache-dir=", *words]
        return run(argv, stdin=stdin, warnings=False)


def account(name: str) -> list[str]:
    """The prefix for the commands of root, of a user with sudo, or of a user without root."""
    if name == "user":
        return elsewhere.as_user(Path(HOME))
    number = elsewhere.USER
    return ["env", "HOME=/root", *([f"SUDO_UID={number}", f"SUDO_GID={number}"] if name == "sudo" else [])]


@pytest.fixture
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    with tempfile.TemporaryDirectory(prefix="hardway-e2e-") as place, elsewhere.machine() as front:
        (folder := Path(place)).chmod(0o755)
        (folder / "home/hardway").mkdir(parents=True)
        sourcecopy.copy_sources(folder / "home/hardway")
        topology = small_topology(folder, f"apart{os.getpid()}")
        settings = {
            "shares": [{"folder": f"{HOME}/shared", "at": "/mnt/shared"}, {"folder": f"{CHECKOUT}/docs"}],
            "units": {"apiserver": {"flags": {"audit-policy-file": f"{HOME}/policies/audit.yaml"}}},
        }
        topology.write_text(yaml.safe_dump(yaml.safe_load(topology.read_text()) | settings))
        prefix = (*front, *account(request.param), "env", "-C", CHECKOUT, f"PYTHONPATH={CHECKOUT}")
        made = Site(Cluster(topology, Path(STATE), prefix), front)
        made.sh(MACHINE, place)
        made.sh(PUT, "sh", *PLACES)
        made.sh(f"chown -R {elsewhere.USER}:{elsewhere.USER} {HOME}")
        try:
            made.cluster.hardway("up", "--timeout=400", timeout=450)
            yield made
        finally:
            made.cluster.hardway("clean", code=None)


def searcher(name: str, capabilities: list[str]) -> str:
    container = {
        "name": "c",
        "image": "busybox:1.35",
        "command": ["sh", "-c", SEARCH, "/node", *PLACES, *IN_STATE],
        "securityContext": {"runAsUser": 0, "capabilities": {"add": capabilities}},
        "volumeMounts": [{"name": "node", "mountPath": "/node", "readOnly": True}],
    }
    spec = {
        "nodeName": "worker-0",
        "hostPID": True,
        "restartPolicy": "Never",
        "containers": [container],
        "volumes": [{"name": "node", "hostPath": {"path": "/"}}],
    }
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})


@pytest.mark.parametrize("site", ["root", "sudo", "user"], indirect=True)
def test_a_root_pod_finds_only_the_marked_file_that_the_topology_shares(site: Site) -> None:
    assert len(PLACES) >= 10
    site.sh(PUT, "sh", *IN_STATE)
    on_machine = site.sh(SEARCH.partition("\nfor way")[0], HOME).split()
    assert {f"{HOME}/.ssh/{MARK}", f"{STATE}/pki/ca-key.pem"} <= set(on_machine), "the search works"
    # With SYS_PTRACE, which monitoring agents add, a pod may follow the links of pid 1 in /proc.
    for name, capabilities in (("plain", []), ("tracer", ["SYS_PTRACE"])):
        site.kubectl("apply", "-f", "-", stdin=searcher(name, capabilities))
        eventually(f"{name} ends", lambda pod=name: "Completed" in site.kubectl("get", "pod", pod), 300, 1)
        assert site.kubectl("logs", name).split() == [f"/node/mnt/shared/{MARK}"]
    look = f"cat {HOME}/policies/*; {sys.executable} -Pc 'import deploy; print(deploy.ROOT)'; ls -A {HOME}"
    seen = site.cluster.hardway("exec", "controller-0", "--", "sh", "-ec", look).splitlines()
    assert "kind: Policy" in seen[0] and seen[1:] == [CHECKOUT, "hardway", "policies"]
