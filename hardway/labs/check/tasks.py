"""Checks for the task at the end of a lab, for requirements that are too complex for a shell one-liner."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import yaml

from apimachinery import quantity
from componentbase.version import minor_of
from deploy.access import logs
from deploy.advice import kubectl
from hardway.labs.check import history
from hardway.labs.check.verdict import Observations, Problem
from hardway.labs.check.work import Work

WATCHER = "watcher"  # a service that the "drain" lab starts on the first controller
SUPERVISOR = "supervisor"
CSI_VOLUMES = "/var/lib/csi-volumes"


def _log(work: Work, host: str, unit: str) -> Iterator[str]:
    """Yield the lines of a unit's log, starting with the rotated log file if there is one."""
    for file in map(Path, logs.with_rotated(work.plan.state.log(host, unit))):
        if file.exists():
            yield from file.read_text(errors="replace").splitlines()


def always_ready(work: Work, app: str) -> Observations:
    """Check in the watcher's log that the application had a ready pod at all times."""
    fix = "To try again, repeat the first block of the task"
    watch = list(_log(work, work.plan.topology.by_role("controller")[0].name, WATCHER))
    pods = work.api.get(f"/api/v1/namespaces/default/pods?labelSelector=app={app}")["items"]
    seen = {word for line in watch for word in line.split()}
    if pod := history.loss_of_last_ready_pod(watch):
        yield Problem(f"{app} had no ready pod when {pod} stopped", fix)
    elif not pods or not seen.issuperset(each["metadata"]["name"] for each in pods):
        text = f"the service {WATCHER} has not recorded the pods of {app}, so an outage cannot be ruled out"
        yield Problem(text, fix, may_pass=bool(watch))
    else:
        yield None


def drained(work: Work, node: str, deployment: str) -> Observations:
    """Check that a node was drained of all pods that are not newer than the given Deployment.

    DaemonSet pods and static pods are ignored.
    """
    found = work.api.get(f"/apis/apps/v1/namespaces/default/deployments/{deployment}")
    yield None  # a drained node may have no pods at all
    for pod in work.api.get(f"/api/v1/pods?fieldSelector=spec.nodeName={node}")["items"]:
        metadata = pod["metadata"]
        is_old = metadata["creationTimestamp"] <= found["metadata"]["creationTimestamp"]
        owners = {owner["kind"] for owner in metadata.get("ownerReferences", ())}
        if is_old and owners.isdisjoint(("DaemonSet", "Node")):
            text = f"{node} was not drained: it still has the pod {metadata['namespace']}/{metadata['name']}"
            yield Problem(text, may_pass="deletionTimestamp" in metadata)


def rolled_back(work: Work) -> Observations:
    """Check in the daemons' logs that the rollback to patch release 0 had the right order and no outage."""
    events: list[history.DaemonEvent] = []
    for unit in (*history.CONTROL_PLANE, "kubelet"):
        for host in work.hosts_of(unit):
            for log in (unit, SUPERVISOR):
                events += history.daemon_events(host.name, unit, _log(work, host.name, log))
    controllers = len(work.hosts_of(history.API_SERVER))
    target = (1, minor_of(work.plan.topology.release), 0)
    if problem := history.rollback_problem(events, controllers, target):
        yield Problem(problem, 'To try again, repeat the steps "One at a time" and "The other daemons"')
    else:
        yield None


def pings_answered(work: Work, pod: str, tolerated: str) -> Observations:
    """Check that a pod has lost at most `tolerated` pings in a row since an overlay agent last started."""
    lines = (line for host in work.hosts_of("kubelet") for line in _log(work, host.name, SUPERVISOR))
    since = max((line.split()[0] for line in lines if " overlay: started as " in line), default="")
    log = work.api.text(f"/api/v1/namespaces/default/pods/{pod}/log?timestamps=true")
    lost = history.most_pings_lost_in_a_row(log.splitlines(), since)
    fix = "To try again, remove the router's routes as in the first step, and then start the agents again"
    if lost is None:
        text = f"the log of {pod} has too few replies since the agents started to rule out an outage"
        yield Problem(text, fix, may_pass=True)
    elif lost > int(tolerated):
        yield Problem(f"the pods were cut off: {pod} lost {lost} pings in a row", fix)
    else:
        yield None


def volume_grown(work: Work, name: str, size: str) -> Observations:
    """Check that a PVC requests at least `size`, and that the CSI driver has expanded its volume to match."""
    claim = work.api.get(f"/api/v1/namespaces/default/persistentvolumeclaims/{name}")
    requested = quantity.parse(claim["spec"]["resources"]["requests"]["storage"]).value()
    if requested < quantity.parse(size).value():
        yield Problem(f"the claim {name} requests less than {size}")
        return
    record = f"{CSI_VOLUMES}/{claim['spec'].get('volumeName')}/volume.json"
    files = (work.file(host, record) for host in work.hosts_of("kubelet"))
    if not any(json.loads(file.read_bytes())["usable"] >= requested for file in files if file.exists()):
        fix = f"`{kubectl('describe pvc', name)}` may say why"
        yield Problem("the driver has not expanded the volume", fix, may_pass=True)
    else:
        yield None


def scenario_tests(work: Work, name: str, *expectations: str) -> Observations:
    """Check that the last run of the reader's chaos scenario tested these expectations on the cluster."""
    file = work.plan.state.root / "pki" / f"{name}.yaml"
    result, fix = file.with_suffix(".result"), f"Run `experiment {name}` again"
    try:
        scenario, output = yaml.safe_load(file.read_text()), result.read_text()
    except (OSError, yaml.YAMLError) as error:
        yield Problem(f"the scenario or its result cannot be read: {error}")
        return
    if file.stat().st_mtime > result.stat().st_mtime or not isinstance(scenario, dict):
        yield Problem(f"{file.name} was changed after its last run", fix)
        return
    if "NO VERDICT" in output or "\nsimulated: " in output:
        yield Problem("the last run did not produce a verdict for your cluster", fix)
    for expectation in expectations:
        if expectation not in (scenario.get("expect") or ()):
            yield Problem(f"your scenario does not expect {expectation}")
        elif f"NOT JUDGED  {expectation}:" in output:
            yield Problem(f"{expectation} was not judged, so your fault does not test it")
        else:
            yield None
