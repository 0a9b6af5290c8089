"""The rules of the Node authorizer and of NodeRestriction. The real ones agree (tests/real/access)."""

from __future__ import annotations

import base64
import json
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery.objects import Object
from apiserver.auth import references
from apiserver.auth.nodegraph import Graph
from apiserver.storage.watchcache import Entry, ResourceCache
from tests.apiserver.auth.permissions import MERGE, NODE, REQUESTS, grant, mirror, rule
from tests.apiserver.auth.signingkey import signing
from tests.apiserver.harness import DEFAULT_ACCOUNT, PODS, Harness, pod, run

NODES, VOLUMES = "/api/v1/nodes", "/api/v1/persistentvolumes"
SLICES = "/apis/resource.k8s.io/v1/resourceslices"
CLAIMS = "/api/v1/namespaces/default/persistentvolumeclaims"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/{}/leases"
SECRET = {"name": "s"}
UNRELATED = "no relationship found between node 'n1' and this object"
SIZE = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}


@pytest.mark.parametrize(
    "volume",
    [
        {"azureFile": {"secretName": "s"}},
        {"csi": {"nodePublishSecretRef": SECRET}},
        *({driver: {"secretRef": SECRET}} for driver in ("cephfs", "cinder", "flexVolume", "iscsi", "rbd")),
    ],
)
def test_secrets_of_volumes(volume: Object) -> None:
    holder = {"metadata": {"namespace": "n"}, "spec": {"volumes": [volume], "imagePullSecrets": [{}]}}
    assert [ref for ref in references.of_pod(holder) if ref[0] == "secrets"] == [("secrets", "n", "s")]
    persistent = {"spec": {**volume, "claimRef": {"namespace": "n"}}}
    assert list(references.of_volume(persistent)) == [("secrets", "n", "s")]


@pytest.mark.parametrize("namespace", ["", "other"])
def test_the_secret_of_a_storageos_volume_needs_its_own_namespace(namespace: str) -> None:
    spec = {"storageos": {"secretRef": {**SECRET, "namespace": namespace}}, "claimRef": {"namespace": "n"}}
    assert list(references.of_volume({"spec": spec})) == [("secrets", namespace, "s")]


def test_a_pod_names_the_claim_of_its_extended_resources() -> None:
    status = {"extendedResourceClaimStatus": {"resourceClaimName": "c"}}
    assert ("resourceclaims", "n", "c") in references.of_pod(
        {"metadata": {"namespace": "n"}, "status": status}
    )


def resource_slice(name: str, node: str) -> Object:
    pool = {"name": "p", "resourceSliceCount": 1}
    return {"metadata": {"name": name}, "spec": {"nodeName": node, "driver": "a.example", "pool": pool}}


async def populate(api: Harness) -> None:
    """The node n1 has the pod `p`, the claim `c` and its volume `v`. Both nodes have a slice."""
    await api.ok("POST", "/api/v1/namespaces/default/serviceaccounts", DEFAULT_ACCOUNT)
    await api.ok("POST", CLAIMS, {"metadata": {"name": "c"}, "spec": SIZE})
    csi: Object = {
        f"{call}SecretRef": {"namespace": "default", "name": call[:4]}
        for call in ("nodeStage", "controllerPublish")
    }
    spec = {
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "claimRef": {"namespace": "default", "name": "c"},
    }
    await api.ok(
        "POST",
        VOLUMES,
        {"metadata": {"name": "v"}, "spec": {**spec, "csi": {"driver": "d", "volumeHandle": "h", **csi}}},
    )
    await api.ok(
        "POST",
        PODS,
        pod("p", node="n1", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]),
    )
    for node in ("n1", "n2"):
        await api.ok("POST", SLICES, resource_slice(node, node))
    await api.server.registry.reader.reach("")


async def review(api: Harness, request: str, user: str = "system:node:n1", **more: Any) -> Object:
    """The status of the review of `verb resource.group/subresource namespace/name`."""
    verb, target, key = request.split()
    (resource, _, subresource), (namespace, _, name) = target.partition("/"), key.partition("/")
    resource, _, group = resource.partition(".")
    wanted = {"verb": verb, "group": group, "resource": resource, "subresource": subresource}
    spec = {
        "user": user,
        "groups": ["system:nodes"],
        "resourceAttributes": {**wanted, "namespace": namespace, "name": name, **more},
    }
    status: Object = (
        await api.ok("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": spec})
    )["status"]
    return status


# The reason of the refusal, or True.
DECISIONS: dict[str, str | bool] = {
    "watch secrets default/node": True,
    "get secrets default/cont": UNRELATED,
    "get secrets /node": "can only read namespaced object of this type",
    "get secrets/status default/node": "cannot read subresource",
    "update secrets default/node": "can only read resources of this type",
    "get persistentvolumes /v": True,
    "get persistentvolumes default/v": UNRELATED,
    "list persistentvolumes /v": "can only get individual resources of this type",
    "get persistentvolumes/status /v": "cannot get subresource",
    "patch persistentvolumeclaims/status default/c": True,
    "get persistentvolumeclaims/status default/c": "can only get/update/patch this type",
    "get serviceaccounts default/other": UNRELATED,
    "create serviceaccounts default/default": "can only create token subresource of serviceaccount",
    "create serviceaccounts/token default/": "can only create tokens for individual service accounts",
    "get pods default/": "No Object name found",
    "watch pods default/p": True,
    "list pods default/": "can only list/watch pods with spec.nodeName field selector",
    "update pods default/p": "",
    "get pods/log default/p": "",
    "delete nodes /n1": "",
    "get nodes/proxy /n1": "",
    "list nodes /": "node 'n1' cannot read all nodes",
    "get serviceaccounts/token default/default": "can only create tokens for individual service accounts",
    "get resourceslices.resource.k8s.io /none": UNRELATED,
    "get leases.coordination.k8s.io default/n1": "can only access leases in",
    "get leases.coordination.k8s.io kube-node-lease/n2": "can only access node lease with",
    "create leases.coordination.k8s.io kube-node-lease/": True,
    "create csinodes.storage.k8s.io /": True,
    "get csinodes.storage.k8s.io /n1": True,
    "watch csinodes.storage.k8s.io /n1": "can only get, create, update, patch, or delete a CSINode",
    "create resourceslices.resource.k8s.io /": True,
    "patch resourceslices.resource.k8s.io /n1": True,
    "get resourceslices.resource.k8s.io /n2": UNRELATED,
    "get resourceslices.resource.k8s.io/status /n1": "cannot authorize ResourceSlice subresources",
    "list resourceslices.resource.k8s.io /n1": "can only list/watch/deletecollection resourceslices with",
    "proxy resourceslices.resource.k8s.io /n1": "only the following verbs are allowed for a ResourceSlice",
    "list leases.coordination.k8s.io default/": "can only get, create, update, patch, or delete a node lease",
    "get leases.coordination.k8s.io/status kube-node-lease/n1": True,
    "get csinodes.storage.k8s.io /n2": "can only access CSINode with the same name as the requesting node",
    "get csinodes.storage.k8s.io/x /n1": "cannot authorize CSINode subresources",
    "create events.events.k8s.io default/": True,
    "create leases.example.com kube-node-lease/": "",
    "create csinodes.example.com /": "",
    "create serviceaccounts.example.com/token default/default": "",
}


def test_decisions_of_the_authorizer() -> None:
    async def test(api: Harness) -> None:
        await populate(api)
        for request, wanted in DECISIONS.items():
            status = await review(api, request)
            assert status["allowed"] is (wanted is True), request
            reason = status.get("reason", "").removeprefix("node: ")
            assert wanted is True or reason.startswith(str(wanted)), (request, status)
        assert (await review(api, "create nodes /", "system:node:"))[
            "reason"
        ] == 'node: unknown node for user "system:node:"'
        one_value = {"requirements": [{"key": "spec.nodeName", "operator": "In", "values": ["n1,a=b"]}]}
        for selector, allowed in (
            ({"rawSelector": "spec.nodeName=n2,spec.nodeName=n1"}, True),
            (one_value, False),
        ):
            assert (await review(api, "list pods /", fieldSelector=selector))["allowed"] is allowed
            slices = await review(api, "list resourceslices.resource.k8s.io /", fieldSelector=selector)
            assert slices["allowed"] is allowed
            assert not (await review(api, "get pods default/other", fieldSelector=selector))["allowed"]
        two_values = {"requirements": [{"key": "spec.nodeName", "operator": "In", "values": ["n1", "n2"]}]}
        for selector in ({"rawSelector": "?"}, two_values):
            assert "evaluationError" in await review(api, "list pods /", fieldSelector=selector)
        await api.ok("PATCH", f"{VOLUMES}/v", {"spec": {"claimRef": {"name": "other"}}}, headers=MERGE)
        await api.server.registry.reader.reach("")
        assert not (await review(api, "get secrets default/node"))["allowed"]

    run(test)


def certificate_request(signer: str, *names: str) -> Object:
    subject = x509.Name(
        [x509.NameAttribute(x509.NameOID.COMMON_NAME, f"system:node:{name}") for name in names]
    )
    key = ec.generate_private_key(ec.SECP256R1())
    signed = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    request = base64.b64encode(signed.public_bytes(serialization.Encoding.PEM)).decode() if names else "YQ=="
    spec = {"signerName": f"kubernetes.io/{signer}", "request": request, "usages": ["digital signature"]}
    return {"metadata": {"name": "a"}, "spec": spec}


def writes(uid: str) -> list[tuple[str, str, Object | None, int, str]]:
    """Writes of the node n1, each with its code and the end of its message."""

    def with_volume(**source: Object) -> Object:
        return mirror(uid, volumes=[{"name": "v", **source}])

    def token(name: str) -> Object:
        return {"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": "u"}}}

    tokens, own = "/api/v1/namespaces/default/serviceaccounts/default/token", f"{NODES}/n1"
    owners = [{"apiVersion": "v1", "kind": "A", "name": "a", "uid": "u"}]
    extended = {"extendedResourceClaimStatus": {"resourceClaimName": "c"}}
    return [
        ("POST", PODS, with_volume(csi={"driver": "d"}), 403, "reference csidrivers (via CSI volumes)"),
        ("POST", PODS, with_volume(glusterfs={}), 403, "reference endpoints (via glusterFS volumes)"),
        ("POST", PODS, with_volume(ephemeral={}), 403, "persistentvolumeclaims (via ephemeral volumes)"),
        ("POST", PODS, with_volume(azureFile={"secretName": "s"}), 403, "may not reference secrets"),
        ("POST", PODS, with_volume(projected={"sources": [{"downwardAPI": {}}]}), 201, ""),
        ("POST", PODS, with_volume(projected={"sources": [{"serviceAccountToken": {}}]}), 403, "projections"),
        ("POST", PODS, mirror(uid, resourceClaims=[{"name": "a"}]), 403, "reference resourceclaims"),
        ("PATCH", f"{PODS}/p/status", {"status": extended}, 403, "update extended resource claim status"),
        ("PATCH", f"{PODS}/p", {}, 403, "can only create and delete mirror pods"),
        ("PATCH", f"{PODS}/p/resize", {}, 403, "only 'status' and 'eviction' are allowed"),
        ("POST", f"{PODS}/x/eviction", {"metadata": {"name": "x"}}, 404, 'pod "x" not found'),
        ("POST", tokens, token("x"), 404, 'pod "x" not found'),
        ("POST", tokens, token("p"), 403, "might have been deleted and then recreated"),
        (
            "POST",
            NODES,
            {"metadata": {"name": "n1", "labels": {"k8s.io/a": ""}}},
            403,
            "following labels: k8s.io/a",
        ),
        ("PATCH", own, {"metadata": {"labels": {"a.node.kubernetes.io/a": "", "ak8s.io/a": ""}}}, 200, ""),
        ("PATCH", own, {"spec": {"configSource": {}}}, 403, "to a new non-nil configSource"),
        ("PATCH", f"{own}/status", {"spec": {"taints": [{"key": "a"}]}}, 403, "modify taints"),
        ("PATCH", f"{own}/status", {"metadata": {"ownerReferences": owners}}, 403, "modify ownerReferences"),
        ("DELETE", own, None, 200, ""),
        ("PATCH", f"{CLAIMS}/c/status", {"status": {"capacity": {"storage": "2Gi"}}}, 200, ""),
        ("PATCH", f"{CLAIMS}/c/status", {"spec": {"volumeName": "v"}}, 403, "and status.conditions"),
        ("POST", LEASES.format("default"), {"metadata": {"name": "n1"}}, 403, "system namespace"),
        ("POST", LEASES.format("kube-node-lease"), {"metadata": {"name": "n2"}}, 403, "the requesting node"),
        ("POST", SLICES, resource_slice("new", "n1"), 201, ""),
        ("POST", SLICES, resource_slice("new", "n2"), 403, "NodeName as the requesting node"),
        ("DELETE", f"{SLICES}/n2", None, 403, "NodeName as the requesting node"),
        ("POST", REQUESTS, certificate_request("kubelet-serving", "n2", "n1"), 201, ""),
        ("POST", REQUESTS, certificate_request("kubelet-serving", "n1", "n2"), 403, "CN=system:node:n1"),
        (
            "POST",
            REQUESTS,
            certificate_request("kube-apiserver-client-kubelet", "n2"),
            403,
            "CN=system:node:n1",
        ),
        ("POST", REQUESTS, certificate_request("kube-apiserver-client", "n2"), 201, ""),
        ("POST", REQUESTS, certificate_request("kubelet-serving"), 403, "must be CERTIFICATE REQUEST"),
    ]


def test_admission_restricts_a_node_whatever_its_roles(tmp_path: Path) -> None:
    async def test(api: Harness) -> None:
        await populate(api)
        for user in ("system:node:n1", "agent"):
            await grant(api, user, rule("*", "*", "*"))
        node = await api.ok("POST", NODES, {"metadata": {"name": "n1"}})
        for method, path, body, code, end in writes(node["metadata"]["uid"]):
            headers = MERGE if method == "PATCH" else {}
            response = await api.call(method, f"{path}?dryRun=All", body, user=NODE, headers=headers)
            message = response.json().get("message", "")
            assert response.status_code == code and message.endswith(end), (path, body, message)
        await api.ok("POST", NODES, {"metadata": {"name": "n2"}}, user="agent;system:nodes")

    run(test, *signing(tmp_path))


@pytest.mark.parametrize("media_type", ["application/json", "application/vnd.kubernetes.protobuf"])
def test_a_node_may_send_back_what_it_has_read(media_type: str) -> None:
    """NodeRestriction compares whole objects, so a round trip must not look like a change."""

    async def test(api: Harness) -> None:
        await populate(api)
        taint = {"key": "a", "effect": "NoExecute", "timeAdded": "2026-01-01T00:00:00Z"}
        await api.ok("POST", NODES, {"metadata": {"name": "n1"}, "spec": {"taints": [taint]}})
        headers = {"accept": media_type, "content-type": media_type}
        for path in (f"{CLAIMS}/c", f"{NODES}/n1", f"{PODS}/p"):
            read = await api.call("GET", path, user=NODE, headers=headers)
            written = await api.call("PUT", f"{path}/status", read.content, user=NODE, headers=headers)
            assert written.status_code == 200, written.text

    run(test)


def test_a_node_reads_a_claim_until_its_last_pod_is_gone() -> None:
    caches = defaultdict(ResourceCache)
    graph = Graph(lambda group, resource: caches[resource])
    claims = [{"name": "a", "resourceClaimName": "named"}, {"name": "b"}]
    status = {"resourceClaimStatuses": [{"name": "b", "resourceClaimName": "made"}]}
    for name, node in (("p", "n1"), ("q", "n1"), ("r", "n2"), ("pending", "")):
        spec = {"nodeName": node, "resourceClaims": claims, "containers": [{"env": [{"name": "A"}]}]}
        data = json.dumps({"metadata": {"namespace": "n", "name": name}, "spec": spec, "status": status})
        caches["pods"].apply(name, 1, Entry(name, "n", name, 1, b"", data.encode(), {}, {}))
    caches["persistentvolumes"].apply("free", 1, Entry("free", "", "free", 1, b"", b"{}", {}, {}))
    for gone, readers in (("", ["n1", "n2"]), ("p", ["n1", "n2"]), ("q", ["n2"])):
        caches["pods"].apply(gone, 2, None)
        for claim in ("named", "made"):
            assert [
                node for node in ("", "n1", "n2") if graph.has_path(("resourceclaims", "n", claim), node)
            ] == readers
