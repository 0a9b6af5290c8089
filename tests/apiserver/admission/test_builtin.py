"""The built-in plugins: which calls each one sees, what it sets, and where it begins to refuse."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from apimachinery import defaultclasses, errors
from apimachinery import objects as o
from apimachinery.kinds.pod.annotations import MIRROR
from apimachinery.objects import Object
from apimachinery.persistentvolumes import CLASS_ANNOTATION
from apimachinery.scheme import Scheme
from apiserver.admission import certificates, devices, optional, pods, resize, serviceaccount, storage
from apiserver.admission.base import Plugin
from apiserver.admission.escalation import EscalationCheck
from apiserver.admission.lifecycle import NamespaceLifecycle
from apiserver.admission.limitranger import LimitRanger
from apiserver.admission.plugins import unknown
from apiserver.admission.podsecurity.plugin import PodSecurity
from apiserver.admission.privileged import Privileged
from apiserver.admission.serviceaccount import ServiceAccount
from apiserver.auth.rules import Rule
from tests.apiserver.admission.bench import admit, call, context, named, spec

CSRS, CLAIMS = "certificatesigningrequests", "persistentvolumeclaims"
NEW, OLD = spec(containers=[{"image": "new"}]), spec()
CALLS = {
    "create": ("", NEW, None),
    "update": ("", NEW, OLD),
    "delete": ("", None, OLD),
    **{name: (f"/{name}", NEW, None) for name in ("binding", "eviction")},
    **{name: (f"/{name}", NEW, OLD) for name in ("status", "approval", "resize", "ephemeralcontainers")},
}


@pytest.mark.parametrize(
    ("plugin", "resource", "seen"),
    [
        (certificates.CertificateRequestor, CSRS, "create"),
        (certificates.CertificateApproval, CSRS, "approval"),
        (certificates.CertificateSigning, CSRS, "status"),
        (certificates.CertificateSubjectRestriction, CSRS, "create"),
        (devices.AdminAccess, "resourceclaims", "create"),
        (devices.AdminAccessStatus, "resourceclaims", "status"),
        (LimitRanger, "pods", "create resize"),
        (optional.AlwaysPullImages, "pods", "create update ephemeralcontainers"),
        (optional.ExtendedResourceToleration, "pods", "create update"),
        (optional.DenyServiceExternalIPs, "services", "create update"),
        (pods.Priority, "pods", "create update"),
        (pods.DefaultTolerationSeconds, "pods", "create update"),
        (pods.TaintNodesByCondition, "nodes", "create"),
        (pods.PodTopologyLabels, "pods", "create binding"),
        (PodSecurity, "pods", "create update ephemeralcontainers"),
        (PodSecurity, "jobs", "create update"),
        (PodSecurity, "namespaces", "create update"),
        (Privileged, "pods", "create update ephemeralcontainers"),
        (Privileged, "jobs", "create update"),
        (resize.NodeDeclaredFeatureValidator, "pods", "resize"),
        (resize.PodResizeValidator, "pods", "resize"),
        (ServiceAccount, "pods", "create ephemeralcontainers"),
        (storage.DefaultStorageClass, CLAIMS, "create"),
        (storage.DefaultIngressClass, "ingresses", "create"),
        (storage.StorageObjectInUseProtection, CLAIMS, "create"),
        (storage.PersistentVolumeClaimResize, CLAIMS, "update"),
    ],
)
def test_a_plugin_sees_its_calls_and_none_of_a_custom_kind_of_that_name(
    plugin: Any, resource: str, seen: str
) -> None:
    handles = plugin(context()).handles
    calls = {name: call(resource + below, new, old) for name, (below, new, old) in CALLS.items()}
    assert " ".join(name for name, each in calls.items() if handles(each)) == seen
    assert not any(handles(replace(each, kind=replace(each.kind, group="x.dev"))) for each in calls.values())


TOLERATION, CPU = {"key": "x.dev/gpu", "operator": "Exists", "effect": "NoSchedule"}, {"cpu": "1"}
ZONE, PULL = {"topology.kubernetes.io/zone": "a"}, [{"name": "pull"}]
CLUSTER = {
    "priorityclasses": [
        named("low", value=1),
        named("x", value=5, globalDefault=True),
        named("second", value=9, globalDefault=True),
    ],
    "runtimeclasses": [
        named("plain"),
        named(
            "vm", overhead={"podFixed": CPU}, scheduling={"nodeSelector": ZONE, "tolerations": [TOLERATION]}
        ),
    ],
    "nodes": [
        named("n", {"labels": {**ZONE, "kubernetes.io/os": "linux"}}, status={"allocatable": CPU}),
        named("w", status={"allocatable": CPU}),
    ],
    "serviceaccounts": [
        named("ns/default"),
        named("ns/quiet", automountServiceAccountToken=False, imagePullSecrets=PULL),
    ],
    "storageclasses": [
        named("fixed"),
        named("grows", {"annotations": {defaultclasses.DEFAULT_CLASS: "true"}}, allowVolumeExpansion=True),
    ],
    "ingressclasses": [named("main", {"annotations": {storage.DEFAULT_INGRESS: "true"}})],
}


def requesting(requests: Object, **more: Any) -> Object:
    return spec(containers=[{"name": "c", "resources": {"requests": requests}}], **more)


def noted(key: str, value: str = "", **fields: Any) -> Object:
    return named("ns/x", {"annotations": {key: value}}, spec=fields)


def sized(size: str, phase: str = "Bound", **fields: Any) -> Object:
    return noted(CLASS_ANNOTATION, "grows", resources={"requests": {"storage": size}}, **fields) | {
        "status": {"phase": phase}
    }


UNREADY = {"key": pods.NOT_READY, "effect": "NoSchedule"}
NEAR_MISSES = [UNREADY | {"key": "other"}, UNREADY | {"effect": "NoExecute"}]
TOKEN, MOUNTED = (
    [{"name": "data"}, {"name": "kube-api-access-1"}],
    [{"mountPath": "/"}, {"mountPath": serviceaccount.MOUNT}],
)
QUIET = {"serviceAccountName": "quiet", "containers": [{}]}


@pytest.mark.parametrize(
    ("plugin", "resource", "given", "path", "expected"),
    [
        (pods.Priority, "pods", spec(), "spec.priorityClassName", "x"),
        (pods.Priority, "pods", spec(priorityClassName="low", priority=1), "spec.priority", 1),
        (
            pods.Priority,
            "pods",
            spec(priorityClassName="system-node-critical"),
            "spec.priority",
            2_000_001_000,
        ),
        (pods.RuntimeClass, "pods", spec(runtimeClassName="vm"), "spec.overhead", CPU),
        (
            pods.RuntimeClass,
            "pods",
            spec(runtimeClassName="vm", tolerations=[TOLERATION]),
            "spec.tolerations",
            [TOLERATION],
        ),
        (
            pods.TaintNodesByCondition,
            "nodes",
            spec(taints=NEAR_MISSES),
            "spec.taints",
            [*NEAR_MISSES, UNREADY],
        ),
        (pods.TaintNodesByCondition, "nodes", spec(taints=[{}, UNREADY]), "spec.taints", [{}, UNREADY]),
        (pods.PodTopologyLabels, "pods", spec(nodeName="n"), "metadata.labels", ZONE),
        (pods.PodTopologyLabels, "pods", spec(), "metadata.labels", None),
        (
            optional.ExtendedResourceToleration,
            "pods",
            requesting({"x.dev/gpu": "1", **CPU}, tolerations=[TOLERATION]),
            "spec.tolerations",
            [TOLERATION],
        ),
        (
            optional.AlwaysPullImages,
            "pods",
            spec(volumes=[{}, {"image": {}}]),
            "spec.volumes",
            [{}, {"image": {"pullPolicy": "Always"}}],
        ),
        (ServiceAccount, "pods", spec(**QUIET), "spec.volumes", None),
        (ServiceAccount, "pods", spec(**QUIET), "spec.imagePullSecrets", PULL),
        (ServiceAccount, "pods", spec(**QUIET, imagePullSecrets=[{}]), "spec.imagePullSecrets", [{}]),
        (ServiceAccount, "pods", spec(containers=[{"volumeMounts": MOUNTED}]), "spec.volumes", None),
        (ServiceAccount, "pods", spec(containers=[{}], volumes=TOKEN), "spec.volumes", TOKEN),
        (
            ServiceAccount,
            "pods",
            spec(containers=[{}], volumes=TOKEN),
            "spec.containers",
            [{"volumeMounts": [TOKEN[1] | MOUNTED[1] | {"readOnly": True}]}],
        ),
        (ServiceAccount, "pods", noted(MIRROR, volumes=TOKEN), "spec.serviceAccountName", None),
        (storage.DefaultStorageClass, CLAIMS, spec(), "spec.storageClassName", "grows"),
        (storage.DefaultStorageClass, CLAIMS, spec(storageClassName=""), "spec.storageClassName", ""),
        (storage.DefaultStorageClass, CLAIMS, noted(CLASS_ANNOTATION), "spec", {}),
        (
            storage.DefaultIngressClass,
            "ingresses",
            spec(ingressClassName="own"),
            "spec.ingressClassName",
            "own",
        ),
        (storage.DefaultIngressClass, "ingresses", noted(storage.INGRESS_ANNOTATION), "spec", {}),
        (
            storage.StorageObjectInUseProtection,
            CLAIMS,
            spec(),
            "metadata.finalizers",
            ["kubernetes.io/pvc-protection"],
        ),
    ],
)
def test_what_a_plugin_sets_once(plugin: Any, resource: str, given: Object, path: str, expected: Any) -> None:
    made = admit(plugin(context(**CLUSTER)), call(resource, given))
    assert o.dig(made, *path.split(".")) == expected
    assert admit(plugin(context(**CLUSTER)), call(resource, made)) == made


@pytest.mark.parametrize(
    ("plugin", "resource"),
    [(storage.DefaultStorageClass, CLAIMS), (storage.DefaultIngressClass, "ingresses")],
)
def test_without_a_default_no_class_is_set(plugin: Any, resource: str) -> None:
    assert admit(plugin(context()), call(resource, spec())) == spec()


@pytest.mark.parametrize(("own", "added"), [([UNREADY], 2), (NEAR_MISSES, 1), ([{"operator": "Exists"}], 0)])
def test_default_tolerations_fill_only_gaps(own: list[Object], added: int) -> None:
    made = admit(pods.DefaultTolerationSeconds(context()), call("pods", spec(tolerations=own)))
    assert len(made["spec"]["tolerations"]) == len(own) + added


def test_an_update_without_a_new_image_keeps_its_pull_policy() -> None:
    assert admit(optional.AlwaysPullImages(context()), call("pods", NEW, NEW)) == NEW


def admin(access: bool) -> Object:
    return spec(devices={"requests": [{"exactly": {"adminAccess": access}}]})


SIGNER, OURS = spec(signerName="other.dev/a"), spec(signerName="x.dev/a")
PROJECTED = [{"projected": {"sources": [{}, {"serviceAccountToken": {}}]}}]
POD_LEVEL = {"resources": {"requests": CPU}}


@pytest.mark.parametrize(
    ("plugin", "made", "refusal"),
    [
        (pods.Priority, call("pods", spec(priority=4)), "computed 5"),
        (pods.Priority, call("pods", spec(preemptionPolicy="Never")), "computed PreemptLowerPriority"),
        (pods.Priority, call("pods", spec(priorityClassName="no")), "no PriorityClass with name no"),
        (pods.Priority, call("priorityclasses", named(globalDefault=True), named()), ""),
        (pods.Priority, call("priorityclasses", named(globalDefault=True), name="y"), "x is already marked"),
        (pods.Priority, call("priorityclasses", named(), name="y"), ""),
        (pods.Priority, call("priorityclasses", None, named()), ""),
        (pods.RuntimeClass, call("pods", spec(runtimeClassName="no")), '"no" not found'),
        (
            pods.RuntimeClass,
            call("pods", spec(runtimeClassName="plain", overhead=CPU)),
            "without corresponding",
        ),
        (
            pods.RuntimeClass,
            call("pods", spec(runtimeClassName="vm", overhead={"cpu": "2"})),
            "doesn't match",
        ),
        (
            pods.RuntimeClass,
            call("pods", spec(runtimeClassName="vm", nodeSelector=dict.fromkeys(ZONE, "b"))),
            "conflict",
        ),
        (ServiceAccount, call("pods", spec(serviceAccountName="no")), '"no" not found'),
        (ServiceAccount, call("pods", noted(MIRROR, serviceAccountName="a")), "reference service accounts"),
        (ServiceAccount, call("pods", noted(MIRROR, imagePullSecrets=PULL)), "reference secrets"),
        (ServiceAccount, call("pods", noted(MIRROR, volumes=PROJECTED)), "volume projections"),
        (certificates.CertificateSigning, call(f"{CSRS}/status", SIGNER, SIGNER), ""),
        (certificates.CertificateSigning, call(f"{CSRS}/status", {"status": {"certificate": "a"}}, OURS), ""),
        (
            certificates.CertificateSigning,
            call(f"{CSRS}/status", {"status": {"certificate": "a"}}, SIGNER),
            "to sign",
        ),
        (
            certificates.CertificateSigning,
            call(f"{CSRS}/status", {"status": {"conditions": [{}]}}, SIGNER),
            "to sign",
        ),
        (certificates.CertificateSubjectRestriction, call(CSRS, SIGNER), ""),
        (devices.AdminAccess, call("resourceclaims", admin(False)), ""),
        (devices.AdminAccess, call("resourceclaims", admin(True)), "admin access to devices"),
        (Privileged, call("pods", NEW), ""),
        (
            optional.DenyServiceExternalIPs,
            call("services", spec(externalIPs=["a"]), spec(externalIPs=["a"])),
            "",
        ),
        (resize.PodResizeValidator, call("pods/resize", requesting(CPU, nodeName="n"), OLD), ""),
        (
            resize.PodResizeValidator,
            call("pods/resize", requesting({"cpu": "1001m"}, nodeName="n"), OLD),
            "resources: cpu, requested: 1001",
        ),
        (resize.PodResizeValidator, call("pods/resize", requesting(CPU), OLD), ""),
        (resize.PodResizeValidator, call("pods/resize", spec(nodeName="w"), spec(nodeName="w")), ""),
        (resize.PodResizeValidator, call("pods/resize", spec(nodeName="w"), OLD), ""),
        (resize.PodResizeValidator, call("pods/resize", spec(nodeName="no"), OLD), '"no" not found'),
        (resize.NodeDeclaredFeatureValidator, call("pods/resize", spec(nodeName="no"), OLD), ""),
        (resize.NodeDeclaredFeatureValidator, call("pods/resize", spec(**POD_LEVEL), OLD), ""),
        (
            resize.NodeDeclaredFeatureValidator,
            call("pods/resize", spec(**POD_LEVEL, nodeName="no"), OLD),
            '"no" not found',
        ),
        (
            resize.NodeDeclaredFeatureValidator,
            call("pods/resize", spec(**POD_LEVEL, nodeName="n"), OLD),
            "requires features",
        ),
        (storage.PersistentVolumeClaimResize, call(CLAIMS, sized("1"), sized("1", "Pending")), ""),
        (storage.PersistentVolumeClaimResize, call(CLAIMS, sized("2"), sized("1", "Pending")), "Only bound"),
        (storage.PersistentVolumeClaimResize, call(CLAIMS, sized("2"), sized("1")), ""),
        (
            storage.PersistentVolumeClaimResize,
            call(CLAIMS, sized("2") | named(), sized("1")),
            "must support resize",
        ),
        (
            storage.PersistentVolumeClaimResize,
            call(CLAIMS, sized("2", storageClassName="grows") | named(), sized("1")),
            "",
        ),
        (NamespaceLifecycle, call("pods", NEW), 'namespaces "ns" not found'),
        (NamespaceLifecycle, call("pods", NEW, OLD), ""),
        (NamespaceLifecycle, call("pods", None, OLD, name="default"), ""),
        (NamespaceLifecycle, call("nodes", NEW), ""),
        (NamespaceLifecycle, call("namespaces", NEW, OLD, name="default"), ""),
        (NamespaceLifecycle, call("namespaces", None, OLD, name="default"), "may not be deleted"),
    ],
)
def test_refusals(plugin: Any, made: Any, refusal: str) -> None:
    admit(plugin(context("sign signers x.dev/*", **CLUSTER)), made, refusal)


@pytest.mark.parametrize(
    "namespace", [named("ns", {"deletionTimestamp": "t"}), named("ns", status={"phase": "Terminating"})]
)
def test_either_sign_of_termination_closes_a_namespace(namespace: Object) -> None:
    admit(NamespaceLifecycle(context(namespaces=[namespace])), call("pods", NEW), "being terminated")


@pytest.mark.parametrize(
    ("resource", "new", "refusal"),
    [("namespaces", None, "not found"), ("namespaces", NEW, ""), ("nodes", None, "")],
)
def test_the_cache_is_not_trusted_after_a_deletion(resource: str, new: Object, refusal: str) -> None:
    plugin = NamespaceLifecycle(context(namespaces=[named("ns")]))
    admit(plugin, call(resource, new, OLD, name="ns"))
    admit(plugin, call("pods", NEW), refusal)


def test_an_error_of_etcd_is_no_missing_object() -> None:
    (broken := context()).registry.reader.get.side_effect = errors.internal_error("etcd is down")
    admit(ServiceAccount(broken), call("pods", NEW), "etcd is down")


def bound(kind: str) -> Object:
    return named(roleRef={"kind": kind, "name": "r"})


READER, GATHERS = named(rules=[{"verbs": ["get"], "nonResourceURLs": ["/"]}]), named(aggregationRule={"a": 1})


@pytest.mark.parametrize(
    ("made", "may", "refusal"),
    [
        (call("roles", READER), "", 'held:\n{NonResourceURLs:["/"], Verbs:["get"]}'),
        (call("roles", READER, verb="update"), "escalate roles x", ""),
        (call("roles", READER), "escalate roles x", "not currently held"),
        (call("roles", named()), "", ""),
        (call("roles", READER | named("x", {"finalizers": ["a"]}), READER), "", ""),
        (call("roles", READER | named("x", {"labels": {"a": "b"}}), READER), "", "not currently held"),
        (call("roles", None, READER), "", ""),
        (call("clusterroles", named(), GATHERS), "", "must have cluster-admin"),
        (call("clusterroles", GATHERS), "everything", ""),
        (call("rolebindings", bound("Role")), "bind roles r", ""),
        (call("rolebindings", bound("Role")), "bind clusterroles r", '"r" not found'),
        (call("rolebindings", bound("Other")), "", ""),
        (call("clusterrolebindings", bound("Role")), "", "Namespace parameter required"),
        (call("clusterrolebindings", bound("ClusterRole")), "", '"r" not found'),
    ],
)
def test_escalation(made: Any, may: str, refusal: str) -> None:
    held = [Rule(("*",), ("*",), ("*",), paths=("*",))] * (may == "everything")
    rbac = SimpleNamespace(index=SimpleNamespace(role=lambda *_: None), rules_for=lambda *_: held)
    admit(plugin := EscalationCheck(replace(context(may), rbac=rbac)), made, refusal)
    admit(plugin, replace(made, kind=replace(made.kind, group="x.dev")))


@pytest.mark.parametrize("connects", [False, True])
def test_only_some_plugins_see_a_connection(connects: bool) -> None:
    plugin = type("Spy", (Plugin,), {"connects": connects, "mutate": AsyncMock(), "validate": AsyncMock()})
    admit(plugin(context()), call("pods/exec", {}, verb="connect"))
    assert plugin.mutate.called == plugin.validate.called == connects


def test_only_unknown_names_are_reported() -> None:
    assert [each[-3:] for each in unknown(["Priority", "A"], ["Priority", "B"])] == ['"A"', '"B"']


def test_a_kind_that_is_turned_off_has_no_objects() -> None:
    bare = replace(context(**CLUSTER), scheme=Scheme(()))
    assert not bare.objects("", "nodes").entries and asyncio.run(bare.current("", "nodes", "", "n")) is None
    assert admit(pods.Priority(bare), call("pods", spec()))["spec"]["priority"] == 0
    for plugin in (LimitRanger, storage.DefaultStorageClass):
        assert admit(plugin(bare), call(CLAIMS, spec())) == spec()
