"""Requests for the plugins that are off by default, with their outcomes. Both API servers get them."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, NamedTuple

from apimachinery.objects import Object

PLUGINS = """AlwaysAdmit NamespaceAutoProvision NamespaceExists ImagePolicyWebhook PodNodeSelector
PodTolerationRestriction EventRateLimit OwnerReferencesPermissionEnforcement ClusterTrustBundleAttest"""
NAMESPACES = "/api/v1/namespaces"
ALPHA = "scheduler.alpha.kubernetes.io"


class Step(NamedTuple):
    """`expected` is a part of the response as compact JSON with sorted keys, or of its message."""

    path: str
    body: Object
    code: int = 201
    expected: str = ""
    user: str = ""
    method: str = "POST"

    def check(self, code: int, response: Object) -> None:
        text = (
            json.dumps(response, sort_keys=True, separators=(",", ":")) if code < 300 else response["message"]
        )
        assert code == self.code and self.expected in text, (self, code, text)


class _Scanner(BaseHTTPRequestHandler):
    """Decides by the first image's name, and by how often it was asked for it."""

    def do_POST(self) -> None:
        spec = json.loads(self.rfile.read(int(self.headers["content-length"])))["spec"]
        image = spec["containers"][0]["image"]
        first = image not in self.server.seen
        self.server.seen.add(image)
        status = {"allowed": image == "good" or (image == "once" and first)}
        if image == "echo":
            status["reason"] = json.dumps(spec, sort_keys=True)
        self.send_response(500 if image == "broken" or (image == "flaky" and first) else 200)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"status": status}).encode())

    def log_message(self, *arguments: Any) -> None:
        pass


@contextlib.contextmanager
def configured(folder: Path) -> Iterator[list[str]]:
    """The flags that enable the plugins, while their backend runs."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Scanner) as scanner:
        scanner.seen = set()
        threading.Thread(target=scanner.serve_forever, args=(0.01,)).start()
        try:
            yield [
                f"--enable-admission-plugins={','.join(PLUGINS.split())}",
                "--disable-admission-plugins=ServiceAccount,DefaultTolerationSeconds",
                f"--admission-control-config-file={_write_files(folder, scanner.server_port)}",
            ]
        finally:
            scanner.shutdown()


def _write_files(folder: Path, port: int) -> Path:
    def typed(group: str, **fields: Any) -> Object:
        return {"apiVersion": f"{group}.admission.k8s.io/v1alpha1", "kind": "Configuration", **fields}

    backend = {
        "clusters": [{"name": "c", "cluster": {"server": f"http://127.0.0.1:{port}/scan"}}],
        "users": [{"name": "u", "user": {}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "c",
    }
    policy = {"kubeConfigFile": str(folder / "backend"), "retryBackoff": 1, "defaultAllow": True}
    selectors = {"clusterDefaultNodeSelector": "pool=shared", "listed": "pool=shared,disk=ssd"}
    sections = {
        "PodNodeSelector": {"podNodeSelectorPluginConfig": selectors},
        "PodTolerationRestriction": typed("podtolerationrestriction", default=[{"key": "all"}]),
        "EventRateLimit": typed("eventratelimit", limits=[{"type": "Namespace", "qps": 1, "burst": 2}]),
    }
    plugins = [{"name": name, "configuration": section} for name, section in sections.items()]
    plugins.append({"name": "ImagePolicyWebhook", "path": "images"})
    whole = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": plugins}
    for name, document in {"backend": backend, "images": {"imagePolicy": policy}, "admission": whole}.items():
        (folder / name).write_text(json.dumps(document))
    return folder / "admission"


def _namespace(name: str, annotations: dict[str, str]) -> Step:
    prefixed = {f"{ALPHA}/{key}": text for key, text in annotations.items()}
    return Step(NAMESPACES, {"metadata": {"name": name, "annotations": prefixed}})


def _pod(namespace: str, code: int, expected: str, image: str = "good", **spec: Any) -> Step:
    metadata = {"generateName": "p", "annotations": {"a.image-policy.k8s.io/ticket": "1", "other": "2"}}
    pod = {"metadata": metadata, "spec": {"containers": [{"name": "c", "image": image}], **spec}}
    return Step(f"{NAMESPACES}/{namespace}/pods", pod, code, expected)


def _owned(
    code: int, expected: str = "", *, existing: str = "", user: str = "operator", **owner: Any
) -> Step:
    reference = {"apiVersion": "v1", "kind": "Secret", "name": "other", "uid": "1", **owner}
    name = {"name": existing} if existing else {"generateName": "c"}
    path = f"{NAMESPACES}/new/configmaps/{existing}".rstrip("/")
    body = {"metadata": {**name, "ownerReferences": [reference]}}
    return Step(path, body, code, expected, user, "PUT" if existing else "POST")


_RBAC = "rbac.authorization.k8s.io"
_OPERATOR = {"metadata": {"name": "operator"}}
_RULES = [
    {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create", "update"]},
    {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["delete"], "resourceNames": ["mine"]},
    {"apiGroups": [""], "resources": ["secrets/finalizers"], "verbs": ["update"], "resourceNames": ["mine"]},
]
_BINDING = {
    "roleRef": {"kind": "Role", "name": "operator"},
    "subjects": [{"kind": "User", "name": "operator"}],
}
_BRIEF = {"key": "a", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 60}
_EQUAL = {"key": "b", "operator": "Equal", "value": "1"}
_BURSTABLE = [{"name": "c", "image": "good", "resources": {"requests": {"cpu": "1"}}}]
_ECHO = '{"annotations": {"a.image-policy.k8s.io/ticket": "1"}, '
_ECHO += '"containers": [{"image": "echo"}, {"image": "i"}], '

STEPS = [
    Step(f"{NAMESPACES}/new/configmaps?dryRun=All", {"metadata": {"name": "mine"}}, 404, '"new" not found'),
    Step(f"{NAMESPACES}/new/configmaps", {"metadata": {"name": "mine"}}),
    Step(f"{NAMESPACES}/new/configmaps", {"metadata": {"name": "theirs"}}),
    Step(f"/apis/{_RBAC}/v1/namespaces/new/roles", {**_OPERATOR, "rules": _RULES}),
    Step(f"/apis/{_RBAC}/v1/namespaces/new/rolebindings", {**_OPERATOR, **_BINDING}),
    _pod("new", 403, "is forbidden: one or more images rejected by webhook backend", "bad"),
    _pod(
        "new",
        403,
        f"denied one or more images: {_ECHO}",
        "echo",
        initContainers=[{"name": "i", "image": "i"}],
    ),
    _pod("new", 403, "rejected by webhook backend", "flaky"),
    _pod("new", 201, '"annotations":{"a.image-policy.k8s.io/ticket":"1","other":"2"}', "broken"),
    _pod("new", 201, '"nodeSelector":{"pool":"shared"}', "once"),
    _pod("new", 201, '"tolerations":[{"key":"all"}]', "once"),
    _pod("new", 403, "conflicts with its namespace node label selector", nodeSelector={"pool": "own"}),
    _pod("listed", 201, '{"disk":"ssd","pool":"shared"}', nodeSelector={"disk": "ssd"}),
    _pod("listed", 403, "conflict with its namespace whitelist", nodeSelector={"disk": "hdd"}),
    _namespace("own", {"node-selector": "a = b", "defaultTolerations": '[{"key":"b","operator":"Exists"}]'}),
    _pod("own", 201, '"nodeSelector":{"a":"b"}'),
    _pod("own", 201, '"tolerations":[{"key":"b","operator":"Exists"}]', tolerations=[_EQUAL]),
    _pod("own", 201, '"tolerations":[{"operator":"Exists"}]', tolerations=[_BRIEF, {"operator": "Exists"}]),
    _pod("own", 201, '"key":"node.kubernetes.io/memory-pressure"', containers=_BURSTABLE),
    _namespace("typo", {"node-selector": "a:b"}),
    _pod("typo", 500, "invalid selector: [a:b]"),
    _namespace("strict", {"defaultTolerations": "", "tolerationsWhitelist": json.dumps([_BRIEF, _EQUAL])}),
    _pod(
        "strict",
        201,
        "",
        tolerations=[{**_BRIEF, "tolerationSeconds": 59}, {**_EQUAL, "effect": "NoSchedule"}],
    ),
    _pod(
        "strict",
        500,
        "conflict with its namespace whitelist",
        tolerations=[{**_BRIEF, "tolerationSeconds": 61}],
    ),
    _pod("strict", 500, "whitelist", tolerations=[{"key": "a", "operator": "Exists"}]),
    _pod("strict", 500, "whitelist", tolerations=[{**_EQUAL, "value": "2"}]),
    _pod("strict", 500, "whitelist", tolerations=[{**_EQUAL, "key": "c"}]),
    _owned(201),
    _owned(201, blockOwnerDeletion=True, name="mine"),
    _owned(403, "a resource you can't set finalizers on: , <nil>", blockOwnerDeletion=True),
    _owned(
        403, 'v1 Kind Odd: no matches for kind "Odd" in version "v1"', blockOwnerDeletion=True, kind="Odd"
    ),
    _owned(201, blockOwnerDeletion=True, kind="Odd", user=""),
    _owned(403, "cannot set an ownerRef on a resource you can't delete: , <nil>", existing="theirs"),
    _owned(200, existing="theirs", user=""),
    _owned(200, existing="theirs"),
    _owned(200, existing="mine"),
    _owned(403, "finalizers", existing="mine", blockOwnerDeletion=True),
    _owned(200, existing="mine", blockOwnerDeletion=True, user=""),
    _owned(200, existing="mine", blockOwnerDeletion=True, controller=True),
]
FLOOD = Step(
    f"{NAMESPACES}/new/events",
    {"metadata": {"generateName": "e"}, "involvedObject": {"namespace": "new"}},
    429,
    "Too many requests: limit reached on type Namespace for key new",
)
"""The outcome of one among several such requests, after the first two."""
