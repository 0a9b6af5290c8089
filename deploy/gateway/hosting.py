"""Advertises the local registry in the `local-registry-hosting` ConfigMap (KEP-1755).

The ConfigMap exists only while the gateway holds the port, because tools would otherwise push to another
program.
"""

from __future__ import annotations

import asyncio
import logging

from apimachinery.errors import StatusError, is_conflict
from apimachinery.objects import Object
from kubeclient.resources import CONFIGMAPS, GVR, ROLEBINDINGS, ROLES
from kubeclient.rest import APPLY, RestClient

log = logging.getLogger(__name__)

NAMESPACE, NAME, KEY = "kube-public", "local-registry-hosting", "localRegistryHosting.v1"
MANAGER = "hardway-gateway"
LABEL = "app.kubernetes.io/managed-by"
RBAC = "rbac.authorization.k8s.io"


def objects(host: str, for_pods: str) -> list[tuple[GVR, Object]]:
    """Return the registry's ConfigMap and the RBAC objects that let all authenticated users read it."""
    metadata = {"name": NAME, "namespace": NAMESPACE, "labels": {LABEL: MANAGER}}
    inside = f'hostFromClusterNetwork: "{for_pods}"\n' if for_pods else ""
    data = {KEY: f'host: "{host}"\n{inside}'}
    rule = {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": [NAME], "verbs": ["get"]}
    binding = {
        "roleRef": {"apiGroup": RBAC, "kind": "Role", "name": NAME},
        "subjects": [{"apiGroup": RBAC, "kind": "Group", "name": "system:authenticated"}],
    }
    return [
        (ROLES, {"apiVersion": f"{RBAC}/v1", "kind": "Role", "metadata": metadata, "rules": [rule]}),
        (ROLEBINDINGS, {"apiVersion": f"{RBAC}/v1", "kind": "RoleBinding", "metadata": metadata, **binding}),
        (CONFIGMAPS, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}),
    ]


async def _withdraw(client: RestClient, kind: GVR) -> None:
    """Delete our object, unless the user has written its data. `kubectl apply` leaves our label on it."""
    for each in (await client.list(kind, NAMESPACE, label_selector=f"{LABEL}={MANAGER}"))["items"]:
        entries = each["metadata"].get("managedFields") or ()
        if all(entry["manager"] == MANAGER for entry in entries if "f:data" in entry["fieldsV1"]):
            await client.delete_object(kind, each)


async def publish(client: RestClient, host: str, for_pods: str = "") -> None:
    """Apply the ConfigMap that advertises `host`, or delete it if `host` is empty. Raises StatusError.

    A ConfigMap that the user has written is left unchanged.
    """
    for kind, obj in objects(host, for_pods):
        if not host:
            await _withdraw(client, kind)
            continue
        try:
            await client.patch(
                kind, NAME, obj, NAMESPACE, content_type=APPLY, params={"fieldManager": MANAGER}
            )
        except StatusError as error:
            if not is_conflict(error):
                raise
            log.info("%s/%s was left unchanged: %s", NAMESPACE, NAME, error)


class Hosting:
    """Publishes the registry's ConfigMap while its port is open.

    `host` is the registry's name, and `for_pods` is the address to which pods can push. Both can be "".
    """

    def __init__(self, host: str, for_pods: str = "") -> None:
        self._host, self._for_pods = host, for_pods
        self._wanted = None if host else ""
        self._published: str | None = None
        self._changed = asyncio.Event()

    @property
    def conflict(self) -> tuple[str, str]:
        """Return the registry's name, and why pushes do not reach it, or "" if they do."""
        if self._host and self._wanted == "":
            return self._host, "another program has that port. Change `localRegistry` in the topology"
        return self._host, ""

    def set_open(self, is_open: bool) -> None:
        """Record whether the gateway currently holds the registry's port."""
        self._wanted = self._host if is_open else ""
        self._changed.set()

    async def step(self, client: RestClient) -> None:
        """Wait for the registry's port state to change, and update the ConfigMap. Raises client errors."""
        while self._wanted is None or self._wanted == self._published:
            self._changed.clear()
            await self._changed.wait()
        wanted, self._published = self._wanted, None
        await publish(client, wanted, self._for_pods)
        self._published = wanted
