"""A client that records how a server decides on requests, so that two servers can be compared."""

from __future__ import annotations

import http.client
import json
import re
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from apimachinery.objects import Object
from tests.apiserver.devserver import Running
from tests.support.polling import poll

TIMEOUT_SECONDS = 30.0
REVIEWS = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
AUDIT_POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["RequestReceived"],
    "rules": [{"level": "Metadata", "verbs": ["create", "update", "patch"]}],
}
_POD_SECURITY = "pod-security.kubernetes.io/"
_RANDOM = re.compile(r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b|(?<=kube-api-access-)[a-z0-9]{5}")


class User(NamedTuple):
    name: str
    groups: tuple[str, ...] = ()


class Client:
    """`results` has the outcome of each `check` and `review`, by the name of its case."""

    def __init__(self, server: Running, audit_log: Path) -> None:
        tls = ssl.create_default_context(cafile=server.inventory.path("ca.pem"))
        tls.load_cert_chain(server.inventory.path("admin.pem"), server.inventory.path("admin-key.pem"))
        self._connection = http.client.HTTPSConnection(
            "127.0.0.1", server.port, context=tls, timeout=TIMEOUT_SECONDS
        )
        self._audit_log = audit_log
        self._audited: dict[str, Object] = {}  # results by Audit-Id
        self.results: dict[str, Object] = {}

    def close(self) -> None:
        self._connection.close()

    def send(
        self, method: str, path: str, body: Any = None, user: User | None = None
    ) -> tuple[http.client.HTTPResponse, Object]:
        """One request, as the administrator or as `user`. A PATCH is a merge patch."""
        data = b"" if body is None else json.dumps(body).encode()
        self._connection.putrequest(method, path)
        self._connection.putheader("Content-Type", f"application/{'merge-patch+' * (method == 'PATCH')}json")
        self._connection.putheader("Content-Length", str(len(data)))
        if user:
            self._connection.putheader("Impersonate-User", user.name)
            for group in user.groups:
                self._connection.putheader("Impersonate-Group", group)
        self._connection.endheaders(data)
        response = self._connection.getresponse()
        return response, json.loads(response.read())

    def ok(self, method: str, path: str, body: Any = None) -> Object:
        response, document = self.send(method, path, body)
        assert response.status < 300, document
        return document

    def create(self, path: str, name: str, **fields: Any) -> Object:
        return self.ok("POST", path, {**fields, "metadata": {"name": name, **fields.get("metadata", {})}})

    def namespace(self, name: str, labels: Object | None = None) -> str:
        """Create a namespace with its default ServiceAccount. Returns its path."""
        self.create("/api/v1/namespaces", name, metadata={"labels": labels})
        self.create(f"/api/v1/namespaces/{name}/serviceaccounts", "default")
        return f"/api/v1/namespaces/{name}"

    def record(self, case: str, result: Object) -> Object:
        assert case not in self.results, case
        self.results[case] = json.loads(_RANDOM.sub("<random>", json.dumps(result)))
        return self.results[case]

    def check(self, case: str, method: str, path: str, body: Any = None, user: User | None = None) -> None:
        """Record code, message and warnings of a request. Writes are dry runs."""
        if method != "GET":
            path += f"{'&' if '?' in path else '?'}dryRun=All"
        response, document = self.send(method, path, body, user)
        message = document.get("message", "") if response.status >= 300 else ""
        warnings = response.headers.get_all("Warning") or []
        result = self.record(case, {"code": response.status, "message": message, "warnings": warnings})
        if method in ("POST", "PUT", "PATCH"):
            self._audited[response.headers["Audit-Id"]] = result

    def review(self, case: str, user: User, attributes: Object) -> None:
        """Record the status of a SubjectAccessReview."""
        self.record(case, self._review(user, attributes))

    def allows(self, user: User, **attributes: Any) -> bool:
        return bool(self._review(user, attributes)["allowed"])

    def _review(self, user: User, attributes: Object) -> Object:
        key = "nonResourceAttributes" if "path" in attributes else "resourceAttributes"
        spec = {"user": user.name, "groups": user.groups, key: attributes}
        status: Object = self.ok("POST", REVIEWS, {"spec": spec})["status"]
        return status

    def read_audit_log(self) -> None:
        """Add Pod Security's audit annotations to the results. An event is written after its response."""

        def is_complete() -> bool:
            for line in self._audit_log.read_text(encoding="utf-8").split("\n")[:-1]:
                event = json.loads(line)
                if (result := self._audited.pop(event["auditID"], None)) is not None:
                    annotations = (event.get("annotations") or {}).items()
                    result["audit"] = {key: text for key, text in annotations if _POD_SECURITY in key}
            return not self._audited

        wait_for(is_complete)


def wait_for(*conditions: Callable[[], object]) -> None:
    """Wait until the caches of the server have caught up, which the conditions show."""
    for condition in conditions:
        poll(condition, TIMEOUT_SECONDS, what="the server catches up")


def rule(verbs: str, groups: str, resources: str, names: Sequence[str] = ()) -> Object:
    """An RBAC rule. Commas separate the values."""
    lists = {"verbs": verbs, "apiGroups": groups, "resources": resources}
    return {key: text.split(",") for key, text in lists.items()} | {"resourceNames": names}


def bind(api: Client, name: str, subject: Object, *rules: Object, namespace: str = "") -> None:
    """Create a role and its binding, both with this name."""
    group, kind = "rbac.authorization.k8s.io", "Role" if namespace else "ClusterRole"
    prefix = f"/apis/{group}/v1/" + (f"namespaces/{namespace}/role" if namespace else "clusterrole")
    api.create(f"{prefix}s", name, rules=rules)
    reference = {"apiGroup": group, "kind": kind, "name": name}
    api.create(f"{prefix}bindings", name, roleRef=reference, subjects=[subject])
