"""The `certificate` fault, which gives a daemon serving certificates that are expired or from another CA."""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec

from deploy.hosts.files import write_files
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import daemons
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.targets import Target
from pki import layout
from pki.ca import Authority, certificate_pem, load_certificate, load_key
from pki.clock import utc_now

DAY = datetime.timedelta(days=1)


def stems(host: str, unit: str) -> dict[str, str]:
    """Map the host path of each of a unit's serving certificates to its file stem under pki/.

    Raises FaultError if the unit has no serving certificate.
    """
    table = {
        "etcdlite": {
            "/etc/etcd/server.pem": f"{host}/etcd-server",
            "/etc/etcd/peer.pem": f"{host}/etcd-peer",
        },
        "apiserver": {"/etc/kubernetes/pki/apiserver.pem": "apiserver"},
        "kubelet": {"/etc/kubernetes/pki/kubelet.pem": f"{host}/kubelet"},
    }
    if unit not in table:
        raise FaultError(
            f"certificate: {unit} has no serving certificate (these units have one: {', '.join(table)})"
        )
    return table[unit]


def forge(pki: Path, leaf: layout.Leaf, flaw: str, now: datetime.datetime) -> bytes:
    """Return an invalid version of a leaf certificate, either expired or signed by another CA.

    The certificate keeps its key, so the key file stays valid.
    """
    key = load_key(pki / f"{leaf.stem}-key.pem")
    if flaw == "expired":
        authority = Authority(
            load_certificate(pki / f"{leaf.authority}.pem"), load_key(pki / f"{leaf.authority}-key.pem")
        )
        return certificate_pem(authority.issue(replace(leaf.profile, lifetime=DAY), key, now=now - 2 * DAY))
    name = layout.AUTHORITIES[leaf.authority]
    impostor = Authority.create(name, ec.generate_private_key(ec.SECP256R1()), now=now)
    return certificate_pem(impostor.issue(leaf.profile, key, now=now))


def invalidated(
    cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str
) -> Fault:
    """Build a fault that installs invalid serving certificates and restarts the unit.

    Undoing it restores the real certificates.
    """
    host, unit = targets[0].host, str(targets[0].unit)
    pki = cluster.state.root / "pki"
    files = stems(host, unit)

    def install(contents: Mapping[str, bytes]) -> None:
        daemons.stop(cluster, host, unit)
        write_files(cluster.root(host), {path: (data, 0o644) for path, data in contents.items()})
        daemons.start(cluster, host, unit)

    def apply() -> None:
        leaves = {leaf.stem: leaf for leaf in layout.leaves(cluster.topology.cluster_names())}
        now = utc_now()
        install({path: forge(pki, leaves[stem], str(values["flaw"]), now) for path, stem in files.items()})

    def undo() -> None:
        true = {path: (pki / f"{stem}.pem").read_bytes() for path, stem in files.items()}
        if cluster.is_up(host):
            install(true)
            return
        # The host is down. Its /etc is built from this directory at the next start.
        base = cluster.state.host(host) / "etc"
        write_files(base, {path.removeprefix("/etc"): (data, 0o644) for path, data in true.items()})

    return Fault("certificate", apply, undo)
