"""Publishes the ConfigMap kube-public/cluster-info, which gives anonymous clients the API address and CA.

kubeadm creates the same ConfigMap. The bootstrap signer adds signatures, so that a joining node can trust it.
"""

from __future__ import annotations

import base64
from functools import partial
from http import HTTPStatus

from apimachinery import yamldoc
from apimachinery.objects import Object
from deploy.access.api import Api, collection_path, ignoring
from deploy.access.goals import Goal
from deploy.addons.apply import apply_if_different
from deploy.addons.webhooks import Writer

NAMESPACE, NAME, ROLE = "kube-public", "cluster-info", "hardway:cluster-info"
RBAC = "rbac.authorization.k8s.io"


def goal(writer: Writer, server: str, ca_pem: bytes, after: str) -> Goal:
    """Return the goal that publishes cluster-info once the goal named `after` is reached."""
    work = partial(publish, wanted=objects(server, ca_pem))
    return Goal(f"{NAME} published", writer.probe(work), acts=True, after=after)


def objects(server: str, ca_pem: bytes) -> list[Object]:
    """Return the cluster-info ConfigMap, and the RBAC objects that let anonymous clients read it."""
    cluster = {"certificate-authority-data": base64.b64encode(ca_pem).decode(), "server": server}
    kubeconfig = {"apiVersion": "v1", "kind": "Config", "clusters": [{"name": "", "cluster": cluster}]}
    rbac = {"apiVersion": f"{RBAC}/v1", "metadata": {"name": ROLE, "namespace": NAMESPACE}}
    rule = {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": [NAME], "verbs": ["get"]}
    return [
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": NAME, "namespace": NAMESPACE},
            "data": {"kubeconfig": yamldoc.write(kubeconfig).decode()},
        },
        {**rbac, "kind": "Role", "rules": [rule]},
        {
            **rbac,
            "kind": "RoleBinding",
            "roleRef": {"apiGroup": RBAC, "kind": "Role", "name": ROLE},
            "subjects": [{"apiGroup": RBAC, "kind": "User", "name": "system:anonymous"}],
        },
    ]


def publish(api: Api, wanted: list[Object]) -> None:
    """Apply the objects in order. Raises Unreachable or APIError.

    Stops at the first conflict with an object that the user wrote, so the user's own ConfigMap is neither
    changed nor made public.
    """
    with ignoring(HTTPStatus.CONFLICT):
        for obj in wanted:
            path = f"{collection_path(obj['kind'], NAMESPACE)}/{obj['metadata']['name']}"
            apply_if_different(api, path, obj, "hardway-up", force=False)
