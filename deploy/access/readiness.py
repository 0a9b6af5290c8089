"""Readiness probes that query the API server during startup. Each returns a problem, or None if ready."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from apimachinery.objects import Object, parse_time
from deploy.access.api import Api, APIError, Unreachable
from deploy.access.runtimes import NOT_ISOLATED


def refused(action: Callable[[], object]) -> str | None:
    """Run an API call, and return its error message, or None if it succeeded."""
    try:
        action()
    except (Unreachable, APIError) as error:
        return str(error)
    return None


def lacks_only_network(ready: Object) -> bool:
    """Return True if a node's Ready condition is false only because the pod network is not ready."""
    message = str(ready.get("message", ""))
    others = ("runtime is down", "RuntimeReady=false", "PLEG")
    return (
        ready["status"] == "False" and "NetworkReady=false" in message and not any(map(message.count, others))
    )


def node_problem(api: Api, name: str, since: str, *, network: bool = True) -> str | None:
    """Return the reason why a node is not Ready, or None. With `network=False`, the pod network is ignored.

    After a crash, the stale Ready condition stays true for 50 s, so the kubelet must also have renewed its
    Lease at or after `since` (RFC 3339, UTC).
    """
    try:
        node = api.get(f"/api/v1/nodes/{name}")
        lease = api.get(f"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}")
    except (Unreachable, APIError) as error:
        if isinstance(error, APIError) and error.code == 404:
            return f"{error} (a deleted Node returns only when its kubelet restarts)"
        return str(error)
    if since and parse_time(lease.get("spec", {}).get("renewTime")) < parse_time(since):
        return "its kubelet has not renewed its lease yet"
    for condition in node.get("status", {}).get("conditions") or []:
        if condition["type"] == "Ready":
            works = condition["status"] == "True" or (not network and lacks_only_network(condition))
            return None if works else str(condition.get("message", "not Ready"))
    return "it has registered but reports no condition yet"


def deployment_problem(api: Api, namespace: str, name: str) -> str | None:
    """Return a message if the Deployment has too few ready or up-to-date replicas, or else None."""
    try:
        deployment = api.get(f"/apis/apps/v1/namespaces/{namespace}/deployments/{name}")
    except (Unreachable, APIError) as error:
        return str(error)
    status, wanted = deployment.get("status") or {}, deployment["spec"].get("replicas", 1)
    observed = status.get("observedGeneration", 0) >= deployment["metadata"].get("generation", 0)
    ready, updated = status.get("readyReplicas", 0), status.get("updatedReplicas", 0)
    if observed and ready >= wanted and updated >= wanted:
        return None
    return f"{ready} of {wanted} replicas ready, {updated} up to date"


def not_isolated(api: Api) -> dict[str, list[str]]:
    """Return the isolation gaps that the nodes' container runtimes report, each mapped to its nodes."""
    said: dict[str, list[str]] = {}
    with contextlib.suppress(Unreachable, APIError):
        for node in api.get("/api/v1/nodes")["items"]:
            text = (node["metadata"].get("annotations") or {}).get(NOT_ISOLATED) or ""
            for sentence in filter(None, text.split("; ")):
                said.setdefault(sentence, []).append(node["metadata"]["name"])
    return said
