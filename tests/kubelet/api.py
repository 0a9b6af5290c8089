"""The fake API with what only the kubelet's tests need: bound pods and tokens.

Kubelets meet the real server in tests/e2e.
"""

from __future__ import annotations

import uuid

from apimachinery import errors
from apimachinery.objects import Object
from tests.support.fakeapi.api import FakeApi
from tests.support.fakeapi.server import Call
from tests.support.fakeapi.verbs import START


class KubeletApi(FakeApi):
    issued_prefix: str | None = "token-for"  # how new tokens begin; None makes token requests fail

    async def write(self, path: str, obj: Object, event: str = "") -> Object:
        """Store an object as it is. One without a uid gets a new one."""
        metadata = {"uid": str(uuid.uuid4()), **obj.get("metadata", {})}
        return self.record(path, {**obj, "metadata": metadata}, event)

    async def add_pod(self, pod: Object) -> Object:
        """Create a pod that is already bound."""
        metadata = {"namespace": "default", **pod["metadata"]}
        status = {"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "True"}]}
        obj = {"apiVersion": "v1", "kind": "Pod", "spec": pod["spec"], "status": status, "metadata": metadata}
        return await self.write(f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}", obj)

    def pod(self, name: str, namespace: str = "default") -> Object | None:
        return self.objects.get(f"/api/v1/namespaces/{namespace}/pods/{name}")

    async def delete_pod(self, name: str, grace: int = 30) -> None:
        """Delete a pod as `kubectl delete` does: set its deletionTimestamp. The kubelet does the rest."""
        path = f"/api/v1/namespaces/default/pods/{name}"
        pod = self.objects[path]
        marks = {"deletionTimestamp": START, "deletionGracePeriodSeconds": grace}
        await self.write(path, {**pod, "metadata": {**pod["metadata"], **marks}})

    def events(self, reason: str) -> list[Object]:
        return [obj for path, obj in self.objects.items() if "/events/" in path and obj["reason"] == reason]

    def _handle(self, call: Call) -> Object:
        _, _, name, subresource = self._route(call.path)
        if subresource == "token":
            if self.issued_prefix is None:
                raise errors.bad_request("no tokens are issued")
            token = f"{self.issued_prefix}-{name}"
            return {"status": {"token": token, "expirationTimestamp": "2099-01-01T00:00:00Z"}}
        return super()._handle(call)
