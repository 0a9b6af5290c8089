"""The rules of the built-in signers, and the certificates they issue. Pure except for the serial number.

The rules are in the Kubernetes documentation, "Certificates and Certificate Signing Requests". The signers
are kubernetes.io/kube-apiserver-client, kube-apiserver-client-kubelet, kubelet-serving and legacy-unknown.
"""

from __future__ import annotations

import base64
import datetime as dt
from collections.abc import Collection
from dataclasses import dataclass

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID, ObjectIdentifier

from apimachinery import objects as o
from apimachinery.api import CertificateSigningRequest
from pki.ca import BACKDATE, certificate_pem
from pki.csr import has_valid_signature
from pki.signer import Signer

CLIENT = "kubernetes.io/kube-apiserver-client"
KUBELET_CLIENT = "kubernetes.io/kube-apiserver-client-kubelet"
KUBELET_SERVING = "kubernetes.io/kubelet-serving"
LEGACY = "kubernetes.io/legacy-unknown"
SHORTEST = 600.0  # seconds, of any certificate
SHORT = dt.timedelta(hours=8)
_ENCIPHERMENT = "key encipherment"
_EXTENDED: dict[str, ObjectIdentifier] = {
    "any": ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE,
    "server auth": ExtendedKeyUsageOID.SERVER_AUTH,
    "client auth": ExtendedKeyUsageOID.CLIENT_AUTH,
    "code signing": ExtendedKeyUsageOID.CODE_SIGNING,
    "email protection": ExtendedKeyUsageOID.EMAIL_PROTECTION,
    "s/mime": ExtendedKeyUsageOID.EMAIL_PROTECTION,
    "ipsec end system": ObjectIdentifier("1.3.6.1.5.5.7.3.5"),
    "ipsec tunnel": ObjectIdentifier("1.3.6.1.5.5.7.3.6"),
    "ipsec user": ObjectIdentifier("1.3.6.1.5.5.7.3.7"),
    "microsoft sgc": ObjectIdentifier("1.3.6.1.4.1.311.10.3.3"),
    "netscape sgc": ObjectIdentifier("2.16.840.1.113730.4.1"),
    "timestamping": ExtendedKeyUsageOID.TIME_STAMPING,
    "ocsp signing": ExtendedKeyUsageOID.OCSP_SIGNING,
}
_PLAIN = {
    "digital_signature": ("signing", "digital signature"),
    "content_commitment": ("content commitment",),
    "key_encipherment": (_ENCIPHERMENT,),
    "data_encipherment": ("data encipherment",),
    "key_agreement": ("key agreement",),
    "key_cert_sign": ("cert sign",),
    "crl_sign": ("crl sign",),
}


class Refused(Exception):
    """The signer refuses the request; the message gives the reason."""


@dataclass(frozen=True, slots=True)
class Requested:
    """The content of a request."""

    common_name: str
    organizations: tuple[str, ...]
    dns: tuple[str, ...]
    ips: tuple[str, ...]
    emails: tuple[str, ...]
    uris: tuple[str, ...]
    usages: frozenset[str]


def load(csr: CertificateSigningRequest) -> x509.CertificateSigningRequest:
    """The X.509 request in the object. Raises Refused."""
    try:
        request = x509.load_pem_x509_csr(base64.b64decode(o.spec(csr)["request"]))
    except ValueError as error:
        raise Refused(f"unable to parse csr {o.name(csr)!r}: {error}") from error
    if not has_valid_signature(request):
        raise Refused(f"unable to verify the signature of csr {o.name(csr)!r}")
    return request


def requested(csr: CertificateSigningRequest, request: x509.CertificateSigningRequest) -> Requested:
    def names(oid: ObjectIdentifier) -> tuple[str, ...]:
        return tuple(str(a.value) for a in request.subject.get_attributes_for_oid(oid))

    def alternatives(kind: type[x509.GeneralName]) -> tuple[str, ...]:
        return tuple(str(name.value) for name in _alternative_names(request) if isinstance(name, kind))

    common = names(NameOID.COMMON_NAME)
    return Requested(
        common[-1] if common else "",  # the one that authentication takes
        names(NameOID.ORGANIZATION_NAME),
        alternatives(x509.DNSName),
        alternatives(x509.IPAddress),
        alternatives(x509.RFC822Name),
        alternatives(x509.UniformResourceIdentifier),
        frozenset(o.spec(csr).get("usages") or ()),
    )


# -- rules ---------------------------------------------------------------------------------------------------


def check(signer: str, content: Requested) -> None:
    """Raises Refused if the request breaks a rule of the signer."""
    if signer == KUBELET_CLIENT:
        _kubelet_client(content)
    elif signer == KUBELET_SERVING:
        _kubelet_serving(content)
    elif signer == CLIENT:
        _client(content)


def _client(content: Requested) -> None:
    for usage in sorted(content.usages - {"client auth", "digital signature", _ENCIPHERMENT}):
        raise Refused(f"invalid usage for client certificate: {usage}")
    if "client auth" not in content.usages:
        raise Refused("missing required usage for client certificate: client auth")


def _node(content: Requested, purpose: str) -> None:
    """The rules that both of a kubelet's certificates follow."""
    if content.organizations != ("system:nodes",):
        raise Refused("subject organization is not system:nodes")
    if not content.common_name.startswith("system:node:"):
        raise Refused("subject common name does not begin with system:node:")
    if content.usages - {_ENCIPHERMENT} != {"digital signature", purpose}:
        raise Refused(
            f"usages did not match [{' '.join(sorted(('digital signature', _ENCIPHERMENT, purpose)))}]"
        )


def _kubelet_client(content: Requested) -> None:
    _without(DNS=content.dns, Email=content.emails, IP=content.ips, URI=content.uris)
    _node(content, "client auth")


def _kubelet_serving(content: Requested) -> None:
    if not content.dns and not content.ips:
        raise Refused("DNS or IP subjectAltName is required")
    _without(Email=content.emails, URI=content.uris)
    _node(content, "server auth")


def _without(**names: Collection[str]) -> None:
    for kind, given in names.items():
        if given:
            raise Refused(f"{kind} subjectAltNames are not allowed")


def recognized(csr: CertificateSigningRequest) -> Requested | None:
    """The content of a kubelet's request for its own client certificate; None for any other request."""
    if o.spec(csr).get("signerName") != KUBELET_CLIENT:
        return None
    try:
        content = requested(csr, load(csr))
        check(KUBELET_CLIENT, content)
    except Refused:
        return None
    return content


# -- certificates --------------------------------------------------------------------------------------------


def lifetime(csr: CertificateSigningRequest, longest: float) -> float:
    """Seconds of validity: the requested ones, at least ten minutes and at most `longest`."""
    wanted = o.spec(csr).get("expirationSeconds")
    return longest if wanted is None else max(min(float(wanted), longest), SHORTEST)


def sign(csr: CertificateSigningRequest, authority: Signer, longest: float, now: float) -> bytes:
    """The certificate in PEM form. Raises Refused."""
    request = load(csr)
    check(str(o.spec(csr).get("signerName")), requested(csr, request))
    key = request.public_key()
    if not isinstance(key, rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey):
        raise Refused("only RSA, ECDSA and Ed25519 keys are signed")
    start = dt.datetime.fromtimestamp(now, dt.UTC)
    valid = dt.timedelta(seconds=lifetime(csr, longest))
    # A short certificate is extended by the time that it is backdated, so that it loses none of its use.
    end = min(
        start + (valid if valid < SHORT else valid - BACKDATE), authority.certificate.not_valid_after_utc
    )
    builder = (
        x509.CertificateBuilder()
        .subject_name(request.subject)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(start - BACKDATE)
        .not_valid_after(end)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
    )
    if (plain := _key_usage(csr)) is not None:
        builder = builder.add_extension(plain, critical=True)
    extended = [_EXTENDED[usage] for usage in o.spec(csr).get("usages") or () if usage in _EXTENDED]
    if extended:
        builder = builder.add_extension(x509.ExtendedKeyUsage(extended), critical=False)
    if names := _alternative_names(request):
        # Without a subject, they are the only identity, and so critical (RFC 5280, 4.2.1.6).
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=not request.subject)
    return certificate_pem(authority.sign(builder))


def _alternative_names(request: x509.CertificateSigningRequest) -> list[x509.GeneralName]:
    """Only the four kinds that signers check and kubectl shows. Nobody has approved an `otherName`."""
    try:
        names = request.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    known = (x509.DNSName, x509.RFC822Name, x509.IPAddress, x509.UniformResourceIdentifier)
    return [name for name in names if isinstance(name, known)]


def _key_usage(csr: CertificateSigningRequest) -> x509.KeyUsage | None:
    """None when no bit is set: such an extension is malformed (RFC 5280, 4.2.1.3) and clients reject it."""
    usages = set(o.spec(csr).get("usages") or ())
    flags = {flag: bool(usages & set(words)) for flag, words in _PLAIN.items()}
    agrees = flags["key_agreement"]
    if not any(flags.values()):
        return None
    return x509.KeyUsage(
        **flags,
        encipher_only=agrees and "encipher only" in usages,
        decipher_only=agrees and "decipher only" in usages,
    )


def expires_at(csr: CertificateSigningRequest) -> float | None:
    """The expiry of the issued certificate in seconds since the epoch; None when there is no readable one."""
    text = o.status(csr).get("certificate")
    if not text:
        return None
    try:
        certificate = x509.load_pem_x509_certificate(base64.b64decode(text))
    except ValueError:
        return None
    return certificate.not_valid_after_utc.timestamp()
