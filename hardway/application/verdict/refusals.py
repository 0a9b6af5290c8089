"""Turns the rejected writes of an upgrade or rollback into findings with advice.

Some advice is a manual step, such as deleting the object first. If the configuration accepts such a finding,
the run performs that step and continues. Each piece of advice is therefore defined together with its
`Remedy`.
"""

from __future__ import annotations

import hashlib
import json
from typing import Any, NamedTuple

from apimachinery import objects as o
from hardway.application.inputs.config import Config
from hardway.application.verdict import advice, stalls
from hardway.application.verdict.findings import Cause, Judgement
from hardway.chaos.checks.observed import Refusal, Remedy
from hardway.chaos.objects import helm, merge, pods
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref

MAX_MESSAGE = 400  # characters; an API error may quote a whole pod template
MAX_FIELDS = 5  # the most fields that a finding lists
IMMUTABLE = ("immutable", "Forbidden", "forbidden: only", "may not change", "cannot be modified")
FIXED_IN_STATEFUL_SET = (
    "spec.podManagementPolicy",
    "spec.selector",
    "spec.serviceName",
    "spec.volumeClaimTemplates",
)
KEEP = "Keep the old value."
DELETE = (
    "plan an outage, and delete the workload first with `--cascade=foreground`, which waits for its pods."
)
THEN_ACCEPT = "If you accept this finding, the run applies this workaround and continues testing."
# The usual workaround is to delete or rename the object, but for these kinds that would lose data.
NEVER_DELETE = {
    "PersistentVolumeClaim": "Never delete the claim to work around this: its data would be lost.",
    "PersistentVolume": "Never delete the volume to work around this: its data can be lost.",
    "CustomResourceDefinition": (
        "Never delete the definition to work around this: all its objects would be lost."
    ),
}
WHAT_THE_RUN_DID = {
    Remedy.DELETE: "deleted it with its pods",
    Remedy.ORPHAN: "deleted it without its pods",
    Remedy.ADOPT: "adopted it",
    Remedy.CLIENT_SIDE: "stopped using server-side apply",
}


class _Advice(NamedTuple):
    text: str
    remedy: Remedy | None = None


def judge(judgement: Judgement) -> None:
    for refusal in judgement.observed.refusals:
        if refusal.remedy:
            seen = (
                f"The change to this object was rejected. The run {WHAT_THE_RUN_DID[refusal.remedy]}, "
                "and continued."
            )
        elif refusal.message == helm.NOT_OWNED:
            seen = "The object is new in the release but already exists, so Helm refuses the whole upgrade."
        else:
            seen = f"The API server rejected the change, so the {refusal.step} failed halfway."
        judgement.add(cause_of(refusal), seen)


def accepted_remedy(config: Config, scenario: str, refusal: Refusal) -> Remedy | None:
    """Return the workaround for a rejected write if the configuration accepts its finding, or else None."""
    cause = cause_of(refusal)
    is_accepted = config.acceptance(cause.reason, cause.about, cause.diff, scenario) is not None
    return _advice(refusal).remedy if is_accepted else None


def cause_of(refusal: Refusal) -> Cause:
    text = " ".join(refusal.message.split())
    if len(text) > MAX_MESSAGE:
        text = f"{text[: MAX_MESSAGE // 2]} … {text[-MAX_MESSAGE // 2 :]}"
    field, changes = refusal.field, _refused_changes(refusal)
    if _changes_fixed_field(refusal) and changes:
        field = next(iter(changes))
        text += f". The manifest changes {', '.join(f'`{path}`' for path in list(changes)[:MAX_FIELDS])}."
    change, remedy = _advice(refusal)
    if remedy:
        change += f" {THEN_ACCEPT}"
    ref = Ref.to(refusal.obj)
    return Cause(f"{refusal.step}-refused", ref, text, change, field, diff=_diff(refusal, field, changes))


def _refused_changes(refusal: Refusal) -> dict[str, Any]:
    """Return the paths that the manifest changes within the rejected field, with their new values."""
    if refusal.old_manifest is None or not refusal.field:
        return {}
    changes = merge.differences(refusal.old_manifest, refusal.obj)
    if not _changes_fixed_field(refusal):
        return {path: value for path, value in changes.items() if _is_within(path, refusal.field)}
    live = merge.differences(refusal.stored, refusal.obj)  # a manifest may just spell out a default
    return {
        path: value
        for path, value in changes.items()
        if any(_is_within(each, path) for each in live)
        and any(_is_within(path, each) for each in FIXED_IN_STATEFUL_SET)
    }


def _changes_fixed_field(refusal: Refusal) -> bool:
    is_fixed = refusal.field in FIXED_IN_STATEFUL_SET and "immutable" in refusal.message
    return is_fixed and refusal.obj["kind"] == "StatefulSet"


def _is_within(path: str, field: str) -> bool:
    return path == field or path.startswith((f"{field}.", f"{field}["))


def _diff(refusal: Refusal, field: str, changes: dict[str, Any]) -> str:
    """Return the `diff` that identifies a rejected change: the field and a hash of its new values.

    A Secret gets no hash, because that would help to guess its values.
    """
    if refusal.message == helm.NOT_OWNED:
        return "ownership"
    name = field.partition("[")[0]  # brackets would need quotes in the configuration file
    if not changes or refusal.obj["kind"] == "Secret":
        return name
    digest = hashlib.sha256(json.dumps(changes, sort_keys=True).encode()).hexdigest()
    return f"{name} {digest[:8]}"


def _advice(refusal: Refusal) -> _Advice:
    ref, message = Ref.to(refusal.obj), refusal.message
    if message == helm.NOT_OWNED:
        return _Advice(f"Keep the object's name. {advice.adopt(ref)}", Remedy.ADOPT)
    if "already exists" in message and ref.kind in NEVER_DELETE:
        return _Advice(
            f"Keep the object's name, and make it an ordinary object instead of a hook. {advice.adopt(ref)}"
        )
    if "already exists" in message:
        policy = f"If it is a hook without data, add the policy `{helm.BEFORE_CREATION}`."
        return _Advice(f"Rename the object. {policy}")
    if stalls.FAILED_WEBHOOK.search(message):
        return _Advice("Keep a pod of that webhook serving, or exempt this object from it.")
    if message.startswith("Apply failed with"):
        return _Advice(
            "Leave that field to the other field manager, or take ownership of it with `--force-conflicts`."
        )
    if not any(word in message for word in IMMUTABLE):
        return _Advice("Correct the manifest.")
    if refusal.step == "rollback":
        return _Advice(
            f"This change cannot be rolled back. Ship it in a separate release, and {advice.ACCEPT_ONCE}"
        )
    return _for_immutable_field(refusal)


def _for_immutable_field(refusal: Refusal) -> _Advice:
    kind = refusal.obj["kind"]
    if kind in NEVER_DELETE:
        return _Advice(f"{KEEP} {NEVER_DELETE[kind]}")
    if kind == "Job":
        return _Advice("Make the Job a hook, or give it a new name in each release.")
    if not (refusal.old_manifest and refusal.stored and workloads.is_workload(refusal.obj)):
        return _Advice(KEEP)
    if refusal.field == "spec.strategy.rollingUpdate":
        if workloads.strategy_of(refusal.obj).get("rollingUpdate"):
            return _Advice("Remove the `rollingUpdate` field.")
        text = (
            "Server-side apply keeps the defaulted `rollingUpdate` field. Upgrade with `--server-side=false`."
        )
        return _Advice(text, Remedy.CLIENT_SIDE)
    if kind == "StatefulSet":
        return _for_stateful_set(refusal)
    if kind in ("Deployment", "DaemonSet"):
        return _Advice(f"{KEEP} Or {DELETE}", Remedy.DELETE)
    return _Advice(KEEP)


def _for_stateful_set(refusal: Refusal) -> _Advice:
    assert refusal.stored
    claims = (
        "Its claim templates must keep their names, or the new pods get empty disks. "
        "Changing a template does not affect existing claims."
    )
    if workloads.selects(refusal.obj, pods.pod_of(refusal.stored)):
        text = (
            f"{KEEP} Or delete the StatefulSet first with `--cascade=orphan`, "
            f"which keeps its pods and claims. {claims}"
        )
        return _Advice(text, Remedy.ORPHAN)
    # The new selector would not adopt the orphaned pods, and their names would block the new pods.
    if o.dig(refusal.stored, "spec", "persistentVolumeClaimRetentionPolicy", "whenDeleted") == "Delete":
        return _Advice(
            f"{KEEP} Never delete the StatefulSet while its retention policy is `Delete`: "
            "its claims would be deleted."
        )
    return _Advice(f"{KEEP} Or {DELETE} Its claims are kept. {claims}", Remedy.DELETE)
