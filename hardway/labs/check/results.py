"""Dispatches a `result` marker to the check that its first word names. The other words are arguments."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from deploy.access.api import APIError, Unreachable
from deploy.access.host import HOST_ERRORS
from hardway.labs.check import controlplane, credentials, daemons, files, nodes, tasks
from hardway.labs.check.marks import Mark
from hardway.labs.check.verdict import Observations, Problem
from hardway.labs.check.work import Work

PROBES: dict[str, Callable[..., Observations]] = {
    "hosts": files.hosts,
    "names": files.names,
    "file": files.file,
    "made": credentials.made,
    "sent": credentials.sent,
    "same-key": credentials.same_key,
    "daemon": daemons.daemon,
    "members": controlplane.members,
    "first-apiserver": controlplane.first_apiserver,
    "apiservers": controlplane.apiservers,
    "balancer": controlplane.balancer,
    "leader": controlplane.leader,
    "applied": controlplane.applied,
    "managed": controlplane.managed,
    "metrics": controlplane.metrics,
    "images": nodes.images,
    "registered": nodes.registered,
    "pod-ranges": nodes.pod_ranges,
    "ready": nodes.ready,
    "confirmed": nodes.confirmed,
    "pods-start": nodes.pods_start,
    "logs": nodes.logs,
    "routes": nodes.routes,
    "services": nodes.services,
    "dns": nodes.dns,
    "pods": nodes.pods,
    "always-ready": tasks.always_ready,
    "drained": tasks.drained,
    "rolled-back": tasks.rolled_back,
    "pings-answered": tasks.pings_answered,
    "volume-grown": tasks.volume_grown,
    "scenario-tests": tasks.scenario_tests,
}


def examine(work: Work, mark: Mark) -> Observations:
    """Run the check that a `result` marker names once, and yield its observations.

    A check that has examined nothing does not pass.
    """
    name, *arguments = mark.text.split()
    try:
        observed = PROBES[name](work, *arguments)
        yield next(observed, Problem(f"`{mark.text}` could not be checked: there is nothing to examine"))
        yield from observed
    except (Unreachable, APIError) as error:
        yield Problem(f"the API at {work.plan.topology.outside_server} fails: {error}", may_pass=True)
    except HOST_ERRORS as error:
        yield Problem(str(error), files.start_hosts(), may_pass=True)


def differences(work: Work, mark: Mark) -> list[str]:
    """Return hints on how the files, flags or objects that a marker names differ from the lab's version.

    Returns an empty list if they cannot be read.
    """
    name, *arguments = mark.text.split()
    with contextlib.suppress(Unreachable, APIError, *HOST_ERRORS):
        if name == "file":
            return list(files.differences(work, mark.step.lab, *arguments))
        if name == "daemon":
            return list(daemons.differences(work, *arguments))
        if name == "applied":
            return list(controlplane.differences(work, *arguments))
    return []
