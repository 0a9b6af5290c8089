"""Finds the cause of each lost request. Pure.

A client does not learn which pod has failed it. So the cause comes from what the Service's pods did at that
moment. The questions are, in this order:

    Had a fault struck the worker of a pod?     Then some loss is unavoidable, but not that of all pods.
    Was no pod ready?                           Then the rollout or drain took too many.
    Had a pod just stopped, or just started?    Then it got requests while it did not serve.

A manifest only explains a loss. Without one, it causes no finding.
"""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.api import Container
from hardway.chaos.application.findings import Cause, more_replicas, no_controller
from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks.observed import PROXY_DELAY, PodHistory, Requests
from hardway.chaos.checks.record import Run, Strike
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubelet.pods.behaviour import serving_container

WATCH_DELAY = 0.5  # seconds by which we may see a change later than a kubelet
BUSY_PROXY_DELAY = 15.0  # seconds until kube-proxy knows, if many pods change at once
START_TIME = 60.0  # seconds that a real program, or a worker after a fault, may need until it serves
SLEEP = "`lifecycle: {preStop: {sleep: {seconds: 5}}}`"
BUDGET = "a PodDisruptionBudget with `maxUnavailable: 1`"


class Losses:
    """The lost requests of one port."""

    def __init__(self, run: Run, port: Requests) -> None:
        self._run = run
        self._port = port
        self._observed = run.application
        self._pods = [each for each in self._observed.pods if workloads.selects(port.service, each.pod)]
        deletions = (period.end for pod in self._pods for period in pod.ready if period.end <= run.end)
        self.without_ready_pod = [at for at in deletions if at >= run.start and not self._ready_pods(at)]
        """The moments at which the last ready pod went."""

    def _ready_pods(self, at: float) -> list[PodHistory]:
        return [pod for pod in self._pods if pod.was_ready(at)]

    def _container(self, history: PodHistory) -> Container:
        return serving_container(history.pod, self._port.target_port)

    def last_strike(self, at: float) -> Strike | None:
        return next((strike for strike in reversed(self._run.strikes) if strike.asked <= at), None)

    def is_in_maintenance(self, at: float) -> bool:
        steps = (strike for strike in self._run.strikes if strike.fault in MAINTENANCE)
        return any(step.asked <= at <= step.ended + PROXY_DELAY for step in steps)

    # -- a struck worker

    def worker_fault(self, at: float) -> Strike | None:
        """The fault that had struck the worker of a pod. A request that was on its way is lost too."""
        for strike in reversed(self._run.strikes):
            if (
                strike.fault in MAINTENANCE
                or not strike.asked - WATCH_DELAY <= at <= strike.ended + START_TIME
            ):
                continue
            present = (pod for pod in self._pods if pod.scheduled <= strike.ended and strike.asked < pod.gone)
            if any(pod.node in strike.targets for pod in present):
                return strike
        return None

    def cause_in_worker_fault(self, strike: Strike) -> Cause | None:
        """None if no manifest could have prevented the loss."""
        pods = [pod for pod in self._pods if pod.scheduled <= strike.asked < pod.deleted]
        nodes = {pod.node for pod in pods}
        if len(nodes) != 1 or not nodes <= strike.hosts or strike.hosts.issuperset(self._run.workers):
            return None
        if len(pods) == 1:
            return self._one_replica(pods[0].workload)
        text = f"All its pods ran on {pods[0].node}."
        change = "Spread them with `topologySpreadConstraints` over `kubernetes.io/hostname`."
        return Cause("one-node", pods[0].workload, text, change, "spec.template.spec")

    # -- all else

    def cause(self, at: float) -> Cause | None:
        """None if the pods show no cause. A busy kube-proxy is assumed only if nothing else explains it."""
        return self._cause_within(at, PROXY_DELAY) or self._cause_within(at, BUSY_PROXY_DELAY)

    def _cause_within(self, at: float, delay: float) -> Cause | None:
        """`delay` is the time that kube-proxy may take to follow a change."""
        return (
            self._no_ready_pod(at, delay)
            or self._unready_endpoints()
            or self._stopped_early(at, delay)
            or self._ready_early(at)
            or self._restarted(at, delay)
        )

    def _no_ready_pod(self, at: float, delay: float) -> Cause | None:
        since = max((each for each in self.without_ready_pod if each <= at + WATCH_DELAY), default=None)
        if since is None or self._has_been_ready(since, at - delay):
            return None
        last = next((pod for pod in self._pods if pod.deleted == since), None)
        steps = [each for each in self._run.strikes if each.fault in MAINTENANCE and each.asked <= since]
        if last is None or not steps:
            return None
        if steps[-1].fault == "rollout":
            return self._rollout_took_all(last.workload)
        if len(self._ready_pods(steps[-1].asked)) == 1:
            return self._one_replica(last.workload)
        text = "All its pods ran on the drained worker, and no budget kept one until another was ready."
        return Cause("evicted-together", last.workload, text, f"Give it {BUDGET}.")

    def _has_been_ready(self, start: float, end: float) -> bool:
        return any(start <= period.start <= end for pod in self._pods for period in pod.ready)

    def _rollout_took_all(self, ref: Ref) -> Cause | None:
        workload = self._observed.objects[ref]
        field = workloads.strategy_field(workload)
        wanted = workloads.wanted_pods(workload)
        if workloads.strategy_of(workload).get("type") == "Recreate":
            text = "The strategy `Recreate` stops all old pods before it starts a new one."
            change = "Use the strategy `RollingUpdate`, if two versions can run side by side."
            return Cause("recreate", ref, text, change, field)
        if ref.kind == "StatefulSet" and wanted == 1:
            return self._one_replica(ref)
        if workloads.max_unavailable(workload) < wanted:
            return None
        text = "Its `maxUnavailable` lets a rollout stop all pods at once."
        change = "Set `maxUnavailable: 1`." if wanted > 1 else "Set `maxUnavailable: 0` and `maxSurge: 1`."
        return Cause("max-unavailable", ref, text, change, field)

    def _one_replica(self, workload: Ref) -> Cause:
        if workload.kind == "Pod":
            return no_controller(workload)
        text = "It has one replica, so nothing serves while that pod is replaced."
        change = f"{more_replicas(workload, self._observed)}, and give it {BUDGET}."
        if workload.kind == "DaemonSet":
            change = "Let it run on a second worker."
        return Cause("one-replica", workload, text, change, "spec.replicas")

    def _unready_endpoints(self) -> Cause | None:
        if not self._port.service["spec"].get("publishNotReadyAddresses"):
            return None
        text = "With `publishNotReadyAddresses`, it sends requests to pods that start or have stopped."
        change = "Remove that field. Peers can find each other through a second, headless Service."
        return Cause("unready-endpoints", self._port.ref, text, change, "spec.publishNotReadyAddresses")

    def _stopped_early(self, at: float, delay: float) -> Cause | None:
        for history in self._pods:
            is_just_deleted = history.deleted - WATCH_DELAY <= at <= history.deleted + delay
            if history.ready and is_just_deleted and (cause := self._why_stopped_early(history)):
                return cause
        return None

    def _why_stopped_early(self, history: PodHistory) -> Cause | None:
        container = self._container(history)
        grace = workloads.grace_seconds(history.pod)
        sleep = workloads.hook_seconds(container, "preStop")
        has_hook = bool(o.dig(container, "lifecycle", "preStop"))
        text = f"Container {container['name']} stopped while kube-proxy still sent it requests."
        if grace < PROXY_DELAY:
            change = "Set `terminationGracePeriodSeconds: 30`"
            change += "." if sleep >= PROXY_DELAY else f", and give the container {SLEEP}."
            field = "spec.template.spec.terminationGracePeriodSeconds"
            text += f" Its grace period is {grace} s."
            return Cause("short-grace-period", history.workload, text, change, field)
        if self._serves_on(history, sleep):
            return None
        field = _field_of(history, container)
        if not has_hook:
            text += " It has no `preStop` hook."
            change = f"Give it {SLEEP}."
            if self._run.simulated:
                change += (
                    " If its program serves on after SIGTERM, set the annotation `stop-seconds` instead."
                )
            return Cause("no-prestop", history.workload, text, change, field)
        if self._run.simulated and not sleep:
            return None  # the hook is a program, which may well wait
        text += " Its `preStop` hook ends too soon."
        return Cause("short-prestop", history.workload, text, f"Let the hook wait, as with {SLEEP}.", field)

    def _serves_on(self, history: PodHistory, sleep: float) -> bool:
        """True if a deleted pod has served until every kube-proxy knew."""
        if self._run.simulated:
            behaviour = workloads.behaviour_of(history.pod, self._container(history), self._observed.objects)
            return sleep + behaviour.stop_seconds >= PROXY_DELAY
        lasted = history.gone - history.deleted
        has_ignored_sigterm = lasted >= workloads.grace_seconds(history.pod)
        return has_ignored_sigterm or lasted >= sleep >= PROXY_DELAY

    def _ready_early(self, at: float) -> Cause | None:
        for history in self._pods:
            container = self._container(history)
            if not history.ready or "readinessProbe" in container or "startupProbe" in container:
                continue
            needed = START_TIME
            if self._run.simulated:
                needed = workloads.behaviour_of(history.pod, container, self._observed.objects).start_seconds
            ready_at = history.ready[0].start
            if needed and self._run.start < ready_at and ready_at - WATCH_DELAY <= at <= ready_at + needed:
                text = f"Container {container['name']} has no readiness probe, so it got requests too early."
                change = f"Give it a `readinessProbe` for the port {self._port.target_port}."
                return Cause(
                    "no-readiness-probe", history.workload, text, change, _field_of(history, container)
                )
        return None

    def _restarted(self, at: float, delay: float) -> Cause | None:
        for history in self._pods:
            statuses = o.status(history.pod).get("containerStatuses") or ()
            restarted = [status["name"] for status in statuses if status["restartCount"]]
            failures = (period.end for period in history.ready if period.end < history.deleted)
            if restarted and any(failure - PROXY_DELAY <= at <= failure + delay for failure in failures):
                text = f"Container {restarted[0]} exited while it got requests."
                change = "Find out why it exits: see its log, its liveness probe and its memory limit."
                return Cause("container-exits", history.workload, text, change)
        return None

    def hint(self) -> str:
        """A likely reason for the losses that the pods do not explain."""
        if not self._run.simulated:
            return "Its pods show no cause. The machine may be too busy, or the program may need another one."
        for container in map(self._container, self._pods):
            if o.dig(container, "lifecycle", "preStop") and not workloads.hook_seconds(container, "preStop"):
                return (
                    f"The `preStop` hook of container {container['name']} did not run, so it took no time. "
                    "Give its time in the annotation `stop-seconds`."
                )
        return "Its pods show no cause."


def _field_of(history: PodHistory, container: Container) -> str:
    containers = history.pod["spec"]["containers"]
    if container in containers:
        return f"spec.template.spec.containers[{containers.index(container)}]"
    return "spec.template.spec.initContainers"
