"""Builds the file template for workers that join with a bootstrap token. It does no I/O.

`up` renders the files once for all such workers, with placeholders for the name, the address and the token.
Controllers keep this template and fill it in (`joining`). It contains no key: the worker generates its own,
and its kubelet requests the certificates.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, replace

from deploy.machines import plan
from deploy.plan.units import ETC, PKI, Unit
from deploy.topology import Host, Topology, UnitOverride
from pki import kubeconfig

NAME, ADDRESS, TOKEN = "@NAME@", "@ADDRESS@", "@TOKEN@"
BOOTSTRAP = f"{ETC}/bootstrap.kubeconfig"
# The kubelet requests both of its certificates, and renews them.
CERTIFICATES = {
    "tlsCertFile": "",
    "tlsPrivateKeyFile": "",
    "rotateCertificates": True,
    "serverTLSBootstrap": True,
}


@dataclass(frozen=True)
class Worker:
    """The units and files of a joining worker. `files` maps each path to (content, mode)."""

    units: tuple[Unit, ...]
    files: dict[str, tuple[bytes, int]]


def reserved(topology: Topology) -> list[str]:
    """Return the API servers' names and addresses, which no worker may use."""
    names = topology.cluster_names()
    return [*names.apiserver_names(), *names.apiserver_ips()]


def template(topology: Topology, ca: str, libc: str) -> str:
    """Return the worker template as JSON, given the CA certificate and the required libc version."""
    kubelet = topology.units.get("kubelet", UnitOverride())
    asks = replace(kubelet, flags={**kubelet.flags, "bootstrap-kubeconfig": BOOTSTRAP})
    changed = replace(
        topology,
        units={**topology.units, "kubelet": asks},
        kubelet={**topology.kubelet, **CERTIFICATES},
    )
    host = Host(NAME, "worker", ADDRESS)
    files = {path: (text.decode(), mode) for path, (text, mode) in plan.files(changed, host, {}).items()}
    files[f"{PKI}/ca.pem"] = (ca, 0o644)
    files[BOOTSTRAP] = (_bootstrap(topology), 0o600)
    document = {
        "libc": libc,
        "network": "0.0.0.0/0" if topology.network.is_overlay else str(topology.network.router.network),
        "reserved": reserved(topology),
        "units": [unit.to_json() for unit in plan.units(changed, host)],
        "files": files,
    }
    # The kube-proxy key is shared by all nodes, so use the kubelet's. Node permissions are enough for
    # kube-proxy (`tokens`).
    return json.dumps(document, indent=1).replace(f"{ETC}/kube-proxy.kubeconfig", f"{ETC}/kubelet.kubeconfig")


def _bootstrap(topology: Topology) -> str:
    """Return the bootstrap kubeconfig, with which the kubelet requests its first certificate."""
    cluster = {"server": topology.server, "certificate-authority": f"{PKI}/ca.pem"}
    return kubeconfig.dump(kubeconfig.single(topology.name, cluster, "bootstrap", {"token": TOKEN})).decode()


def fill(text: str, name: str, address: str, token: str) -> Worker:
    """Fill in the template for one worker. The values are not escaped, so the caller must validate them."""
    for place, value in ((NAME, name), (ADDRESS, address), (TOKEN, token)):
        text = text.replace(place, value)
    document = json.loads(text)
    return Worker(
        tuple(Unit.from_json(unit) for unit in document["units"]),
        {path: (content.encode(), mode) for path, (content, mode) in document["files"].items()},
    )
