"""Turns stuck steps into findings: a start, Job, rollout, drain, upgrade, rescheduling or recovery."""

from __future__ import annotations

import re

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.application.verdict import advice, budgets
from hardway.application.verdict.findings import Cause, Judgement, describe_chain
from hardway.chaos.catalogue import MAINTENANCE, RELEASES
from hardway.chaos.checks.observed import Observed, Stall
from hardway.chaos.objects import claims, helm, pods, references
from hardway.chaos.running.maintenance import workloads
from hardway.why import components as by
from hardway.why.chain import Chain, Ref

NO_ROOM = (by.FIT, by.PORTS, by.POD_AFFINITY, by.SPREAD, by.QUOTA, by.VOLUME_BINDING)
FAILED_WEBHOOK = re.compile(r'failed calling webhook "([^"]+)"')
IN_USE_ELSEWHERE = re.compile("Waiting for detach|Multi-Attach|ReadWriteOncePod")
NOT_ATTACHED = "to be attached"
PINNED = re.compile("volume node affinity|PersistentVolume's node affinity")
WHAT_STALLED = {
    "start": "The workload did not start.",
    "job": "The Job did not succeed.",
    "rollout": "The rollout did not finish.",
    "upgrade": "Not all of the workload's pods were ready after the upgrade.",
    "rollback": "Not all of the workload's pods were ready after the rollback.",
    "drain": "The drain of {node} did not finish because of {workload}.",
    "move": "Not all of the workload's pods were replaced after the loss of {node}.",
    "recovery": "It did not recover after the last fault.",
}


def judge(judgement: Judgement) -> None:
    for name in sorted(judgement.observed.self_admitting):
        if cause := _blocking_webhook(name, judgement.observed):
            judgement.add(cause, f"The API server asked the webhook {name} to admit one of its own pods.")
    causes: dict[Ref, Cause] = {}
    for stall in judgement.observed.stalls:
        what = WHAT_STALLED[stall.step].format(node=stall.node, workload=stall.workload)
        earlier = causes.get(stall.workload) if stall.step == "recovery" else None
        if stall.step == "move" and _others_serve_while_pinned(stall, judgement.observed):
            judgement.note(
                stall.workload,
                "A pod can run only where its volume is. "
                "The workload's other pods keep serving in the meantime.",
            )
        elif cause := earlier or _cause(stall, judgement):
            judgement.add(cause, what)
            if stall.step in RELEASES or cause.reason == "no-controller":  # this also blocks the recovery
                causes[stall.workload] = cause
        elif stall.step in ("start", "job"):
            judgement.cannot_judge(
                "not-started",
                stall.workload,
                f"{what} {why_not_started(judgement, stall.workload, stall.chain)}",
            )
        else:
            judgement.cannot_judge(
                "", stall.workload, f"{what} {stall.refusal or describe_chain(stall.chain)}"
            )
    _judge_faults(judgement)


def why_not_started(judgement: Judgement, ref: Ref, chain: Chain) -> str:
    return f"{describe_chain(chain, with_advice=True)} {hint_at_external(judgement, ref)}"


def hint_at_external(judgement: Judgement, ref: Ref) -> str:
    objects = judgement.observed.objects
    needs = references.needs(judgement.observed.newest.objects.get(ref) or objects[ref])
    missing = dict.fromkeys(str(need.ref) for need in needs if need.ref not in objects)
    if not missing or not judgement.run.simulated:
        return ""
    return (
        f"If {' and '.join(missing)} will exist in your cluster, "
        "add an entry under `external` in the `--config` file."
    )


def _judge_faults(judgement: Judgement) -> None:
    run, observed = judgement.run, judgement.observed
    failed_steps = {refusal.step for refusal in observed.refusals if not refusal.remedy}
    failed_steps.update(hook.event.partition("-")[2] for hook in observed.failed_hooks)
    for strike in run.strikes:
        has_stalled = any(strike.asked <= stall.at <= strike.ended for stall in observed.stalls)
        is_explained = strike.fault in failed_steps or (has_stalled and strike.fault in MAINTENANCE)
        if strike.error and not is_explained:
            judgement.cannot_judge("", None, f"The fault `{strike}` failed: {strike.error}")
        if strike.met is False and run.scenario.steps[strike.step].until == "pods-moved":
            text = (
                f"Not all pods had moved when `{strike}` ended after {strike.ended - strike.began:.0f} s. "
                "A pod stays on a lost node for its `tolerationSeconds`, by default 300. "
                "The `worker-lost` scenario with `--simulate` waits that long for each worker."
            )
            judgement.note(None, text)


def _words(chain: Chain) -> str:
    return " ".join(step.words for step in chain)


def _cause(stall: Stall, judgement: Judgement) -> Cause | None:
    """Return the cause of a stuck step, or None if there is no evidence that the application is at fault."""
    observed, ref = judgement.observed, stall.workload
    workload = observed.object_at(ref, stall.at)
    if ref.kind == "Pod" and stall.step in ("drain", "move"):
        return advice.no_controller(workload)
    if stall.step != "move" and any(step.silent for step in stall.chain):
        return None
    if cause := known_obstacle(judgement, ref, stall.chain):
        return cause
    if stall.step in ("start", "job"):
        return None
    if stall.step == "move":
        return _unmoved(stall)
    if stall.refusal and stall.budgets:
        return budgets.blocking(stall, observed)
    if not stall.chain or stall.chain[-1].passing:
        return None
    if any(step.by in NO_ROOM for step in stall.chain) and _waits_for_surge(stall, workload, observed):
        return _no_room_for_surge(stall, workload)
    change = (
        f"{stall.chain[-1].advice or 'Fix the cause shown above.'} {hint_at_external(judgement, ref)}".strip()
    )
    if stall.step == "rollback" and ref.kind == "StatefulSet":
        change += (
            " A StatefulSet does not replace a pod that never became ready: delete that pod, not its claim."
        )
    return Cause(f"{stall.step}-stuck", ref, describe_chain(stall.chain), change)


def known_obstacle(judgement: Judgement, ref: Ref, chain: Chain) -> Cause | None:
    """Return a known problem that prevents a pod from starting, or None.

    Examples are a blocking webhook and a volume that is in use elsewhere.
    """
    words = _words(chain)
    if webhook := FAILED_WEBHOOK.search(words):
        return _blocking_webhook(webhook[1], judgement.observed)
    # The newest event may be the kubelet's attach timeout. A simulated attacher never fails, so in a
    # simulation that event also means that the volume is in use.
    is_in_use = IN_USE_ELSEWHERE.search(words) or (judgement.run.simulated and NOT_ATTACHED in words)
    if (is_in_use or PINNED.search(words)) and (cause := judgement.known_cause(ref, "shared-volume")):
        return cause
    if is_in_use:
        text = (
            "The pod needs a volume that another pod is using, "
            "either on another worker or with `ReadWriteOncePod`."
        )
        change = (
            "Give the pod its own claim. If both pods can safely use the same files, "
            "keep them on one worker with `podAffinity`."
        )
        return Cause("multi-attach", ref, text, change, "spec.template.spec.volumes")
    if any(step.by in (by.PROBES, by.RESTARTS) for step in chain):
        return judgement.known_cause(ref, "probe-port", "probe-kills-start")
    return None


def _blocking_webhook(name: str, observed: Observed) -> Cause | None:
    for ref, obj in observed.objects.items():
        webhooks = pods.items(obj, "webhooks") if workloads.is_a(obj, *helm.WEBHOOKS) else []
        for number, webhook in enumerate(webhooks):
            if webhook["name"] == name:
                text = (
                    f"While the webhook {name} has no serving pod, "
                    "the API server rejects every pod that the webhook matches."
                )
                change = (
                    "Add a selector to the webhook that exempts its own pods and "
                    "the pods that they depend on."
                )
                return Cause("webhook-blocks-pods", ref, text, change, f"webhooks[{number}]")
    return None


def _others_serve_while_pinned(stall: Stall, observed: Observed) -> bool:
    """Return True if a pod is pinned by its volume while the workload's other pods are still ready.

    That is the intended behaviour of a StatefulSet with one disk per member.
    """
    has_ready_pod = any(pod.workload == stall.workload and pod.was_ready(stall.at) for pod in observed.pods)
    return has_ready_pod and bool(PINNED.search(_words(stall.chain)))


def _unmoved(stall: Stall) -> Cause | None:
    if PINNED.search(_words(stall.chain)):
        text = (
            "The workload's volume is bound to one worker or zone. "
            "The data is unavailable until a worker there returns."
        )
        change = "Keep a backup elsewhere and accept this finding, or move the data to a replicated disk."
        return Cause("volume-pinned", stall.workload, text, change)
    # The text does not name a pod, so that the failures of all workers merge into one finding.
    if step := next((step for step in stall.chain if step.by in (*NO_ROOM, by.NODE_AFFINITY)), None):
        text = (
            "The workload's pods do not fit on the other workers. "
            f"{step.advice.partition('. ')[0].rstrip('.')}."
        )
        return Cause("no-replacement", stall.workload, text, budgets.MAKE_ROOM, "spec.template.spec")
    if not any(step.by == by.NODE_HEALTH for step in stall.chain):
        return None
    change = (
        "Let the pods tolerate `node.kubernetes.io/unreachable` only for a limited time, "
        "and allow them to run on any worker."
    )
    return Cause("no-replacement", stall.workload, describe_chain(stall.chain), change, "spec.template.spec")


def _waits_for_surge(stall: Stall, workload: Object, observed: Observed) -> bool:
    if stall.step not in ("rollout", *RELEASES) or workloads.max_unavailable(workload) > 0:
        return False
    if stall.step == "rollout":
        return True
    # The new version may not fit anywhere even without the old pods, and then stopping them first would cause
    # an outage.
    versions = [each.objects.get(stall.workload) for each in observed.snapshots]
    return all(each and _demands(each) == _demands(workload) for each in versions)


def _demands(workload: Object) -> list[object]:
    template = workloads.template_of(workload)
    placement = [o.spec(template).get(key) for key in ("affinity", "topologySpreadConstraints")]
    resources = [each.get("resources") for each in pods.all_containers(template)]
    return [o.replicas(workload), placement, resources, {mount.claim for mount in claims.mounts(workload)}]


def _no_room_for_surge(stall: Stall, workload: Object) -> Cause:
    text = "No old pod may stop before a new one is ready, but there is no room for the surge. "
    change = "Make room for one more pod"
    if workloads.wanted_pods(workload) > 1:
        change += ", or set `maxSurge: 0` and `maxUnavailable: 1`"
    elif claims.writes_data(workload):
        change = "Use the `Recreate` strategy, so that only one pod writes to its volume"
    text += describe_chain(stall.chain)
    return Cause("no-room-for-surge", stall.workload, text, f"{change}.", workloads.strategy_field(workload))
