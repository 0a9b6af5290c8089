"""Decides a PodCertificateRequest: which identity the pod gets, and for how long. Does no I/O.

The API server has already verified that the kubelet has the private key, and NodeRestriction that the pod
runs on that node with this service account. A certificate therefore names the namespace and the service
account, and nothing that the pod's author could choose freely:

    subject     CN=shop/web
    URI         spiffe://cluster.local/ns/shop/sa/web
    DNS name    web.shop.serviceaccount.internal

The DNS name resolves nowhere. It is for clients such as curl, which can only verify a host name.
"""

import base64
import datetime

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from apimachinery import objects as o
from apimachinery.api import Condition, PodCertificateRequest, PodCertificateRequestStatus
from pki.ca import certificate_pem, key_usage
from pki.certs import common_name_attribute
from pki.signer import Signer

SIGNER_NAME = "hardway.dev/service-account"
LONGEST = 24 * 3600  # seconds. A certificate cannot be revoked, so it must expire soon.
BACKDATE = 60  # seconds, for peers whose clocks are behind


def decide(request: PodCertificateRequest, authority: Signer, now: float) -> PodCertificateRequestStatus:
    """Return the status that issues a certificate for a request, or denies it."""
    if annotations := request["spec"].get("unverifiedUserAnnotations"):
        message = f"{SIGNER_NAME} supports no userAnnotations, but got {', '.join(sorted(annotations))}"
        return {"conditions": [_condition("Denied", "InvalidUnverifiedUserAnnotations", message, now)]}
    start = int(now) - BACKDATE
    lifetime = min(request["spec"]["maxExpirationSeconds"], LONGEST)
    certificate = authority.sign(_describe(request, start, start + lifetime))
    return {
        "conditions": [_condition("Issued", "Issued", "", now)],
        "certificateChain": certificate_pem(certificate).decode(),
        "notBefore": o.format_time(start),
        "beginRefreshAt": o.format_time(start + lifetime // 2),
        "notAfter": o.format_time(start + lifetime),
    }


def _describe(request: PodCertificateRequest, start: int, end: int) -> x509.CertificateBuilder:
    """Build the content of the certificate. Of the kubelet's PKCS #10 request, it uses only the key."""
    namespace, account = o.namespace(request), request["spec"]["serviceAccountName"]
    stub = x509.load_der_x509_csr(base64.b64decode(request["spec"]["stubPKCS10Request"]))
    names = [
        x509.UniformResourceIdentifier(f"spiffe://cluster.local/ns/{namespace}/sa/{account}"),
        x509.DNSName(f"{account}.{namespace}.serviceaccount.internal"),
    ]
    purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    return (
        x509.CertificateBuilder()
        .subject_name(x509.Name([common_name_attribute(f"{namespace}/{account}")]))
        .public_key(stub.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.datetime.fromtimestamp(start, datetime.UTC))
        .not_valid_after(datetime.datetime.fromtimestamp(end, datetime.UTC))
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(key_usage(authority=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
    )


def _condition(kind: str, reason: str, message: str, now: float) -> Condition:
    time = o.format_time(now)
    return {"type": kind, "status": "True", "reason": reason, "message": message, "lastTransitionTime": time}
