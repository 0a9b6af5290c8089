"""Tests a pod's DNS by resolving the `kubernetes` Service with the pod's own resolv.conf."""

from __future__ import annotations

from dataclasses import replace

from apimachinery.api import Pod
from deploy.bringup.finding import Finding
from hardway.probes import connections, names, survey, throughapi
from hardway.probes.connections import Connection
from hardway.probes.observation import Observation

DOUBT = "This matters only if the pod uses Services."


def query(seen: Observation, pod: Pod) -> Connection | None:
    """Return the pod's test DNS query, or None if the cluster has no DNS or the pod is a DNS server."""
    full = connections.dns_query(seen.topology, seen.objects, pod)
    if full is None or not seen.topology.network.has_proxy or throughapi.is_dns_pod(pod):
        return None
    # A pod with custom DNS settings may use the right server but lack the search domains, so test a short
    # name.
    return connections.lookup(pod, "kubernetes.default") if names.own_resolver(pod) else full


def problem(seen: Observation, pod: Pod) -> Finding | None:
    """Explain a failed DNS test.

    The finding is not fatal if the pod seems designed to work without cluster DNS.
    """
    sent = query(seen, pod)
    finding = next(survey.failures(seen, [sent]), None) if sent else None
    if finding is None:
        return None
    is_sealed = seen.objects.isolating(pod, "Egress") and not seen.policies.has_rules(pod, "Egress")
    if names.own_resolver(pod) or is_sealed:
        return replace(finding, fix=f"{DOUBT} {finding.fix}", fatal=False)
    return finding
