"""Shared parts of validating and mutating policies: their bindings, and the parameters of a binding."""

from __future__ import annotations

import functools
from collections.abc import Iterator

import orjson

from apimachinery import selectors
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.admission.base import Context, Plugin
from apiserver.admission.webhookrules import GROUP
from apiserver.registry.call import Call

POLICY_RESOURCES = frozenset(
    f"{sort}admissionpolic{ending}" for sort in ("mutating", "validating") for ending in ("ies", "ybindings")
)
# A policy for all resources must not break the authentication and authorization of other servers.
REVIEW_GROUPS = ("authentication.k8s.io", "authorization.k8s.io")


class Unconfigured(Exception):
    """The error for a policy or binding that cannot be applied. The text is the reason."""


@functools.lru_cache(maxsize=256)
def _resources_of(policy: bytes) -> frozenset[str]:
    """The resources that the rules of a policy name, without their subresources."""
    rules = (orjson.loads(policy)["spec"].get("matchConstraints") or {}).get("resourceRules") or ()
    return frozenset(each.partition("/")[0] for rule in rules for each in rule.get("resources") or ())


class BoundPolicies(Plugin):
    """The base of both policy plugins. `policies` and `bindings` name their resources.
    A policy without a binding has no effect.
    """

    connects = True
    policies = ""
    bindings = ""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.configuration = context.objects(GROUP, self.bindings)

    def handles(self, call: Call) -> bool:
        """Policies never apply to policies: otherwise one that refuses everything could not be deleted."""
        if call.kind.group == GROUP and call.kind.resource in POLICY_RESOURCES:
            return False
        if call.kind.group in REVIEW_GROUPS:
            return False
        # Every cluster has the policies of its add-ons. They should not slow down the writes of pods.
        policies = self.context.objects(GROUP, self.policies).scan()
        return any(_resources_of(each.data) & {"*", call.kind.resource} for each in policies)

    def _bindings(self) -> dict[str, list[Object]]:
        """The bindings, by the name of their policy."""
        out: dict[str, list[Object]] = {}
        for entry in self.context.objects(GROUP, self.bindings).scan():
            binding = entry.decoded()
            out.setdefault(binding["spec"]["policyName"], []).append(binding)
        return out

    def _policies(self, names: dict[str, list[Object]]) -> Iterator[tuple[str, Object]]:
        for name in sorted(names):
            entry = self.context.objects(GROUP, self.policies).get(name)
            if entry is not None:
                yield name, entry.decoded()

    def _params(self, spec: Object, ref: Object | None, call: Call) -> list[Object | None]:
        """The parameters for a binding; [None] if it has none. Raises Unconfigured."""
        wanted = spec.get("paramKind")
        if not wanted or not ref:
            return [None]
        group, _, version = wanted["apiVersion"].rpartition("/")
        kind = self.context.scheme.kind(group, version, wanted["kind"])
        if kind is None:
            raise Unconfigured(
                f"failed to find resource referenced by paramKind: '{wanted['apiVersion']}, "
                f"Kind={wanted['kind']}'"
            )
        if ref.get("namespace") and not kind.namespaced:
            raise Unconfigured("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")
        namespace = (ref.get("namespace") or call.namespace) if kind.namespaced else ""
        if kind.namespaced and not namespace:
            raise Unconfigured(
                "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources"
            )
        found = list(self._found(kind, namespace, ref))
        if not found and ref.get("parameterNotFoundAction") == "Deny":
            raise Unconfigured("no params found for policy binding with `Deny` parameterNotFoundAction")
        return [*found]

    def _found(self, kind: Kind, namespace: str, ref: Object) -> Iterator[Object]:
        cache = self.context.cacher.of(kind)
        if ref.get("name"):
            entry = cache.get(f"{namespace}/{ref['name']}" if kind.namespaced else ref["name"])
            if entry is not None:
                yield entry.decoded()
            return
        selector = selectors.label_selector_from(ref.get("selector") or {})
        for entry in cache.scan(f"{namespace}/" if kind.namespaced else ""):
            if selector.matches(entry.labels):
                yield entry.decoded()
