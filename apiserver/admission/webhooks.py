"""Dynamic admission (admissionregistration.k8s.io/v1): calls validating and mutating webhooks."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.patch import json as json_patch
from apimachinery.userfiles.shapes import Field, Record
from apiserver.admission.base import Context, Plugin, forbid
from apiserver.admission.configuration import Section
from apiserver.admission.expressions import BUDGET, MATCH_BUDGET, Budget, Facts, met
from apiserver.admission.manifests import ABSOLUTE_PATH, CONFIG_VERSIONS, SETTINGS, Manifests
from apiserver.admission.matching import as_matched, selected, take
from apiserver.admission.webhookcall import Invocation, WebhookCaller, annotate_mutation, annotate_patch
from apiserver.admission.webhookrules import GROUP
from apiserver.kinds.admissionrules import REVIEW_RESOURCES
from apiserver.registry.call import Call
from apiserver.registry.webhookcredentials import Users
from apiserver.request.excused import excuse
from apiserver.storage.watchcache import Derived, ResourceCache
from componentbase import features, tlsutil
from componentbase.cel.expressions import CONDITION
from componentbase.cel.runtime import Failed
from componentbase.cel.timeouts import with_timeout
from pki import kubeconfig

_SETTINGS = Record(*SETTINGS, Field("kubeConfigFile", ABSOLUTE_PATH, "", optional=True))


class _Settings(NamedTuple):
    users: Users | None = None  # the credentials with which this server calls webhooks
    manifests: Manifests | None = None


class _Configurations:
    """The webhook configurations of one source: etcd, or a folder of manifests."""

    def __init__(self, cache: ResourceCache, *, is_static: bool) -> None:
        self._cache = cache
        self._is_static = is_static
        self._decoded = Derived(cache, lambda entry: entry.decoded().get("webhooks") or ())

    def invocations(self, first_index: int) -> list[Invocation]:
        """All webhooks, in the order of their configurations' names."""
        self._decoded.update()
        hooks = [(hook, name) for name in self._cache.entries for hook in self._decoded.values[name]]
        return [
            Invocation(hook, name, index, is_static=self._is_static)
            for index, (hook, name) in enumerate(hooks, first_index)
        ]


class Webhooks(Plugin):
    """The base of both plugins: finds the webhooks for a call, and calls them."""

    connects = True
    resource = ""
    mutating = False

    @classmethod
    def read_settings(cls, section: Section | None) -> _Settings:
        if section is None:
            return _Settings()
        with section.file.locating():
            section.file.check_type("WebhookAdmissionConfiguration", CONFIG_VERSIONS)
        fields = section.read(_SETTINGS)
        file, folder = fields["kubeConfigFile"], fields["staticManifestsDir"]
        users = kubeconfig.load_users(Path(file)) if file else {}
        for user in users.values():
            # A damaged certificate must stop the start. Later, `failurePolicy: Ignore` would hide it.
            tlsutil.client_context(None, user.cert_pem, user.key_pem, insecure=True)
        return _Settings(users, Manifests(cls.__name__, folder, [cls.resource]) if folder else None)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        users, self.manifests = context.settings.get(type(self).__name__, _Settings())
        self._caller = WebhookCaller(context, mutating=self.mutating, users=users)
        self.configuration: ResourceCache = context.objects(GROUP, self.resource)
        self._sources = [_Configurations(self.configuration, is_static=False)]
        if self.manifests is not None:
            self._sources.insert(0, _Configurations(self.manifests.objects(self.resource), is_static=True))

    def handles(self, call: Call) -> bool:
        is_review = call.kind.group_resource in REVIEW_RESOURCES
        return not (is_review and features.enabled("ExcludeAdmissionWebhookVirtualResources"))

    def _hooks(self) -> list[Invocation]:
        """All webhooks. Those from manifests come first."""
        invocations: list[Invocation] = []
        for source in self._sources:
            invocations += source.invocations(len(invocations))
        return invocations

    async def _seen(self, invocation: Invocation, call: Call, budget: Budget) -> Call | None:
        """The call in the version that the webhook wants; None if the webhook does not match.

        A stored webhook never gets admission configurations: otherwise one that refuses everything could not
        be removed. Raises 403 if a match condition fails with an error, unless the webhook ignores failures.
        `budget` is that of all webhooks together, so that their number does not matter.
        """
        hook = invocation.hook
        is_exempt = call.kind.group == GROUP and not invocation.is_static
        if is_exempt or not await selected(self.context, hook, call):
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


class MutatingAdmissionWebhook(Webhooks):
    resource = "mutatingwebhookconfigurations"
    mutating = True

    async def mutate(self, call: Call) -> None:
        """Call the webhooks in turn. Each sees the patches of those before it."""
        budget = Budget(BUDGET)
        reinvocation = call.reinvocation
        for invocation in self._hooks():
            hook = invocation.hook
            who = ("webhook", invocation.is_static, invocation.configuration, hook["name"])
            if not reinvocation.should_invoke(who, call.obj):
                continue
            seen = await self._seen(invocation, call, budget)
            if seen is None:
                continue
            before = call.obj
            await self._ask_and_patch(replace(invocation, round=reinvocation.round), seen, call)
            reinvocation.record(who, hook.get("reinvocationPolicy"), before, call.obj)

    async def _ask_and_patch(self, invocation: Invocation, seen: Call, call: Call) -> None:
        started = time.perf_counter()
        decision = await self._caller.ask(invocation, seen, call)
        excuse(time.perf_counter() - started)
        before = call.obj
        try:
            if decision.refusal is not None:
                raise decision.refusal
            if decision.patch:
                await _apply_patch(invocation.hook["name"], call, seen, decision.patch)
                annotate_patch(call, invocation, decision.patch)
        finally:
            annotate_mutation(call, invocation, mutated=call.obj != before)


async def _apply_patch(name: str, call: Call, seen: Call, patch: list[Object]) -> None:
    """A patch that cannot be applied fails the request under any failure policy."""
    if seen.obj is None:
        problem = "attempted to modify the object, which is not supported for this operation"
        raise errors.internal_error(f'admission webhook "{name}" {problem}')
    try:
        patched = json_patch.apply(seen.obj, patch)
        _check_same_type(seen, patched)
        await take(call, seen, patched)
    except StatusError as error:
        problem = f"its patch cannot be applied: {error}"
        raise errors.internal_error(f'failed calling webhook "{name}": {problem}') from error


def _check_same_type(seen: Call, patched: object) -> None:
    """A patch may remove the fields that name the object's type, but must not name another type."""
    if not isinstance(patched, dict):
        return  # the decoder refuses it
    kind = seen.object_kind
    for field, expected in (("apiVersion", kind.api_version), ("kind", kind.kind)):
        if patched.get(field) not in (None, "", expected, (seen.obj or {}).get(field)):
            raise errors.bad_request(f"it changes {field}, which must be {expected}")


class ValidatingAdmissionWebhook(Webhooks):
    resource = "validatingwebhookconfigurations"

    async def validate(self, call: Call) -> None:
        """Call all matching webhooks in parallel. The first refusal in their order is returned."""
        budget = Budget(BUDGET)
        matching: list[tuple[Invocation, Call]] = []
        for invocation in self._hooks():
            if seen := await self._seen(invocation, call, budget):
                matching.append((Invocation(invocation.hook, invocation.configuration, len(matching)), seen))
        if not matching:
            return
        first, *others = matching
        started = time.perf_counter()
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self._caller.ask(*each, call), name="webhook") for each in others]
            # Mostly only one matches. In this task, its call saves three turns of the event loop.
            decisions = [await self._caller.ask(*first, call)]
        excuse(time.perf_counter() - started)
        decisions += [task.result() for task in tasks]
        for decision in decisions:
            if decision.refusal is not None:
                raise decision.refusal
