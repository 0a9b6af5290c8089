"""A CRD in a group of the Kubernetes project must say where it was approved (KEP-2337). Pure.

Validation refuses a new CRD that does not, and a condition shows the state of a stored one.
"""

from __future__ import annotations

from typing import NamedTuple
from urllib.parse import urlsplit

from apimachinery import objects as o
from apimachinery.objects import Object

ANNOTATION = "api-approved.kubernetes.io"
APPROVED, UNAPPROVED = "ApprovedAnnotation", "UnapprovedAnnotation"
MISSING, INVALID = "MissingAnnotation", "InvalidAnnotation"
_RULE = f'protected groups must have approval annotation "{ANNOTATION}"'
_SEE = "see https://github.com/kubernetes/enhancements/pull/1111"


class State(NamedTuple):
    reason: str
    message: str


def is_protected(group: str) -> bool:
    return f".{group}".endswith((".k8s.io", ".kubernetes.io"))


def state_of(crd: Object) -> State:
    given = o.annotations_of(crd).get(ANNOTATION, "")
    if not given:
        return State(MISSING, f"{_RULE}, {_SEE}")
    if given.startswith("unapproved"):
        return State(UNAPPROVED, f'not approved: "{given}"')
    if _is_url(given):
        return State(APPROVED, f"approved in {given}")
    return State(INVALID, f'{_RULE} with either a URL or a reason starting with "unapproved", {_SEE}')


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
    except ValueError:
        return False
    return bool(parts.scheme and parts.netloc)
