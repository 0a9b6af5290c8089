"""MutatingWebhookConfigurations and ValidatingWebhookConfigurations. admission/webhooks.py applies them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from apimachinery import field, meta, selectors
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds.admissionrules import (
    FAILURE_POLICIES,
    MATCH_POLICIES,
    REVIEW_RESOURCES,
    SELECTORS,
    reserving_static_names,
    rule_causes,
)
from apiserver.kinds.webhookclientconfig import client_config
from componentbase import features
from componentbase.cel.expressions import CONDITION, match_conditions

DEFAULT_TIMEOUT, MAX_TIMEOUT = 10, 30
REVIEWS = ("v1", "v1beta1")  # supported versions of AdmissionReview
NO_EFFECTS = ("None", "NoneOnDryRun")
EFFECTS = ("None", "NoneOnDryRun", "Some", "Unknown")
REINVOCATION = ("IfNeeded", "Never")
_CHOICES = (
    ("failurePolicy", FAILURE_POLICIES),
    ("matchPolicy", MATCH_POLICIES),
    ("reinvocationPolicy", REINVOCATION),
)


def _defaults(*, mutating: bool) -> Callable[[Object], None]:
    def default(configuration: Object) -> None:
        for hook in configuration.get("webhooks") or ():
            hook.setdefault("failurePolicy", "Fail")
            hook.setdefault("matchPolicy", "Equivalent")
            hook.setdefault("namespaceSelector", {})
            hook.setdefault("objectSelector", {})
            hook.setdefault("timeoutSeconds", DEFAULT_TIMEOUT)
            if mutating:
                hook.setdefault("reinvocationPolicy", "Never")
            service = (hook.get("clientConfig") or {}).get("service")
            if service is not None:
                service.setdefault("port", 443)
            for rule in hook.get("rules") or ():
                rule.setdefault("scope", "*")

    return default


@dataclass(frozen=True, slots=True)
class _Rules:
    """The strictness of validation. An update may keep values that stored webhooks already have."""

    effects: Sequence[str] = NO_EFFECTS
    known_review: bool = True
    own_names: bool = True
    conditions: bool = True
    selectors: Sequence[Any] = ()


def _validate(configuration: Object) -> Iterator[Cause]:
    yield from _hooks(configuration.get("webhooks") or [], _Rules())


def _revalidate(new: Object, old: Object) -> Iterator[Cause]:
    hooks, stored = new.get("webhooks") or [], old.get("webhooks") or []
    versions = [hook.get("admissionReviewVersions") for hook in stored]
    names = [hook.get("name") for hook in stored]
    quiet = all(hook.get("sideEffects") in NO_EFFECTS for hook in stored)
    rules = _Rules(
        effects=NO_EFFECTS if quiet else EFFECTS,
        known_review=all(not given or set(given) & set(REVIEWS) for given in versions),
        own_names=len(names) == len(set(names)),
        conditions=[hook.get("matchConditions") for hook in hooks]
        != [hook.get("matchConditions") for hook in stored],
        selectors=[hook.get(name) for hook in stored for name in SELECTORS],
    )
    yield from _hooks(hooks, rules)


def _hooks(hooks: Sequence[Mapping[str, Any]], rules: _Rules) -> Iterator[Cause]:
    for at, hook in enumerate(hooks):
        yield from _hook(hook, f"webhooks[{at}]", rules)
        versions = hook.get("admissionReviewVersions") or []
        yield from _review_versions(versions, f"webhooks[{at}].admissionReviewVersions", rules)
    if rules.own_names:
        yield from common.unique("webhooks", "name", [hook for hook in hooks if hook.get("name")])


def _hook(hook: Mapping[str, Any], path: str, rules: _Rules) -> Iterator[Cause]:
    yield from _name(hook.get("name") or "", f"{path}.name")
    for at, rule in enumerate(hook.get("rules") or ()):
        yield from rule_causes(rule, f"{path}.rules[{at}]")
    for name, allowed in _CHOICES:
        yield from checks.supported(f"{path}.{name}", hook.get(name), allowed)
    if hook.get("sideEffects") is None:
        yield field.required(f"{path}.sideEffects", f"must specify one of {', '.join(rules.effects)}")
    yield from checks.supported(f"{path}.sideEffects", hook.get("sideEffects"), rules.effects)
    seconds = hook.get("timeoutSeconds")
    if seconds is not None and not 1 <= seconds <= MAX_TIMEOUT:
        detail = f"the timeout value must be between 1 and {MAX_TIMEOUT} seconds"
        yield field.invalid(f"{path}.timeoutSeconds", seconds, detail)
    for name in SELECTORS:
        selector = hook.get(name)
        if selector is not None and selector not in rules.selectors:
            yield from selectors.validate_label_selector(selector, f"{path}.{name}")
    yield from client_config(hook.get("clientConfig") or {}, f"{path}.clientConfig")
    if rules.conditions:
        yield from match_conditions(hook.get("matchConditions") or (), f"{path}.matchConditions", CONDITION)


def _name(name: str, path: str) -> Iterator[Cause]:
    if not name:
        yield field.required(path)
    elif problems := meta.dns1123_subdomain(name):
        yield field.invalid(path, name, ",".join(problems))
    elif name.count(".") < 2:
        yield field.invalid(path, name, "should be a domain with at least three segments separated by dots")


def _review_versions(versions: Sequence[str], path: str, rules: _Rules) -> Iterator[Cause]:
    if not versions:
        yield field.required(path, f"must specify one of {', '.join(REVIEWS)}")
        return
    duplicates = field.duplicate_indexes(versions)
    for at, version in enumerate(versions):
        if at in duplicates:
            yield field.invalid(f"{path}[{at}]", version, "duplicate version")
        else:
            yield from checks.each(f"{path}[{at}]", version, meta.dns1035_label)
    if rules.known_review and not set(versions) & set(REVIEWS):
        yield field.invalid(path, versions, f"must include at least one of {', '.join(REVIEWS)}")


def _warnings(configuration: Object, _old: Object | None) -> Iterator[str]:
    """A warning for each review that a rule names without a wildcard, because the webhook will not get it."""
    if not features.enabled("ExcludeAdmissionWebhookVirtualResources"):
        return
    for index, hook in enumerate(configuration.get("webhooks") or ()):
        for at, rule in enumerate(hook.get("rules") or ()):
            groups, resources = rule.get("apiGroups") or (), rule.get("resources") or ()
            named = dict.fromkeys(f"{resource}.{group}" for group in groups for resource in resources)
            for name in named if "*" not in resources else ():
                if name in REVIEW_RESOURCES:
                    effect = "is excluded from admission webhooks; this rule will have no effect"
                    yield f"webhooks[{index}].rules[{at}]: {name} {effect}"


def _count(configuration: Object) -> int:
    return len(configuration.get("webhooks") or ())


def _kind(name: str, resource: str, *, mutating: bool) -> Kind:
    return Kind(
        group="admissionregistration.k8s.io",
        version="v1",
        kind=name,
        resource=resource,
        namespaced=False,
        categories=("api-extensions",),
        columns=(common.NAME, common.column("Webhooks", _count, "integer"), common.AGE),
        strategy=reserving_static_names(
            Strategy(
                default=_defaults(mutating=mutating),
                validate=_validate,
                revalidate=_revalidate,
                warnings=_warnings,
                allow_unconditional_update=False,
            )
        ),
    )


MUTATING = _kind("MutatingWebhookConfiguration", "mutatingwebhookconfigurations", mutating=True)
VALIDATING = _kind("ValidatingWebhookConfiguration", "validatingwebhookconfigurations", mutating=False)
KINDS = (MUTATING, VALIDATING)

__all__ = ["KINDS", "MUTATING", "VALIDATING"]
