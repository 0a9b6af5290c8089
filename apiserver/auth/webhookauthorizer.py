"""Authorization by another server, which gets SubjectAccessReviews. Its responses are cached."""

from __future__ import annotations

import logging
import time
from dataclasses import dataclass

import orjson

from apimachinery.objects import Object
from apiserver.auth import expressions
from apiserver.auth.authorize import Attributes, Decision, Failure
from apiserver.auth.reviewcache import NOT_CACHED, ReviewCache
from apiserver.auth.selectorattributes import field_requirements, label_requirements
from apiserver.options import AUTHORIZED_TTL, UNAUTHORIZED_TTL
from apiserver.registry.webhookclient import Post
from apiserver.registry.webhookresponses import TimedOut, Unusable
from componentbase import metrics
from componentbase.log import Limited

_log = Limited(logging.getLogger("apiserver.auth"))

ACCESS_REVIEW = "io.k8s.api.authorization.v1.SubjectAccessReview"

_PREFIX = "apiserver_authorization_webhook"
_LABELS = ("name", "result")
_CALLS = metrics.counter(f"{_PREFIX}_evaluations", "Reviews by authorization webhooks.", _LABELS)
_DURATION = metrics.histogram(f"{_PREFIX}_duration_seconds", "Time of a review, with its retries.", _LABELS)
_FAILED_OPEN = metrics.counter(
    f"{_PREFIX}_evaluations_fail_open",
    "Failed reviews that left the decision to the next authorizer.",
    _LABELS,
)


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of one webhook. With `denies` (`failurePolicy: Deny`), a failure denies the request."""

    name: str
    allowed_seconds: float = AUTHORIZED_TTL
    refused_seconds: float = UNAUTHORIZED_TTL
    denies: bool = False
    conditions: tuple[str, ...] = ()
    version: str = "v1"  # of the reviews


class WebhookAuthorizer:
    def __init__(self, settings: Settings, post: Post) -> None:
        self._settings = settings
        self._post = post
        self._cache: ReviewCache[tuple[Decision, str]] = ReviewCache(time.monotonic)

    def authorize(self, wanted: Attributes) -> tuple[Decision, str]:
        """Raises Pending if the server must be called first."""
        spec = specification(wanted)
        try:
            matches = _conditions_match(self._settings.conditions, _with_empty_fields(spec))
        except expressions.Failed as error:
            return self._failure(f"match condition: {error}")
        if not matches:
            return Decision.NO_OPINION, ""
        key = orjson.dumps(spec, option=orjson.OPT_SORT_KEYS)
        return self._cache.get(key, lambda: self._review(spec))

    async def _review(self, spec: Object) -> tuple[tuple[Decision, str], float]:
        """The webhook's decision with its reason, and the seconds for which it holds."""
        version = self._settings.version
        if version == "v1beta1" and "groups" in spec:  # the only difference between the versions
            spec = {"group" if name == "groups" else name: value for name, value in spec.items()}
        review = {
            "kind": "SubjectAccessReview",
            "apiVersion": f"authorization.k8s.io/{version}",
            "spec": spec,
        }
        started = time.monotonic()
        try:
            status = (await self._post(review)).get("status", {})
        except Unusable as error:
            _log.warning(f"authorization webhook {self._settings.name}: {error}")
            self._record("timeout" if isinstance(error, TimedOut) else "error", started)
            return self._failure(str(error)), NOT_CACHED
        self._record("success", started)
        ttl = self._settings.allowed_seconds if status.get("allowed") else self._settings.refused_seconds
        return _decision(status), ttl

    def _record(self, result: str, started: float) -> None:
        labels = (self._settings.name, result)
        _CALLS.labels(*labels).inc()
        _DURATION.labels(*labels).observe(time.monotonic() - started)
        if result != "success" and not self._settings.denies:
            _FAILED_OPEN.labels(*labels).inc()

    def _failure(self, why: str) -> tuple[Decision, str]:
        return (Decision.DENY if self._settings.denies else Decision.NO_OPINION), Failure(why)


def _conditions_match(conditions: tuple[str, ...], request: Object) -> bool:
    """False if any condition is false, even after one that has failed. Otherwise a failure raises Failed."""
    failures = []
    for text in conditions:
        try:
            result = expressions.evaluate(text, "request", request)
        except expressions.Failed as error:
            failures.append(error)
            continue
        if result is False:
            return False
        if result is not True:
            failures.append(expressions.Failed(f"{text} must evaluate to bool"))
    if failures:
        raise failures[0]
    return True


def _decision(status: Object) -> tuple[Decision, str]:
    if status.get("allowed") and status.get("denied"):
        # The failure policy does not apply: no later authorizer may allow what this one has denied.
        return Decision.DENY, Failure("webhook subject access review returned both allow and deny response")
    reason = status.get("reason") or ""
    if status.get("denied"):
        return Decision.DENY, reason
    return (Decision.ALLOW if status.get("allowed") else Decision.NO_OPINION), reason


def specification(wanted: Attributes) -> Object:
    """The SubjectAccessReviewSpec for a request, without empty fields."""
    user = wanted.user
    if wanted.is_resource:
        names = expressions.RESOURCE_ATTRIBUTES
        matches: Object = {"resourceAttributes": {name: getattr(wanted, name) for name in names}}
        if fields := list(field_requirements(wanted.field_selector)):
            matches["resourceAttributes"]["fieldSelector"] = {"requirements": fields}
        if labels := list(label_requirements(wanted.label_selector)):
            matches["resourceAttributes"]["labelSelector"] = {"requirements": labels}
    else:
        matches = {"nonResourceAttributes": {"path": wanted.path, "verb": wanted.verb}}
    matches = {name: {key: value for key, value in each.items() if value} for name, each in matches.items()}
    extra = {key: list(values) for key, values in user.extra.items()}
    who = {"user": user.name, "groups": list(user.groups), "uid": user.uid, "extra": extra}
    return {**matches, **{key: value for key, value in who.items() if value}}


def _with_empty_fields(spec: Object) -> Object:
    """The variable `request`. A condition on the namespace must not fail for a request without one."""
    request = {"user": "", "groups": [], "uid": "", "extra": {}, **spec}
    if "resourceAttributes" in spec:
        empty = dict.fromkeys(expressions.RESOURCE_ATTRIBUTES, "")
        request["resourceAttributes"] = empty | spec["resourceAttributes"]
    return request
