"""Makes the certificates and kubeconfigs of a test's control plane.

Only those that it needs are made, and they are not flushed to the disk: they do not outlive the run.
"""

from __future__ import annotations

from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec

from hardway.testing.plane.files import STORE
from pki import kubeconfig
from pki.ca import Authority, Key, certificate_pem, ensure_public_key, key_pem
from pki.files import PRIVATE
from pki.layout import AUTHORITIES, ClusterNames, leaves

USERS = ("admin", "scheduler")
"""The users that get a kubeconfig."""
PAIRS = {*USERS, "apiserver", "apiserver-kubelet-client", "apiserver-etcd-client", f"{STORE}/etcd-server"}


def make(pki: Path, server: str) -> None:
    """Write all certificates, keys and kubeconfigs into the new directory `pki`. Raises OSError."""
    names = ClusterNames(
        name="hardway-testing",
        controllers={STORE: "127.0.0.1"},
        workers={},
        service_ip="10.32.0.1",
        server=server,
        outside_server=server,
    )
    (pki / STORE).mkdir(parents=True, mode=0o700)
    authorities = {stem: Authority.create(name, _key()) for stem, name in AUTHORITIES.items()}
    for stem, authority in authorities.items():
        _write_pair(pki, stem, authority.pem, authority.key)
    for leaf in leaves(names):
        if leaf.stem in PAIRS:
            key = _key()
            certificate = authorities[leaf.authority].issue(leaf.profile, key)
            _write_pair(pki, leaf.stem, certificate_pem(certificate), key)
    tokens = _key()
    _write_private(pki / "service-account-key.pem", key_pem(tokens))
    ensure_public_key(pki / "service-account.pem", tokens)
    for user in USERS:
        pair = ((pki / f"{user}{end}.pem").read_bytes() for end in ("", "-key"))
        document = kubeconfig.build(names.name, server, authorities["ca"].pem, *pair, user=user)
        _write_private(pki / f"{user}.kubeconfig", kubeconfig.dump(document))


def _key() -> Key:
    return ec.generate_private_key(ec.SECP256R1())


def _write_pair(pki: Path, stem: str, certificate: bytes, key: Key) -> None:
    (pki / f"{stem}.pem").write_bytes(certificate)
    _write_private(pki / f"{stem}-key.pem", key_pem(key))


def _write_private(path: Path, data: bytes) -> None:
    path.touch(PRIVATE)
    path.write_bytes(data)
