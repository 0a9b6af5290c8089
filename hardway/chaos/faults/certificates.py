"""The `certificate` fault, which gives a daemon serving certificates that are expired or from another CA."""

from __future__ import annotations

import contextlib
import datetime
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from deploy.access.control import HostDown
from deploy.hosts.files import write_files
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import daemons
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.targets import Target
from pki import layout
from pki.clock import utc_now
from pki.errors import PKIError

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
    # cryptography is slow to import, and every `down` imports the faults in case it has to undo one.
    from cryptography.hazmat.primitives.asymmetric import ec

    from pki.ca import Authority, certificate_pem, load_certificate, load_key

    key = load_key(pki / f"{leaf.stem}-key.pem")
    if flaw == "expired":
        authority = Authority(
            load_certificate(pki / f"{leaf.authority}.pem"), load_key(pki / f"{leaf.authority}-key.pem")
        )
        return certificate_pem(authority.issue(replace(leaf.profile, lifetime=DAY), key, now=now - 2 * DAY))
    name = layout.AUTHORITIES[leaf.authority]
    impostor = Authority.create(name, ec.generate_private_key(ec.SECP256R1()), now=now)
    return certificate_pem(impostor.issue(leaf.profile, key, now=now))


def _is_forged(file: Path, pki: Path, stem: str) -> bool:
    """Return True if a file has a certificate that `forge` could have made, or was not written completely."""
    from pki.ca import load_certificate
    from pki.certs import chain_flaw, time_flaw

    try:
        found, real = load_certificate(file), load_certificate(pki / f"{stem}.pem")
    except PKIError, OSError:
        return True
    authorities = (load_certificate(pki / f"{name}.pem") for name in layout.AUTHORITIES)
    is_trusted = any(chain_flaw(found, authority) is None for authority in authorities)
    is_valid = is_trusted and time_flaw(found, utc_now(), datetime.timedelta()) is None
    return found.issuer == real.issuer and not is_valid


def invalidated(
    cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str
) -> Fault:
    """Build a fault that installs invalid serving certificates and restarts the unit.

    Undoing it restores the real certificates, except for those that the user has already replaced.
    """
    host, unit = targets[0].host, str(targets[0].unit)
    pki = cluster.state.root / "pki"
    files = stems(host, unit)

    def apply() -> None:
        leaves = {leaf.stem: leaf for leaf in layout.leaves(cluster.topology.cluster_names())}
        flaw, now = str(values["flaw"]), utc_now()
        forged = {path: (forge(pki, leaves[stem], flaw, now), 0o644) for path, stem in files.items()}
        daemons.stop(cluster, host, unit)
        write_files(cluster.root(host), forged)
        daemons.start_as_before(cluster, host, unit)

    def root() -> Path:
        # The /etc of a host that is down is built from its folder at the next start.
        return cluster.root(host) if cluster.is_up(host) else cluster.state.host(host)

    def invalid() -> list[str]:
        return [path for path, stem in files.items() if _is_forged(root() / path.lstrip("/"), pki, stem)]

    def undo() -> None:
        if paths := invalid():
            with contextlib.suppress(HostDown):
                daemons.stop(cluster, host, unit)
            write_files(root(), {path: ((pki / f"{files[path]}.pem").read_bytes(), 0o644) for path in paths})
        daemons.start_as_before(cluster, host, unit)

    return Fault(apply, undo, lambda: not invalid())
