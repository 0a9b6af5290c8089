"""PodCertificateRequests: a kubelet asks a signer for the certificate of one of its pods.

The spec never changes. The status changes once, when the signer issues the certificate, denies the request or
fails. The rules that need the user or the clock are in admission/certificates.py.
"""

import base64
import re
from collections.abc import Iterator

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from apimachinery import field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import column, spec_of, status_of
from apimachinery.kinds.pod import projected
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import statusconditions
from pki import pem
from pki.certs import parse_certificate, public_bytes
from pki.csr import has_valid_signature

DEFAULT_SECONDS = 86400
REFRESH_MARGIN = 600  # the least seconds between the start of the renewal and either end of the lifetime
MAX_UID, MAX_REQUEST_BYTES, MAX_CHAIN_BYTES = 128, 10 * 1024, 100 * 1024
DECISIONS = ("Issued", "Denied", "Failed")
STUB, CHAIN = "spec.stubPKCS10Request", "status.certificateChain"
_UNPARSABLE = "must be a valid PKCS#10 CSR"
_CURVES = (ec.SECP256R1, ec.SECP384R1, ec.SECP521R1)
_ATOMS = r"[^\s\"(),.:;<>@\[\\\]]+(\.[^\s\"(),.:;<>@\[\\\]]+)*"
_MAIL_ADDRESS = re.compile(rf'({_ATOMS}|"[^"]+")@({_ATOMS}|\[[\d.]+\])')


def _default(request: Object) -> None:
    common.spec_for(request).setdefault("maxExpirationSeconds", DEFAULT_SECONDS)


def _validate(request: Object) -> Iterator[Cause]:
    spec = spec_of(request)
    signer = spec.get("signerName") or ""
    yield from checks.signer_name("spec.signerName", signer)
    annotations = spec.get("unverifiedUserAnnotations") or {}
    yield from projected.validate_user_annotations(annotations, "spec.unverifiedUserAnnotations")
    for party in ("pod", "serviceAccount", "node"):
        yield from common.subdomain(f"spec.{party}Name", spec.get(f"{party}Name") or "")
        if not (uid := spec.get(f"{party}UID")):
            yield field.invalid(f"spec.{party}UID", "", "must not be empty")
        elif len(uid.encode()) > MAX_UID:
            yield field.too_long(f"spec.{party}UID", MAX_UID)
    seconds, least, most = spec["maxExpirationSeconds"], *projected.certificate_seconds(signer)
    if not least <= seconds <= most:
        yield field.invalid("spec.maxExpirationSeconds", seconds, f"must be in the range [{least}, {most}]")
    if cause := _stub_fault(base64.b64decode(spec.get("stubPKCS10Request") or "")):
        yield cause


def _stub_fault(der: bytes) -> Cause | None:
    """Check the key and the signature of the PKCS #10 request. Its other content has no meaning."""
    if not der:
        detail = "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set"
        return field.invalid_without_value("spec", detail)
    if len(der) > MAX_REQUEST_BYTES:
        return field.too_long(STUB, MAX_REQUEST_BYTES)
    try:
        stub = x509.load_der_x509_csr(der)
        key, is_signed = stub.public_key(), has_valid_signature(stub)
    except ValueError, UnsupportedAlgorithm, x509.InvalidVersion:
        return field.invalid_without_value(STUB, _UNPARSABLE)
    if isinstance(key, ec.EllipticCurvePublicKey) and not isinstance(key.curve, _CURVES):
        if not isinstance(key.curve, ec.SECP224R1):  # the only other curve that Go can parse
            return field.invalid_without_value(STUB, _UNPARSABLE)
        return field.invalid(STUB, "curve P-224", "elliptic public keys must use curve P256, P384, or P521")
    if isinstance(key, rsa.RSAPublicKey) and (bits := (key.key_size + 7) // 8 * 8) not in (3072, 4096):
        return field.invalid(STUB, f"{bits}-bit modulus", "RSA keys must have modulus size 3072 or 4096")
    if not isinstance(key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey):
        detail = "unknown public key type; supported types are Ed25519, ECDSA, and RSA"
        return field.invalid_without_value(STUB, detail)
    return None if is_signed else field.invalid_without_value(STUB, "invalid signature")


def _validate_update(new: Object, old: Object) -> Iterator[Cause]:
    yield from common.immutable("spec", spec_of(new), spec_of(old))


# -- the status ---------------------------------------------------------------------------------------------


def state(request: Object) -> str:
    """Return Issued, Denied, Failed or Pending."""
    return next((each for each in DECISIONS if o.condition(request, each)), "Pending")


def _validate_status(new: Object, old: Object) -> list[Cause]:
    status = status_of(new)
    if causes := list(_condition_faults(status.get("conditions") or ())):
        return causes
    if state(old) != "Pending":
        allowed, detail = status_of(old), "immutable after PodCertificateRequest is issued, denied, or failed"
    elif state(new) == "Pending":
        allowed = status_of(old)
        detail = 'status is immutable unless transitioning to "Issued", "Denied", or "Failed"'
    elif state(new) != "Issued":
        allowed = {"conditions": status["conditions"]}
        detail = "non-condition status fields must be empty when denying or failing the PodCertificateRequest"
    else:
        return _issue_faults(status, spec_of(old))
    return [] if status == allowed else [field.invalid_without_value("status", detail)]


def _condition_faults(conditions: list[Object] | tuple[()]) -> Iterator[Cause]:
    is_decided = False
    for at, condition in enumerate(conditions):
        path, kind = f"status.conditions.[{at}]", condition.get("type") or ""  # Kubernetes has this dot too
        if kind not in DECISIONS:
            yield field.not_supported(f"{path}.type", kind, DECISIONS)
            continue
        if is_decided:
            detail = 'There may be at most one condition with type "Issued", "Denied", or "Failed"'
            yield field.invalid(f"{path}.type", kind, detail)
        is_decided = True
        yield from checks.supported(f"{path}.status", condition.get("status") or "", ("True",))
    yield from statusconditions.validate(conditions, "status.conditions")


def _issue_faults(status: Object, spec: Object) -> list[Cause]:
    """Check an issued chain against the request. The issuer is not checked, because its CA is unknown."""
    chain = status.get("certificateChain") or ""
    if len(chain.encode()) > MAX_CHAIN_BYTES:
        return [field.too_long(CHAIN, MAX_CHAIN_BYTES)]
    blocks = list(pem.blocks(chain))
    if not blocks:
        return [field.invalid(CHAIN, chain, "issued certificate chain must contain at least one certificate")]
    if any(block.label != pem.CERTIFICATE for block in blocks):
        detail = "issued certificate chain must consist entirely of CERTIFICATE PEM blocks"
        return [field.invalid(CHAIN, chain, detail)]
    leaf, *intermediates = (parse_certificate(block.der) for block in blocks)
    if leaf is None:
        return [field.invalid(CHAIN, chain, "leaf certificate does not parse as valid X.509")]
    causes = list(_name_faults(leaf))
    if not _has_requested_key(leaf, spec):
        detail = "leaf certificate was not issued to the requested public key"
        return [*causes, field.invalid(CHAIN, chain, detail)]
    if causes := [*causes, *_missing_times(status)]:
        return causes
    if cause := _time_fault(status, leaf, spec["maxExpirationSeconds"]):
        return [cause]
    if None in intermediates:
        return [field.invalid(CHAIN, chain, "intermediate certificate does not parse as valid X.509")]
    return []


def _has_requested_key(leaf: x509.Certificate, spec: Object) -> bool:
    try:
        stub = x509.load_der_x509_csr(base64.b64decode(spec.get("stubPKCS10Request") or ""))
        return public_bytes(leaf.public_key()) == public_bytes(stub.public_key())
    except ValueError, UnsupportedAlgorithm:  # a request from v1beta1 may have no stub
        return False


def _name_faults(leaf: x509.Certificate) -> Iterator[Cause]:
    for extension in leaf.extensions:
        if not isinstance(extension.value, x509.SubjectAlternativeName):
            continue
        for name in extension.value.get_values_for_type(x509.DNSName):
            if not name:
                yield field.invalid(CHAIN, name, "leaf certificate should not contain empty DNSName")
            if ".." in name:
                yield field.invalid(CHAIN, name, "leaf certificate's DNSName should not contain '..'")
            if name != name.strip("."):
                yield field.invalid(
                    CHAIN, name, "leaf certificate's DNSName should not start or end with '.'"
                )
        for address in extension.value.get_values_for_type(x509.RFC822Name):
            if not _MAIL_ADDRESS.fullmatch(address):
                yield field.invalid(
                    CHAIN, address, "leaf certificate should not contain invalid EmailAddress"
                )


def _missing_times(status: Object) -> Iterator[Cause]:
    for name in ("notBefore", "notAfter"):
        if not status.get(name):
            yield field.required(
                f"status.{name}", "must be present and consistent with the issued certificate"
            )
    if not status.get("beginRefreshAt"):
        detail = "must be present and in the range [notbefore+10min, notafter-10min]"
        yield field.required("status.beginRefreshAt", detail)


def _time_fault(status: Object, leaf: x509.Certificate, most_seconds: int) -> Cause | None:
    start, end = leaf.not_valid_before_utc.timestamp(), leaf.not_valid_after_utc.timestamp()
    for name, title, time in (("notBefore", "NotBefore", start), ("notAfter", "NotAfter", end)):
        if o.parse_time(status[name]) != time:
            detail = f"must be set to the {title} time encoded in the leaf certificate"
            return field.invalid(f"status.{name}", status[name], detail)
    nanoseconds = min(int(end - start) * 10**9, 2**63 - 1)  # Go shows a duration in this unit
    if end - start < projected.SHORTEST_CERTIFICATE:
        return field.invalid(CHAIN, max(nanoseconds, -(2**63)), "leaf certificate lifetime must be >= 1 hour")
    if end - start > most_seconds:
        detail = f"leaf certificate lifetime must be <= spec.maxExpirationSeconds ({most_seconds})"
        return field.invalid(CHAIN, nanoseconds, detail)
    refresh = o.parse_time(status["beginRefreshAt"])
    if start + REFRESH_MARGIN <= refresh <= end - REFRESH_MARGIN:
        return None
    limit = "after status.notBefore" if refresh < start + REFRESH_MARGIN else "before status.notAfter"
    return field.invalid(
        "status.beginRefreshAt", status["beginRefreshAt"], f"must be at least 10 minutes {limit}"
    )


def _annotations_cell(request: Object) -> str:
    return common.labels_text(spec_of(request).get("unverifiedUserAnnotations") or {})


KINDS = (
    Kind(
        group="certificates.k8s.io",
        version="v1",
        kind="PodCertificateRequest",
        resource="podcertificaterequests",
        namespaced=True,
        subresources=("status",),
        columns=(
            common.NAME,
            column("PodName", common.text("spec", "podName")),
            column("ServiceAccountName", common.text("spec", "serviceAccountName")),
            column("NodeName", common.text("spec", "nodeName")),
            column("SignerName", common.text("spec", "signerName")),
            column("State", state),
            column("UnverifiedUserAnnotations", _annotations_cell),
        ),
        strategy=Strategy(
            default=_default,
            prepare_create=common.drop_status,
            validate=_validate,
            revalidate=_validate_update,
            status_validate_update=_validate_status,
            status_keeps_metadata=common.USER_METADATA,
            fields=common.status_fields("spec.signerName", "spec.podName", "spec.nodeName"),
            has_generation=False,
            allow_unconditional_update=False,
        ),
    ),
)
