"""Roles, bindings and a node's identity for tests of access."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object
from tests.apiserver.harness import Harness, pod

NODE = "system:node:n1;system:nodes"
MERGE = {"content-type": "application/merge-patch+json"}
RBAC = "/apis/rbac.authorization.k8s.io/v1"
REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
MIRROR = "kubernetes.io/config.mirror"


async def grant(api: Harness, user: str, *rules: Object) -> None:
    """Give a user these rules for the whole cluster."""
    await api.ok("POST", f"{RBAC}/clusterroles", {"metadata": {"name": user}, "rules": list(rules)})
    subject = {"kind": "User", "name": user, "apiGroup": "rbac.authorization.k8s.io"}
    ref = {"kind": "ClusterRole", "name": user, "apiGroup": "rbac.authorization.k8s.io"}
    binding = {"metadata": {"name": user}, "subjects": [subject], "roleRef": ref}
    await api.ok("POST", f"{RBAC}/clusterrolebindings", binding)
    await api.server.registry.reader.reach("")


def rule(group: str, resource: str, *verbs: str) -> Object:
    return {"apiGroups": [group], "resources": [resource], "verbs": list(verbs)}


def mirror(uid: str, **spec: Any) -> Object:
    out = pod("m", node="n1")
    del out["spec"]["serviceAccountName"]
    out["spec"] |= spec
    owner = {"apiVersion": "v1", "kind": "Node", "name": "n1", "uid": uid, "controller": True}
    out["metadata"] |= {"annotations": {MIRROR: "x"}, "ownerReferences": [owner]}
    return out
