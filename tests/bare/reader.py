"""The facts of a reader who has finished the tutorial without a mistake."""

from __future__ import annotations

import base64
import json
from functools import cache
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec

from hardway.barecheck.facts import (
    CONTROL_PLANE,
    FOLDER,
    NODES,
    WORKER,
    Facts,
    Host,
    Kubeconfig,
    Response,
    Unit,
)
from pki import ca
from pki.clock import utc_now
from pki.profile import Profile, Usage

NOW = utc_now()
ADDRESSES = {"jumpbox": "10.9.0.5", "server": "10.9.0.10", "node-0": "10.9.0.20", "node-1": "10.9.0.21"}
SUBNETS = {"node-0": "10.8.0.0/24", "node-1": "10.8.1.0/24"}
LINES = [f"{address} {name}.lab {name}" for name, address in list(ADDRESSES.items())[1:]]
PROFILES: dict[str, dict[str, Any]] = {
    "admin": {"organizations": ("system:masters",)},
    **{
        n: {"common_name": f"system:node:{n}", "organizations": ("system:nodes",), "dns": (n,)} for n in NODES
    },
    **{name: {"common_name": f"system:{name}"} for name in ("kube-proxy", *CONTROL_PLANE[1:])},
    "kube-api-server": {"dns": ("server.lab",), "ips": ("127.0.0.1",)},
    "service-accounts": {},
}
KEY = base64.b64encode(bytes(32)).decode()
ENCRYPTION = f"resources: [{{providers: [{{aescbc: {{keys: [{{name: a, secret: '{KEY}'}}]}}}}]}}]"


@cache
def key(name: str) -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


@cache
def authority(name: str) -> ca.Authority:
    return ca.Authority.create("CA", key(name), now=NOW)


@cache
def certificate(name: str, signer: str = "ca", **changes: Any) -> str:
    profile = Profile(**{"common_name": name, "usages": frozenset(Usage), **PROFILES[name], **changes})
    return ca.certificate_pem(authority(signer).issue(profile, key(name), now=NOW)).decode()


def kubeconfig(name: str) -> Kubeconfig:
    trusted, secret = authority("ca").pem.decode(), ca.key_pem(key(name)).decode()
    return Kubeconfig(
        error="", server="https://server.lab:6443", ca=trusted, certificate=certificate(name), key=secret
    )


def _unit(name: str) -> Unit:
    state = {"LoadState": "loaded", "ActiveState": "active", "SubState": "running"}
    state |= {"UnitFileState": "enabled", "NeedDaemonReload": "no", "NRestarts": "0"}
    argv = [f"/usr/local/bin/{name}", f"--config=/etc/{name}"]
    return Unit(state=state, argv=argv, complaint="", ignored="", age=1, newer=[])


def _host(name: str, texts: dict[str, str], users: dict[str, str], units: tuple[str, ...] = ()) -> Host:
    host = Host(name, ADDRESSES[name], name, FOLDER, has_shim=True)
    host.texts = {"/etc/hosts": "\n".join([f"127.0.1.1 {name}.lab {name}", *LINES]), **texts}
    host.kubeconfigs = {path: kubeconfig(user) for path, user in users.items()}
    host.units = {unit: _unit(unit) for unit in units}
    installed = [
        f"{folder}/{each}" for folder in ("/usr/local/bin", "/etc") for each in (*units, "kubectl", "runc")
    ]
    host.executable = dict.fromkeys([*host.texts, *users, *installed], True)
    host.routes = {subnet: "" if node == name else ADDRESSES[node] for node, subnet in SUBNETS.items()}
    return host


def _node(name: str, made: dict[str, str]) -> Host:
    texts = {
        "/var/lib/kubelet/ca.crt": made["ca.crt"],
        **{f"/var/lib/kubelet/kubelet.{end}": made[f"{name}.{end}"] for end in ("crt", "key")},
        **{f"/opt/cni/bin/{plugin}": "" for plugin in ("bridge", "host-local", "loopback")},
        "/etc/cni/net.d/10-bridge.conf": json.dumps(
            {"type": "bridge", "ipam": {"ranges": [[{"subnet": SUBNETS[name]}]]}}
        ),
        "/etc/containerd/config.toml": "",
    }
    users = {"/var/lib/kubelet/kubeconfig": name, "/var/lib/kube-proxy/kubeconfig": "kube-proxy"}
    return _host(name, texts, users, WORKER)


def listing(*names: str, ready: str = "True", **spec: Any) -> dict[str, Any]:
    status = {"phase": "Pending", "conditions": [{"type": "Ready", "status": ready, "message": "no CNI"}]}
    return {"items": [{"metadata": {"name": name}, "spec": spec, "status": status} for name in names]}


def _responses() -> dict[str, Response]:
    bodies = {
        "etcd": {"kvs": [{"value": base64.b64encode(b"k8s:enc:aescbc")}]},
        "leases": listing(*CONTROL_PLANE[1:], renewTime=NOW.isoformat(), holderIdentity="server"),
        "access": {"status": {"allowed": True}},
        "nodes": listing(*NODES),
        "pods": listing("nginx-1", nodeName="node-1"),
        "services": listing("nginx", type="NodePort", ports=[{"targetPort": 80, "nodePort": 30001}]),
        **dict.fromkeys((*NODES, "node port", "secret"), "ok"),
    }
    return {query: Response(error="", body=body) for query, body in bodies.items()}


def finished() -> Facts:
    made = {
        "machines.txt": f"{LINES[0]}\n{LINES[1]} {SUBNETS['node-0']}\n{LINES[2]} {SUBNETS['node-1']}\n",
        "encryption-config.yaml": ENCRYPTION,
        "ca.crt": authority("ca").pem.decode(),
        **{f"{name}.crt": certificate(name) for name in PROFILES},
        **{f"{name}.key": ca.key_pem(key(name)).decode() for name in ("ca", *PROFILES)},
        **{f"downloads/controller/{name}": "" for name in ("etcd", *CONTROL_PLANE)},
        **{f"downloads/worker/{name}": "" for name in ("runc", *WORKER)},
        **{f"downloads/{name}": "" for name in ("client/kubectl", "client/etcdctl", "cni-plugins/bridge")},
    }
    users = {f"{FOLDER}/{name}.kubeconfig": name for name in PROFILES} | {"/root/.kube/config": "admin"}
    jumpbox = _host("jumpbox", {f"{FOLDER}/{name}": text for name, text in made.items()}, users)
    users = {f"/root/{name}.kubeconfig": name for name in ("admin", *CONTROL_PLANE[1:])}
    moved = {f"/var/lib/kubernetes/{name}": text for name, text in made.items()}
    server = _host("server", moved, users, ("etcd", *CONTROL_PLANE))
    server.responses = _responses()
    return Facts({"jumpbox": jumpbox, "server": server, **{name: _node(name, made) for name in NODES}}, NOW)
