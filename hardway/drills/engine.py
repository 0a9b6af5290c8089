"""Runs one drill: breaks the cluster, checks the user's repair, and resets the cluster."""

from __future__ import annotations

import collections
import contextlib
import itertools
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypedDict

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access import readiness
from deploy.access.api import MERGE, Api, APIError, Unreachable
from deploy.advice import hardway
from deploy.plan.state import State
from deploy.topology import Topology
from hardway.drills import hostfiles, needs
from hardway.drills.executor import Executor
from hardway.drills.schema import Drill, DrillError, Step
from hardway.status.inspector import Inspector

NAMESPACE = "drill"
LABEL = "hardway.dev/drill"
CHECK_TIMEOUT = 30.0  # for one script
EXPERIMENT_TIMEOUT = 330.0  # for one script
HEALTH_TIMEOUT = 15.0  # how long to wait for a healthy cluster before starting a drill
UNHEALTHY = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
SETTLE_TIMEOUT = 180.0
FIRST_PAUSE, LONGEST_PAUSE = 0.25, 2.0


def wait(probe: Callable[[], str], timeout: float) -> str:
    """Call `probe` with back-off until it reports no problem or the timeout expires.

    Returns the last problem, or "" if there is none.
    """
    deadline, pause = time.monotonic() + timeout, FIRST_PAUSE
    while (problem := probe()) and time.monotonic() < deadline:
        time.sleep(pause)
        pause = min(2 * pause, LONGEST_PAUSE)
    return problem


def _api(state: State) -> contextlib.closing[Api]:
    return contextlib.closing(Api.from_kubeconfig(state.kubeconfig))


def health_problem(topology: Topology, state: State) -> str:
    """Describe the first part of the cluster that is unhealthy, or return "" if everything works."""
    inspector = Inspector(topology, state)
    report = inspector.report()
    if report.state == "down":
        return "it is down"
    if report.cause:
        return report.cause
    with _api(state) as api:
        dns_problem = readiness.deployment_problem(api, "kube-system", inspector.layout.dns_deployment)
        nodes = api.get("/api/v1/nodes")["items"]
    for node in nodes:  # these taints are removed a few seconds after the node becomes Ready
        if any(taint["key"] in UNHEALTHY for taint in node["spec"].get("taints") or ()):
            return f"the node {node['metadata']['name']} does not accept pods yet"
    return f"cluster DNS: {dns_problem}" if dns_problem else ""


def _bare_pods(api: Api) -> Mapping[str, list[str]]:
    """Return the pods that no controller would recreate after an eviction, grouped by node."""
    found = collections.defaultdict(list)
    for pod in api.get("/api/v1/pods")["items"]:
        if not o.controller_of(pod):
            found[pod["spec"].get("nodeName", "")].append(o.key(pod))
    return found


def _is_schedulable(node: Object) -> bool:
    spec = node.get("spec", {})
    return not spec.get("unschedulable") and not spec.get("taints")


def refuse_unfit(topology: Topology, state: State, drill: Drill) -> None:
    """Raise DrillError if the cluster is down, or does not meet the drill's requirements."""
    if missing := needs.unmet(drill.needs, topology):
        raise DrillError(f"the drill {drill.name} needs {'; and '.join(missing)}")
    if not state.router_netns.exists():
        raise DrillError(f"the cluster is down: `{hardway('up')}` starts it")


def prepare(topology: Topology, state: State, drill: Drill, stem: str = NAMESPACE) -> tuple[Run, str]:
    """Choose an unused namespace and a worker for the drill, without changing the cluster.

    Returns the run, and a warning about what the user may lose in it, which may be empty. Raises DrillError
    if the cluster is unhealthy, or has no suitable worker.
    """
    if problem := wait(lambda: health_problem(topology, state), HEALTH_TIMEOUT):
        raise DrillError(
            f"a drill needs a healthy cluster, and this one is not ({problem}): try `{hardway('up')}`"
        )
    with _api(state) as api:
        taken = {each["metadata"]["name"] for each in api.get("/api/v1/namespaces")["items"]}
        open_nodes = {
            each["metadata"]["name"] for each in api.get("/api/v1/nodes")["items"] if _is_schedulable(each)
        }
        bare = _bare_pods(api)
    # Without workers, as kubeadm allows, a control plane node can run the drill's pods but is never broken.
    breaks_worker = any(step.place == "worker" for step in drill.breaks)
    candidates = topology.by_role("worker") or (() if breaks_worker else topology.nodes)
    workers = [host.name for host in reversed(candidates) if host.name in open_nodes]
    if len(workers) < (count := 2 if "2-workers" in drill.needs else 1):
        raise DrillError(f"the drill {drill.name} needs {count} worker(s) without a cordon or a taint")
    worker = min(workers, key=lambda name: len(bare[name]))
    names = itertools.chain([stem], (f"{stem}-{number}" for number in itertools.count(2)))
    risks = [drill.asks] if drill.asks else []
    if needs.EVICTIONS in drill.needs and bare[worker]:
        risks.append(
            f"Pods may be evicted, and no controller would recreate these pods: {', '.join(bare[worker])}."
        )
    executor = Executor(topology, state, next(name for name in names if name not in taken), worker)
    return Run(executor, drill), executor.prose(" ".join(risks))


class Memory(TypedDict):
    """The state of the cluster before a drill. `node` is the Node object of the drill's worker."""

    hosts: dict[str, hostfiles.Before]
    node: Object


@dataclass(frozen=True)
class CheckResult:
    """The result of a drill check: the goals that passed, and the first failed goal with its last output."""

    met: Sequence[str]
    unmet: str = ""
    output: str = ""
    is_final: bool = False  # waiting cannot change the result


@dataclass(frozen=True)
class Run:
    """One drill on one cluster. Its methods raise DrillError, HOST_ERRORS and API errors."""

    executor: Executor
    drill: Drill
    on_experiment: Callable[[str], None] = lambda goal: None  # called with the goal before each experiment

    def remember(self) -> Memory:
        """Record the hosts' configuration and the worker's Node, so that `heal` can restore them."""
        executor = self.executor
        with _api(executor.state) as api:
            node = api.get(f"/api/v1/nodes/{executor.worker}")
        meta = {key: node["metadata"].get(key) for key in ("name", "labels", "annotations")}
        hosts = {host.name: hostfiles.remember(executor.access(host)) for host in executor.topology.hosts}
        return Memory(hosts=hosts, node={"metadata": meta, "spec": node["spec"]})

    def plant(self) -> None:
        """Create the drill's namespace, and run the steps that break the cluster."""
        name = self.executor.namespace
        with _api(self.executor.state) as api:
            api.request("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": {LABEL: "true"}}})
            account = f"/api/v1/namespaces/{name}/serviceaccounts/default"
            if problem := wait(lambda: readiness.refused(lambda: api.get(account)) or "", SETTLE_TIMEOUT):
                raise DrillError(f"the namespace {name} did not get its default ServiceAccount ({problem})")
        self.executor.run(self.drill.breaks, "break")

    def await_symptom(self) -> None:
        """Wait until the user can see the symptom."""
        self.executor.run(self.drill.shows, "shows")
        if wait(lambda: "" if self._check_goals().unmet else "passes", CHECK_TIMEOUT):
            raise DrillError("`check` passes before any repair; an object from an earlier repair may remain")

    def evaluate(self) -> CheckResult:
        """Check each goal once, and run the experiments if all goals are met.

        A failed experiment is final, because it does its own waiting and disturbs the workload.
        """
        result = self._check_goals()
        for goal, step in () if result.unmet else self.drill.experiments.items():
            self.on_experiment(self.executor.prose(goal))
            if (result := self._extend(result, goal, step, EXPERIMENT_TIMEOUT)).unmet:
                return replace(result, is_final=True)
        return result

    def _check_goals(self) -> CheckResult:
        result = CheckResult([])
        for goal, step in self.drill.check.items():
            if (result := self._extend(result, goal, step, CHECK_TIMEOUT)).unmet:
                break
        return result

    def _extend(self, earlier: CheckResult, goal: str, step: Step, timeout: float) -> CheckResult:
        """Run the step of one more goal, and return the earlier result with that goal added."""
        goal = self.executor.prose(goal)
        for host in self.executor.hosts(step.place):
            exit_code, output = self.executor.attempt(step.script, host, timeout)
            if exit_code:
                last_line = output.rpartition("\n")[2]
                return CheckResult(earlier.met, goal, last_line, self.drill.is_rejection(exit_code))
        return CheckResult([*earlier.met, goal])

    def await_repair(self, timeout: float = SETTLE_TIMEOUT) -> CheckResult:
        """Repeat the check until it passes, fails permanently, or times out. Return the last result."""
        result = CheckResult(())

        def unmet() -> str:
            nonlocal result
            result = self.evaluate()
            return "" if result.is_final else result.unmet

        wait(unmet, timeout)
        return result

    def heal(self, before: Memory, aside: Path) -> None:
        """Reset the cluster to a healthy state, whether or not the user has repaired it.

        Host files that the reset overwrites or deletes are first copied to the directory `aside`.
        """
        executor, saved, on_hosts = self.executor, before["hosts"], self.drill.changes_hosts
        hosts = [executor.access(host) for host in executor.topology.hosts if host.name in saved]
        if down := [host.host for host in hosts if not host.is_up()]:
            raise DrillError(
                f"hosts are down ({', '.join(down)}): start them with `{hardway('up')}`, which may fail "
                f"because of the drill. Then run `{hardway('drill reset')}` again"
            )
        for host in hosts if on_hosts else ():
            hostfiles.restore_files(host, saved[host.host], aside)
        for host in hosts:
            hostfiles.restart_units(host, saved[host.host], only_stopped=not on_hosts)
        executor.run(self.drill.reset, "reset")
        for probe in (
            lambda: readiness.refused(lambda: self._restore_node(before["node"])) or "",
            self._remove_namespace,
            lambda: health_problem(executor.topology, executor.state),
        ):
            if problem := wait(probe, SETTLE_TIMEOUT):
                raise DrillError(f"the cluster is not healthy yet ({problem}): run the same command again")

    def _restore_node(self, before: Object) -> None:
        """Uncordon the drill's worker, and recreate its Node if the user has deleted it.

        A Node that registers again gets a different pod CIDR, which does not match the host's network.
        """
        path = f"/api/v1/nodes/{self.executor.worker}"
        for host in self.executor.hosts("worker") if self.drill.changes_hosts else ():
            with _api(self.executor.state) as api:
                nodes = api.get(f"/api/v1/nodes?fieldSelector=metadata.name%3D{host.name}")["items"]
                if nodes and nodes[0]["spec"].get("podCIDR") == before["spec"].get("podCIDR"):
                    api.request("PATCH", path, {"spec": {"unschedulable": None}}, MERGE)
                    return
                if nodes:
                    api.request("DELETE", path)
                api.request("POST", "/api/v1/nodes", before)
            self.executor.access(host).restart_unit("kubelet")

    def _remove_namespace(self) -> str:
        """Delete the drill's namespace if it has our label.

        Returns "" once the namespace is gone, and otherwise the reason why it still exists.
        """
        name = self.executor.namespace
        with _api(self.executor.state) as api:
            try:
                meta = api.get(f"/api/v1/namespaces/{name}")["metadata"]
                if LABEL not in (meta.get("labels") or {}):
                    return ""
                if not meta.get("deletionTimestamp"):
                    api.request(
                        "DELETE", f"/api/v1/namespaces/{name}", {"preconditions": {"uid": meta["uid"]}}
                    )
            except (Unreachable, APIError) as error:
                return "" if isinstance(error, APIError) and error.code == 404 else f"API: {error}"
        return (
            f"the namespace {name} is still being deleted; `{hardway('why', f'namespace/{name}')}` shows why"
        )
