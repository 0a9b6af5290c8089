"""Finds the cause of each lost request.

A client cannot see which pod failed its request, so the cause is inferred from what the Service's pods were
doing at that moment. The EndpointSlices identify these pods. The questions are asked in this order:

    Did a fault affect a pod's worker?          Some lost requests are unavoidable, but a total outage is not.
    Did the Service match its pods?             If not, an upgrade changed the Service or the pods.
    Was no pod ready?                           Then a rollout or drain stopped too many pods.
    Had a pod just stopped, or just started?    Then it received requests while it was not serving.

Manifests are used only to explain lost requests. If no request is lost, they cause no finding here.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import cast

from apimachinery import objects as o
from apimachinery.api import Container, Pod
from apimachinery.objects import AnyObject, Object
from hardway.application.options import ZONE
from hardway.application.verdict import advice
from hardway.application.verdict.advice import BUDGET, SLEEP
from hardway.application.verdict.findings import Cause
from hardway.chaos.catalogue import MAINTENANCE, RELEASES
from hardway.chaos.checks import cpu
from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.observed import (
    BALANCER_DELAY,
    HEALTH_CHECK_PERIOD,
    NEVER,
    PROXY_DELAY,
    PodHistory,
    Remedy,
    Requests,
    Via,
    overlaps,
)
from hardway.chaos.checks.record import Run, Strike
from hardway.chaos.objects import claims, helm, pods, services, timing
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubelet.pods.behaviour import serving_container

WATCH_DELAY = 0.5  # seconds by which the run may see a change later than a kubelet does
SIMULATED_PROXY_DELAY = 1.0  # seconds for an idle simulated kube-proxy to apply a change
BUSY_PROXY_DELAY = 15.0  # seconds for kube-proxy to apply a change when many pods change at once
START_TIME = 60.0  # seconds that a real program, or a recovering worker, may need to start serving


class Losses:
    """Finds the causes of the requests that one Service port has lost."""

    def __init__(self, run: Run, port: Requests) -> None:
        self._run = run
        self._port = port
        self._observed = run.application
        self._pods = advice.pods_behind(port, self._observed)
        self._single_pods: dict[tuple[Ref, int], Cause] = {}
        starts = (workloads.start_seconds(each.pod, self._observed.objects) for each in self._pods)
        self._recovery_seconds = START_TIME + max(starts, default=0.0)
        self._service = port.ref
        self._ready = [(pod, period) for pod in self._pods for period in pod.ready_behind(self._service)]
        ends = (period.end for _, period in self._ready if run.start <= period.end <= run.end)
        self.without_ready_pod = [at for at in ends if not self._ready_pods(at)]
        """The times at which the Service's last ready pod stopped being ready."""
        self._has_role = self._follows_a_role()

    def _follows_a_role(self) -> bool:
        """Return True if the Service deliberately selects only some pods, such as a database's primary.

        This must hold in every version of the application.
        """
        service, snapshots = self._port.service, self._observed.snapshots
        is_unchanged = len({_selector_of(each.service) for each in self._port.versions}) == 1
        has_some = any(each.has_some_pods(self._service) for each in snapshots[:1])
        return is_unchanged and (has_some or not _selector_of(service) or services.is_for_one_pod(service))

    def last_ready(self) -> list[PodHistory]:
        """List the pods that were deleted while they were the Service's last ready pod."""
        return [pod for pod, period in self._ready if pod.deleted == period.end in self.without_ready_pod]

    def _ready_pods(self, at: float) -> list[PodHistory]:
        return [pod for pod, period in self._ready if period.start <= at < period.end]

    def _recent_pods(self, at: float, delay: float) -> list[PodHistory]:
        """List the pods that a request sent at time `at` could have reached.

        Routing is assumed to lag behind the EndpointSlices by up to `delay` seconds.
        """
        start, end = at - delay - WATCH_DELAY, at + WATCH_DELAY
        return [pod for pod in self._pods if pod.was_behind(self._service, start, end)]

    def _container(self, history: PodHistory) -> Container:
        return serving_container(history.pod, self._port.target_port)

    def last_strike(self, at: float) -> Strike | None:
        return next((strike for strike in reversed(self._run.strikes) if strike.asked <= at), None)

    def is_in_maintenance(self, at: float) -> bool:
        steps = (strike for strike in self._run.strikes if strike.fault in MAINTENANCE)
        return any(step.asked <= at <= step.ended + PROXY_DELAY for step in steps)

    def _after_lag(self, at: float) -> float:
        """Adjust a request's timestamp for the lag of this process's event loop.

        On a busy machine, the request was sent that much later, or its cause was observed that much later.
        """
        return at + self._observed.lag_after(at, WATCH_DELAY)

    # -- worker faults

    def worker_fault(self, at: float) -> Strike | None:
        """Return the fault that was affecting a worker with one of the Service's pods at this time, or None.

        This includes requests that were in flight when the fault began.
        """
        latest = self._after_lag(at) + WATCH_DELAY
        for strike in reversed(self._run.strikes):
            was_in_effect = strike.asked <= latest and at <= strike.ended + self._recovery_seconds
            if strike.fault in MAINTENANCE or not was_in_effect:
                continue
            present = (
                pod
                for pod in self._pods
                if pod.scheduled <= strike.ended and pod.was_behind(self._service, strike.asked, NEVER)
            )
            if any(pod.node in strike.targets for pod in present):
                return strike
        return None

    def cause_in_worker_fault(self, strike: Strike) -> Cause | None:
        """Return the problem in the manifests that turned a worker fault into an outage.

        Returns None if the outage was unavoidable.
        """
        present = [pod for pod in self._recent_pods(strike.asked, 0) if strike.asked < pod.deleted]
        nodes = {pod.node for pod in present}
        if not nodes or not nodes <= strike.hosts or strike.hosts.issuperset(self._run.workers):
            return None
        workload = present[0].workload
        if len(present) == 1:
            return self._one_replica(workload, strike.asked)
        if len(nodes) == 1:
            reason, text, label = (
                "one-node",
                "All of the workload's pods were running on one worker.",
                "kubernetes.io/hostname",
            )
        elif len({self._observed.zones.get(node, node) for node in nodes}) == 1:
            reason, text, label = "one-zone", "All of the workload's pods were running in one zone.", ZONE
        else:
            return None
        change = f"Spread the pods with `topologySpreadConstraints` on `{label}`."
        return Cause(reason, workload, text, change, "spec.template.spec")

    # -- other causes

    def cause(self, at: float) -> Cause | None:
        """Find the cause of a request that was lost at this time, or return None if the pods show no cause.

        A slow kube-proxy, and then event loop lag, are assumed only if nothing else explains the loss.
        """
        usual = (PROXY_DELAY, BUSY_PROXY_DELAY)
        delays = (SIMULATED_PROXY_DELAY, *usual) if self._run.simulated else usual
        moments = sorted({at, self._after_lag(at)})
        causes = (self._cause_within(moment, delay) for moment in moments for delay in delays)
        return next(filter(None, causes), None)

    def _cause_within(self, at: float, delay: float) -> Cause | None:
        """Find the first cause that explains a lost request, assuming kube-proxy lags by at most `delay`."""
        return (
            self._mismatch(at)
            or self._no_ready_pod(at, delay)
            or self._job_in_service(at, delay)
            or self._unready_endpoints()
            or self._stopped_early(at, delay)
            or self._ready_early(at, delay)
            or self._left_balancer(at)
            or self._restarted(at, delay)
        )

    def _no_ready_pod(self, at: float, delay: float) -> Cause | None:
        if self._port.via == Via.LOAD_BALANCER:
            delay += HEALTH_CHECK_PERIOD
        since = max((each for each in self.without_ready_pod if each <= at + WATCH_DELAY), default=None)
        if since is None or self._has_been_ready(since, at - delay):
            return None
        last = next(pod for pod, period in self._ready if period.end == since)
        steps = [each for each in self._run.strikes if each.fault in MAINTENANCE and each.asked <= since]
        if not steps:
            return None
        if last.deleted != since:  # the pod lost its role or failed, rather than being deleted
            has_lost_role = self._has_role and last.was_ready(since) and self.is_in_maintenance(since)
            return self._one_replica(last.workload, since) if has_lost_role else None
        if steps[-1].fault != "drain":
            cause = self._rollout_took_all(last.workload, since)
            return cause or (self._one_replica(last.workload, since) if self._has_role else None)
        if len(self._ready_pods(steps[-1].asked)) == 1:
            return self._one_replica(last.workload, since)
        text = (
            "All of the workload's pods were running on the drained worker, "
            "and no PodDisruptionBudget kept one running until a replacement was ready."
        )
        return Cause(
            "evicted-together",
            last.workload,
            text,
            f"Give the workload {BUDGET}.",
            assumed=advice.assumed_start(self._run, last.workload),
        )

    def _has_been_ready(self, start: float, end: float) -> bool:
        return any(start <= period.start <= end for _, period in self._ready)

    def _rollout_took_all(self, ref: Ref, at: float) -> Cause | None:
        workload = self._observed.object_at(ref, at)
        wanted = workloads.wanted_pods(workload)
        if wanted == 0 or self._is_removed(ref, at):
            text = (
                "A release removed the workload or scaled it to 0, "
                "so its pods stopped before others were ready."
            )
            change = (
                "Keep the workload's kind and name, "
                "or keep it for one more release if it can run alongside its replacement."
            )
            return Cause("workload-replaced", ref, text, change, "metadata.name")
        strike = self.last_strike(at)
        if helm.events(workload) and strike and strike.fault in RELEASES:
            text = "The workload is a Helm hook, so a release deletes it with its pods and recreates it."
            change = "Make it an ordinary object of the chart."
            return Cause("workload-replaced", ref, text, change, "metadata.annotations")
        if wanted == 1 and (ref.kind == "StatefulSet" or claims.writes_data(workload)):
            return self._one_replica(ref, at)
        if strike and strike.fault == "upgrade" and self._was_deleted_by_hand(ref):
            text = (
                "The API server rejected the change, "
                "so the workload was deleted with all its pods before the upgrade."
            )
            change = f"Keep the old value. If that outage is planned, {advice.ACCEPT_ONCE}"
            return Cause("workload-replaced", ref, text, change, diff="deleted before the upgrade")
        return self._strategy_took_all(workload)

    def _was_deleted_by_hand(self, ref: Ref) -> bool:
        refusals = self._observed.refusals
        return any(each.remedy == Remedy.DELETE and Ref.to(each.obj) == ref for each in refusals)

    def _strategy_took_all(self, workload: Object) -> Cause | None:
        ref = Ref.to(workload)
        field = workloads.strategy_field(workload)
        wanted = workloads.wanted_pods(workload)
        if workloads.strategy_of(workload).get("type") == "Recreate":
            text = "The `Recreate` strategy stops all old pods before it starts a new one."
            change = (
                f"If two versions can run side by side, use the `RollingUpdate` strategy. {advice.OR_ALLOW}"
            )
            return Cause("recreate", ref, text, change, field)
        if workloads.max_unavailable(workload) < wanted:
            return None
        text = "The workload's `maxUnavailable` lets a rollout stop all pods at once."
        setting = "`maxUnavailable: 1`" if wanted > 1 else "`maxUnavailable: 0` and `maxSurge: 1`"
        change = f"If two versions can run side by side, set {setting}. {advice.OR_ALLOW}"
        return Cause("max-unavailable", ref, text, change, field, advice.assumed_start(self._run, ref))

    def _is_removed(self, ref: Ref, at: float) -> bool:
        begun = [snapshot for snapshot in self._observed.snapshots if snapshot.began <= at]
        return bool(begun) and ref not in begun[-1].objects

    def _one_replica(self, ref: Ref, at: float) -> Cause:
        workload = self._observed.object_at(ref, at)
        key = ref, o.generation(workload)
        if key not in self._single_pods:  # cached, because building the advice measures all outages
            self._single_pods[key] = advice.one_replica(self._run, workload)
        return self._single_pods[key]

    def _mismatch(self, at: float) -> Cause | None:
        """Return the cause if a changed Service did not match its pods at this time, or else None.

        An upgrade changes a Service at once, but replaces its pods one by one.
        """
        if not self._port.earlier or at < self._port.earlier[0].until - WATCH_DELAY:
            return None
        owners = {pod.workload for pod in self._pods}
        related = [each for each in self._observed.pods if each.workload in owners]
        all_versions: list[AnyObject] = [each.pod for each in related]
        # kube-proxy may still be using the previous pods, and possibly the previous Service too.
        latest, earlier = at + WATCH_DELAY, at - PROXY_DELAY
        for moment, service_at in ((at, latest), (earlier, latest), (earlier, earlier)):
            _, service, target_port = self._port.version_at(service_at)
            ready = [each.pod for each in related if each.was_ready(moment)]
            if self._has_role:
                selected = [each.pod for each in self._ready_pods(moment)]
            else:
                selected = [pod for pod in ready if workloads.selects(service, pod)]
            if ready and not selected and not self._has_role and not services.is_for_one_pod(service):
                text = "The Service's selector does not match the pods of both versions."
                change = (
                    "Select only labels that stay the same. Add a new label one release before you select it."
                )
                diff = _sequence(_selector_of(each.service) for each in self._port.versions)
                return Cause("service-mismatch", self._port.ref, text, change, "spec.selector", diff=diff)
            lacks_port = [pods.lacks_port(pod, target_port, all_versions) for pod in selected]
            # A pod without a named port is not an endpoint, so that matters only if no pod has the port.
            if any(lacks_port) and (all(lacks_port) or isinstance(target_port, int)):
                text = "The Service's `targetPort` does not match a container port in both versions."
                change = (
                    "Give the container's port the same name in both versions, and use that as `targetPort`."
                )
                diff = "targetPort " + _sequence(str(each.target_port) for each in self._port.versions)
                return Cause("service-mismatch", self._port.ref, text, change, "spec.ports", diff=diff)
        return None

    def _job_in_service(self, at: float, delay: float) -> Cause | None:
        for history in self._observed.job_pods:
            membership = history.services.get(self._service)
            if membership and overlaps(membership.ready, at - delay, at + WATCH_DELAY):
                return advice.job_in_service(history.workload)
        return None

    def _left_balancer(self, at: float) -> Cause | None:
        for history in self._recent_pods(at, BALANCER_DELAY) if self._port.via == Via.LOAD_BALANCER else ():
            if history.deleted <= at <= history.deleted + BALANCER_DELAY + WATCH_DELAY:
                text = (
                    "With `externalTrafficPolicy: Local`, "
                    "a worker that has none of the Service's pods drops its requests. "
                    "The load balancer notices this only through its health checks."
                )
                change = (
                    "Add a `preStop` hook that outlasts the health checks but fits in the grace period. "
                    "Alternatively, use the `Cluster` policy, which hides the clients' addresses."
                )
                assumed = f"The load balancer needs {BALANCER_DELAY:g} s to detect an unhealthy worker."
                return Cause(
                    "local-traffic-policy",
                    self._port.ref,
                    text,
                    change,
                    "spec.externalTrafficPolicy",
                    assumed,
                )
        return None

    def _unready_endpoints(self) -> Cause | None:
        if self._port.via == Via.DNS or not self._port.service["spec"].get("publishNotReadyAddresses"):
            return None
        text = "With `publishNotReadyAddresses`, the Service routes to pods that are starting or stopped."
        change = (
            "Remove `publishNotReadyAddresses`. Peers can find each other through a second, headless Service."
        )
        return Cause("unready-endpoints", self._port.ref, text, change, "spec.publishNotReadyAddresses")

    def _stopped_early(self, at: float, delay: float) -> Cause | None:
        for history in self._recent_pods(at, delay):
            is_just_deleted = history.deleted - WATCH_DELAY <= at <= history.deleted + delay
            if history.ready and is_just_deleted and (cause := self._why_stopped_early(history)):
                return self._unless_fixed(cause, history)
        return None

    def _why_stopped_early(self, history: PodHistory) -> Cause | None:
        container = self._container(history)
        grace = workloads.grace_seconds(history.pod)
        sleep = workloads.hook_seconds(container, "preStop")
        has_hook = bool(o.dig(container, "lifecycle", "preStop"))
        text = f"Container {container['name']} stopped while kube-proxy was still sending it requests."
        if grace < PROXY_DELAY:
            change = "Set `terminationGracePeriodSeconds: 30`"
            change += "." if sleep >= PROXY_DELAY else f", and give the container {SLEEP}."
            field = "spec.template.spec.terminationGracePeriodSeconds"
            text += f" Its grace period is {grace} s."
            return Cause("short-grace-period", history.workload, text, change, field)
        if self._kept_serving(history, sleep):
            return None
        field = pods.field_of(history.pod, container)
        assumed = ""
        if self._run.simulated and not timing.is_stated(
            timing.STOP, history.pod, container, self._observed.objects
        ):
            assumed = advice.ASSUMED_STOP
        if not has_hook:
            text += " It has no `preStop` hook."
            change = f"Give the container {SLEEP}."
            return Cause("no-prestop", history.workload, text, change, field, assumed)
        if self._run.simulated and not sleep:
            return None  # the hook runs a command, which might wait in a real cluster
        text += " Its `preStop` hook ends too soon."
        return Cause(
            "short-prestop",
            history.workload,
            text,
            f"Make the hook wait longer, for example with {SLEEP}.",
            field,
            assumed,
        )

    def _kept_serving(self, history: PodHistory, sleep: float) -> bool:
        """Return True if a deleted pod kept serving until every kube-proxy had removed it."""
        if self._run.simulated:
            behaviour = workloads.behaviour_of(history.pod, self._container(history), self._observed.objects)
            return sleep + behaviour.stop_seconds >= PROXY_DELAY
        lasted = history.gone - history.deleted + WATCH_DELAY
        has_ignored_sigterm = lasted >= workloads.grace_seconds(history.pod)
        # An exec hook's command may be missing from the image, but the kubelet's sleep action cannot fail.
        is_sleep_action = bool(o.dig(self._container(history), "lifecycle", "preStop", "sleep"))
        has_slept = is_sleep_action or lasted >= sleep
        return has_ignored_sigterm or (has_slept and sleep >= PROXY_DELAY)

    def _ready_early(self, at: float, delay: float) -> Cause | None:
        for history in self._recent_pods(at, delay):
            container = self._container(history)
            if not history.ready or "readinessProbe" in container or "startupProbe" in container:
                continue
            needed = START_TIME
            if self._run.simulated:
                needed = workloads.behaviour_of(history.pod, container, self._observed.objects).start_seconds
            ready_at = history.ready[0].start
            if needed and self._run.start < ready_at and ready_at - WATCH_DELAY <= at <= ready_at + needed:
                text = f"Container {container['name']} has no readiness probe, so it got requests too early."
                change = f"Give the container a `readinessProbe` for port {self._port.target_port}."
                field = pods.field_of(history.pod, container)
                assumed = advice.assumed_start(self._run, history.workload)
                cause = Cause("no-readiness-probe", history.workload, text, change, field, assumed)
                return self._unless_fixed(cause, history)
        return None

    def _unless_fixed(self, cause: Cause, history: PodHistory) -> Cause:
        """Return the cause, with different advice if the new version has already fixed the problem.

        No change to the new version can fix the pods of the old version.
        """
        path = {"no-prestop": ("lifecycle", "preStop"), "no-readiness-probe": ("readinessProbe",)}.get(
            cause.reason
        )
        newest = self._observed.newest.objects.get(history.workload)
        if path and newest and self._observed.newest.step == "upgrade":
            template = cast("Pod", workloads.template_of(newest))
            if o.dig(serving_container(template, self._port.target_port), *path):
                change = f"The new version already fixes this, so {advice.ACCEPT_ONCE}"
                return cause._replace(change=change, diff="only in the old version")
        return cause

    def _restarted(self, at: float, delay: float) -> Cause | None:
        for history in self._recent_pods(at, delay):
            statuses = o.status(history.pod).get("containerStatuses") or ()
            restarted = [status["name"] for status in statuses if status["restartCount"]]
            failures = (period.end for period in history.ready if period.end < history.deleted)
            if restarted and any(failure - PROXY_DELAY <= at <= failure + delay for failure in failures):
                text = f"Container {restarted[0]} exited while it was receiving requests."
                change = (
                    "Find out why the container exits: check its log, "
                    "its liveness probe and its memory limit."
                )
                return Cause("container-exits", history.workload, text, change)
        return None

    def hint(self, during: Interval) -> tuple[str, str]:
        """Return (reason code, hint) for lost requests that the state of the pods does not explain.

        The reason code may be empty.
        """
        if shortage := cpu.shortage(self._run, during):
            return "", f"The machine was too slow: {shortage}."
        if not self._run.simulated:
            return (
                "",
                "Nothing in the state of its pods explains why. "
                "The program may depend on another one that was unavailable.",
            )
        for container in map(self._container, self._pods):
            if o.dig(container, "lifecycle", "preStop") and not workloads.hook_seconds(container, "preStop"):
                return "stop-time", (
                    f"The `preStop` hook of container {container['name']} did not run, so it took no time. "
                    "Set its duration as `stop` in the `--config` file, or in the annotation `stop-seconds`."
                )
        return "", "Nothing in the state of its pods explains why."


def _selector_of(service: AnyObject) -> str:
    return " ".join(
        f"{key}={value}" for key, value in sorted((o.spec(service).get("selector") or {}).items())
    )


def _sequence(values: Iterable[str]) -> str:
    """Format the successive distinct values of a field as "a to b"."""
    return " to ".join(dict.fromkeys(values))
