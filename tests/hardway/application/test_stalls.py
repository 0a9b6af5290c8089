"""The findings about steps that do not finish, about budgets, and about too few ready pods."""

from __future__ import annotations

import copy
from dataclasses import replace
from typing import Any

from deploy import advice
from hardway.application.verdict import budgets, containers, data, stalls
from hardway.application.verdict.findings import describe_chain
from hardway.chaos.checks.observed import FailedHook, Period, PodHistory, Refusal, Remedy, Stall
from hardway.why import components as by
from hardway.why.chain import Ref, Step
from tests.hardway.application.cases import Case, budget, in_shop, rows
from tests.hardway.application.records import WEB

POD = in_shop("v1", "Pod", "web-1", spec={"containers": []})
SURGE = {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}}
FULL = Step(POD, "It does not fit", by.FIT, "0/2 nodes. preemption: none", "Add a node. Or wait.")
IMAGE = Step(POD, "No image", by.IMAGES)
PROBE = Step(POD, "Its probe fails", by.PROBES)
SILENT = replace(IMAGE, silent="kubelet")
PINNED = Step(POD, "It does not fit", by.FIT, "volume node affinity conflict")
ATTACHED = replace(IMAGE, words="Waiting for detach")
WAITING = replace(IMAGE, words="waiting for the disk to be attached")
DENIED = replace(IMAGE, words='failed calling webhook "b"')
NODE_DOWN = Step(in_shop("v1", "Node", "worker-0"), "It is down", by.NODE_HEALTH)
WEBHOOKS = in_shop(
    "admissionregistration.k8s.io/v1",
    "ValidatingWebhookConfiguration",
    "w",
    webhooks=[{"name": "a"}, {"name": "b"}],
)
NEEDS_SECRET = ("container.envFrom", [{"secretRef": {"name": "key"}}])


def stalled(step: str, *chain: Step, on: Case | None = None, **fields: Any) -> Case:
    case = on or Case()
    case.observed.stalls.append(Stall(step, 19.0, case.ref, list(chain), "worker-0", **fields))
    return case


def bare_pod(step: str) -> Case:
    return stalled(step, on=Case().add(POD).set("ref", Ref.to(POD)))


def surging(step: str = "rollout", **sample: Any) -> Case:
    return stalled(step, IMAGE, FULL, on=Case(strategy=SURGE, **sample))


def blocked(*chain: Step, expected: int = 2, desired: int = 2, on: Case | None = None, **limit: Any) -> Case:
    status = {"expectedPods": expected, "desiredHealthy": desired}
    return stalled("drain", *chain, on=on, refusal="Refused.", budgets=(budget(status=status, **limit),))


def with_job(case: Case, app: str = "web") -> Case:
    pod: Any = {"metadata": {"namespace": "shop", "labels": {"app": app}}}
    return case.set("observed.job_pods", [PodHistory(Ref("batch/v1", "Job", "shop", "backup"), pod)])


def uncountable() -> Case:
    status = {"conditions": [{"type": "DisruptionAllowed", "reason": "SyncFailed"}]}
    return stalled("drain", refusal="Refused.", budgets=(budget(status=status),))


def failed(fault: str) -> Case:
    return Case(fault).set("strike.error", "no luck")


def refused(fault: str, remedy: Remedy | None = None) -> Case:
    return failed(fault).set("observed.refusals", [Refusal("upgrade", POD, "", "", remedy=remedy)])


STALLS = {
    "a stuck rollout": stalled("rollout", IMAGE).gives(
        "rollout-stuck", "Pod shop/web-1: No image. | Fix the cause shown above."
    ),
    "the diagnosis skips a Node": stalled("rollout", FULL, NODE_DOWN).gives(
        "rollout-stuck", "It does not fit (0/2 nodes). |"
    ),
    "no diagnosis": stalled("rollout").gives("?"),
    "a passing condition": stalled("rollout", IMAGE, replace(IMAGE, passing=True)).gives("?"),
    "a silent daemon": stalled("rollout", IMAGE, SILENT).gives("?"),
    "a workload that never started": stalled("start", FULL).gives(
        "?not-started", "Add a node. Or wait.", "external"
    ),
    "a Job that never succeeded": stalled("job", IMAGE).gives("?not-started"),
    "a Secret that may be external": stalled("start", IMAGE)
    .set(*NEEDS_SECRET)
    .gives("?not-started", "If Secret shop/key will exist"),
    "a Secret of the application": stalled("start", IMAGE)
    .set(*NEEDS_SECRET)
    .add(in_shop("v1", "Secret", "key"))
    .gives("?not-started", omits="external"),
    "a real cluster has no stand-ins": stalled("start", IMAGE)
    .set(*NEEDS_SECRET)
    .real()
    .gives("?not-started", omits="external"),
    "a Secret that only the new version needs": stalled("upgrade", IMAGE)
    .then()
    .set(*NEEDS_SECRET)
    .gives("upgrade-stuck", "external"),
    "the rollback of a StatefulSet": stalled("rollback", IMAGE, on=Case(kind="StatefulSet")).gives(
        "rollback-stuck", "delete that pod"
    ),
    "the upgrade of a StatefulSet": stalled("upgrade", IMAGE, on=Case(kind="StatefulSet")).gives(
        "upgrade-stuck", omits="delete that pod"
    ),
    "the rollback of a Deployment": stalled("rollback", IMAGE).gives(
        "rollback-stuck", omits="delete that pod"
    ),
    "a stuck upgrade explains the recovery": stalled("recovery", on=stalled("upgrade", IMAGE)).gives(
        "upgrade-stuck", "did not recover"
    ),
    "it does not explain the rollback": stalled("rollback", IMAGE, on=stalled("upgrade", IMAGE)).gives(
        "upgrade-stuck rollback-stuck"
    ),
    "a stuck rollout does not explain it": stalled("recovery", IMAGE, on=stalled("rollout", IMAGE)).gives(
        "rollout-stuck recovery-stuck"
    ),
    "a bare pod in a drain": bare_pod("drain").gives("no-controller", "a Deployment"),
    "a bare pod does not recover": stalled("recovery", on=bare_pod("move")).gives("no-controller"),
    "a bare pod that never started": bare_pod("start").gives("?not-started"),
    "a volume on another worker": stalled("rollout", ATTACHED).gives("multi-attach"),
    "a simulated attacher never fails": stalled("rollout", WAITING).gives("multi-attach"),
    "a real attacher may": stalled("rollout", WAITING).real().gives("rollout-stuck"),
    "a webhook of the application": stalled("start", DENIED)
    .add(WEBHOOKS)
    .gives("webhook-blocks-pods", "webhooks[1]"),
    "a foreign webhook": stalled("start", DENIED).gives("?not-started"),
    "a custom resource is not a webhook": stalled("start", DENIED)
    .add({**WEBHOOKS, "apiVersion": "example.com/v1"})
    .gives("?not-started"),
    "a webhook got its own pod": Case()
    .add(WEBHOOKS)
    .set("observed.self_admitting", {"a", "c"})
    .gives("webhook-blocks-pods", "webhooks[0]"),
    "a pinned member with serving peers": stalled("move", PINNED).gives("note"),
    "a pinned single pod": stalled("move", PINNED, on=Case(replicas=1)).gives("volume-pinned"),
    "peers of another workload do not count": stalled("move", PINNED)
    .set("pods.1.workload", WEB._replace(name="other"))
    .gives("volume-pinned"),
    "a pinned pod in a rollout": stalled("rollout", PINNED).gives("rollout-stuck"),
    "no room elsewhere": stalled("move", SILENT, FULL).gives(
        "no-replacement", "other workers. Add a node. |"
    ),
    "a pod that stays on the lost worker": stalled("move", IMAGE, NODE_DOWN).gives(
        "no-replacement", "tolerate"
    ),
    "an unexplained move": stalled("move", IMAGE).gives("?", "after the loss of worker-0"),
    "no room for a surge": surging().gives("no-room-for-surge", "`maxSurge: 0`"),
    "no room for a second pod": surging(replicas=1).gives("no-room-for-surge", "one more pod. |"),
    "no room for a second writer": surging(replicas=1).mounting().gives("no-room-for-surge", "`Recreate`"),
    "a surge with another problem": stalled("rollout", IMAGE, on=Case(strategy=SURGE)).gives("rollout-stuck"),
    "a rollout that may stop a pod": stalled("rollout", FULL).gives(
        "rollout-stuck", "| Add a node. Or wait."
    ),
    "a recovery has no surge": surging("recovery").gives("recovery-stuck"),
    "an upgrade with the same demands": surging("upgrade").then().gives("no-room-for-surge"),
    "an upgrade with higher demands": surging("upgrade")
    .then()
    .set("container.resources", {"requests": {"cpu": "9"}})
    .gives("upgrade-stuck"),
    "a rollout after such an upgrade": surging()
    .then()
    .set("workload.spec.replicas", 3)
    .gives("no-room-for-surge"),
    "a budget without slack": blocked(minAvailable=2).gives(
        "budget-allows-nothing", "`minAvailable: 2` and 2 pods", "A drain will then"
    ),
    "a budget for one pod": blocked(expected=1, desired=1, maxUnavailable=0).gives(
        "budget-allows-nothing", "for a while. If the workload is stateless"
    ),
    "a budget for one writer": blocked(expected=1, desired=1, on=Case().mounting(), minAvailable=1).gives(
        "budget-allows-nothing", "for a while. | spec.minAvailable"
    ),
    "a budget without a limit": blocked(expected=0, desired=0).gives("budget-allows-nothing", "no limit set"),
    "a budget that counts no pods": blocked(expected=0, desired=0, minAvailable=1).gives("?", "Refused."),
    "a budget that waits for another workload": blocked(desired=1, minAvailable=1).gives("?"),
    "an eviction that no budget refused": stalled("drain", IMAGE, refusal="Refused.").gives("drain-stuck"),
    "a budget that refused nothing": stalled("drain", IMAGE, budgets=(budget(),)).gives("drain-stuck"),
    "a budget that selects a Job": with_job(uncountable()).gives("budget-selects-job", "Job shop/backup"),
    "a Job with other labels": with_job(uncountable(), "backup").gives("?"),
    "a fault that failed": failed("upgrade").gives("?", "The fault `upgrade worker-0` failed: no luck"),
    "a refusal explains a failed upgrade": refused("upgrade"),
    "but not a failed rollback": refused("rollback").gives("?"),
    "a refusal with a workaround explains nothing": refused("upgrade", Remedy.ADOPT).gives("?"),
    "a hook explains a failed rollback": failed("rollback").set(
        "observed.failed_hooks", [FailedHook("pre-rollback", WEB, [], ())]
    ),
    "a stall at its start explains a failed drain": stalled("drain", IMAGE, on=failed("drain"))
    .set("strike.asked", 19)
    .gives("drain-stuck"),
    "so does one at its end": stalled("drain", IMAGE, on=failed("drain"))
    .set("strike.ended", 19)
    .gives("drain-stuck"),
    "a later stall does not": stalled("drain", IMAGE, on=failed("drain"))
    .set("strike.ended", 18)
    .gives("drain-stuck ?"),
    "a stall does not explain a failed kill": stalled("drain", IMAGE, on=failed("kill")).gives(
        "drain-stuck ?"
    ),
    "pods that had no time to move": Case("power-off")
    .scenario("worker-lost")
    .set("strike.met", False)
    .gives("note", "after 20 s"),
    "pods that moved": Case("power-off").scenario("worker-lost").set("strike.met", True),
    "another condition was not met": Case().set("strike.met", False),
    "a workload that only the new version has": surging("upgrade")
    .then("rollback")
    .remove("Deployment")
    .gives("upgrade-stuck"),
    "a workload that the upgrade removed": stalled("start", IMAGE)
    .set(*NEEDS_SECRET)
    .then()
    .remove("Deployment")
    .gives("?not-started", "external"),
}


@rows(STALLS)
def test_the_cause_of_a_stall(case: Case) -> None:
    case.check(stalls)


WRONG_PORT = ("container.readinessProbe.tcpSocket.port", "htp")


@rows(
    {
        "a wrong probe": stalled("start", IMAGE, PROBE).set(*WRONG_PORT).gives("probe-port", "did not start"),
        "a wrong probe that is not the obstacle": stalled("start", IMAGE)
        .set(*WRONG_PORT)
        .gives("probe-port ?not-started"),
        "a shared volume in use": stalled("rollout", ATTACHED).mounting().gives("shared-volume"),
        "a shared volume that pins a pod": stalled("rollout", PINNED).mounting().gives("shared-volume"),
        "a shared volume that is not the obstacle": stalled("rollout", IMAGE)
        .mounting()
        .gives("shared-volume rollout-stuck"),
    }
)
def test_a_stall_is_added_to_the_earlier_finding_that_explains_it(case: Case) -> None:
    case.check(data, containers, stalls)


def drained_twice(**sample: Any) -> Case:
    case = Case("drain", **sample)
    case.run.strikes.append(copy.copy(case.strike))
    return case


def members(replicas: int, ready: int, **sample: Any) -> Case:
    """A StatefulSet that has only this many ready pods at second 10."""
    case = Case(**{"kind": "StatefulSet", "replicas": replicas, **sample})
    for history in case.pods[1 : replicas - ready]:
        history.ready = [Period(0, 10), Period(20)]
    return case


def added_by_upgrade() -> Case:
    case = Case()
    workload = case.workload
    return case.remove("Deployment").then(began=5).add(workload)


TWO = {"pods": 2}
BUDGETS = {
    "enough ready pods": Case(replicas=3).configured(minReady=TWO),
    "too few ready pods": members(3, 1)
    .configured(minReady=TWO)
    .gives("too-few-ready", "only 1 of 3 pods ready in `rollout worker-0`"),
    "pods to spare": members(3, 1)
    .configured(minReady=TWO)
    .gives("too-few-ready", "Set the workload's PodDisruptionBudget"),
    "no pod to spare": Case().mounting().configured(minReady=TWO).gives("too-few-ready", "no pod to spare"),
    "one stateless pod": Case(replicas=1)
    .configured(minReady={"pods": 1})
    .gives("too-few-ready", "no pod to spare"),
    "a single writer": Case(replicas=1)
    .mounting()
    .configured(minReady={"pods": 1})
    .gives("too-few-ready", "single writer"),
    "a dip before the first fault": Case()
    .set("strike.asked", 11)
    .configured(minReady=TWO)
    .gives("too-few-ready", "2 pods ready."),
    "a dip before the run": Case().set("run.start", 10).configured(minReady=TWO),
    "a run that never started": Case().set("run.start", 0).configured(minReady=TWO),
    "a workload that never started": stalled("start").configured(minReady=TWO),
    "a workload that an upgrade removes": Case().then(began=9).remove("Deployment").configured(minReady=TWO),
    "a workload that an upgrade keeps": Case().then(began=9).configured(minReady=TWO).gives("too-few-ready"),
    "the smaller version counts": Case()
    .then()
    .set("workload.spec.replicas", 5)
    .configured(minReady=TWO)
    .gives("too-few-ready", "1 of 2 pods"),
    "half of the members": members(4, 2).gives("?quorum"),
    "a majority of the members": members(3, 2).gives("", omits="replicates"),
    "two members have no quorum to lose": members(2, 1, has_claim=True).gives(
        "", "replicates its data itself"
    ),
    "one member replicates nothing": members(1, 0, has_claim=True).gives("", omits="replicates"),
    "a stated minimum replaces the quorum": members(4, 2).configured(minReady=TWO),
    "a Deployment has no quorum": members(4, 2, kind="Deployment"),
    "a budget that selects pods": Case().add(budget()),
    "a budget that selects only a template": Case()
    .add(budget("next"))
    .set("template.metadata.labels", {"app": "next"}),
    "a budget that selects nothing": Case()
    .add(budget("other"))
    .gives("budget-selects-nothing", omits="operator"),
    "an operator might make its pods": Case()
    .add(budget("other"), in_shop("example.com/v1", "Db", "a"))
    .gives("budget-selects-nothing", "No operator"),
    "budgets matter only for drains": Case().scenario("upgrade").add(budget("other")),
    "two drains without a budget": drained_twice().gives("?no-budget"),
    "one drain needs no budget": Case("drain"),
    "two drains with a budget": drained_twice().add(budget(), {**budget(), "kind": "Other"}),
    "one pod needs no budget": drained_twice(replicas=1),
    "a DaemonSet is not drained": drained_twice(kind="DaemonSet").set(
        "workload.status", {"desiredNumberScheduled": 2}
    ),
    "a removed workload needs no budget": drained_twice().then().remove("Deployment"),
    "a wrong budget says more": drained_twice().add(budget("other")).gives("budget-selects-nothing"),
    "unless it is accepted": drained_twice()
    .add(budget("other"))
    .configured(accept={"finding": "budget-selects-nothing"})
    .gives("budget-selects-nothing ?no-budget"),
    "a workload that the upgrade adds": added_by_upgrade()
    .configured(minReady=TWO)
    .gives("too-few-ready", "only 1 of 2"),
    "a workload in no snapshot": Case().remove("Deployment").configured(minReady=TWO),
    "a minimum applies only to workloads": drained_twice(replicas=1)
    .add(in_shop("example.com/v1", "Db", "a", spec={"replicas": 2}))
    .configured(minReady={"pods": 0}),
    "a minimum for another workload": Case().configured(minReady={**TWO, "object": "Deployment other"}),
}


@rows(BUDGETS)
def test_budgets_and_ready_pods(case: Case) -> None:
    case.check(budgets)


def test_a_workload_with_a_shared_volume_is_not_told_to_add_a_budget() -> None:
    drained_twice().mounting().gives("shared-volume").check(data, budgets)


def test_a_simulation_advises_no_command_that_would_act_on_a_real_cluster() -> None:
    stuck = replace(IMAGE, advice=f"Run `{advice.kubectl('delete pod web-1')}`.")
    assert "kubectl delete pod" in describe_chain([stuck], with_advice=True)
    advice.select(advice.Cluster(made_by="simulation"))
    assert describe_chain([stuck], with_advice=True) == describe_chain([IMAGE])
    assert describe_chain([FULL], with_advice=True).endswith("Add a node. Or wait.")
