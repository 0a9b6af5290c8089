"""CertificateSigningRequests: invalid ones, and the permissions that a write of their status needs."""

from __future__ import annotations

import base64
import copy
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding

from tests.apiserver.kinds.helpers import accepted, cells, kind_of, made, wrong, wrong_update

KIND = kind_of("certificates.k8s.io", "certificatesigningrequests")
NOW, BEFORE = "2026-01-01T00:00:00Z", "2025-01-01T00:00:00Z"


def pem() -> str:
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    request = builder.sign(ed25519.Ed25519PrivateKey.generate(), None)
    return base64.b64encode(request.public_bytes(Encoding.PEM)).decode()


REQUEST = pem()


def request(**spec: Any) -> dict[str, Any]:
    return made(KIND, spec={"request": REQUEST, "signerName": "a.b/c", "usages": ["client auth"], **spec})


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, []),
        ({"request": "eA=="}, ["spec.request Invalid"]),
        ({"usages": []}, ["spec.usages Required"]),
        (
            {"usages": ["client auth", "client auth", "x"]},
            ["spec.usages[1] Duplicate", "spec.usages[2] NotSupported"],
        ),
        ({"signerName": ""}, ["spec.signerName Required"]),
        ({"signerName": "a/b"}, ["spec.signerName Invalid"]),
        ({"signerName": "a.b/c/d"}, ["spec.signerName Invalid"]),
        ({"signerName": "kubernetes.io/legacy-unknown"}, ["spec.signerName Invalid"]),
        ({"expirationSeconds": 599}, ["spec.expirationSeconds Invalid"]),
    ],
)
def test_requests(spec: dict[str, Any], expected: list[str]) -> None:
    assert wrong(KIND, request(**spec)) == expected


def with_status(*conditions: dict[str, str], **status: str) -> dict[str, Any]:
    return {**request(), "status": {"conditions": list(conditions), **status}}


APPROVED, DENIED = {"type": "Approved", "status": "True"}, {"type": "Denied", "status": "True"}


@pytest.mark.parametrize(
    ("new", "expected"),
    [
        (with_status({"type": "Odd", "status": "False"}), []),
        (with_status(APPROVED), ["status.conditions Forbidden"]),
        (with_status({"status": "True"}), ["status.conditions[0].type Required"]),
        (with_status({"type": "Failed"}), ["status.conditions[0].status Required"]),
        (with_status({"type": "Failed", "status": "False"}), ["status.conditions[0].status NotSupported"]),
        (with_status(certificate="eA=="), ["status.certificate Invalid"]),
    ],
)
def test_who_signs_cannot_approve(new: dict[str, Any], expected: list[str]) -> None:
    assert wrong_update(KIND, new, request(), status=True) == expected


def test_an_approval_changes_conditions_alone() -> None:
    rules = KIND.strategy.rules_for("approval")
    old, new = accepted(KIND, request()), with_status(APPROVED, certificate="eA==")
    rules.prepare(new, old)
    assert new["status"] == {"conditions": [APPROVED]} and not [*rules.validate(new, old)]
    both = with_status(APPROVED, DENIED)
    assert [cause.field for cause in rules.validate(both, old)] == ["status.conditions"]
    [removed] = rules.validate(old, new)
    assert "may not remove" in removed.message


def test_conditions_get_their_times() -> None:
    old = with_status({**APPROVED, "lastUpdateTime": BEFORE, "lastTransitionTime": BEFORE})
    new = with_status(copy.deepcopy(APPROVED), {"type": "Odd", "status": "True"})
    KIND.strategy.stamp(new, old, NOW)
    times = [(item["lastUpdateTime"], item["lastTransitionTime"]) for item in new["status"]["conditions"]]
    assert times == [(NOW, BEFORE), (NOW, NOW)]


@pytest.mark.parametrize(
    ("types", "expected"), [(["Failed"], "Pending,Failed"), (["Failed", "Approved"], "Approved,Failed")]
)
def test_a_failure_follows_the_decision_in_the_table(types: list[str], expected: str) -> None:
    signed = with_status(*({"type": each, "status": "True"} for each in types))
    assert cells(KIND, signed)["Condition"] == expected
