"""Checks the effects of an upgrade: failed hooks, reset replica counts and removed objects."""

from __future__ import annotations

from apimachinery import objects as o
from hardway.application.verdict import advice, stalls
from hardway.application.verdict.findings import Cause, Judgement, describe_chain
from hardway.chaos.checks.observed import FailedHook, Update
from hardway.chaos.objects import helm, merge, references
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref


def judge(judgement: Judgement) -> None:
    observed = judgement.observed
    for failed in observed.failed_hooks:
        _judge_hook(judgement, failed)
    for update in observed.updates:
        if not observed.server_side:
            _judge_patch(judgement, update)
        if workloads.is_workload(update.after):
            _judge_replicas(judgement, update)
            _judge_rollout(judgement, update)
    if observed.newest.step == "upgrade":
        _judge_removals(judgement)


def _judge_hook(judgement: Judgement, failed: FailedHook) -> None:
    seen = f"The `{failed.event}` hook failed or did not finish within {helm.TIMEOUT:g} s."
    if failed.too_early_for:
        text = f"The hook runs before its release has created {' and '.join(map(str, failed.too_early_for))}."
        change = (
            "Run the hook later. Alternatively, unless the missing object is a claim, "
            "add a copy of it as a hook with a lower weight."
        )
        judgement.add(Cause("hook-failed", failed.hook, text, change, "metadata.annotations"), seen)
    elif cause := stalls.known_obstacle(judgement, failed.hook, failed.chain):
        judgement.add(cause, seen)
    elif failed.event.endswith("install") or any(step.silent for step in failed.chain):
        why = stalls.why_not_started(judgement, failed.hook, failed.chain)
        judgement.cannot_judge("not-started", failed.hook, f"{seen} {why}")
    else:
        text = describe_chain(failed.chain) or "The hook was still running."
        change = stalls.hint_at_external(judgement, failed.hook) or "Fix the hook, or the release will fail."
        judgement.add(Cause("hook-failed", failed.hook, text, change), seen)


def _judge_patch(judgement: Judgement, update: Update) -> None:
    for field, key in merge.ambiguous_items(update.old_manifest, update.new_manifest):
        text = (
            f"Several list items have the same {key}. A patch cannot tell them apart, "
            "so it may drop or merge them."
        )
        change = f"Set this list with `kubectl patch --type=json` after the upgrade, and {advice.ACCEPT_ONCE}"
        assumed = "The upgrade is done with Helm 3 or a client-side `kubectl apply`."
        cause = Cause("duplicate-merge-key", Ref.to(update.after), text, change, field, assumed, key)
        judgement.add(cause, "The upgrade added, changed or removed one of these items.")


def _judge_rollout(judgement: Judgement, update: Update) -> None:
    has_new_template = workloads.template_of(update.before) != workloads.template_of(update.after)
    reason = workloads.why_no_rollout(update.after)
    if has_new_template and reason and update.after["kind"] != "Pod":
        text = f"The workload's pods keep running the old version, because {reason}."
        judgement.cannot_judge("not-rolled-out", Ref.to(update.after), text)


def _judge_replicas(judgement: Judgement, update: Update) -> None:
    """Report an upgrade that overwrites or drops `replicas`.

    The autoscaler may be idle during the run, but the same write would reset a workload that it has scaled
    up.
    """
    ref = Ref.to(update.after)
    before, after = o.replicas(update.before), o.replicas(update.after)
    observed = judgement.observed
    autoscaler = workloads.autoscaler_of(ref, observed.newest.objects.values())
    is_scaled = autoscaler is not None and autoscaler["spec"]["maxReplicas"] > after
    was_scaled = workloads.autoscaler_of(ref, observed.snapshots[0].objects.values()) is not None
    new_spec = o.spec(update.new_manifest)
    if autoscaler and is_scaled and "replicas" in new_spec:
        most = autoscaler["spec"]["maxReplicas"]
        text = f"Each upgrade overwrites the replica count that {Ref.to(autoscaler)} set (up to {most} pods)."
        if observed.server_side:
            text = f"Once {Ref.to(autoscaler)} has changed `replicas`, each upgrade fails with a conflict."
        diff = "replicas beside an autoscaler"
        change = (
            "Remove `replicas` from the manifest. That release briefly scales down to one pod, "
            "so choose a quiet time."
        )
    elif (
        "replicas" not in new_spec
        and "replicas" in o.spec(update.old_manifest)
        and (before > after or was_scaled)
    ):
        text = "The new manifest lacks `replicas`, so the field is reset to its default."
        change = (
            f"Keep `replicas`. If an autoscaler takes over, choose a quiet time, and {advice.ACCEPT_ONCE}"
        )
        diff = "replicas removed"
    else:
        return
    seen = f"The upgrade set `replicas` to {after}." + (f" It was {before}." if before != after else "")
    judgement.add(Cause("replicas-reset", ref, text, change, "spec.replicas", diff=diff), seen)


def _judge_removals(judgement: Judgement) -> None:
    observed = judgement.observed
    for port in observed.requests:
        if port.is_removed:
            text = "Clients that still use the removed port lose all their requests."
            change = "Keep the port until no client needs it."
            cause = Cause("service-removed", port.ref, text, change, "spec.ports", diff=f"port {port.port}")
            judgement.add(cause, f"The upgrade removed the Service's port {port.port}.")
    removed = observed.snapshots[0].objects.keys() - observed.newest.objects.keys()
    for ref, obj in observed.newest.objects.items():
        for need in references.needs(obj) if workloads.is_workload(obj) else ():
            if need.ref in removed and need.ref.kind != "PersistentVolumeClaim":  # see `data.py`
                text = "Running pods continue without the removed object, but no new pod can start."
                cause = Cause(
                    "object-removed", need.ref, text, "Keep the object, or stop using it in the pods."
                )
                judgement.add(cause, f"The upgrade deleted the object, but {ref} still needs it.")
