"""The kubelet's client and server certificates: requesting, storing and renewing them.

TLS bootstrap works like this: the kubelet creates a private key, which never leaves the node. Then it creates
a CertificateSigningRequest whose name is derived from the key. The key is on disk, so a kubelet that restarts
while it waits continues with the same request. The result is `<cert-dir>/kubelet-client-current.pem` (or
`kubelet-server-...`), a symbolic link that is replaced atomically. The kubeconfig refers to the client's.
"""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import logging
import math
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from apimachinery import atomicfile, yamldoc
from apimachinery.api import CertificateSigningRequest
from apimachinery.errors import StatusError
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from kubeclient.manager.loops import ignore_not_found
from kubeclient.resources import CERTIFICATESIGNINGREQUESTS
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.base import metrics
from pki.certs import common_name_attribute, public_bytes
from pki.kubeconfig import read_all

log = logging.getLogger(__name__)

WAIT = 900.0  # a request that is undecided after this many seconds is replaced by a new one
EARLIEST, LATEST = 0.7, 0.9  # renewal happens between these shares of the certificate's life


@dataclass(frozen=True, slots=True)
class Purpose:
    """The properties of a client or server certificate: file names, signer, usages and subject names."""

    prefix: str
    signer: str
    usages: tuple[str, ...]
    request_prefix: str
    names: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()


CLIENT = Purpose(
    "kubelet-client",
    "kubernetes.io/kube-apiserver-client-kubelet",
    ("digital signature", "client auth"),
    "node-csr-",
)


def serving(node: str, addresses: Sequence[str]) -> Purpose:
    """Return the purpose of the server certificate.

    An administrator must approve these requests, because no controller knows the node's addresses.
    """
    usages = ("digital signature", "server auth")
    return Purpose(
        "kubelet-server", "kubernetes.io/kubelet-serving", usages, "csr-", (node,), tuple(addresses)
    )


class CertificateRefused(Exception):
    """The cluster denied the request, or it failed. The message is the cluster's."""


def rotation_moment(certificate: x509.Certificate, share: float) -> float:
    """Compute the time at which to renew, in epoch seconds.

    `share` in [0, 1) is random, so that nodes renew at different times between 70 % and 90 % of the lifetime.
    Example: a certificate of 100 days and `share` 0.5 give day 80.
    """
    begin = certificate.not_valid_before_utc.timestamp()
    end = certificate.not_valid_after_utc.timestamp()
    return begin + (end - begin) * (EARLIEST + (LATEST - EARLIEST) * share)


def signing_request(key: ec.EllipticCurvePrivateKey, node: str, purpose: Purpose = CLIENT) -> dict[str, Any]:
    """Make the CertificateSigningRequest for this node.

    The same key and content always give the same name.
    """
    subject = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "system:nodes"),
            common_name_attribute(f"system:node:{node}"),
        ]
    )
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject)
    others: list[x509.GeneralName] = [x509.DNSName(name) for name in purpose.names]
    others += [x509.IPAddress(ipaddress.ip_address(address)) for address in purpose.addresses]
    if others:
        builder = builder.add_extension(x509.SubjectAlternativeName(others), critical=False)
    request = builder.sign(key, hashes.SHA256())
    public = public_bytes(key.public_key())
    content = " ".join((node, *purpose.names, *purpose.addresses))
    digest = hashlib.sha256(public + content.encode()).hexdigest()[:32]
    pem = request.public_bytes(serialization.Encoding.PEM)
    return {
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": {"name": f"{purpose.request_prefix}{digest}"},
        "spec": {
            "signerName": purpose.signer,
            "request": base64.b64encode(pem).decode(),
            "usages": list(purpose.usages),
        },
    }


def decision(request: CertificateSigningRequest) -> bytes | None:
    """Return the issued certificate chain, None if the request is undecided. Raises `CertificateRefused`."""
    status = request.get("status") or {}
    for condition in status.get("conditions") or []:
        if condition["type"] in ("Denied", "Failed"):
            message = condition.get("message") or condition.get("reason") or ""
            raise CertificateRefused(f"certificate request {condition['type'].lower()}: {message}")
    held = status.get("certificate")
    return base64.b64decode(held) if held else None


class CertificateStore:
    """The files of one certificate and its key. Every method blocks."""

    def __init__(self, directory: Path, purpose: Purpose = CLIENT) -> None:
        self.directory, self.purpose = directory, purpose
        self.current = directory / f"{purpose.prefix}-current.pem"
        self._pending = directory / f"{purpose.prefix}.key.tmp"

    def certificate(self, now: float) -> x509.Certificate | None:
        """Read the current certificate; None if there is none, or if it is expired or not yet valid."""
        try:
            found = x509.load_pem_x509_certificate(self.current.read_bytes())
        except OSError, ValueError:
            return None
        moment = datetime.fromtimestamp(now, UTC)
        return found if found.not_valid_before_utc <= moment < found.not_valid_after_utc else None

    def seconds_left(self, now: float) -> float:
        """Compute the time until the certificate expires: negative afterwards, and infinite without one."""
        try:
            current = x509.load_pem_x509_certificate(self.current.read_bytes())
        except OSError, ValueError:
            return math.inf
        return math.trunc(current.not_valid_after_utc.timestamp() - now)

    def pending_key(self) -> ec.EllipticCurvePrivateKey:
        """Return the private key of the pending request. It is created if there is none."""
        try:
            key = serialization.load_pem_private_key(self._pending.read_bytes(), None)
            if isinstance(key, ec.EllipticCurvePrivateKey):
                return key
        except OSError, ValueError:
            log.info("making a new private key")
        made = ec.generate_private_key(ec.SECP256R1())
        self.directory.mkdir(parents=True, exist_ok=True, mode=0o755)
        atomicfile.write(self._pending, _private_pem(made), atomicfile.PRIVATE)
        return made

    def drop_pending(self) -> None:
        self._pending.unlink(missing_ok=True)

    def store(self, chain: bytes, key: ec.EllipticCurvePrivateKey, now: float) -> None:
        """Make this the current certificate, atomically. Raises ValueError if the key does not match."""
        leaf = x509.load_pem_x509_certificate(chain)
        if leaf.public_key() != key.public_key():
            raise ValueError("the certificate is for another key")
        stamp = datetime.fromtimestamp(now, UTC).strftime("%Y-%m-%d-%H-%M-%S")
        dated = self.directory / f"{self.purpose.prefix}-{stamp}.pem"
        atomicfile.write(dated, chain.rstrip() + b"\n" + _private_pem(key), atomicfile.PRIVATE)
        link = self.current.with_name(f".{self.current.name}")
        link.unlink(missing_ok=True)
        link.symlink_to(dated.name)
        link.replace(self.current)
        atomicfile.sync_folder_if_possible(self.directory)
        self.drop_pending()


def _private_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )


def kubeconfig_for(bootstrap: dict[str, Any], current: Path) -> dict[str, Any]:
    """Make a kubeconfig for the bootstrap kubeconfig's cluster that uses the current certificate."""
    context = next(c for c in bootstrap["contexts"] if c["name"] == bootstrap["current-context"])
    cluster = next(c for c in bootstrap["clusters"] if c["name"] == context["context"]["cluster"])
    user = {"client-certificate": str(current), "client-key": str(current)}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [cluster],
        "users": [{"name": "default-auth", "user": user}],
        "contexts": [
            {"name": "default-context", "context": {"cluster": cluster["name"], "user": "default-auth"}}
        ],
        "current-context": "default-context",
    }


async def obtain(client: RestClient, store: CertificateStore, node: str, clock: Clock) -> None:
    """Request a certificate, wait until it is issued, and store it.

    Errors of the apiserver are retried. Raises `CertificateRefused` if the request is denied, or if there is
    no certificate after `WAIT` seconds.
    """
    key = store.pending_key()
    wanted = signing_request(key, node, store.purpose)
    name, backoff, began = wanted["metadata"]["name"], Backoff(0.2, 5.0), clock.monotonic()
    errors = metrics.CLIENT_RENEW_ERRORS if store.purpose == CLIENT else metrics.SERVER_RENEW_ERRORS
    log.info("requesting a certificate", extra={"request": name, "signer": store.purpose.signer})
    while True:
        try:
            found = await _find_or_create(client, wanted)
            chain = decision(found)
        except CertificateRefused:
            errors.inc()
            store.drop_pending()
            raise
        except (StatusError, ConnectionFailed) as error:
            is_unknown = isinstance(error, StatusError) and error.code == 401
            hint = (
                ": the token or certificate is wrong or has expired; see the API server's log"
                if is_unknown
                else ""
            )
            log.warning("certificate request: %s%s", error, hint, extra={"request": name})
            errors.inc()
            chain = None
        if chain is not None:
            store.store(chain, key, clock.now())
            log.info("certificate issued", extra={"request": name, "signer": store.purpose.signer})
            return
        if clock.monotonic() - began > WAIT:
            errors.inc()
            store.drop_pending()
            raise CertificateRefused(f"certificate request {name} was not decided within {WAIT:g}s")
        await clock.sleep(backoff.next())


async def _find_or_create(client: RestClient, wanted: dict[str, Any]) -> CertificateSigningRequest:
    found = await ignore_not_found(client.get(CERTIFICATESIGNINGREQUESTS, wanted["metadata"]["name"]))
    return found or await client.create(CERTIFICATESIGNINGREQUESTS, wanted)


def write_kubeconfig(bootstrap: Path, kubeconfig: Path, store: CertificateStore) -> None:
    """Write the kubeconfig that uses the issued certificate. Blocking; raises OSError."""
    document = kubeconfig_for(read_all(bootstrap), store.current.absolute())
    cluster = document["clusters"][0]["cluster"]
    if authority := cluster.get("certificate-authority"):  # a relative path starts at its kubeconfig
        cluster["certificate-authority"] = str(bootstrap.absolute().parent / authority)
    kubeconfig.parent.mkdir(parents=True, exist_ok=True)
    atomicfile.write(kubeconfig, yamldoc.text(document).encode(), atomicfile.PRIVATE)


async def renew(
    client: RestClient,
    store: CertificateStore,
    node: str,
    clock: Clock,
    rng: Callable[[], float] = random.random,
) -> None:
    """Wait until the current certificate is due for renewal, replace it, and return.

    If a request fails, the error is logged and another request follows after a back-off.
    """
    share, backoff = rng(), Backoff(10.0, 600.0)
    while True:
        held = store.certificate(clock.now())
        if held is not None:
            await clock.sleep(max(0.0, rotation_moment(held, share) - clock.now()))
        try:
            await obtain(client, store, node, clock)
            return
        except Exception as error:
            log.error("certificate not renewed: %s", error)
            await clock.sleep(backoff.next())
