"""Calls one admission webhook, applies its failure policy, and records the call in metrics and the audit log.

`webhooks.py` decides which webhooks are called, and in which order.
"""

from __future__ import annotations

import logging
import time
from dataclasses import dataclass, field

import orjson

from apimachinery import errors, meta
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apiserver.admission import metrics, webhookreview
from apiserver.admission.base import Context
from apiserver.admission.webhookrules import operation_of, review
from apiserver.registry.backends import Backends
from apiserver.registry.call import Call
from apiserver.registry.webhookclient import WebhookClient
from apiserver.registry.webhookcredentials import Users
from apiserver.registry.webhookresponses import Unusable
from apiserver.request import deadline
from apiserver.request.ids import new_uid
from componentbase.log import Limited

_log = Limited(logging.getLogger("apiserver.admission"))

# The prefixes of audit annotations.
PATCH_ANNOTATION = "patch.webhook.admission.k8s.io/"
MUTATION_ANNOTATION = "mutation.webhook.admission.k8s.io/"
VALIDATION_ANNOTATION = "validating.webhook.admission.k8s.io/"


@dataclass(frozen=True, slots=True)
class Invocation:
    """A webhook, and its place among those of one request."""

    hook: Object
    configuration: str
    index: int  # among all mutating webhooks, or among the validating ones that match
    round: int = 0  # 1 for a reinvocation
    is_static: bool = False  # it comes from a manifest

    @property
    def place(self) -> str:
        return f"round_{self.round}_index_{self.index}"


@dataclass(frozen=True, slots=True)
class Decision:
    """The decision of a webhook: `refusal` is None if it allows the request, `patch` changes the object."""

    refusal: StatusError | None = None
    patch: list[Object] = field(default_factory=list)
    failure_code: int = 0  # of a call that failed, so that the failure policy decided


class WebhookCaller:
    """Calls the webhooks of one of the two plugins."""

    def __init__(self, context: Context, *, mutating: bool, users: Users | None = None) -> None:
        self._client = WebhookClient(context.hooks, Backends(context.cacher, context.scheme), users=users)
        self._mutating = mutating

    async def ask(self, invocation: Invocation, call: Call, original: Call) -> Decision:
        """`call` is `original` in the version that the webhook wants. It gets warnings and annotations."""
        started = time.perf_counter()
        try:
            decision = await self._review(invocation.hook, call, original)
        except Unusable as error:
            decision = self._apply_failure_policy(invocation, call, error)
        self._record(invocation.hook["name"], operation_of(call), decision, time.perf_counter() - started)
        return decision

    async def _review(self, hook: Object, call: Call, original: Call) -> Decision:
        name = hook["name"]
        if call.dry_run and hook.get("sideEffects") not in ("None", "NoneOnDryRun"):
            return Decision(errors.bad_request(f'admission webhook "{name}" does not support dry run'))
        sent = review(call, new_uid(), original, webhookreview.review_version(hook))
        returned = await self._post(hook, sent)
        try:
            response = webhookreview.verified_response(returned, sent, mutating=self._mutating)
        except Unusable as error:
            raise Unusable(f"received invalid webhook response: {error}") from error
        for key, value in response.get("auditAnnotations", {}).items():
            annotate(call, f"{name}/{key}", value)
        call.warn([text for text in response.get("warnings", ()) if text])
        if not response.get("allowed"):
            return Decision(webhookreview.denied(name, response.get("status", {})))
        return Decision(patch=webhookreview.patch_of(response) if self._mutating else [])

    async def _post(self, hook: Object, sent: Object) -> Object:
        seconds = deadline.at_most(hook.get("timeoutSeconds", 10))
        try:
            return await self._client.post(hook["clientConfig"], sent, webhookreview.SCHEMA, seconds)
        except Unusable as error:
            raise Unusable(f"failed to call webhook: {error}", error.code) from error

    def _apply_failure_policy(self, invocation: Invocation, call: Call, error: Unusable) -> Decision:
        name = invocation.hook["name"]
        if invocation.hook.get("failurePolicy") == "Ignore":
            _log.warning(f"Failed calling webhook, failing open {name}: {error}")
            prefix = MUTATION_ANNOTATION if self._mutating else VALIDATION_ANNOTATION
            annotate(call, f"failed-open.{prefix}{invocation.place}", name)
            return Decision(failure_code=error.code)
        _log.warning(f"Failed calling webhook, failing closed {name}: {error}")
        refusal = errors.internal_error(f'failed calling webhook "{name}": {error}')
        return Decision(refusal, failure_code=error.code)

    def _record(self, name: str, operation: str, decision: Decision, seconds: float) -> None:
        code = decision.failure_code or (decision.refusal.code if decision.refusal else 200)
        code_label = str(min(code, metrics.HIGHEST_CODE))
        rejected = metrics.PASSED if decision.refusal is None else metrics.REJECTED
        step = "admit" if self._mutating else "validating"
        labels = (name, step, operation)
        metrics.WEBHOOKS.series[*labels, rejected].observe(seconds)
        metrics.WEBHOOK_REQUESTS.series[*labels, rejected, code_label].value += 1
        if decision.refusal is not None:
            error_type = "calling_webhook_error" if decision.failure_code else "no_error"
            metrics.WEBHOOK_REJECTIONS.series[*labels, error_type, code_label].value += 1
        elif decision.failure_code:
            metrics.WEBHOOK_FAIL_OPENS.series[name, step].value += 1


def annotate(call: Call, key: str, value: str) -> None:
    """Add an audit annotation. The first value of a key stays, so a webhook cannot rewrite the record."""
    if meta.qualified_name(key):
        _log.warning(f"Failed to set admission audit annotation {key[:320]!r}: its key is no qualified name")
    else:
        call.annotations.setdefault(key, value)


def annotate_mutation(call: Call, invocation: Invocation, *, mutated: bool) -> None:
    """Record that a mutating webhook was called, whatever came of it."""
    _annotate_webhook(call, MUTATION_ANNOTATION, invocation, {"mutated": mutated})


def annotate_patch(call: Call, invocation: Invocation, patch: list[Object]) -> None:
    """Record a patch that was applied. The audit log shows it only where it shows the request's body."""
    operations = [dict(sorted(operation.items())) for operation in patch]
    facts = {"patch": operations, "patchType": webhookreview.JSON_PATCH}
    _annotate_webhook(call, PATCH_ANNOTATION, invocation, facts)


def _annotate_webhook(call: Call, prefix: str, invocation: Invocation, facts: Object) -> None:
    value = {"configuration": invocation.configuration, "webhook": invocation.hook["name"], **facts}
    annotate(call, prefix + invocation.place, orjson.dumps(value).decode())
