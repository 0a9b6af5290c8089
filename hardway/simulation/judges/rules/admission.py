"""Rules for admission control: namespaces, resource quotas and the simulated user's webhook.

Admission reads the API server's cache, so the lag allowed for a write includes the lag of that cache.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import (
    ResourceQuota,
)
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
    is_finished,
    matches,
)
from hardway.simulation.user.actions import ADMITTED, WEBHOOK

COUNTED = {"ConfigMap": "configmaps", "Secret": "secrets", "Service": "services", "Pod": "pods"}
"""The kinds whose quota the rules check, with their resource names in a ResourceQuota."""
SLIPPED_IN = Case("an API server admitted an object before it saw the namespace's deletion")


def namespace_is_emptied(change: Change, history: History) -> Objections:
    if change.new is not None:
        return
    content = [obj for obj in history.everything() if o.namespace(obj) == o.name(change.old)]
    is_new = [history.now - history.created_at(obj) < history.lag for obj in content]
    yield SLIPPED_IN if content and all(is_new) else JUDGED
    for obj in content:
        yield f"was removed while it contained {describe(obj)}"


def is_closed(kind: str, namespace: str, history: History) -> bool:
    versions = history.recent_namesakes("Namespace", namespace)
    return all(version is None or o.is_terminating(version) for version in versions)


def deleted_namespace_admits_nothing(change: Change, history: History) -> Objections:
    if change.old is not None or not o.namespace(change.new):
        return
    if is_closed(change.kind, o.namespace(change.new), history):
        yield JUDGED
        yield "was created in a deleted namespace"


def namespaces_are_equipped(history: History) -> Findings:
    for namespace in history.living("Namespace"):
        if history.get("ServiceAccount", "default", o.name(namespace)) is None:
            yield namespace, "has no default ServiceAccount"


def quotas_report_usage(history: History) -> Findings:
    for quota in history.living("ResourceQuota"):
        if "used" not in o.status(quota):
            yield quota, "reports no usage"


def _usage(quota: ResourceQuota, kind: str) -> tuple[int, int] | None:
    """Return a quota's used and allowed object counts for a kind.

    Returns None if the quota does not cover all objects of that kind.
    """
    used, hard = (o.dig(quota, "status", part, COUNTED[kind]) for part in ("used", "hard"))
    if not used or not hard or o.spec(quota).get("scopes") or o.spec(quota).get("scopeSelector"):
        return None
    return quantity.parse(used).milli() // 1000, quantity.parse(hard).milli() // 1000


def full_quotas(kind: str, namespace: str, history: History) -> list[tuple[int, int]]:
    """Return the used and allowed counts of each quota that has been full for longer than the lag.

    A recently changed quota is skipped, because admission charges a new object before it is stored.
    """
    steady = [
        each for each in history.all("ResourceQuota", namespace) if history.unchanged_for(each) > history.lag
    ]
    usages = filter(None, (_usage(quota, kind) for quota in steady))
    return [(used, hard) for used, hard in usages if used >= hard]


def quota_is_enforced(change: Change, history: History) -> Objections:
    if change.old is not None:
        return
    for used, hard in full_quotas(change.kind, o.namespace(change.new), history):
        yield JUDGED
        yield f"was created, although the quota has {used} of {hard} {COUNTED[change.kind]} in use"


def quota_adds_up(quota: ResourceQuota, history: History) -> Iterator[str]:
    """Check that a quota's reported usage matches the existing objects.

    A failed creation stays charged until the quota controller recalculates the usage.
    """
    changes = history.recent_changes_of(quota, math.inf)
    charges = itertools.takewhile(lambda change: change.writer.name != "resourcequota-controller", changes)
    left_behind = sum(charge.writer.has_failed for charge in charges)
    for kind, resource in COUNTED.items():
        usage = _usage(quota, kind)
        objects = [obj for obj in history.all(kind, o.namespace(quota)) if not is_finished(obj)]
        # A pod stops counting when its grace period is over.
        fewest = sum(not o.is_terminating(obj) for obj in objects)
        if usage and not fewest <= usage[0] <= len(objects) + left_behind:
            yield f"counts {usage[0]} {resource}, but there are {len(objects)}"


def webhook_is_called(change: Change, history: History) -> Objections:
    """Check that the simulated user's webhook marks exactly the new pods that it is configured for.

    With the failure policy Fail, no matching pod may be admitted without the mark.
    """
    if change.old is not None:
        return
    versions = history.recent_namesakes("MutatingWebhookConfiguration", WEBHOOK)
    webhooks = [version["webhooks"][0] for version in versions if version]
    webhooks = [webhook for webhook in webhooks if matches(webhook.get("objectSelector"), change.new)]
    if ADMITTED in o.annotations_of(change.new):
        yield JUDGED
        if not webhooks:
            yield "was changed by a webhook that is not configured for it"
    elif len(webhooks) == len(versions) and all(each["failurePolicy"] == "Fail" for each in webhooks):
        yield JUDGED
        yield f"was admitted without the webhook {WEBHOOK}"
