"""Reports the Secret keys that an upgrade changes in an application with data, without showing any value.

A database keeps the password from its first start. A chart that generates a random password may preserve it
with `lookup`, but `lookup` finds nothing under `helm template`. The manifests therefore do not show whether a
real upgrade changes the password.
"""

from __future__ import annotations

import re

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.application.verdict.findings import Judgement
from hardway.chaos.checks.observed import Observed
from hardway.chaos.objects import claims, references
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubeclient.resources import SECRETS

# Stored data does not depend on these Secret types, and they are rotated routinely.
RENEWABLE = {"kubernetes.io/tls", "kubernetes.io/dockerconfigjson", "kubernetes.io/service-account-token"}
KUSTOMIZE_HASH = re.compile("-[2456789bcdfghkmt]{10}$")  # this suffix changes with the Secret's values


def judge(judgement: Judgement) -> None:
    observed = judgement.observed
    changed = _changed_keys(observed)
    for obj in observed.newest.objects.values():
        for secret, key in _read_by(obj, changed):
            text = (
                f"The upgrade changes the Secret's key {key}. Data that depends on it, "
                "such as a database's password, "
                "keeps the old value. If the chart generates a random value, set a fixed one "
                "for both versions. The manifests cannot show whether `lookup` would keep it."
            )
            judgement.cannot_judge("secret-changed", secret, text, f"key {key}")


def behind_restart(observed: Observed, workload: Ref) -> Ref | None:
    """Return the changed Secret that probably caused a workload's restart, or None.

    That is the case if the workload reads the Secret and the upgrade changes only its pod annotations.
    """
    old, new = observed.snapshots[0].objects.get(workload), observed.newest.objects.get(workload)
    if old is None or new is None:
        return None
    old_pod, new_pod = workloads.template_of(old), workloads.template_of(new)
    if o.spec(old_pod) != o.spec(new_pod) or o.labels(old_pod) != o.labels(new_pod):
        return None
    return next((secret for secret, _ in _read_by(new, _changed_keys(observed))), None)


def _changed_keys(observed: Observed) -> dict[Ref, list[str]]:
    if observed.newest.step != "upgrade":
        return {}
    before = observed.snapshots[0].objects
    if not any(claims.writes_data(obj) for obj in before.values()):
        return {}
    old_values = {_unhashed(ref): _values(obj) for ref, obj in before.items()}
    changed = {}
    for ref, obj in observed.newest.objects.items():
        old = _values(before[ref]) if ref in before else old_values.get(_unhashed(ref), {})
        if keys := [key for key, value in _values(obj).items() if old.get(key, value) != value]:
            changed[ref] = keys
    return changed


def _unhashed(ref: Ref) -> Ref:
    return ref._replace(name=KUSTOMIZE_HASH.sub("", ref.name))


def _values(stored: Object) -> Object:
    may_guard_data = workloads.is_a(stored, SECRETS) and stored.get("type") not in RENEWABLE
    return (stored.get("data") or {}) if may_guard_data else {}


def _read_by(obj: Object, changed: dict[Ref, list[str]]) -> list[tuple[Ref, str]]:
    return [
        (need.ref, key)
        for need in references.secrets(obj)
        for key in changed.get(need.ref, ())
        if key in need.keys or not need.keys
    ]
