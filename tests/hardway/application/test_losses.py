"""The cause of a lost request, and the findings that lost requests produce."""

from __future__ import annotations

import copy
from typing import Any

from hardway.application.verdict import data, requests
from hardway.application.verdict.losses import Losses
from hardway.chaos.checks.observed import (
    NEVER,
    Membership,
    Period,
    PodHistory,
    Refusal,
    Remedy,
    Requests,
    ServiceVersion,
    Via,
)
from hardway.chaos.checks.record import CpuSample, Strike
from hardway.why.chain import Ref
from tests.hardway.application.cases import REMOVED, Case, autoscaler, in_shop, rows

RECREATE = {"type": "Recreate"}
SURGE = {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}}
HOOK = {"helm.sh/hook": "post-upgrade"}
PROBE = {"periodSeconds": 1, "failureThreshold": 1, "successThreshold": 1}
SLEEP_COMMAND = {"exec": {"command": ["sleep", "5"]}}
STOPS_IN = "old.pod.metadata.annotations"
ONE_MEMBER = {"statefulset.kubernetes.io/pod-name": "web-0"}
WORKERS = ("worker-0", "worker-1", "worker-2")


def hookless(*lost: float, fault: str = "rollout") -> Case:
    return Case(fault, *lost, pre_stop=0)


def probeless(at: float, start: int = 3) -> Case:
    return Case("rollout", at, has_probe=False, start=start)


def single(*lost: float, fault: str = "drain", **sample: Any) -> Case:
    return Case(fault, *lost, replicas=1, **sample)


def all_stopped(fault: str = "rollout", **sample: Any) -> Case:
    return Case(fault, 17, together=True, **sample)


def balanced(case: Case) -> Case:
    return case.set("port.via", Via.LOAD_BALANCER)


def crashed(at: float, restarts: int = 1, pod: int = 1) -> Case:
    """The second pod is not ready from second 40 to 45."""
    case = Case("rollout", at).set("pods.1.ready", [Period(0, 40), Period(45)])
    return case.set(f"pods.{pod}.pod.status.containerStatuses", [{"name": "web", "restartCount": restarts}])


def with_job(*lost: float, hook: str = "", is_endpoint: bool = True) -> Case:
    """A Job's pod has the Service's labels, and is ready from second 40 to 42."""
    case = Case("rollout", *lost, has_probe=False)
    job = in_shop("batch/v1", "Job", "migrate", spec={})
    job["metadata"]["annotations"] = {"helm.sh/hook": hook}
    history = PodHistory(Ref.to(job), copy.deepcopy(case.new.pod), 39, [Period(40, 42)])
    if is_endpoint:
        history.services[case.service_ref] = Membership([Period(39, 43)], [Period(40, 42)])
    return case.add(job).set("observed.job_pods", [history]).set("job", history)


def deleted_by_hand(fault: str = "upgrade", remedy: Remedy = Remedy.DELETE, name: str = "web") -> Case:
    refusal = Refusal("upgrade", in_shop("apps/v1", "Deployment", name), "", "", remedy=remedy)
    return all_stopped(fault).set("observed.refusals", [refusal])


def changed_service(at: float, target: int | str = "http", **selector: str) -> Case:
    """An upgrade gives the Service another target port or selector at second 40."""
    case = Case("upgrade", at)
    case.port.earlier = [ServiceVersion(40, copy.deepcopy(case.port.service), "http")]
    return case.set("port.target_port", target).set("service.selector", {"app": "web", **selector})


def new_port(case: Case, name: str = "http", number: int = 8080) -> Case:
    container = {**case.container, "ports": [{"name": name, "containerPort": number}]}
    return case.set("new.pod.spec.containers", [container])


def with_quiet_port(case: Case) -> Case:
    port = Requests(in_shop("v1", "Service", "quiet"), 80, "http")
    case.old.services[port.ref] = Membership()
    return case.set("observed.requests", [case.port, port])


CAUSES = {
    "before the deletion": hookless(9.4),
    "a deletion may be seen late": hookless(9.5).gives("no-prestop", "The container exits on SIGTERM."),
    "a busy kube-proxy": hookless(25).gives("no-prestop"),
    "after the slowest kube-proxy": hookless(25.1),
    "a pod that was never ready got no requests": hookless(11).set("old.ready", []),
    "a hook of three seconds is enough": Case("rollout", 11, pre_stop=3),
    "a hook of two seconds is not": Case("rollout", 11, pre_stop=2).gives("short-prestop"),
    "a grace period of three seconds is enough": Case("rollout", 11, grace=3),
    "a short grace period with a good hook": Case("rollout", 11, grace=2, pre_stop=3).gives(
        "short-grace-period", omits="preStop"
    ),
    "a short grace period without a hook": Case("rollout", 11, grace=2, pre_stop=0).gives(
        "short-grace-period", "preStop"
    ),
    "a program that serves on": hookless(11).set(STOPS_IN, {"simulate.hardway.dev/stop-seconds": "3"}),
    "a stated stop time is not an assumption": hookless(11)
    .set(STOPS_IN, {"simulate.hardway.dev/stop-seconds": "1"})
    .gives("no-prestop", omits="SIGTERM"),
    "a real program that ignores SIGTERM": hookless(11).real().set("old.gone", 39.5),
    "a real program that exits earlier": hookless(11).real().set("old.gone", 39.4).gives("no-prestop"),
    "a real hook command that took its time": hookless(11)
    .real()
    .set("container.lifecycle", {"preStop": SLEEP_COMMAND})
    .set("old.gone", 14.5),
    "a real hook of three seconds": Case("rollout", 11, pre_stop=3).real(),
    "a real hook that does not wait": hookless(11)
    .real()
    .set("container.lifecycle", {"preStop": {"exec": {"command": ["/quit"]}}})
    .gives("short-prestop"),
    "the new version has a hook": hookless(11)
    .then()
    .set("container.lifecycle", {"preStop": SLEEP_COMMAND})
    .gives("no-prestop", "only in the old version"),
    "the new version has no hook either": hookless(11).then().gives("no-prestop", omits="old version"),
    "only an upgrade has a new version": hookless(11)
    .then("install")
    .set("container.lifecycle", {"preStop": SLEEP_COMMAND})
    .gives("no-prestop", omits="old version"),
    "the new version lacks the workload": hookless(11)
    .then()
    .remove("Deployment")
    .gives("no-prestop", omits="old version"),
    "a short hook is never called fixed": Case("rollout", 11, pre_stop=1)
    .then()
    .gives("short-prestop", omits="old version"),
    "before the new pod is ready": probeless(19.4),
    "readiness may be seen late": probeless(19.5).gives("no-readiness-probe", omits="A container takes"),
    "until the program has started": probeless(23).gives("no-readiness-probe"),
    "after the program has started": probeless(23.1),
    "a program that starts at once": probeless(20, start=0),
    "a real program may need a minute": probeless(80).real().gives("no-readiness-probe"),
    "but no longer": probeless(80.1).real(),
    "a startup probe delays readiness": probeless(21).set("container.startupProbe", PROBE),
    "so does a readiness probe": Case("rollout", 21, start=3),
    "a pod that was ready before the run": probeless(21).set("run.start", 20),
    "a new pod that never became ready": probeless(21).set("new.ready", []),
    "the new version has a probe": probeless(21)
    .then()
    .set("container.readinessProbe", PROBE)
    .gives("no-readiness-probe", "only in the old version"),
    "long before a crash": crashed(36.9),
    "a crash is noticed late": crashed(37).gives("container-exits"),
    "kube-proxy follows a crash late": crashed(55).gives("container-exits"),
    "long after a crash": crashed(55.1),
    "unready without a restart": crashed(41, restarts=0),
    "a deletion is not a crash": crashed(11, pod=0),
    "a balancer before the deletion": balanced(Case("drain", 9.9)),
    "a balancer at the deletion": balanced(Case("drain", 10)).gives("local-traffic-policy"),
    "a balancer until its second health check": balanced(Case("drain", 20.5)).gives("local-traffic-policy"),
    "a balancer after its second health check": balanced(Case("drain", 20.6)),
    "unready endpoints": Case("rollout", 40)
    .set("service.publishNotReadyAddresses", True)
    .gives("unready-endpoints"),
    "unready endpoints are normal for DNS": Case("rollout", 40)
    .set("service.publishNotReadyAddresses", True)
    .set("port.via", Via.DNS),
    "before a Job's pod is ready": with_job(39.4),
    "while a Job's pod is ready": with_job(39.5).gives("job-in-service"),
    "long after a Job": with_job(57),
    "a Job outside the Service": with_job(41, is_endpoint=False),
    "before the only pod is deleted": single(9.4),
    "as the only pod is deleted": single(9.5).gives("one-replica", "set `replicas: 2`, and give it a Pod"),
    "until kube-proxy has the replacement": single(34.9).gives("one-replica"),
    "once kube-proxy has the replacement": single(35),
    "a balancer needs a health check more": balanced(single(39.9)).gives("one-replica"),
    "a drain that began later": single(17).set("strike.asked", 10.1),
    "a rollout that began at the same time": single(17, fault="rollout")
    .set("strike.asked", 10)
    .gives("max-unavailable"),
    "no maintenance took the pod": single(17, fault="kill"),
    "the pod failed by itself": single(17).set("old.deleted", NEVER),
    "the outage began before the run": single(17).set("run.start", 10.1),
    "the outage began after the run": single(17).set("run.end", 9.9),
    "an autoscaler owns the replicas": single(17).add(autoscaler()).gives("one-replica", "`minReplicas: 2`"),
    "a DaemonSet on one worker": single(17, kind="DaemonSet").gives(
        "one-replica", "a second worker", "Budget"
    ),
    "one of two pods is in the Service": single(17)
    .set("workload.spec.replicas", 2)
    .gives("one-replica", "{object: Service shop/web, upTo: 10s}"),
    "the limit exceeds the outage": single(*range(11, 18)).mounting().gives("single-writer", "upTo: 10s"),
    "the limit is rounded up": single(*range(11, 18), 17.1).mounting().gives("single-writer", "upTo: 20s"),
    "an unknown start is assumed": single(17)
    .set("template.metadata.annotations", {})
    .gives("one-replica", "A container takes 10 s to start."),
    "a real start is not assumed": single(17)
    .set("template.metadata.annotations", {})
    .real()
    .gives("one-replica", omits="A container takes"),
    "one pod without a surge": single(17, fault="rollout").gives("max-unavailable", "`maxSurge: 1`"),
    "one pod with a surge": single(17, fault="rollout", strategy=SURGE),
    "two pods at once": all_stopped(strategy={"rollingUpdate": {"maxUnavailable": 2}}).gives(
        "max-unavailable", "set `maxUnavailable: 1`."
    ),
    "a strategy that keeps a pod": all_stopped(),
    "two members of a StatefulSet": all_stopped(kind="StatefulSet"),
    "scaled to zero": all_stopped("upgrade")
    .then()
    .set("workload.spec.replicas", 0)
    .gives("workload-replaced", "metadata.name"),
    "removed by the upgrade": all_stopped("upgrade").then().remove("Deployment").gives("workload-replaced"),
    "removed only later": all_stopped("upgrade").then(began=18).remove("Deployment"),
    "a hook in an upgrade": all_stopped("upgrade")
    .set("workload.metadata.annotations", HOOK)
    .gives("workload-replaced", "Helm hook"),
    "a hook in a rollout": all_stopped().set("workload.metadata.annotations", HOOK),
    "deleted as a workaround": deleted_by_hand().gives("workload-replaced", "deleted before the upgrade"),
    "a workaround does not explain a rollback": deleted_by_hand("rollback"),
    "orphaned pods keep serving": deleted_by_hand(remedy=Remedy.ORPHAN),
    "another workload was deleted": deleted_by_hand(name="other"),
    "before the selector changes": changed_service(39.4, version="2"),
    "as the selector changes": changed_service(39.5, version="2").gives(
        "service-mismatch", "app=web to app=web version=2"
    ),
    "a Service that still matches": changed_service(45),
    "a port name that no pod has": changed_service(45, "web").gives(
        "service-mismatch", "targetPort http to web"
    ),
    "a port name that one pod has": new_port(changed_service(45, "web"), name="web"),
    "a port number that one pod lacks": new_port(changed_service(45, 9090), number=9090).gives(
        "service-mismatch", "spec.ports"
    ),
    "no ready pod is not a mismatch": changed_service(45, version="2")
    .set("pods.1.ready", [])
    .set("new.ready", []),
    "a Service for one member": changed_service(45).set("service.selector", ONE_MEMBER),
    "a port without losses needs no limit": with_quiet_port(single(17).mounting()).gives(
        "single-writer", omits="quiet"
    ),
    "a StatefulSet writes to its claims": single(17, kind="StatefulSet", has_claim=True).gives(
        "single-writer"
    ),
}


@rows(CAUSES)
def test_the_cause_of_a_lost_request(case: Case) -> None:
    cause = Losses(case.run, case.port).cause(case.port.lost[0])
    case.compare(cause.reason if cause else "", str(cause))


def two_workers_lost(**zones: str) -> Case:
    case = Case("power-off", 17).set("run.workers", WORKERS).set("strike.targets", WORKERS[:2])
    return case.set("observed.zones", dict(zip(WORKERS, zones.values(), strict=False)))


def after_lost_worker(at: float, fault: str = "rollout") -> Case:
    case = hookless(at, fault=fault)
    case.run.strikes.insert(0, Strike(0, "power-off", ("worker-1",), 2.0, 2.0, 4.0))
    return case


def with_new_password(fault: str = "upgrade") -> Case:
    case = single(17, fault=fault).mounting().set("container.envFrom", [{"secretRef": {"name": "login"}}])
    old, new = (in_shop("v1", "Secret", "login", data={"password": value}) for value in "ab")
    return case.add(old).then().add(new)


LIMIT = {"upTo": "3s"}
ONLY_REPLICAS = {"upTo": "30s", "findings": ["one-replica"]}
FINDINGS = {
    "a lost worker is unavoidable": Case("power-off", 17).gives(
        "note", "lost 1 request to port 80 in `power-off worker-0`. No"
    ),
    "a request in flight": Case("power-off", 9.4).gives("note"),
    "before the worker fails": Case("power-off", 9.3).gives("?", "the time before the first fault"),
    "a worker needs time to recover": Case("power-off", 92).gives("note"),
    "after the worker has recovered": Case("power-off", 92.1).gives(
        "?", "Nothing in the state of its pods explains why."
    ),
    "a real loss may have its cause elsewhere": Case("rollout", 40)
    .real()
    .gives("?", "may depend on another"),
    "a worker without its pods": Case("power-off", 17).set("strike.targets", ("worker-2",)).gives("?"),
    "its pod came after the fault": Case("power-off", 17).set("old.scheduled", 31).gives("?"),
    "its pod left before the fault": Case("power-off", 18).set("strike.asked", 17).gives("?"),
    "all workers are lost": Case("power-off", 17, together=True)
    .set("run.workers", WORKERS[:1])
    .gives("note"),
    "a zone with all pods": two_workers_lost(first="a", second="a").gives("one-zone"),
    "two zones": two_workers_lost(first="a", second="b").gives("note"),
    "two workers without zones": two_workers_lost().gives("note"),
    "a rollout with a cause of its own": after_lost_worker(11).gives(
        "no-prestop", "sent 1 request for port 80 after"
    ),
    "a rollout without a cause of its own": after_lost_worker(29).gives("note"),
    "a cause outside maintenance": after_lost_worker(11).set("strike.asked", 12).gives("note"),
    "an outage of a second is measured": single(16, 17).gives(
        "one-replica", "The longest outage lasted 1 s."
    ),
    "a part of the losses is not called the longest outage": single(16, 17, 50, 55).gives(
        "one-replica ?", "This cause alone made it fail for up to 1.0 s", omits="longest outage"
    ),
    "a shorter one is not": single(16.5, 17).gives("one-replica", omits="longest outage"),
    "an assumed start does not hide the loss": single(17)
    .set("template.metadata.annotations", {})
    .gives("one-replica", "lost 1 request"),
    "below the limit": single(16, 18).configured(outages=LIMIT).gives("allowed:one-replica"),
    "at the limit": single(16, 18, 19)
    .configured(outages=LIMIT)
    .gives("outage-too-long one-replica", "for 3.0 s"),
    "a cause that the entry does not list": hookless(11)
    .configured(outages=ONLY_REPLICAS)
    .gives("no-prestop"),
    "any short loss is allowed": Case("rollout", 40)
    .configured(outages=LIMIT)
    .gives("note", "within its allowed outage"),
    "an unexplained end of an allowed outage": single(34, 35.5)
    .configured(outages=ONLY_REPLICAS)
    .gives("allowed:one-replica note"),
    "an unexplained loss apart from it": single(34, 35.5, 50)
    .configured(outages=ONLY_REPLICAS)
    .gives("allowed:one-replica ?"),
    "an outage without an end is never allowed": single(17)
    .configured(outages=LIMIT)
    .set("port.unserved_at", 17)
    .gives("one-replica", "never recovered"),
    "an endless outage without a cause": Case("upgrade", 40)
    .set("port.unserved_at", 50)
    .gives("upgrade-stuck ?"),
    "an endless outage after a lost worker": Case("power-off", 17).set("port.unserved_at", 50).gives("note"),
    "a restart for a changed Secret": with_new_password().gives(
        "?secret-changed", "checksum of Secret shop/login"
    ),
    "a drain restarts it anyway": with_new_password("drain").gives("single-writer"),
    "a new image restarts it anyway": with_new_password()
    .set("container.image", "db:2")
    .gives("single-writer"),
    "a new label restarts it anyway": with_new_password()
    .set("template.metadata.labels", {})
    .gives("single-writer"),
    "an accepted restart needs no doubt": with_new_password()
    .configured(accept={"finding": "single-writer"})
    .gives("single-writer"),
    "a stopping pod bridged the start": single().gives("note", "If a pod takes longer to start"),
    "it bridged an assumed start": single().set("template.metadata.annotations", {}).gives("?start-time"),
    "a removed port needs no bridge": single().set("port.is_removed", True),
    "a failed pod bridges nothing": single().set("old.deleted", NEVER),
    "a Job that the Service selects": with_job().gives("job-in-service"),
    "an install hook runs only once": with_job(hook="pre-install,post-install"),
    "an upgrade hook runs again": with_job(hook="pre-install,pre-upgrade").gives("job-in-service"),
    "a Job with other labels": with_job().set("job.pod.metadata.labels", {}),
    "a Job without the named port": with_job().set("job.pod.spec.containers.0.ports", REMOVED),
    "a Job that was never ready": with_job().set("job.ready", []),
    "a Job with a readiness probe": with_job().set("job.pod.spec.containers.0.readinessProbe", PROBE),
    "its pod was already terminating": single(17, fault="power-off").set("strike.asked", 10).gives("note"),
    "a starved machine": Case("rollout", 40)
    .set("run.cpu", [CpuSample(30, 50, 0, 99)])
    .gives("?", "The machine was too slow"),
    "an allowed hook of unknown duration": hookless(11)
    .set("container.lifecycle", {"preStop": {"exec": {"command": ["/wait"]}}})
    .configured(outages={**LIMIT, "findings": ["stop-time"]})
    .gives("note"),
    "the rollback loses more after an endless outage": single(17, 55)
    .set("port.unserved_at", 20)
    .gives("one-replica ?"),
    "an unexplained loss without any hook": hookless(40).gives(
        "?", "Nothing in the state of its pods explains why."
    ),
    "a removed workload restarts anyway": with_new_password()
    .then(began=50)
    .remove("Deployment")
    .gives("single-writer"),
}


@rows(FINDINGS)
def test_the_findings_about_a_port(case: Case) -> None:
    case.check(requests)


@rows(
    {
        "a symptom of sharing": Case("drain", 17, together=True)
        .mounting()
        .gives("shared-volume", "lost 1 request"),
        "a separate problem": hookless(11).mounting().gives("shared-volume no-prestop"),
    }
)
def test_a_shared_volume_replaces_only_the_causes_that_it_explains(case: Case) -> None:
    case.check(data, requests)
