"""The kinds that this server serves. `SCHEME` has one entry for each; a file has one
kind or a few related ones.

docs/api.md lists the kinds of Kubernetes that are not served. apidoc.py writes it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace

from apimachinery.kinds import pods
from apimachinery.scheme import Kind, Scheme
from apiserver.kinds import (
    apiservices,
    autoscaling,
    autoscalingv1,
    certificates,
    config,
    cronjobs,
    customresourcedefinitions,
    daemonsets,
    deployments,
    devices,
    endpoints,
    events,
    flowcontrol,
    jobs,
    leases,
    mutatingpolicies,
    namespaces,
    networking,
    networkpolicies,
    nodes,
    podcertificates,
    policies,
    policy,
    quotas,
    rbac,
    replicasets,
    scheduling,
    serviceaccounts,
    serviceaddresses,
    services,
    statefulsets,
    storagecapacity,
    storageclasses,
    storagedrivers,
    storagemigrations,
    trustbundles,
    volumeclaims,
    volumes,
    webhooks,
)
from componentbase import features

# Within a group, discovery and `kubectl api-resources` use this order.
_DECLARED = Scheme(
    kind
    for family in (
        namespaces,
        nodes,
        pods,
        services,
        endpoints,
        config,
        serviceaccounts,
        events,
        volumes,
        volumeclaims,
        storageclasses,
        storagedrivers,
        storagecapacity,
        quotas,
        deployments,
        replicasets,
        daemonsets,
        statefulsets,
        jobs,
        cronjobs,
        autoscaling,
        autoscalingv1,
        policy,
        networking,
        networkpolicies,
        serviceaddresses,
        rbac,
        scheduling,
        leases,
        certificates,
        trustbundles,
        podcertificates,
        webhooks,
        policies,
        mutatingpolicies,
        customresourcedefinitions,
        apiservices,
        flowcontrol,
        devices,
        storagemigrations,
    )
    for kind in family.KINDS
)


def _with_unstored_versions(kind: Kind) -> Kind:
    """Tell a kind about its other versions, which may be declared in other files."""
    versions = (kind, *_DECLARED.equivalents(kind))
    unstored = {each.api_version: each for each in versions if each.api_version != kind.stored_version}
    return replace(kind, unstored_versions=unstored) if unstored else kind


SCHEME = Scheme(map(_with_unstored_versions, _DECLARED))
GATES = {
    "ClusterTrustBundle": "ClusterTrustBundle",
    "DeviceTaintRule": "DRADeviceTaintRules",
    "MutatingAdmissionPolicy": "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding": "MutatingAdmissionPolicy",
    "PodCertificateRequest": "PodCertificateRequest",
    "StorageVersionMigration": "StorageVersionMigrator",
}
"""The kinds that are served only while a feature gate is on, with that gate."""


def served_kinds(versions_turned_off: Collection[str]) -> Iterator[Kind]:
    """The kinds of `SCHEME`, as `--runtime-config` and the feature gates leave them."""
    for kind in SCHEME:
        if kind.api_version in versions_turned_off:
            continue
        if kind.kind in GATES and not features.enabled(GATES[kind.kind]):
            continue
        if kind.kind == "Service" and not features.enabled("RelaxedServiceNameValidation"):
            yield replace(kind, name_rule="label-1035")
        elif kind.kind == "Pod":
            rules = pods.ResourceRules(
                defaults_after_admission=features.enabled("PodLevelResourcesFixDefaulting"),
                class_ignores_empty=features.enabled("PodLevelResourcesFixKubeletQOSClass"),
            )
            yield replace(kind, strategy=pods.strategy(rules))
        elif kind.kind == "HorizontalPodAutoscaler" and not features.enabled("HPAGeneration"):
            yield replace(kind, strategy=replace(kind.strategy, has_generation=False))
        else:
            yield kind
