"""Shared parts of validating and mutating policies: their bindings, and the parameters of a binding."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import orjson

from apimachinery import selectors
from apimachinery.memo import remembered
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apimachinery.userfiles.shapes import Record
from apiserver.admission.base import Context, Plugin
from apiserver.admission.configuration import Section
from apiserver.admission.manifests import CONFIG_VERSIONS, SETTINGS, Manifests
from apiserver.admission.webhookrules import GROUP
from apiserver.kinds.admissionrules import REVIEW_RESOURCES
from apiserver.registry.call import Call
from apiserver.storage.watchcache import ResourceCache

POLICY_RESOURCES = frozenset(
    f"{sort}admissionpolic{ending}" for sort in ("mutating", "validating") for ending in ("ies", "ybindings")
)


class _Source(NamedTuple):
    """Policies and their bindings, from etcd or from a folder of manifests."""

    policies: ResourceCache
    bindings: ResourceCache


class Unconfigured(Exception):
    """The error for a policy or binding that cannot be applied. The text is the reason."""


@remembered(256)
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

    @classmethod
    def read_settings(cls, section: Section | None) -> Manifests | None:
        if section is None:
            return None
        with section.file.locating():
            section.file.check_type(f"{cls.__name__}Configuration", CONFIG_VERSIONS)
        folder = section.read(Record(*SETTINGS))["staticManifestsDir"]
        return Manifests(cls.__name__, folder, [cls.policies, cls.bindings]) if folder else None

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.configuration = context.objects(GROUP, self.bindings)
        self.manifests = context.settings.get(type(self).__name__)

    def handles(self, call: Call) -> bool:
        if call.kind.group_resource in REVIEW_RESOURCES:
            return False
        # Every cluster has the policies of its add-ons. They should not slow down the writes of pods.
        policies = (each for source in self._sources(call) for each in source.policies.scan())
        return any(_resources_of(each.data) & {"*", call.kind.resource} for each in policies)

    def _sources(self, call: Call) -> Iterator[_Source]:
        """Stored policies never apply to policies, or one that refuses everything could not be deleted."""
        if self.manifests is not None:
            yield _Source(self.manifests.objects(self.policies), self.manifests.objects(self.bindings))
        if call.kind.group != GROUP or call.kind.resource not in POLICY_RESOURCES:
            yield _Source(
                self.context.objects(GROUP, self.policies), self.context.objects(GROUP, self.bindings)
            )

    def _bound_policies(self, call: Call) -> list[tuple[Object, list[Object]]]:
        """The policies with their bindings: those from manifests first, and each source sorted by name."""
        bound = []
        for source in self._sources(call):
            bindings: dict[str, list[Object]] = {}
            for entry in source.bindings.scan():
                binding = entry.decoded()
                bindings.setdefault(binding["spec"]["policyName"], []).append(binding)
            policies = filter(None, map(source.policies.get, sorted(bindings)))
            bound += [(policy.decoded(), bindings[policy.name]) for policy in policies]
        return bound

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
