"""Resources that are computed and never stored: access reviews, token reviews and self reviews."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from apimachinery import errors, selectors
from apimachinery import objects as o
from apimachinery.field import quote
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.auth.authorize import Attributes, Decision, Failure, Union
from apiserver.auth.pending import decided
from apiserver.auth.rbacauthorizer import RBAC
from apiserver.auth.selectorattributes import label_selector_of
from apiserver.auth.tokens import Verifier
from apiserver.registry.call import Call
from apiserver.registry.virtual import VirtualResource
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


class Review(VirtualResource):
    """One kind of review: the check of its question, and the function that answers it."""

    def __init__(
        self,
        resource: str,
        answer: Callable[[Call, Object], Object],
        check: Callable[[Call, Object], None] | None = None,
    ) -> None:
        extra = next(each for each in EXTRAS if each.resource == resource)
        self.kind = Kind(extra.group, extra.version, extra.kind, resource, extra.namespaced)
        self._answer = answer
        self._check = check

    async def validate(self, call: Call, obj: Object) -> None:
        if self._check is not None:
            self._check(call, obj)

    async def create(self, call: Call, obj: Object) -> Object:
        # An answer may have to wait for a webhook. Only this step is repeated then, and not admission.
        answered = await decided(self._answer, call, obj)
        return {"kind": self.kind.kind, "apiVersion": self.kind.api_version, **answered}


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

    def resources(self) -> list[Review]:
        return [
            Review("selfsubjectreviews", self.self_review),
            Review("tokenreviews", self.token, _check_token_review),
            Review("localsubjectaccessreviews", self.access_of, _check_access_review),
            Review("selfsubjectaccessreviews", self.own_access, _check_access_review),
            Review("selfsubjectrulesreviews", self.own_rules, _check_rules_review),
            Review("subjectaccessreviews", self.access_of, _check_access_review),
        ]

    def self_review(self, call: Call, _review: Object) -> Object:
        made = o.format_time(time.time())
        return {"metadata": {"creationTimestamp": made}, "status": {"userInfo": call.user.as_dict()}}

    def token(self, call: Call, review: Object) -> Object:
        spec = review["spec"]
        audiences = spec.get("audiences") or []
        user, accepted = self._known(spec["token"], audiences)
        status: Object = {"user": {}, "error": self._why(spec["token"], audiences)}
        if user is not None:
            status = {"authenticated": True, "user": user.as_dict(), "audiences": accepted}
            call.warn(user.warnings)
        return {**review, "status": status}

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

    def own_access(self, call: Call, review: Object) -> Object:
        return self._decide(review, call.user)

    def access_of(self, _call: Call, review: Object) -> Object:
        spec = review.get("spec") or {}
        user = User(
            spec.get("user", ""),
            tuple(spec.get("groups") or ()),
            spec.get("uid", ""),
            spec.get("extra") or {},
        )
        return self._decide(review, user)

    def own_rules(self, call: Call, review: Object) -> Object:
        rules = [rule.as_dict() for rule in self._rbac.rules_for(call.user, review["spec"]["namespace"])]
        status = {
            "resourceRules": [rule for rule in rules if rule.get("resources")],
            "nonResourceRules": [rule for rule in rules if rule.get("nonResourceURLs")],
            "incomplete": False,
        }
        return {"metadata": {}, "spec": {}, "status": status}

    def _decide(self, review: Object, user: User) -> Object:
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
        parsed = {
            "fieldSelector": _field_selector(resource or {})[1],
            "labelSelector": label_selector_of((resource or {}).get("labelSelector") or {})[1],
        }
        ignored = [
            f"spec.resourceAttributes.{name} ignored due to parse error"
            for name, ok in parsed.items()
            if not ok
        ]
        if ignored:
            status["evaluationError"] = "; ".join(ignored)
        return {**review, "status": status}


def _check_token_review(_call: Call, review: Object) -> None:
    if not o.spec(review).get("token"):
        raise errors.bad_request("token is required for TokenReview in authentication")


def _check_rules_review(_call: Call, review: Object) -> None:
    if not o.spec(review).get("namespace"):
        raise errors.bad_request("no namespace on request")


def _check_access_review(call: Call, review: Object) -> None:
    own = call.kind.resource == "selfsubjectaccessreviews"
    if causes := list(reviewrules.validate(review, o.namespace(review), own=own)):
        raise errors.invalid(AUTHZ, "", "", causes)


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
