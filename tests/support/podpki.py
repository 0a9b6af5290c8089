"""Keys, certificates and objects for the tests of ClusterTrustBundles and pod certificates."""

import base64
import datetime
from collections.abc import Iterable
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519
from cryptography.hazmat.primitives.serialization import Encoding

from apimachinery import objects as o
from apimachinery.objects import Object
from pki.ca import Authority, certificate_pem
from pki.signer import Signer

GROUP_VERSION = "certificates.k8s.io/v1"
SIGNER = "example.com/signer"
HOUR = 3600


def new_authority(name: str = "test-ca") -> Signer:
    authority = Authority.create(name, ec.generate_private_key(ec.SECP256R1()))
    return Signer(authority.certificate, authority.key)


def pem_of(authority: Signer) -> str:
    return certificate_pem(authority.certificate).decode()


def bundle(name: str, text: str, signer: str = "", **metadata: Any) -> Object:
    spec = {"trustBundle": text} | ({"signerName": signer} if signer else {})
    kind = {"apiVersion": GROUP_VERSION, "kind": "ClusterTrustBundle"}
    return kind | {"metadata": {"name": name, **metadata}, "spec": spec}


def stub(key: Any = None) -> str:
    """Return an empty PKCS #10 request for this key or a new one, in base64."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    digest = None if isinstance(key, ed25519.Ed25519PrivateKey | ed448.Ed448PrivateKey) else hashes.SHA256()
    signed = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(key, digest)
    return base64.b64encode(signed.public_bytes(Encoding.DER)).decode()


def request(name: str = "req", **spec: Any) -> Object:
    """Return a PodCertificateRequest for the pod `web` on the node `own`."""
    parties = {"podName": "web", "serviceAccountName": "web", "nodeName": "own"}
    uids = {"podUID": "1", "serviceAccountUID": "2", "nodeUID": "3"}
    return {
        "apiVersion": GROUP_VERSION,
        "kind": "PodCertificateRequest",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"signerName": SIGNER, **parties, **uids, "stubPKCS10Request": stub(), **spec},
    }


def decided(kind: str, **fields: Any) -> Object:
    """Return a status that has only this condition."""
    condition = {"type": kind, "status": "True", "reason": "Test", "message": "a test"}
    return {"conditions": [condition | {"lastTransitionTime": "2026-01-01T00:00:00Z"} | fields]}


def issued(
    asked: Object, authority: Signer, start: float, seconds: int = HOUR, names: Iterable[Any] = ()
) -> Object:
    """Return the status that issues a certificate, to be renewed after half of its lifetime."""
    start, end = int(start), int(start) + seconds
    key = x509.load_der_x509_csr(base64.b64decode(asked["spec"]["stubPKCS10Request"])).public_key()
    times = (datetime.datetime.fromtimestamp(each, datetime.UTC) for each in (start, end))
    subject = x509.Name.from_rfc4514_string("CN=leaf")
    builder = x509.CertificateBuilder(None, subject, key, x509.random_serial_number(), *times)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return decided("Issued") | {
        "certificateChain": certificate_pem(authority.sign(builder)).decode(),
        "notBefore": o.format_time(start),
        "beginRefreshAt": o.format_time(start + seconds // 2),
        "notAfter": o.format_time(end),
    }
