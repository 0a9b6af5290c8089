"""Reads the AdmissionReview with which a webhook responds. Pure.

A response that is not valid counts as a failed call, so the webhook's failure policy decides. That is true
even if it says `allowed: false`. Upstream: `VerifyAdmissionResponse`.
"""

from __future__ import annotations

import base64

from apimachinery import errors
from apimachinery.api import Status
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.schema import responses
from apimachinery.schema.responses import META, TYPE_META, Malformed, MapOf, Pointer, Schema
from apiserver.registry.webhookresponses import Unusable, check_type

VERSIONS = ("v1", "v1beta1")
JSON_PATCH = "JSONPatch"

_KIND: Schema = {"group": "string", "version": "string", "kind": "string"}
_RESOURCE: Schema = {"group": "string", "version": "string", "resource": "string"}
# Many webhooks send the request back. Nothing reads it, but its types must be right.
_REQUEST: Schema = {
    "uid": "string",
    "kind": _KIND,
    "resource": _RESOURCE,
    "subResource": "string",
    "requestKind": _KIND,
    "requestResource": _RESOURCE,
    "requestSubResource": "string",
    "name": "string",
    "namespace": "string",
    "operation": "string",
    "userInfo": "io.k8s.api.authentication.v1.UserInfo",
    "dryRun": "boolean",
}
_RESPONSE: Schema = {
    "uid": "string",
    "allowed": "boolean",
    "status": Pointer(META + "Status"),
    "patch": "bytes",
    "patchType": Pointer("string"),
    "auditAnnotations": MapOf("string"),
    "warnings": ["string"],
}
SCHEMA: Schema = {**TYPE_META, "request": _REQUEST, "response": Pointer(_RESPONSE)}


def review_version(hook: Object) -> str:
    """The first version of AdmissionReview in the webhook's list that is supported here."""
    return next((name for name in hook.get("admissionReviewVersions") or () if name in VERSIONS), "v1")


def verified_response(review: Object, sent: Object, *, mutating: bool) -> Object:
    """The response in a decoded review. Raises Unusable."""
    if "response" not in review:
        raise Unusable("webhook response was absent")
    response: Object = review["response"]
    if sent["apiVersion"].endswith("/v1beta1"):  # the other checks came with v1
        return {**response, "patchType": JSON_PATCH}
    uid = sent["request"]["uid"]
    if response.get("uid") != uid:
        raise Unusable(f'expected response.uid="{uid}", got "{response.get("uid", "")}"')
    check_type(review, sent)
    _check_patch_fields(response, mutating)
    return response


def _check_patch_fields(response: Object, mutating: bool) -> None:
    has_patch = bool(response.get("patch"))
    has_type = "patchType" in response
    if has_patch and not mutating:
        raise Unusable("validating webhook may not return response.patch")
    if has_type and not mutating:
        raise Unusable("validating webhook may not return response.patchType")
    if has_patch and not has_type:
        raise Unusable("webhook returned response.patch but not response.patchType")
    if has_type and not has_patch:
        raise Unusable("webhook returned response.patchType but not response.patch")
    if response.get("patchType") == "":
        raise Unusable('webhook returned invalid response.patchType of ""')


def patch_of(response: Object) -> list[Object]:
    """The operations of a verified response. Go writes none as `null`. Raises Unusable."""
    if not response.get("patch"):
        return []
    try:
        operations: list[Object] = responses.decode(base64.b64decode(response["patch"]), [MapOf("raw")])
    except Malformed as error:
        raise Unusable(f"received undecodable patch in webhook response: {error}") from error
    if operations and response["patchType"] != JSON_PATCH:
        raise Unusable(f'unsupported patch type "{response["patchType"]}"', 400)
    return operations


def denied(name: str, status: Status) -> StatusError:
    """A refusal with the webhook's message. Upstream: `ToStatusErr`."""
    denied_by = f'admission webhook "{name}" denied the request'
    reason = status.get("reason", "")
    explanation = status.get("message") or reason
    message = f"{denied_by}: {explanation}" if explanation else f"{denied_by} without explanation"
    code = max(status.get("code", 0), 400)
    if code > 999:  # HTTP cannot carry it
        code = 500
    return errors.status(code, reason, message, details=dict(status.get("details", {})))
