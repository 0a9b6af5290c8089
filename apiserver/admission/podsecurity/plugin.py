"""The PodSecurity plugin: refuses pods that violate the standard, and warns
about workloads and namespaces.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.field import quote
from apimachinery.objects import Object
from apimachinery.podresources import containers_of
from apiserver.admission.base import Plugin, forbid
from apiserver.admission.configuration import Section
from apiserver.admission.podsecurity import metrics
from apiserver.admission.podsecurity.configuration import read_defaults
from apiserver.admission.podsecurity.policy import (
    NO_DEFAULTS,
    PREFIX,
    PRIVILEGED,
    Defaults,
    Policy,
    Standard,
    evaluate,
    policy_of,
    violations,
)
from apiserver.registry.call import Call
from componentbase.pacing import paced

# The path of the pod template in each workload.
TEMPLATES: Mapping[tuple[str, str], tuple[str, ...]] = {
    ("", "podtemplates"): ("template",),
    ("", "replicationcontrollers"): ("spec", "template"),
    ("apps", "deployments"): ("spec", "template"),
    ("apps", "replicasets"): ("spec", "template"),
    ("apps", "statefulsets"): ("spec", "template"),
    ("apps", "daemonsets"): ("spec", "template"),
    ("batch", "jobs"): ("spec", "template"),
    ("batch", "cronjobs"): ("spec", "jobTemplate", "spec", "template"),
}
MAX_PODS = 3000  # pods checked when the labels of a namespace change
EXEMPT, ENFORCED = f"{PREFIX}exempt", f"{PREFIX}enforce-policy"  # audit annotations


class PodSecurity(Plugin):
    resources = ("namespaces", "pods", *(resource for _, resource in TEMPLATES))

    @classmethod
    def read_settings(cls, section: Section | None) -> Defaults:
        return read_defaults(section)

    @property
    def _defaults(self) -> Defaults:
        return self.context.settings.get("PodSecurity") or NO_DEFAULTS

    def handles(self, call: Call) -> bool:
        if call.obj is None:
            return False
        if call.is_for("", "pods"):
            return call.subresource in ("", "ephemeralcontainers")
        where = (call.kind.group, call.kind.resource)
        return not call.subresource and (where in TEMPLATES or where == ("", "namespaces"))

    async def validate(self, call: Call) -> None:
        assert call.obj is not None
        if call.is_for("", "namespaces"):
            await self._namespace(call)
            return
        defaults = self._defaults
        if call.namespace in defaults.namespaces or call.user.name in defaults.users:
            call.annotations[EXEMPT] = "namespace" if call.namespace in defaults.namespaces else "user"
            metrics.count_exemption(call)
            return
        found = await self.context.current("", "namespaces", "", call.namespace)
        policy = policy_of(o.labels(found or {}), defaults)
        if call.is_for("", "pods"):
            self._pod(call, policy)
        else:
            self._workload(call, policy)

    def _pod(self, call: Call, policy: Policy) -> None:
        assert call.obj is not None
        if not policy.limits and not policy.wrong:
            call.annotations[ENFORCED] = str(Standard())
            metrics.count_evaluation(call, "enforce", policy.enforce, allowed=True)
            return
        if (call.old is not None and not _has_new_image(call.obj, call.old)) or self._exempts(call, call.obj):
            return
        call.annotations[ENFORCED] = str(policy.enforce)
        _audit(call, policy, call.obj)
        message = _message(policy.enforce, call.obj)
        metrics.count_evaluation(call, "enforce", policy.enforce, allowed=not message)
        if message:
            raise forbid(call, f"violates {message}")
        _warn(call, policy, call.obj)

    def _workload(self, call: Call, policy: Policy) -> None:
        """A workload is never refused. Its pods are."""
        if not policy.limits.keys() - {"enforce"} and not policy.wrong:
            return
        template: Any = call.obj
        for name in TEMPLATES[(call.kind.group, call.kind.resource)]:
            template = (template or {}).get(name)
        if template and not self._exempts(call, template):
            _audit(call, policy, template)
            _warn(call, policy, template)

    def _exempts(self, call: Call, pod: Object) -> bool:
        """True if the pod's runtime class is exempt. The audit log records that."""
        if exempt := self._has_exempt_class(pod):
            call.annotations[EXEMPT] = "runtimeClass"
            metrics.count_exemption(call)
        return exempt

    def _has_exempt_class(self, pod: Object) -> bool:
        return o.spec(pod).get("runtimeClassName") in self._defaults.runtime_classes

    async def _namespace(self, call: Call) -> None:
        """Refuse invalid labels, and warn about existing pods that violate a new level."""
        assert call.obj is not None
        defaults, labels = self._defaults, o.labels(call.obj)
        new = policy_of(labels, defaults)
        old = None if call.old is None else policy_of(o.labels(call.old), defaults)
        if new.wrong and (old is None or new.wrong != old.wrong):
            raise errors.invalid("", "Namespace", call.name, list(new.wrong))
        if old is not None and not _may_refuse_more(new.enforce, old.enforce):
            return
        if call.name in defaults.namespaces:
            call.warn(_ignored_labels(call.name, labels, defaults))
        elif old is not None:
            call.warn(await self._existing(call.name, new.enforce))

    async def _existing(self, namespace: str, standard: Standard) -> list[str]:
        """The warnings about the pods of a namespace that violate a standard."""
        entries = list(self.context.objects("", "pods").scan(f"{namespace}/"))
        pods = [pod async for entry in paced(entries) if not self._has_exempt_class(pod := entry.decoded())]
        by_reasons: dict[str, list[str]] = {}
        async for pod in paced(_replicas_last(pods)[:MAX_PODS]):
            if found := evaluate(standard, pod["metadata"], pod["spec"]):
                by_reasons.setdefault(", ".join(each.reason for each in found), []).append(o.name(pod))
        warnings = []
        if len(pods) > MAX_PODS:
            checked = f"the first {MAX_PODS} of {len(pods)} existing pods"
            warnings.append(f"new PodSecurity enforce level only checked against {checked}")
        if by_reasons:
            level = f"the new PodSecurity enforce level {quote(str(standard))}"
            warnings.append(f"existing pods in namespace {quote(namespace)} violate {level}")
        return warnings + sorted(f"{_pods(names)}: {reasons}" for reasons, names in by_reasons.items())


def _message(standard: Standard, pod: Object) -> str:
    wrong = violations(standard, pod.get("metadata") or {}, o.spec(pod))
    return wrong and f"PodSecurity {quote(str(standard))}: {wrong}"


def _audit(call: Call, policy: Policy, pod: Object) -> None:
    if policy.wrong:
        listed = ", ".join(f"{cause.field}: {cause.message}" for cause in policy.wrong)
        listed = listed if len(policy.wrong) == 1 else f"[{listed}]"
        call.annotations[f"{PREFIX}error"] = f"Failed to parse policy: {listed}"
        metrics.count_invalid_labels(call)
    if message := _message(policy.audit, pod):
        metrics.count_evaluation(call, "audit", policy.audit, allowed=False)
        call.annotations[f"{PREFIX}audit-violations"] = f"would violate {message}"


def _warn(call: Call, policy: Policy, pod: Object) -> None:
    if message := _message(policy.warn, pod):
        metrics.count_evaluation(call, "warn", policy.warn, allowed=False)
        call.warn([f"would violate {message}"])


def _has_new_image(new: Object, old: Object) -> bool:
    """True if an update adds a container or changes an image. Other updates are not checked again."""

    def images(pod: Object) -> set[tuple[str, str]]:
        return {(item.get("name", ""), item.get("image", "")) for item in containers_of(pod["spec"])}

    return not images(new) <= images(old)


def _may_refuse_more(new: Standard, old: Standard) -> bool:
    return new.level != PRIVILEGED and (new.version != old.version or new.is_stricter(old))


def _ignored_labels(namespace: str, labels: Mapping[str, str], defaults: Defaults) -> list[str]:
    """The warning for an exempt namespace whose labels set a policy."""
    limits = policy_of(labels, defaults).limits
    if not limits or limits == policy_of({}, defaults).limits:
        return []
    given = ", ".join(
        f"{mode}={standard}"
        for mode, standard in limits.items()
        if PREFIX + mode in labels or f"{PREFIX}{mode}-version" in labels
    )
    return [
        f"namespace {quote(namespace)} is exempt from Pod Security, and the policy ({given}) will be ignored"
    ]


def _replicas_last(pods: list[Object]) -> list[Object]:
    """The pods with one of each controller first, so that a limited check sees most templates."""
    first, replicas, seen = [], [], set()
    for pod in pods:
        owners = pod["metadata"].get("ownerReferences") or ()
        controller = next((owner["uid"] for owner in owners if owner.get("controller")), None)
        if controller is not None and controller in seen:
            replicas.append(pod)
        else:
            first.append(pod)
        seen.add(controller)
    return first + replicas


def _pods(names: list[str]) -> str:
    more = len(names) - 1
    return f"{min(names)} (and {more} other pod{'' if more == 1 else 's'})" if more else names[0]
