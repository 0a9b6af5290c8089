"""The admission chain: the plugins that may change or refuse a write.

Authorization has decided that the user may write such objects, but it never saw the body. Admission does. It
has two phases, and in each the plugins run one after another, in the order of plugins.py:

1. `mutate` may change the object, for example mount a service account's token into a pod. If a webhook or
   a policy has changed it, the phase runs once more, so that an injected sidecar gets that token too.
2. `validate` may only refuse. It runs last before the write, so no later plugin can undo what it checked.

Invariants:

- The first plugin that raises ends the request. Reads never pass admission.
- A write that loses against another is admitted again. A plugin must cope with seeing one request twice.
- If a plugin's rules cannot be read, the write is refused: one of them might have forbidden it.

Upstream: `admission/chain.go` and `reinvocation.go`.
"""

from __future__ import annotations

from collections.abc import Sequence
from time import perf_counter

from apimachinery import errors
from apiserver.admission.base import Plugin
from apiserver.admission.metrics import PASSED, PHASES, PLUGINS, REJECTED
from apiserver.admission.webhookrules import operation_of
from apiserver.registry.call import Call, Reinvocation
from apiserver.storage.watchcache import ResourceCache
from componentbase import tracing


class AdmissionChain:
    """All enabled plugins. The registry calls both phases for each write."""

    def __init__(self, plugins: Sequence[Plugin]) -> None:
        self._mutating = _Phase(plugins, "mutate", label="admit")
        self._validating = _Phase(plugins, "validate", label="validate")
        self.manifests = [plugin.manifests for plugin in plugins if plugin.manifests is not None]

    async def mutate(self, call: Call) -> None:
        with tracing.span("mutating admission"):
            call.reinvocation = Reinvocation()
            await self._mutating.run_plugins(call)
            if call.reinvocation.changes:
                call.reinvocation.round = 1
                await self._mutating.run_plugins(call)

    async def validate(self, call: Call) -> None:
        with tracing.span("validating admission"):
            await self._validating.run_plugins(call)


class _Phase:
    """The plugins of one phase.

    Most plugins care only for pods, and most writes are of Leases, Events and statuses. So each resource
    gets its own short list, once at the start.
    """

    def __init__(self, plugins: Sequence[Plugin], method: str, *, label: str) -> None:
        self._method = method
        self._label = label  # the phase's name in metrics
        members = [plugin for plugin in plugins if _overrides(plugin, method)]
        self._for_any_resource = [plugin for plugin in members if not plugin.resources]
        self._by_resource: dict[str, list[Plugin]] = {}
        for member in members:
            for resource in member.resources:
                self._by_resource[resource] = _select_for_resource(members, resource)

    async def run_plugins(self, call: Call) -> None:
        """Give the call to each plugin that it concerns. Raises the StatusError of the first that refuses."""
        operation = operation_of(call)
        phase_started = perf_counter()
        for plugin in self._by_resource.get(call.kind.resource, self._for_any_resource):
            rules = plugin.configuration
            if rules is not None and rules.unreadable:
                _refuse_if_rule_is_unreadable(rules, call)
            if rules is not None and not rules.entries and plugin.manifests is None:
                continue  # for example, the cluster has no webhooks
            if operation == "CONNECT" and not plugin.connects:
                continue
            if not plugin.handles(call):
                continue
            name = type(plugin).__name__
            started = perf_counter()
            try:
                await getattr(plugin, self._method)(call)
            except errors.StatusError:
                PLUGINS.series[name, self._label, operation, REJECTED].observe(perf_counter() - started)
                PHASES.series[self._label, operation, REJECTED].observe(perf_counter() - phase_started)
                raise
            PLUGINS.series[name, self._label, operation, PASSED].observe(perf_counter() - started)
        PHASES.series[self._label, operation, PASSED].observe(perf_counter() - phase_started)


def _overrides(plugin: Plugin, method: str) -> bool:
    """True if a plugin takes part in a phase. The methods of the base class do nothing."""
    return getattr(type(plugin), method) is not getattr(Plugin, method)


def _select_for_resource(plugins: Sequence[Plugin], resource: str) -> list[Plugin]:
    return [plugin for plugin in plugins if not plugin.resources or resource in plugin.resources]


def _refuse_if_rule_is_unreadable(rules: ResourceCache, call: Call) -> None:
    """Raises 500 if an unreadable rule may concern the call. Only its key, and so its namespace, is known."""
    for key, why in rules.unreadable.items():
        namespace, _, _name = key.rpartition("/")
        if namespace in ("", call.namespace):
            raise errors.internal_error(f"admission cannot read its configuration: {why}")
