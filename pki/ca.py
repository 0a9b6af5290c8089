"""Keys and certificate authorities. All keys are P-256, because its handshakes are fast.

The entry points are the `ensure_*` functions. They create what is missing, renew what is no longer usable,
and otherwise change nothing. A readable key is never replaced. A renewed certificate is a new signature for
the old key, so certificates issued by an authority stay valid when its own certificate is renewed.
"""

from __future__ import annotations

import datetime
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery import atomicfile, strictpath
from apimachinery.atomicfile import PRIVATE, PUBLIC
from pki.certs import (
    alternative_names,
    chain_flaw,
    common_name_attribute,
    flaw,
    public_bytes,
    subject_name,
    time_flaw,
)
from pki.clock import utc_now
from pki.errors import PKIError
from pki.profile import YEAR, Profile

Key = ec.EllipticCurvePrivateKey

AUTHORITY_LIFETIME = 10 * YEAR
# The clocks of hosts differ by seconds, but a new certificate must be valid on all of them at once.
BACKDATE = datetime.timedelta(minutes=5)


def key_pem(key: Key) -> bytes:
    """The key as unencrypted PEM with the label `EC PRIVATE KEY` (SEC 1), as kubeadm writes it.

    The label of PKCS #8 names no algorithm, and Java's client fabric8 takes such a key for RSA.
    """
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )


def in_traditional_form(pem: bytes) -> bytes:
    """An elliptic-curve key as `key_pem` writes it. All else is returned as it is.

    Earlier releases wrote PKCS #8, and so does openssl in the labs.
    """
    if b"BEGIN PRIVATE KEY" not in pem:
        return pem
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        return pem
    return key_pem(key) if isinstance(key, ec.EllipticCurvePrivateKey) else pem


def certificate_pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def load_key(path: Path) -> Key:
    """Read a private key. Raises PKIError if it is not an elliptic-curve key, FileNotFoundError if absent."""
    try:
        key = serialization.load_pem_private_key(path.read_bytes(), password=None)
    except (ValueError, TypeError) as error:
        raise PKIError(f"{path}: not a private key in PEM form") from error
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise PKIError(f"{path}: not an elliptic-curve key")
    return key


def load_certificate(path: Path) -> x509.Certificate:
    """Read the first certificate of a PEM file. Raises PKIError, FileNotFoundError."""
    try:
        return x509.load_pem_x509_certificate(path.read_bytes())
    except ValueError as error:
        raise PKIError(f"{path}: not a certificate in PEM form") from error


def ensure_key(path: Path) -> Key:
    """The key at `path`; created if absent. Its mode is set to 0600 if others could read it."""
    try:
        key = load_key(path)
    except FileNotFoundError:
        key = ec.generate_private_key(ec.SECP256R1())
        atomicfile.write(path, key_pem(key), PRIVATE)
        return key
    if path.stat().st_mode & 0o077:
        path.chmod(PRIVATE)
    return key


def ensure_public_key(path: Path, key: Key) -> None:
    """Write the public half of `key` to `path` as PEM, unless it is already there."""
    data = key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    if not path.exists() or path.read_bytes() != data:
        atomicfile.write(path, data, PUBLIC)


def _base(
    subject: x509.Name, issuer: x509.Name, key: Key, *, now: datetime.datetime, lifetime: datetime.timedelta
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - BACKDATE)
        .not_valid_after(now + lifetime)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def key_usage(*, authority: bool) -> x509.KeyUsage:
    """The key usage of a CA, or of a leaf certificate for TLS."""
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=authority,
        crl_sign=authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


@dataclass(frozen=True)
class Authority:
    """A self-signed certificate authority and its key."""

    certificate: x509.Certificate
    key: Key

    @property
    def pem(self) -> bytes:
        """The certificate as PEM, for clients that must trust this authority."""
        return certificate_pem(self.certificate)

    @classmethod
    def create(
        cls,
        common_name: str,
        key: Key,
        *,
        now: datetime.datetime | None = None,
        lifetime: datetime.timedelta = AUTHORITY_LIFETIME,
    ) -> Authority:
        """Sign a new root certificate for `key`. It may only issue leaf certificates (path length 0)."""
        name = x509.Name([common_name_attribute(common_name)])
        builder = _base(name, name, key, now=now or utc_now(), lifetime=lifetime)
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        builder = builder.add_extension(key_usage(authority=True), critical=True)
        return cls(builder.sign(key, hashes.SHA256()), key)

    def issue(self, profile: Profile, key: Key, *, now: datetime.datetime | None = None) -> x509.Certificate:
        """Sign a leaf certificate for `key` with the content of `profile`."""
        now = now or utc_now()
        builder = _base(
            subject_name(profile), self.certificate.subject, key, now=now, lifetime=profile.lifetime
        )
        issuer_id = x509.SubjectKeyIdentifier.from_public_key(self.key.public_key())
        builder = (
            builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(key_usage(authority=False), critical=True)
            .add_extension(
                x509.ExtendedKeyUsage(
                    [x509.ObjectIdentifier(oid) for oid in sorted(usage.value for usage in profile.usages)]
                ),
                critical=False,
            )
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(issuer_id), critical=False
            )
        )
        if alternatives := alternative_names(profile):
            names = x509.SubjectAlternativeName(alternatives)
            builder = builder.add_extension(names, critical=False)
        return builder.sign(self.key, hashes.SHA256())


def ensure_authority(directory: Path, name: str, common_name: str, *, now: datetime.datetime) -> Authority:
    """The authority `<name>.pem` / `<name>-key.pem`; created, or renewed with the same key, if necessary.

    Raises PKIError when certificate and key do not belong together: then one of the files
    must not be replaced.
    """
    path = directory / f"{name}.pem"
    if strictpath.exists(path) and not strictpath.exists(directory / f"{name}-key.pem"):
        raise PKIError(f"{path} has no {name}-key.pem beside it: put the key back, or remove the certificate")
    key = ensure_key(directory / f"{name}-key.pem")
    if strictpath.exists(path):
        certificate = load_certificate(path)
        if public_bytes(certificate.public_key()) != public_bytes(key.public_key()):
            raise PKIError(f"{path} does not belong to {name}-key.pem")
        if chain_flaw(certificate, certificate) is None and time_flaw(certificate, now) is None:
            return Authority(certificate, key)
    authority = Authority.create(common_name, key, now=now)
    atomicfile.write(path, authority.pem, PUBLIC)
    return authority


def ensure_leaf(
    directory: Path, name: str, profile: Profile, authority: Authority, *, now: datetime.datetime
) -> str | None:
    """The pair `<name>.pem` / `<name>-key.pem` for `profile`.

    The certificate is signed again only if it is absent or has a flaw. Returns that reason, or None.
    """
    path = directory / f"{name}.pem"
    key = ensure_key(directory / f"{name}-key.pem")
    try:
        certificate = load_certificate(path)
        reason = flaw(certificate, key.public_key(), profile, authority.certificate, now=now)
    except FileNotFoundError:
        reason = "absent"
    except PKIError as error:
        reason = str(error)
    if reason is not None:
        atomicfile.write(path, certificate_pem(authority.issue(profile, key, now=now)), PUBLIC)
    return reason
