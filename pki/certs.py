"""Converts a `Profile` to X.509 values, and checks existing certificates against it (`flaw`). Pure.

Issuing needs a key and a clock, which `pki.ca` provides.
"""

from __future__ import annotations

import datetime
import ipaddress
import warnings

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
from cryptography.x509.oid import NameOID

from pki.profile import Profile

RENEW_BEFORE = datetime.timedelta(days=7)
# RFC 5280 limits a common name to 64 characters, but Kubernetes does not, and a node's name may need more.
warnings.filterwarnings("ignore", "Attribute's length must be", UserWarning)


def common_name_attribute(name: str) -> x509.NameAttribute[str]:
    """Return a subject's common name, which may be of any length."""
    return x509.NameAttribute(NameOID.COMMON_NAME, name, _validate=False)


def subject_name(profile: Profile) -> x509.Name:
    """Return the subject name, with the organizations first as in Kubernetes The Hard Way."""
    parts = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, name) for name in profile.organizations]
    return x509.Name([*parts, common_name_attribute(profile.common_name)])


def alternative_names(profile: Profile) -> list[x509.GeneralName]:
    """Return the subject alternative names, DNS names before addresses."""
    addresses = [x509.IPAddress(ipaddress.ip_address(ip)) for ip in profile.ips]
    return [*(x509.DNSName(name) for name in profile.dns), *addresses]


def public_bytes(key: PublicKeyTypes) -> bytes:
    """The key's SubjectPublicKeyInfo, for comparing public keys."""
    return key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)


def parse_certificate(der: bytes) -> x509.Certificate | None:
    """Return the certificate, or None if it or one of its extensions is malformed."""
    try:
        certificate = x509.load_der_x509_certificate(der)
        list(certificate.extensions)  # the library parses them only now
    except (
        ValueError,
        TypeError,
        x509.InvalidVersion,
        x509.DuplicateExtension,
        x509.UnsupportedGeneralNameType,
    ):
        return None
    return certificate


def _usages(certificate: x509.Certificate) -> frozenset[str]:
    try:
        usages = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        return frozenset(usage.dotted_string for usage in usages)
    except x509.ExtensionNotFound:
        return frozenset()


def _names(certificate: x509.Certificate) -> set[x509.GeneralName]:
    try:
        return set(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    except x509.ExtensionNotFound:
        return set()


def time_flaw(
    certificate: x509.Certificate, now: datetime.datetime, renew_before: datetime.timedelta = RENEW_BEFORE
) -> str | None:
    """The reason why the certificate is not valid at `now` (with time zone), or expires too soon; or None."""
    if now < certificate.not_valid_before_utc:
        return f"not valid before {certificate.not_valid_before_utc:%Y-%m-%d}"
    if now >= certificate.not_valid_after_utc:
        return f"expired on {certificate.not_valid_after_utc:%Y-%m-%d}"
    if now + renew_before >= certificate.not_valid_after_utc:
        return f"expires on {certificate.not_valid_after_utc:%Y-%m-%d}"
    return None


def chain_flaw(certificate: x509.Certificate, issuer: x509.Certificate) -> str | None:
    """The reason why `issuer` has not issued `certificate` (RFC 5280 section 6.1.3), or None."""
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature:
        return f"is not signed by {issuer.subject.rfc4514_string()}"
    return None


def signing_flaw(certificate: x509.Certificate) -> str | None:
    """The reason why a certificate's extensions do not let it act as a CA, or None."""
    extensions = [extension.value for extension in certificate.extensions]
    if not any(isinstance(each, x509.BasicConstraints) and each.ca for each in extensions):
        return "cannot sign certificates: it lacks CA:TRUE"
    if any(isinstance(each, x509.KeyUsage) and not each.key_cert_sign for each in extensions):
        return "cannot sign certificates: it lacks keyCertSign"
    return None


def flaw(
    certificate: x509.Certificate,
    key: ec.EllipticCurvePublicKey,
    profile: Profile,
    issuer: x509.Certificate,
    *,
    now: datetime.datetime,
    any_subject: bool = False,
) -> str | None:
    """The first reason why an existing certificate is unusable for `profile`, or None.

    A certificate may contain more names and usages than the profile, but not fewer.
    """
    if public_bytes(certificate.public_key()) != public_bytes(key):
        return "belongs to another key"
    if (reason := chain_flaw(certificate, issuer)) is not None:
        return reason
    if (reason := time_flaw(certificate, now)) is not None:
        return reason
    if certificate.subject != subject_name(profile) and not any_subject:
        return f"subject is {certificate.subject.rfc4514_string()}"
    missing_names = [name for name in alternative_names(profile) if name not in _names(certificate)]
    if missing_names:
        return f"does not cover {', '.join(str(name.value) for name in missing_names)}"
    missing_usages = [usage.name for usage in profile.usages if usage.value not in _usages(certificate)]
    if missing_usages:
        return f"lacks usage {', '.join(sorted(missing_usages))}"
    return None
