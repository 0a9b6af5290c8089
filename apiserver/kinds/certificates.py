"""CertificateSigningRequests. Admission sets the requesting user."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator, Mapping
from typing import Any

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import NONE, column, spec_of, status_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy, UpdateRules
from apimachinery.table import human_duration
from apiserver.kinds import certificatedurations
from pki.csr import has_valid_signature

MIN_SECONDS = 600
STATUSES = ("False", "True", "Unknown")
USAGES = frozenset(
    (
        "signing",
        "digital signature",
        "content commitment",
        "key encipherment",
        "key agreement",
        "data encipherment",
        "cert sign",
        "crl sign",
        "encipher only",
        "decipher only",
        "any",
        "server auth",
        "client auth",
        "code signing",
        "email protection",
        "s/mime",
        "ipsec end system",
        "ipsec tunnel",
        "ipsec user",
        "timestamping",
        "ocsp signing",
        "microsoft sgc",
        "netscape sgc",
    )
)
LEGACY_SIGNER = "kubernetes.io/legacy-unknown"
APPROVAL = ("Approved", "Denied")
DECISIONS = (*APPROVAL, "Failed")
_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----\s+(.*?)-----END \1-----", re.DOTALL)


def _validate(request: Object) -> Iterator[Cause]:
    yield from _request(request, {})


def _request(request: Object, old: Mapping[str, Any]) -> Iterator[Cause]:
    """Validate the spec. Usages and a signer that are already stored are accepted."""
    spec, before = spec_of(request), spec_of(old)
    if wrong := request_error(spec.get("request") or ""):
        yield field.invalid("spec.request", spec.get("request") or "", wrong)
    usages = spec.get("usages") or []
    if not usages:
        yield field.required("spec.usages")
    duplicates = field.duplicate_indexes(usages)
    for at, usage in enumerate(usages if usages != before.get("usages") else ()):
        if usage not in USAGES:
            yield field.not_supported(f"spec.usages[{at}]", usage, sorted(USAGES))
        if at in duplicates:
            yield field.duplicate(f"spec.usages[{at}]", usage)
    signer = spec.get("signerName") or ""
    if signer == LEGACY_SIGNER != before.get("signerName"):
        detail = "the legacy signerName is not allowed via this API version"
        yield field.invalid("spec.signerName", signer, detail)
    else:
        yield from checks.signer_name("spec.signerName", signer)
    seconds = spec.get("expirationSeconds")
    if seconds is not None and seconds < MIN_SECONDS:
        detail = "may not specify a duration less than 600 seconds (10 minutes)"
        yield field.invalid("spec.expirationSeconds", seconds, detail)


def request_error(text: str) -> str:
    """The fault in a certificate request (PKCS#10 in PEM), "" if it is valid."""
    data = base64.b64decode(text)
    found = _BLOCK.search(data)
    if found is None or found[1] != b"CERTIFICATE REQUEST":
        return "PEM block type must be CERTIFICATE REQUEST"
    try:
        request = x509.load_pem_x509_csr(data)
        return "" if has_valid_signature(request) else "x509: the signature does not match the request"
    except (ValueError, UnsupportedAlgorithm) as error:
        return str(error)


# -- status and approval ------------------------------------------------------------------------------------


def _prepare_update(new: Object, old: Object) -> None:
    """Keep the spec too: an update can change only the metadata of a request."""
    common.restore(new, old, "spec")


def _prepare_status(new: Object, old: Object) -> None:
    """An update of the status keeps the approval conditions unchanged, including their times."""
    conditions = _conditions(new)
    for name in APPROVAL:
        stored = _of_type(old, name)
        if len(stored) == len(_of_type(new, name)):
            kept = iter(stored)
            conditions[:] = [next(kept) if item.get("type") == name else item for item in conditions]


def _prepare_approval(new: Object, old: Object) -> None:
    """An approval changes only the conditions."""
    conditions = status_of(new).get("conditions")
    status = {name: value for name, value in status_of(old).items() if name != "conditions"}
    new["status"] = {**status, "conditions": conditions} if conditions else status


def _stamp(new: Object, old: Object | None, now: str) -> None:
    """Set missing times in conditions. If the status is unchanged, lastTransitionTime is kept."""
    before = {_state(item): item.get("lastTransitionTime") for item in _conditions(old or {})}
    for condition in _conditions(new):
        condition["lastUpdateTime"] = condition.get("lastUpdateTime") or now
        changed = condition.get("lastTransitionTime") or before.get(_state(condition)) or now
        condition["lastTransitionTime"] = changed


def _state(condition: Mapping[str, Any]) -> tuple[Any, Any]:
    return condition.get("type"), condition.get("status")


def _validate_status(new: Object, old: Object) -> Iterator[Cause]:
    """A signer may set the certificate, but not approve or deny the request."""
    yield from _change(new, old)
    for name in APPROVAL:
        before, after = (len(_of_type(item, name)) for item in (old, new))
        quoted = field.quote(name)
        if after > before:
            yield field.forbidden("status.conditions", f"updates may not add a condition of type {quoted}")
    stored, given = (status_of(item).get("certificate") or "" for item in (old, new))
    if stored and stored != given:
        yield field.forbidden("status.certificate", "updates may not modify existing certificate content")
    elif given != stored and (wrong := _no_certificate(given)):
        yield field.invalid("status.certificate", "<certificate data>", wrong)


def _change(new: Object, old: Object) -> Iterator[Cause]:
    """The rules for every change of the status. Decisions cannot be removed."""
    yield from _request(new, old)
    yield from _condition_rules(new, old)
    for name in DECISIONS:
        if len(_of_type(new, name)) < len(_of_type(old, name)):
            detail = f"updates may not remove a condition of type {field.quote(name)}"
            yield field.forbidden("status.conditions", detail)


def _condition_rules(new: Object, old: Object) -> Iterator[Cause]:
    seen: set[str] = set()
    stored = {item.get("type") for item in _conditions(old)}
    for at, condition in enumerate(_conditions(new)):
        path, kind, status = f"status.conditions[{at}]", condition.get("type") or "", condition.get("status")
        if not kind:
            yield field.required(f"{path}.type")
        yield from common.one_of(f"{path}.status", status, ("True",) if kind in DECISIONS else STATUSES)
        if kind in APPROVAL and seen & set(APPROVAL) - {kind} and not stored >= set(APPROVAL):
            detail = "Approved and Denied conditions are mutually exclusive"
            yield field.invalid("status.conditions", kind, detail)
        if kind in seen:
            yield field.duplicate(f"{path}.type", kind)
        seen.add(kind)


def _no_certificate(text: str) -> str:
    """The fault in a certificate chain, "" if it is valid."""
    blocks = _BLOCK.findall(base64.b64decode(text))
    for kind, body in blocks:
        if kind != b"CERTIFICATE":
            return f"only CERTIFICATE PEM blocks are allowed, found {field.quote(kind.decode())}"
        if b":" in body:
            return "no PEM block headers are permitted"
        try:
            x509.load_der_x509_certificate(base64.b64decode(body))
        except ValueError as error:
            return str(error)
    return "" if blocks else "must contain at least one CERTIFICATE PEM block"


def _conditions(request: Mapping[str, Any]) -> list[Object]:
    return status_of(request).get("conditions") or []


def _of_type(request: Mapping[str, Any], kind: str) -> list[Object]:
    return [item for item in _conditions(request) if item.get("type") == kind]


def _condition_cell(request: Object) -> str:
    shown = [next((name for name in ("Denied", "Approved") if _of_type(request, name)), "Pending")]
    if _of_type(request, "Failed"):
        shown.append("Failed")
    if status_of(request).get("certificate"):
        shown.append("Issued")
    return ",".join(shown)


def _duration_cell(request: Object) -> str:
    seconds = spec_of(request).get("expirationSeconds")
    return NONE if seconds is None else human_duration(seconds)


KINDS = (
    Kind(
        group="certificates.k8s.io",
        version="v1",
        kind="CertificateSigningRequest",
        resource="certificatesigningrequests",
        namespaced=False,
        has_owned_spec=False,
        short_names=("csr",),
        subresources=("approval", "status"),
        columns=(
            common.NAME,
            common.AGE,
            column("SignerName", common.text("spec", "signerName")),
            column("Requestor", common.text("spec", "username")),
            column("RequestedDuration", _duration_cell),
            column("Condition", _condition_cell),
        ),
        strategy=Strategy(
            prepare_create=common.drop_status,
            prepare_update=_prepare_update,
            validate=_validate,
            status_prepare_update=_prepare_status,
            status_validate_update=_validate_status,
            after_update=certificatedurations.count_issued,
            subresource_rules={"approval": UpdateRules(_prepare_approval, _change)},
            stamp=_stamp,
            fields=common.status_fields("spec.signerName"),
            has_generation=False,
        ),
        name_rule="path-segment",
    ),
)
