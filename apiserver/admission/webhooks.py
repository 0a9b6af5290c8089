"""Dynamic admission (admissionregistration.k8s.io/v1): calls validating and mutating webhooks."""

from __future__ import annotations

import asyncio
import base64
import logging
import time
import uuid
from dataclasses import dataclass

import orjson

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.patch import json as json_patch
from apiserver.admission import metrics
from apiserver.admission.base import Context, Plugin, forbid
from apiserver.admission.expressions import BUDGET, MATCH_BUDGET, Budget, Facts, met
from apiserver.admission.matching import as_matched, selected, take
from apiserver.admission.webhookrules import GROUP, operation_of, review
from apiserver.registry.backends import Backends
from apiserver.registry.call import Call
from apiserver.registry.patching import clone
from apiserver.registry.webhookclient import CallFailed, WebhookClient
from apiserver.request.excused import excuse
from apiserver.storage.watchcache import Derived, ResourceCache
from componentbase.cel.expressions import CONDITION
from componentbase.cel.runtime import Failed
from componentbase.cel.timeouts import with_timeout
from componentbase.log import Limited

_log = Limited(logging.getLogger("apiserver.admission"))

REVIEWS = ("v1", "v1beta1")  # supported versions of AdmissionReview


@dataclass(frozen=True, slots=True)
class Decision:
    """The decision of a webhook: `refusal` is None if it allows the request, `patch` changes the object."""

    refusal: StatusError | None = None
    patch: bytes = b""
    failure_code: int = 0  # of a call that failed, so that the failure policy decided


class Webhooks(Plugin):
    """The base of both plugins: finds the webhooks for a call, and calls them."""

    connects = True
    resource = ""
    label = ""  # in metrics

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._client = WebhookClient(context.hooks, Backends(context.cacher, context.scheme))
        self.configuration: ResourceCache = context.objects(GROUP, self.resource)
        self._decoded = Derived(self.configuration, lambda entry: entry.decoded().get("webhooks") or ())

    def _hooks(self) -> list[Object]:
        """All webhooks, in the order of their configurations' names."""
        self._decoded.update()
        return [hook for name in self.configuration.entries for hook in self._decoded.values[name]]

    async def _seen(self, hook: Object, call: Call, budget: Budget) -> Call | None:
        """The call in the version that the webhook wants; None if the webhook does not match.

        Admission configurations are never sent: otherwise a webhook that refuses everything could not be
        removed. Raises 403 if a match condition fails with an error, unless the webhook ignores failures.
        `budget` is that of all webhooks together, so that their number does not matter.
        """
        if call.kind.group == GROUP or not await selected(self.context, hook, call):
            return None
        exact = hook.get("matchPolicy") == "Exact"
        found = await as_matched(self.context, call, hook.get("rules") or (), exact=exact)
        if found is None or not hook.get("matchConditions"):
            return found
        conditions, authorizer = hook["matchConditions"], self.context.authorizer
        try:
            holds = await with_timeout(
                lambda: met(
                    conditions, Facts(found, authorizer, budget=Budget(MATCH_BUDGET, budget)), CONDITION
                )
            )
        except Failed as error:
            if hook.get("failurePolicy") == "Ignore":
                return None
            raise forbid(call, str(error)) from error
        return found if holds else None

    async def _call(self, hook: Object, call: Call, original: Call) -> Decision:
        """Call one webhook, and record its metrics."""
        started = time.perf_counter()
        outcome = await self._ask(hook, call, original)
        self._record(hook["name"], operation_of(call), outcome, time.perf_counter() - started)
        return outcome

    def _record(self, name: str, operation: str, outcome: Decision, seconds: float) -> None:
        code = outcome.failure_code or (outcome.refusal.code if outcome.refusal else 200)
        code_label = str(min(code, metrics.HIGHEST_CODE))
        rejected = metrics.PASSED if outcome.refusal is None else metrics.REJECTED
        labels = (name, self.label, operation)
        metrics.WEBHOOKS.series[*labels, rejected].observe(seconds)
        metrics.WEBHOOK_REQUESTS.series[*labels, rejected, code_label].value += 1
        if outcome.refusal is not None:
            error_type = "calling_webhook_error" if outcome.failure_code else "no_error"
            metrics.WEBHOOK_REJECTIONS.series[*labels, error_type, code_label].value += 1
        elif outcome.failure_code:
            metrics.WEBHOOK_FAIL_OPENS.series[name, self.label].value += 1

    async def _ask(self, hook: Object, call: Call, original: Call) -> Decision:
        """The decision of a webhook. If the call fails, the result depends on its failure policy."""
        if call.dry_run and hook.get("sideEffects") not in ("None", "NoneOnDryRun"):
            return Decision(
                errors.bad_request(f'admission webhook "{hook["name"]}" does not support dry run')
            )
        uid, version = str(uuid.uuid4()), review_version(hook)
        try:
            sent = orjson.dumps(review(call, uid, original, version))
            response = await self._post(hook, sent, hook.get("timeoutSeconds", 10))
            return decision(hook, response, uid, call, version)
        except CallFailed as error:
            failure = str(error)
            code = error.code
        if hook.get("failurePolicy") == "Ignore":
            _log.warning(f"Failed calling webhook, failing open {hook['name']}: {failure}")
            return Decision(failure_code=code)
        _log.warning(f"Failed calling webhook, failing closed {hook['name']}: {failure}")
        refusal = errors.internal_error(f'failed calling webhook "{hook["name"]}": {failure}')
        return Decision(refusal, failure_code=code)

    async def _post(self, hook: Object, body: bytes, seconds: int) -> Object:
        try:
            return await self._client.post(hook["clientConfig"], body, seconds)
        except CallFailed as error:
            raise CallFailed(f"failed to call webhook: {error}", error.code) from error


class MutatingAdmissionWebhook(Webhooks):
    resource = "mutatingwebhookconfigurations"
    label = "admit"

    async def mutate(self, call: Call) -> None:
        """Call the webhooks in turn.
        One with reinvocation is called again if others have changed the object since.
        """
        budget = Budget(BUDGET)
        left = [
            (hook, clone(call.obj or {}))
            for hook in self._hooks()
            if await self._apply(hook, call, budget) and hook.get("reinvocationPolicy") == "IfNeeded"
        ]
        for hook, saw in left:
            if saw != call.obj:
                await self._apply(hook, call, budget)

    async def validate(self, call: Call) -> None:
        """Mutating webhooks are called for deletions too: they cannot change anything, but may refuse."""
        budget = Budget(BUDGET)
        if call.obj is None:
            for hook in self._hooks():
                await self._apply(hook, call, budget)

    async def _apply(self, hook: Object, call: Call, budget: Budget) -> bool:
        """Call the webhook if it matches, and apply its patch. True if it matches."""
        seen = await self._seen(hook, call, budget)
        if seen is None:
            return False
        started = time.perf_counter()
        found = await self._call(hook, seen, call)
        excuse(time.perf_counter() - started)
        if found.refusal is not None:
            raise found.refusal
        if found.patch and call.obj is not None and seen.obj is not None:
            try:
                await take(call, seen, json_patch.apply(seen.obj, orjson.loads(found.patch)))
            except (StatusError, orjson.JSONDecodeError) as error:
                why = f'failed calling webhook "{hook["name"]}": its patch cannot be applied: {error}'
                raise errors.internal_error(why) from error
        return True


class ValidatingAdmissionWebhook(Webhooks):
    resource = "validatingwebhookconfigurations"
    label = "validating"

    async def validate(self, call: Call) -> None:
        """Call all matching webhooks in parallel. The first refusal in their order is returned."""
        budget = Budget(BUDGET)
        hooks = [(hook, seen) for hook in self._hooks() if (seen := await self._seen(hook, call, budget))]
        started = time.perf_counter()
        async with asyncio.TaskGroup() as group:
            sent = [group.create_task(self._call(hook, seen, call), name="webhook") for hook, seen in hooks]
        excuse(time.perf_counter() - started)
        for task in sent:
            refusal = task.result().refusal
            if refusal is not None:
                raise refusal


def review_version(hook: Object) -> str:
    """The first version of AdmissionReview in the webhook's list that is supported here."""
    return next((name for name in hook.get("admissionReviewVersions") or () if name in REVIEWS), "v1")


def decision(hook: Object, document: Object, uid: str, call: Call, version: str = "v1") -> Decision:
    """Read the response in an AdmissionReview. Raises CallFailed if it is not valid.
    In v1beta1, its type and uid may be missing, and a patch without a type is a JSON patch.
    """
    response, strict = document.get("response"), version == "v1"
    if not isinstance(response, dict):
        raise CallFailed("expected response.uid: the webhook response was absent")
    named = document.get("kind"), document.get("apiVersion")
    if strict and named != ("AdmissionReview", "admission.k8s.io/v1"):
        raise CallFailed(
            f"expected webhook response of admission.k8s.io/v1, got {document.get('apiVersion')}"
        )
    if strict and response.get("uid") != uid:
        raise CallFailed(f'expected response.uid="{uid}", got "{response.get("uid")}"')
    if not isinstance(response.get("allowed"), bool | None):
        raise CallFailed("response.allowed must be a boolean")
    call.warnings += [str(text) for text in response.get("warnings") or () if text not in call.warnings]
    if not response.get("allowed"):
        return Decision(denied(hook["name"], response.get("status") or {}))
    patch = response.get("patch")
    if not patch:
        return Decision()
    if response.get("patchType") != "JSONPatch" and (strict or response.get("patchType")):
        raise CallFailed(
            f"webhook returned response.patchType {response.get('patchType')!r}, only JSONPatch is known"
        )
    try:
        return Decision(patch=base64.b64decode(patch, validate=True))
    except ValueError as error:
        raise CallFailed(f"response.patch is not base64: {error}") from error


def denied(name: str, status: Object) -> StatusError:
    """A refusal with the webhook's message (apiserver/pkg/admission/plugin/webhook/errors.ToStatusErr)."""
    by = f'admission webhook "{name}" denied the request'
    message, reason = status.get("message"), status.get("reason", "")
    text = f"{by}: {message or reason}" if message or reason else f"{by} without explanation"
    code = status.get("code") or 400
    return errors.status(max(int(code), 400), reason, text, details=status.get("details") or {})
