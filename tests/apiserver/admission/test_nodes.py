"""NodeRestriction: requests of the node `x` that differ in one field from an allowed one."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from apimachinery.kinds.pod.annotations import MIRROR
from apimachinery.objects import Object
from apiserver.admission.noderestriction import AUDIENCE_VERB, NodeRestriction
from apiserver.request.user import User
from componentbase import features
from tests.apiserver.admission.bench import admit, call, context, named, spec

NODE = User("system:node:x", ("system:nodes",))
OWN, OTHER = spec(nodeName="x"), spec(nodeName="y")
OWNER = {"apiVersion": "v1", "kind": "Node", "name": "x", "uid": "u", "controller": True}
SOURCES = [{}, *({"serviceAccountToken": {"audience": each}} for each in ("projected", "second"))]
VOLUMES = [
    {"projected": {"sources": SOURCES}},
    {"csi": {"driver": "inline"}},
    {"persistentVolumeClaim": {"claimName": "x"}},
]
CLUSTER = {
    "nodes": [named("x", {"uid": "u"})],
    "pods": [named(f"ns/{node}", {"uid": "u"}, spec={"nodeName": node, "volumes": VOLUMES}) for node in "xy"],
    "persistentvolumeclaims": [spec(volumeName="v")],
    "persistentvolumes": [named("v", spec={"csi": {"driver": "claimed"}})],
    "csidrivers": [
        named(each, spec={"tokenRequests": [{"audience": "a"}, {"audience": each}]})
        for each in ("inline", "claimed")
    ],
}


def mirror(*owners: Object, **fields: Any) -> Any:
    metadata = {"annotations": {MIRROR: ""}, "ownerReferences": [OWNER | each for each in owners]}
    return call("pods", named("ns/x", metadata, spec={"nodeName": "x", **fields}))


def token(*audiences: str, **ref: str) -> Any:
    return call(
        "serviceaccounts/token", spec(audiences=audiences, boundObjectRef=OWNER | {"kind": "Pod"} | ref)
    )


def labelled(*keys: str) -> Object:
    return OWN | named("ns/x", {"labels": dict.fromkeys(keys, "")})


@pytest.mark.parametrize(
    ("made", "refusal"),
    [
        (mirror({}), ""),
        (call("pods", OWN), "can only create mirror pods"),
        (mirror({}, nodeName="y"), "spec.nodeName set to itself"),
        (mirror({}, serviceAccountName="a"), "reference serviceaccounts"),
        (mirror({}, volumes=[{"configMap": {"name": "a"}}]), "reference configmaps"),
        (mirror(), "with an owner reference"),
        (mirror({}, {}), "a single owner reference"),
        (mirror({"controller": False}), "a controller owner reference"),
        (mirror({"blockOwnerDeletion": True}), "must not set blockOwnerDeletion"),
        (mirror({"uid": "old"}), "UID mismatch"),
        (call("pods/eviction", {}), ""),
        (call("pods/eviction", {}, name="y"), "can only evict"),
        (call("pods", None, OWN), ""),
        (call("pods", None, OTHER), "can only delete"),
        (call("pods/status", OTHER, OTHER), "can only update pod status"),
        (call("pods/status", labelled("a"), OWN), "cannot update labels"),
        *((token(each), "") for each in ("projected", "inline", "claimed", "granted")),
        (token(), 'for audience ""'),
        (token("projected", "inline"), "0 or 1 audiences"),
        *((token(**{field: ""}), "not bound to a pod") for field in ("kind", "apiVersion", "name")),
        (token(uid=""), "without a uid"),
        (token(name="y"), "on a different node"),
        (call("serviceaccounts", OWN), ""),
        (call("secrets/token", OWN), ""),
        (call("nodes", OWN, name="y"), 'modify node "y"'),
        (call("nodes", labelled("kubernetes.io/os")), ""),
        (call("nodes", OWN, labelled("kubernetes.io/role")), "modify labels: kubernetes.io/role"),
        (call("nodes", spec(configSource={})), "create pods with a non-nil configSource"),
        (call("persistentvolumeclaims", OWN, OWN), "only update PVC status"),
        (call("csinodes", OWN), ""),
        (call("csinodes", OWN, name="y"), "the same name"),
        (call("resourceslices", OTHER, OTHER), ""),
        (call("resourceslices", None, OWN), ""),
        (call("resourceslices", OTHER), "can only create"),
        (call("certificatesigningrequests", spec(signerName="kubernetes.io/kubelet-serving"), OWN), ""),
    ],
)
def test_requests_of_a_node(made: Any, refusal: str) -> None:
    plugin = NodeRestriction(context(f"{AUDIENCE_VERB} granted x", **CLUSTER))
    admit(plugin, replace(made, user=NODE), refusal)


def test_a_node_needs_a_name() -> None:
    made = call("pods", None, spec(), user=User("system:node:", ("system:nodes",)))
    admit(NodeRestriction(context()), made, "could not determine node")


@pytest.mark.parametrize(
    ("gate", "made", "refusal"),
    [
        ("ServiceAccountNodeAudienceRestriction=false", token("unused"), "not authorized to request"),
        (
            "AllowInsecureKubeletCertificateSigningRequests=true",
            call("certificatesigningrequests", spec(signerName="kubernetes.io/kubelet-serving")),
            "unable to parse csr",
        ),
    ],
)
def test_a_feature_gate_lifts_a_restriction(gate: str, made: Any, refusal: str) -> None:
    plugin = NodeRestriction(context(**CLUSTER))
    admit(plugin, replace(made, user=NODE), refusal)
    with features.configured([gate]):
        admit(plugin, replace(made, user=NODE))


@pytest.mark.parametrize(
    ("metadata", "status", "allowed"),
    [
        ({"resourceVersion": "2", "managedFields": [{"manager": "kubelet"}]}, {}, True),
        ({}, {"conditions": [{"type": "Resizing"}]}, True),
        ({"labels": {"a": "b"}}, {}, False),
        ({}, {"phase": "Lost"}, False),
    ],
)
def test_what_a_node_may_change_in_a_claim(metadata: Object, status: Object, allowed: bool) -> None:
    old = named("ns/x", spec={"volumeMode": "Block"}, status={"phase": "Bound"})
    new = named("ns/x", metadata, spec=old["spec"], status=old["status"] | status)
    made = call("persistentvolumeclaims/status", new, old, user=NODE)
    made.kind.strategy.default(old)
    admit(NodeRestriction(context()), made, "" if allowed else "not allowed to update fields")
