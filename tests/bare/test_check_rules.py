"""The rules of `hardway bare check`: one mistake at a time in the work of a reader."""

from __future__ import annotations

import datetime
from collections.abc import Callable
from typing import Any

import pytest

from hardway.barecheck import chapters
from hardway.barecheck.facts import CONTROL_PLANE, FOLDER, Facts
from pki.profile import Usage
from tests.bare.reader import KEY, authority, certificate, finished, kubeconfig, listing

Change = Callable[[Facts], object]
API, KUBELET, BRIDGE = "kube-api-server", "/var/lib/kubelet/kubeconfig", "/etc/cni/net.d/10-bridge.conf"

SCHEDULER = "/root/kube-scheduler.kubeconfig"


def put(host: str, table: str, key: str, value: Any) -> Change:
    return lambda facts: getattr(facts.hosts[host], table).update({key: value})


def patch(host: str, table: str, entry: str, **fields: Any) -> Change:
    return lambda facts: getattr(facts.hosts[host], table)[entry].update(fields)


def drop(host: str, key: str, table: str = "executable") -> Change:
    return lambda facts: getattr(facts.hosts[host], table).pop(key)


def edit(host: str, path: str, old: str, new: str) -> Change:
    return lambda facts: put(host, "texts", path, facts.hosts[host].texts[path].replace(old, new))(facts)


def machines(old: str, new: str) -> Change:
    return edit("jumpbox", f"{FOLDER}/machines.txt", old, new)


def encryption(old: str, new: str) -> Change:
    return edit("server", "/var/lib/kubernetes/encryption-config.yaml", old, new)


def issued(name: str, **changes: Any) -> Change:
    return put("jumpbox", "texts", f"{FOLDER}/{name}.crt", certificate(name, **changes))


def access(**fields: Any) -> Change:
    return patch("node-1", "kubeconfigs", KUBELET, **fields)


def etcd(**state: str) -> Change:
    return lambda facts: facts.hosts["server"].units["etcd"]["state"].update(state)


def response(query: str, **fields: Any) -> Change:
    return patch("server", "responses", query, **fields)


MISTAKES: list[tuple[int, Change, str]] = [
    (2, drop("jumpbox", "/usr/local/bin/kubectl"), "next step on jumpbox: /usr/local/bin/kubectl is missing"),
    (2, put("jumpbox", "executable", f"{FOLDER}/downloads/worker/runc", False), "runc is not executable"),
    (3, machines("\n", "\r\n"), "Windows line endings"),
    (3, machines("1.0/24\n", "1.0/24"), "does not end with a newline"),
    (3, machines(" ", "\t"), "tabs or extra spaces"),
    (3, machines(" server.lab", ""), "has the line '10.9.0.10 server'"),
    (3, machines("10.9.0.20", "XXX"), "gives node-0 the address XXX, but it has 10.9.0.20"),
    (3, machines("node-1", "node-2"), "no line for node-1"),
    (3, machines(" 10.8.1.0/24", ""), "gives node-1 the subnet ''"),
    (3, machines("10.8.1.0", "10.8.0.0"), "overlaps the subnet of node-0"),
    (3, machines("10.8.1.0", "10.9.0.0"), "overlaps the address of server"),
    (3, lambda facts: setattr(facts.hosts["node-1"], "hostname", "node-0"), "is node-0, not node-1"),
    (3, edit("server", "/etc/hosts", "10.9.0.21", "#"), "server: /etc/hosts has no entry for node-1"),
    (3, edit("node-0", "/etc/hosts", "127.0.1.1", "127.0.1.1 server"), "resolves server to 10.9.0.20"),
    (4, put("jumpbox", "texts", f"{FOLDER}/ca.crt", authority("old").pem.decode()), "not belong to ca.crt"),
    (4, put("jumpbox", "texts", f"{FOLDER}/admin.crt", ""), "admin.crt has no certificate"),
    (4, put("jumpbox", "texts", f"{FOLDER}/admin.key", "?"), "admin.key has no private key"),
    (4, issued("admin", signer="old"), "admin.crt has a certificate that ca.crt has not signed"),
    (4, issued("admin", lifetime=datetime.timedelta(0)), "is valid only from"),
    (4, issued("admin", organizations=()), "without O=system:masters"),
    (4, issued("node-1", common_name="node-1"), "without CN=system:node:node-1"),
    (4, issued("node-0", usages=frozenset({Usage.CLIENT})), "extended key usage serverAuth"),
    (4, issued("node-0", dns=()), "-copy_extensions"),
    (4, issued(API, dns=("kubernetes",)), "lacks server.lab among"),
    (4, issued(API, dns=("server.lab", "127.0.0.1"), ips=()), "It has server.lab, DNS:127.0.0.1."),
    (4, issued(API, common_name="again"), "server: /var/lib/kubernetes/kube-api-server.crt differs"),
    (4, put("node-1", "texts", "/var/lib/kubelet/kubelet.crt", certificate("node-0")), "/node-0.crt."),
    (5, drop("node-1", KUBELET), f"node-1: {KUBELET} is missing"),
    (5, access(error=f"{KUBELET}:3: current-context: must be set"), "use-context"),
    (5, access(server="https://127.0.0.1:6443"), "resolves to 10.9.0.21 on node-1"),
    (5, access(server="https://sever.lab:6443"), "resolves to nothing"),
    (5, access(server="https://server.lab"), "the API is at https://NAME:6443"),
    (5, access(server="https://10.9.0.10:6443"), "kube-api-server.crt is not valid for that name"),
    (5, access(ca=authority("old").pem.decode()), "does not have ca.crt"),
    (5, access(**kubeconfig("node-0")), "without CN=system:node:node-1"),
    (5, access(key=kubeconfig("admin")["key"]), "does not belong to its certificate"),
    (6, encryption(KEY, ""), "exported variable"),
    (6, encryption(KEY, "${KEY}"), "has no key in `secret`"),
    (6, encryption(KEY, "YWJj"), "a key of 3 bytes"),
    (6, encryption(KEY, "?"), "not base64"),
    (6, encryption("aescbc", "identity"), "nothing is encrypted"),
    (6, encryption("]", ""), "is not an EncryptionConfiguration"),
    (7, etcd(LoadState="not-found"), "next step on server: systemd cannot find etcd.service"),
    (7, etcd(LoadState="bad-setting"), "not loaded (bad-setting)"),
    (7, etcd(NeedDaemonReload="yes"), "daemon-reload"),
    (7, etcd(ActiveState="inactive"), "etcd is not started"),
    (7, etcd(ActiveState="activating", SubState="auto-restart"), "it is activating (auto-restart)"),
    (7, etcd(NRestarts="3"), "systemd has just started it again"),
    (7, etcd(UnitFileState="disabled"), "etcd is not enabled"),
    (7, response("etcd", error="refused"), "a request to etcd failed: refused"),
    (8, patch("server", "units", "kube-apiserver", ignored="Unknown key '--v'"), "end with a backslash"),
    (8, drop("server", "/etc/kube-scheduler"), "/etc/kube-scheduler is missing"),
    (
        8,
        response(
            "leases",
            body=listing("kube-controller-manager", renewTime="2020-01-01T00:00:00Z", holderIdentity="a"),
        ),
        "manager is running",
    ),
    (8, response("access", body={"spec": {"user": "api"}, "status": {}}), "user api call kubelets"),
    (9, edit("node-0", BRIDGE, "10.8.0.0", "10.8.1.0"), "but machines.txt gives node-0 10.8.0.0/24"),
    (9, edit("node-0", BRIDGE, "}", ""), "is not JSON"),
    (9, lambda facts: setattr(facts.hosts["node-1"], "has_shim", False), "no program containerd-shim"),
    (9, drop("node-1", "/opt/cni/bin/loopback"), "loopback is missing"),
    (9, put("node-1", "sysctls", "net.bridge.bridge-nf-call-iptables", "0"), "bridge-nf-call-iptables is 0"),
    (9, response("nodes", body=listing("node-0")), "node-1: the kubelet is running, but has not registered"),
    (9, response("nodes", body=listing("node-0", ready="False")), "not ready: no CNI"),
    (9, response("node-1", error="x509"), "cannot call the kubelet: x509"),
    (10, patch("jumpbox", "kubeconfigs", "/root/.kube/config", server="https://127.0.0.1:6443"), "10.9.0.5"),
    (11, drop("node-0", "10.8.1.0/24", "routes"), "node-0: there is no route to 10.8.1.0/24"),
    (11, put("server", "routes", "10.8.1.0/24", "10.9.0.20"), "via 10.9.0.20, but node-1 has 10.9.0.21"),
    (11, put("node-1", "routes", "10.8.1.0/24", "10.9.0.20"), "its own subnet"),
    (12, response("etcd", body={}), "there is no Secret"),
    (12, response("etcd", body={"kvs": [{"value": "azhz"}]}), "as plain text"),
    (12, response("secret", error="500: invalid padding"), "cannot read the Secret"),
    (12, response("pods", body=listing("web", ready="False")), "pod web is not ready: Pending"),
    (12, response("services", body=listing("nginx", type="ClusterIP")), "has no node port"),
    (12, response("node port", error="refused"), "node-1: the node port 30001 does not respond"),
    (12, response("pods", body={}), "no pod with the label app=nginx"),
    (12, response("services", body={}), "there is no Service nginx"),
    (3, machines("10.9.0.10", "\ufeff10.9.0.10"), "byte order mark"),
    (3, machines("10.8.1.0/24", "10.8.1.0"), "gives node-1 the subnet '10.8.1.0'"),
    (3, put("jumpbox", "texts", f"{FOLDER}/machines.txt", ""), "has no line for server"),
    (4, put("jumpbox", "texts", f"{FOLDER}/ca.key", "?"), "ca.key has no private key"),
    (4, put("node-1", "texts", "/var/lib/kubelet/kubelet.key", ""), "Did you recreate the original"),
    (
        5,
        patch("jumpbox", "kubeconfigs", f"{FOLDER}/admin.kubeconfig", ca=""),
        "admin.kubeconfig does not have",
    ),
    (
        5,
        patch("node-0", "kubeconfigs", "/var/lib/kube-proxy/kubeconfig", key=""),
        "kubeconfig has no private",
    ),
    (5, patch("server", "kubeconfigs", SCHEDULER, key=""), f"{SCHEDULER} has no private key"),
    (5, access(error="ca.crt cannot be read"), "--embed-certs"),
    (5, access(ca=authority("old").pem.decode()), "If you create a new CA"),
    (6, edit("jumpbox", f"{FOLDER}/encryption-config.yaml", KEY, ""), "on jumpbox"),
    (7, patch("server", "units", "etcd", argv=[]), "etcd.service is not loaded"),
    (7, patch("server", "units", "etcd", argv=["/usr/bin/none"]), "/usr/bin/none is missing"),
    (7, etcd(ActiveState="failed"), "If etcd has just started, check again"),
    (8, response("leases", body={"items": []}), "kube-controller-manager is running, but does not hold"),
    (9, drop("node-1", "/usr/local/bin/runc"), "runc is missing"),
    (9, drop("node-1", "/etc/containerd/config.toml"), "config.toml is missing"),
    (9, patch("node-1", "units", "kube-proxy", ignored="a line"), "node-1: systemd ignored a line"),
    (9, put("node-0", "texts", BRIDGE, '{"ipam": {"subnet": "10.1.0.0/24"}}'), "subnet '10.1.0.0/24'"),
    (9, put("node-0", "texts", BRIDGE, '{"ipam": {}}'), "has no subnet"),
    (11, put("server", "routes", "10.8.1.0/24", ""), "via no gateway"),
]


def test_a_finished_tutorial_has_no_problem() -> None:
    assert chapters.judge(finished()) == chapters.Progress(12)


@pytest.mark.parametrize(
    "changes",
    [
        [etcd(NRestarts="3"), patch("server", "units", "etcd", age=20.0)],
        [patch("server", "units", "etcd", argv=["etcd", "--data-dir=/none", "--config=relative"])],
        [edit("node-0", "/etc/hosts", "127.0.1.1", "::1 server\n127.0.1.1")],
        [
            response("leases", body={"items": []}),
            *(
                patch("server", "units", name, argv=[name, "--leader-elect=false"])
                for name in CONTROL_PLANE[1:]
            ),
        ],
    ],
    ids=["an old restart", "a program on the PATH", "an IPv6 entry", "no election"],
)
def test_another_way_that_works_is_no_mistake(changes: list[Change]) -> None:
    facts = finished()
    for change in changes:
        change(facts)
    assert chapters.judge(facts) == chapters.Progress(12)


@pytest.mark.parametrize(("chapter", "change", "message"), MISTAKES, ids=[each[2] for each in MISTAKES])
def test_a_mistake_is_named_in_its_chapter(chapter: int, change: Change, message: str) -> None:
    change(facts := finished())
    progress = chapters.judge(facts)
    assert message in chapters.report(progress)
    assert progress.complete == chapter - 1


@pytest.mark.parametrize(
    ("fields", "hint"),
    [
        ({"complaint": "unknown flag\x1b"}, "`journalctl -u etcd` shows: unknown flag"),
        (
            {"complaint": "old", "newer": ["/etc/etcd"]},
            "etcd has not been restarted since /etc/etcd changed.",
        ),
    ],
)
def test_the_hint_has_what_is_known_about_the_unit(fields: dict[str, Any], hint: str) -> None:
    etcd(ActiveState="failed")(facts := finished())
    patch("server", "units", "etcd", **fields)(facts)
    assert chapters.report(chapters.judge(facts)).endswith(hint)
    assert chapters.judge(facts, last=6) == chapters.Progress(6)
