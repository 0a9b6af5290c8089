"""Adds notes about warnings and restarts, so an explanation shows at least as much as `kubectl describe`."""

from __future__ import annotations

import re
from collections.abc import Sequence

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.advice import hardway
from hardway.why import containers
from hardway.why.chain import Chain, Ref, count, listed, shorten
from hardway.why.clusterstate import ClusterState, said, seen_at
from hardway.why.containers import GENERATED

FRESH = 300.0  # seconds for which a warning is considered recent
RECENT = 3600.0  # seconds for which a container that was killed counts as a failed check
MAX_WARNINGS = 5
MAX_RESTARTS = 3
SIGKILLED = 137  # the exit code of a process that SIGKILL has ended
LONGEST = 600  # the maximum length of a quoted message, in characters
# Matches the parts of a message that vary when the same failure repeats: IDs, generated names and client
# ports.
VARYING = re.compile(r"[0-9a-f]{12,}|:\d+(?=->)|-[a-z0-9]{5}(?=\")")
# These warnings only repeat the state of a container.
STATE_ONLY = re.compile(r"Error: (ErrImage\w+|ImagePullBackOff|InvalidImageName)$|Back-off restarting failed")


def note_warnings(cluster: ClusterState, objects: Sequence[Object], chain: Chain) -> None:
    """Add a note for each recent warning that is not yet in the explanation, and list older ones by reason.

    `objects[0]` is the object that the user asked about.
    """
    shown = VARYING.sub("", " ".join([*(step.words for step in chain), *cluster.notes]))
    found = [
        (each, obj)
        for obj in objects
        for each in cluster.warnings(obj)
        if not _is_over(each, obj, objects[0])
    ]
    quoted, others = 0, dict[str, None]()
    for event, obj in sorted(found, key=lambda pair: cluster.age(pair[0])):
        message, age = said([event]).strip(), cluster.age(event)
        essence = VARYING.sub("", message.removeprefix("Error: "))
        if essence in shown or (chain and STATE_ONLY.match(message)):
            continue
        shown += f" {essence}"
        if quoted < MAX_WARNINGS and (age < FRESH or chain):
            about = "" if obj is objects[0] else f" about {obj['kind']} {o.name(obj)}"
            # A pod that is ready now may still fail a probe from time to time.
            report = cluster.doubt if _is_since_ready(event, obj) and age < FRESH else cluster.note
            report(f"A warning{about} {age:.0f} s ago: {event.get('reason')}: {shorten(message, LONGEST)}")
            quoted += 1
        else:
            others[str(event.get("reason"))] = None
    if others:
        cluster.note(f"There are older warnings, which `{hardway('story')}` shows: {listed(others)}.")


def _is_over(event: Object, obj: Object, subject: Object) -> bool:
    """Return True if a warning predates the pod becoming ready, unless the user asked about that pod."""
    ready = o.condition(obj, "Ready") if obj is not subject and Ref.to(obj)[:2] == ("v1", "Pod") else None
    if ready is None or ready["status"] != "True":
        return False
    # Timestamps are in whole seconds.
    return seen_at(event) <= o.parse_time(ready.get("lastTransitionTime")) + 1


def _is_since_ready(event: Object, obj: Object) -> bool:
    return event.get("reason") == "Unhealthy" and not _is_over(event, obj, {})


def note_restarts(cluster: ClusterState, pods: Sequence[Object]) -> None:
    restarted = [
        container
        for pod in pods
        for container in containers.in_pod(pod)
        if container.status.get("restartCount")
    ]
    for container in restarted[:MAX_RESTARTS]:
        text = (
            f"Container {container.name} of pod {o.name(container.pod)} has restarted "
            f"{count(container.status['restartCount'], 'time')}."
        )
        report = cluster.note
        if (last := o.dig(container.status, "lastState", "terminated")) and last.get("finishedAt"):
            text += (
                f" Its previous run ended {cluster.since(last['finishedAt']):.0f} s ago "
                f"with code {last['exitCode']} ({last.get('reason', 'Error')})."
            )
            was_killed = (last["exitCode"], last.get("reason")) == (SIGKILLED, "Error")
            if was_killed and "livenessProbe" in container.spec:
                seconds = o.spec(container.pod).get("terminationGracePeriodSeconds", 30)
                text += f" After a failed liveness probe, that means that it ignored SIGTERM for {seconds} s."
            if last.get("reason") == "OOMKilled" or container.events(cluster, "Killing"):
                report = cluster.doubt if cluster.since(last["finishedAt"]) < RECENT else report
        if container.status.get("ready") and not any(
            each.kind not in GENERATED for each in container.mounts()
        ):
            text += " It has no writable volume, so it has lost any files that it had written."
        report(text)
