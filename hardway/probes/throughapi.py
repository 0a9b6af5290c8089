"""Checks the kubelets and the DNS pods through the API server's proxy."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import AnyObject
from componentbase.log import one_line
from deploy.access.api import Api, APIError, Unreachable
from deploy.advice import hardway, kubectl
from deploy.bringup.finding import Finding, Topic
from hardway.probes.hosts import AT_ONCE

SYSTEM = "kube-system"
COREFILE = "coredns"  # the name of the ConfigMap that holds the Corefile
DNS_READY_PORT = 8181


def _get_all(api: Api, paths: Sequence[str]) -> list[Any]:
    """GET the paths in parallel, because any request may hang. Return the response or error for each path."""

    def get(path: str) -> Any:
        with contextlib.closing(api.another()) as own:
            try:
                return own.get(path)
            except (APIError, Unreachable) as error:
                return error

    with ThreadPoolExecutor(AT_ONCE) as pool:
        return list(pool.map(get, paths))


def kubelets(api: Api, nodes: Iterable[AnyObject]) -> Iterator[Finding]:
    """Yield a finding for each Ready node whose kubelet the API server cannot reach.

    `kubectl logs` and `kubectl exec` depend on the same connection.
    """
    names = [o.name(node) for node in nodes if o.condition_status(node, "Ready") == "True"]
    responses = _get_all(api, [f"/api/v1/nodes/{name}/proxy/healthz" for name in names])
    for name, response in zip(names, responses, strict=True):
        if isinstance(response, Exception):
            text = (
                f"the API server cannot reach its kubelet, so `logs` and `exec` fail: {str(response)[:300]}"
            )
            fix = f"Read `{hardway('logs', name, 'kubelet')}`."
            yield Finding(Topic.CONNECTION, name, " ".join(text.split()), fix, "kubelet")


def is_dns_pod(pod: AnyObject) -> bool:
    return o.namespace(pod) == SYSTEM and o.labels(pod).get("k8s-app") == "kube-dns"


def corefile(api: Api, pods: Iterable[AnyObject]) -> list[Finding] | None:
    """Return a finding if a DNS pod has rejected its Corefile.

    Returns None if no pod reports its configuration, as with the real CoreDNS.
    """
    names = [o.name(pod) for pod in pods if is_dns_pod(pod) and o.condition_status(pod, "Ready") == "True"]
    paths = [f"/api/v1/namespaces/{SYSTEM}/pods/{name}:{DNS_READY_PORT}/proxy/corefile" for name in names]
    responses = [each for each in _get_all(api, paths) if isinstance(each, dict)]
    for each in responses:
        if error := each.get("error"):
            text = f"the Corefile was rejected, and the {each.get('inForce')} one is in use: {error}"
            fix = f"Correct it: `{kubectl('-n', SYSTEM, 'edit', 'configmap', COREFILE)}`."
            return [Finding(Topic.DNS, "", one_line(text), fix)]
    return [] if responses else None
