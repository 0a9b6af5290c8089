"""Resources that are computed and never stored: access reviews, token reviews and self reviews."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Any

from apimachinery import errors, selectors
from apimachinery import objects as o
from apimachinery.field import quote
from apimachinery.objects import Object
from apimachinery.schema.decode import decode
from apiserver.auth.authorize import Attributes, Decision, Failure, Union
from apiserver.auth.rbacauthorizer import RBAC
from apiserver.auth.selectorattributes import label_selector_of
from apiserver.auth.tokens import Verifier
from apiserver.request import negotiate
from apiserver.request.message import AnyResponse, Request, ok
from apiserver.request.user import User
from apiserver.rest import reviewrules
from apiserver.rest.discovery import Extra

AUTHN, AUTHZ = "authentication.k8s.io", "authorization.k8s.io"

EXTRAS = (
    Extra("", "v1", "bindings", "Binding", True),
    Extra("", "v1", "componentstatuses", "ComponentStatus", False, ("get", "list"), ("cs",)),
    Extra(AUTHN, "v1", "selfsubjectreviews", "SelfSubjectReview", False),
    Extra(AUTHN, "v1", "tokenreviews", "TokenReview", False),
    Extra(AUTHZ, "v1", "localsubjectaccessreviews", "LocalSubjectAccessReview", True),
    Extra(AUTHZ, "v1", "selfsubjectaccessreviews", "SelfSubjectAccessReview", False),
    Extra(AUTHZ, "v1", "selfsubjectrulesreviews", "SelfSubjectRulesReview", False),
    Extra(AUTHZ, "v1", "subjectaccessreviews", "SubjectAccessReview", False),
)
SIGNS = {"In": "=", "NotIn": "!="}  # the operators of field selectors


class Reviews:
    def __init__(
        self,
        authorizer: Union,
        rbac: RBAC,
        verifier: Verifier | None,
        others: Callable[[str], User | None] = lambda _: None,
    ) -> None:
        """`others` finds the users of tokens that do not belong to service accounts.
        These tokens are for this server.
        """
        self._others = others
        self._authorizer = authorizer
        self._rbac = rbac
        self._verifier = verifier

    def table(self) -> Mapping[tuple[str, str, str], Callable[[Request], Awaitable[AnyResponse]]]:
        return {
            (AUTHN, "v1", "selfsubjectreviews"): self.self_review,
            (AUTHN, "v1", "tokenreviews"): self.token,
            (AUTHZ, "v1", "localsubjectaccessreviews"): self.access_of,
            (AUTHZ, "v1", "selfsubjectaccessreviews"): self.own_access,
            (AUTHZ, "v1", "selfsubjectrulesreviews"): self.own_rules,
            (AUTHZ, "v1", "subjectaccessreviews"): self.access_of,
        }

    async def self_review(self, request: Request) -> AnyResponse:
        review = await self._read(request, AUTHN, "SelfSubjectReview")
        made = o.format_time(time.time())
        return ok(
            {
                **review,
                "metadata": {"creationTimestamp": made},
                "status": {"userInfo": request.user.as_dict()},
            },
            201,
        )

    async def token(self, request: Request) -> AnyResponse:
        review = await self._read(request, AUTHN, "TokenReview")
        spec = review.get("spec") or {}
        if not spec.get("token"):
            raise errors.bad_request("token is required for TokenReview in authentication")
        audiences = spec.get("audiences") or []
        user, accepted = self._known(spec["token"], audiences)
        status: Object = {"user": {}, "error": self._why(spec["token"], audiences)}
        if user is not None:
            status = {"authenticated": True, "user": user.as_dict(), "audiences": accepted}
        return ok({**review, "status": status}, 201)

    def _known(self, token: str, audiences: list[str]) -> tuple[User | None, list[str]]:
        """The user of a token, and the requested audiences for which the token is valid."""
        own = self._verifier.audiences if self._verifier else []
        if self._verifier is not None and (user := self._verifier.user(token, audiences or None)):
            return user, self._verifier.accepted_audiences(token, audiences or own)
        shared = [name for name in audiences if name in own] if audiences else own
        return (self._others(token) if shared or not audiences else None), shared

    def _why(self, token: str, audiences: list[str]) -> str:
        """The reason why a token is not valid."""
        text = "invalid bearer token"
        meant = self._verifier.audiences_of(token) if self._verifier and audiences else []
        if not meant or not set(meant).isdisjoint(audiences):
            return text
        shown = [f"[{' '.join(map(quote, names))}]" for names in (meant, audiences)]
        return f"[{text}, token audiences {shown[0]} is invalid for the target audiences {shown[1]}]"

    async def own_access(self, request: Request) -> AnyResponse:
        review = await self._read(request, AUTHZ, "SelfSubjectAccessReview")
        return self._decide(review, request.user, "", own=True)

    async def access_of(self, request: Request) -> AnyResponse:
        local = request.info.resource == "localsubjectaccessreviews"
        name = "LocalSubjectAccessReview" if local else "SubjectAccessReview"
        review = await self._read(request, AUTHZ, name)
        spec = review.get("spec") or {}
        user = User(
            spec.get("user", ""),
            tuple(spec.get("groups") or ()),
            spec.get("uid", ""),
            spec.get("extra") or {},
        )
        return self._decide(review, user, request.info.namespace if local else "", own=False)

    async def own_rules(self, request: Request) -> AnyResponse:
        review = await self._read(request, AUTHZ, "SelfSubjectRulesReview")
        namespace = (review.get("spec") or {}).get("namespace", "")
        if not namespace:
            raise errors.bad_request("no namespace on request")
        rules = [rule.as_dict() for rule in self._rbac.rules_for(request.user, namespace)]
        status = {
            "resourceRules": [rule for rule in rules if rule.get("resources")],
            "nonResourceRules": [rule for rule in rules if rule.get("nonResourceURLs")],
            "incomplete": False,
        }
        return ok({**review, "status": status}, 201)

    def _decide(self, review: Object, user: User, namespace: str, *, own: bool) -> AnyResponse:
        if causes := list(reviewrules.validate(review, namespace, own=own)):
            raise errors.invalid(AUTHZ, "", "", causes)
        spec = review.get("spec") or {}
        resource, path = spec.get("resourceAttributes"), spec.get("nonResourceAttributes")
        wanted = (
            Attributes(user, path.get("verb", ""), path=path.get("path", ""))
            if path is not None
            else _attributes(user, resource or {})
        )
        decision, reason = self._authorizer.authorize(wanted)
        status: Object = {"allowed": decision is Decision.ALLOW}
        if decision is Decision.DENY:
            status["denied"] = True
        if reason:
            status["evaluationError" if isinstance(reason, Failure) else "reason"] = reason
        if not _field_selector(resource or {})[1]:
            status["evaluationError"] = "spec.resourceAttributes.fieldSelector ignored due to parse error"
        elif not label_selector_of((resource or {}).get("labelSelector") or {})[1]:
            status["evaluationError"] = "spec.resourceAttributes.labelSelector ignored due to parse error"
        return ok({**review, "status": status}, 201)

    @staticmethod
    async def _read(request: Request, group: str, kind: str) -> Object:
        """Read the review. If the request has a namespace, the review gets the same one."""
        body, _ = await negotiate.read_request_object(request)
        named, version = body.get("kind") or kind, body.get("apiVersion") or f"{group}/v1"
        if named != kind:
            raise errors.bad_request(f'{named} in version "{version}" cannot be handled as a {kind}')
        area = group.partition(".")[0]
        review, warnings = decode(f"io.k8s.api.{area}.v1.{kind}", body, strict=_strictness(request))
        request.warnings += warnings
        metadata, namespace = dict(review.get("metadata") or {}), request.info.namespace
        given = metadata.pop("namespace", "")
        if namespace and given not in ("", namespace):
            raise errors.bad_request(
                "the namespace of the provided object does not match the namespace sent on the request"
            )
        if namespace:
            metadata["namespace"] = namespace
        metadata.setdefault("creationTimestamp", None)
        return {**review, "kind": kind, "apiVersion": f"{group}/v1", "metadata": metadata}


def _strictness(request: Request) -> Any:
    value = request.info.first("fieldValidation")
    return value if value in ("Ignore", "Warn", "Strict") else "Warn"


def _attributes(user: User, spec: Mapping[str, Any]) -> Attributes:
    names = ("verb", "group", "resource", "namespace", "name", "subresource")
    verb, group, resource, namespace, name, subresource = (spec.get(key, "") for key in names)
    fields, _ = _field_selector(spec)
    labels, _ = label_selector_of(spec.get("labelSelector") or {})
    wanted = Attributes(user, verb, group, resource or "*", namespace, name, subresource)
    return replace(wanted, version=spec.get("version") or "*", field_selector=fields, label_selector=labels)


def _field_selector(attributes: Mapping[str, Any]) -> tuple[str, bool]:
    """The review's field selector as a query parameter, and True if that expresses all of it."""
    given = attributes.get("fieldSelector") or {}
    try:
        found = list(selectors.parse_field_selector(given.get("rawSelector", "")).requirements)
    except errors.StatusError:
        return "", False
    listed = given.get("requirements") or ()
    usable = [each for each in listed if each.get("operator") in SIGNS and len(each.get("values") or ()) == 1]
    found += [
        selectors.FieldRequirement(each.get("key", ""), SIGNS[each["operator"]], each["values"][0])
        for each in usable
    ]
    return str(selectors.FieldSelector(tuple(found))), len(usable) == len(listed)
