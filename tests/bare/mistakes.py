"""`hardway bare check` on real hosts: after each chapter, and with a reader's mistakes."""

from __future__ import annotations

import time
from typing import NamedTuple

from hardway.barecheck.chapters import LAST
from tests.bare.hosts import FOLDER, Hosts
from tests.support.seeds import sample

TIMEOUT = 180
RESTART_ETCD = "systemctl daemon-reload; systemctl restart etcd || true"
RESTART_API = "systemctl daemon-reload; systemctl restart kube-apiserver || true"
RESTART_KUBELET = "systemctl restart kubelet"
KUBECTL = "kubectl --kubeconfig admin.kubeconfig"


class Mistake(NamedTuple):
    chapter: int
    host: str
    make: str
    undo: str
    message: str


def _edit(path: str, change: str, then: str = "") -> tuple[str, str]:
    return f"cp {path} /tmp/good; sed -i '{change}' {path}; {then}", f"cp /tmp/good {path}; {then}"


def _either(command: str, wrong: str, right: str) -> tuple[str, str]:
    return command.replace("@", wrong), command.replace("@", right)


_SIGN_WITHOUT_NAMES = (
    f"cd {FOLDER}; openssl x509 -in /tmp/good -x509toreq -key node-1.key |"
    " openssl x509 -req -CA ca.crt -CAkey ca.key -out node-1.crt"
)
_SUBJECT = """'{"subjects": [{"kind": "User", "name": "@"}]}'"""
_TARGET = """'{"spec": {"ports": [{"port": 80, "targetPort": @}]}}'"""
_USE_THE_KEY = f"scp {FOLDER}/encryption-config.yaml server:/var/lib/kubernetes; ssh server '{RESTART_API}'"
MISTAKES = (
    Mistake(3, "node-0", *_edit("/etc/hosts", "s/0.10 /0.11 /"), "/etc/hosts resolves server to 10.240.0.11"),
    Mistake(
        4,
        "jumpbox",
        f"cp {FOLDER}/node-1.crt /tmp/good; {_SIGN_WITHOUT_NAMES}",
        f"cp /tmp/good {FOLDER}/node-1.crt",
        "node-1.crt lacks node-1 among its subject alternative names",
    ),
    Mistake(
        5,
        "node-1",
        *_edit("/var/lib/kubelet/kubeconfig", "s/server.kubernetes.local/127.0.0.1/"),
        "resolves to 10.240.0.21 on node-1",
    ),
    Mistake(5, "server", *_edit("admin.kubeconfig", "/current-context/d"), "`kubectl config use-context`"),
    Mistake(
        7,
        "server",
        *_edit("/etc/systemd/system/etcd.service", "s/--data-dir/--datadir/", RESTART_ETCD),
        "not defined: -datadir",
    ),
    Mistake(
        8,
        "server",
        *_either(
            f"{KUBECTL} patch clusterrolebinding system:kube-apiserver -p {_SUBJECT}", "api", "kubernetes"
        ),
        "no role lets the API server's user kubernetes",
    ),
    Mistake(
        8,
        "server",
        *_edit(
            "/etc/systemd/system/kube-apiserver.service", r"s/ --event-ttl/\n&/", "systemctl daemon-reload"
        ),
        "'--event-ttl' in section",
    ),
    Mistake(
        9,
        "node-1",
        *_either("chmod @x /usr/local/bin/containerd-shim-runc-v2", "-", "+"),
        "no program containerd-shim-runc-v2",
    ),
    Mistake(
        9,
        "node-0",
        *_edit("/var/lib/kubelet/kubelet-config.yaml", "/tlsCertFile/d", RESTART_KUBELET),
        "the API server cannot call the kubelet",
    ),
    Mistake(
        11,
        "server",
        *_either("ip route replace 10.200.1.0/24 via 10.240.0.@", "20", "21"),
        "via 10.240.0.20, but node-1 has",
    ),
    Mistake(
        12,
        "jumpbox",
        *_either(f"kubectl patch service nginx -p {_TARGET}", "81", "80"),
        "It forwards to port 81",
    ),
    Mistake(
        12,
        "jumpbox",
        *_edit(f"{FOLDER}/encryption-config.yaml", f's/secret: "[^"]*"/secret: {"A" * 43}=/', _USE_THE_KEY),
        "cannot read the Secret",
    ),
)


def _says(hosts: Hosts, code: int, *texts: str) -> None:
    """Check until the report has these texts: daemons take some time to follow a change."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        done = hosts.hardway("check")
        print(*done.stdout.splitlines()[-4:], sep="\n")
        assert not done.stderr
        if done.returncode == code and all(text in done.stdout for text in texts):
            return
        assert time.monotonic() < deadline, f"expected {texts}:\n{done.stdout}"


def is_complete(hosts: Hosts, chapter: int) -> None:
    """This chapter is the last complete one, and nothing is called a mistake."""
    if chapter == LAST:
        _says(hosts, 0, f"{LAST}  complete")
    else:
        _says(hosts, 1, f" {chapter + 1}  not complete", "next step on")


def are_named(hosts: Hosts, chapter: int) -> None:
    """Make the sampled mistakes of a complete chapter, and undo them."""
    for mistake in sample(MISTAKES, 3):
        if mistake.chapter == chapter:
            hosts.sh(mistake.host, mistake.make)
            _says(hosts, 1, f" {chapter}  not complete", mistake.message)
            hosts.sh(mistake.host, mistake.undo)
