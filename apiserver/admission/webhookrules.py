"""Matches calls with the rules of webhooks, and builds their AdmissionReview. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.registry.call import Call

GROUP = "admissionregistration.k8s.io"


def operation_of(call: Call) -> str:
    if call.verb == "connect":
        return "CONNECT"
    if call.obj is None:
        return "DELETE"
    return "CREATE" if call.old is None else "UPDATE"


def matches(rule: Mapping[str, Any], call: Call) -> bool:
    kind = call.kind
    if rule.get("scope", "*") not in ("*", "Namespaced" if kind.namespaced else "Cluster"):
        return False
    given = (
        ("operations", operation_of(call)),
        ("apiGroups", kind.group),
        ("apiVersions", kind.version),
    )
    if not all(value in (rule.get(name) or ()) or "*" in (rule.get(name) or ()) for name, value in given):
        return False
    return any(_resource(text, kind.resource, call.subresource) for text in rule.get("resources") or ())


def _resource(text: str, resource: str, subresource: str) -> bool:
    """True if a rule's resource matches:
    `pods`, `pods/status`, `pods/*`, `*/scale`, `*` (no subresource) or `*/*`.
    """
    name, slash, below = text.partition("/")
    if name not in ("*", resource):
        return False
    return below in ("*", subresource) if slash else not subresource


def _type_of(kind: Kind) -> Object:
    return {"group": kind.group, "version": kind.version, "kind": kind.kind}


def _resource_of(kind: Kind) -> Object:
    return {"group": kind.group, "version": kind.version, "resource": kind.resource}


def review(call: Call, uid: str, original: Call | None = None, version: str = "v1") -> Object:
    """The AdmissionReview of a call. `original` is the call before conversion to another version."""
    kind, operation = call.kind, operation_of(call)
    requested = original or call
    request: Object = {
        "uid": uid,
        "kind": _type_of(call.object_kind),
        "resource": _resource_of(kind),
        "requestKind": _type_of(requested.object_kind),
        "requestResource": _resource_of(requested.kind),
        "operation": operation,
        "userInfo": call.user.as_dict(),
        "object": call.obj,
        "oldObject": call.old,
        "dryRun": call.dry_run,
        "options": None,
    }
    if call.name and call.verb != "deletecollection":  # there, only `oldObject` has the name
        request["name"] = call.name
    if operation != "CONNECT":
        # The options have the type of the operation, so a patch has UpdateOptions.
        sent = (call.options and call.options.as_sent) or {}
        request["options"] = {**sent, "kind": f"{operation.title()}Options", "apiVersion": "meta.k8s.io/v1"}
    if call.subresource:
        request["subResource"] = request["requestSubResource"] = call.subresource
    if kind.namespaced:
        request["namespace"] = call.namespace
    elif call.is_for("", "namespaces"):
        request["namespace"] = call.name
    return {"kind": "AdmissionReview", "apiVersion": f"admission.k8s.io/{version}", "request": request}
