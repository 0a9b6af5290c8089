"""An operator's own account, the rules that it needs, and its webhooks."""

from __future__ import annotations

import contextlib
import http.server
import json
import ssl
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from hardway.testing import ApiError, Namespace, Webhook, eventually
from hardway.testing.operators import rbac
from tests.hardway.caller import Caller, config_map
from tests.hardway.crd import CRD

pytestmark = [pytest.mark.medium, pytest.mark.fork_group("fixture-hardway")]

AS_DEPLOYED = """
apiVersion: v1
kind: ServiceAccount
metadata: {name: manager, namespace: system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: manager}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [create, patch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: manager}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: manager}
subjects: [{kind: ServiceAccount, name: manager, namespace: system}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: left-out}
"""


def work(caller: Caller, name: str) -> list[int]:
    body = json.dumps(config_map(name)).encode()
    apply = f"{caller.maps}/{name}?fieldManager=a"
    return [
        caller.send("PATCH", apply, body, content_type="application/apply-patch+yaml").status,
        *(caller.send("GET", path).status for path in ("/apis", caller.maps, "/api/v1/nodes", "/metrics")),
    ]


def test_refusals_name_the_rules_and_the_least_role_is_enough(hardway: Namespace) -> None:
    with contextlib.ExitStack() as stack:
        first = hardway.client(rbac=AS_DEPLOYED)
        assert work(Caller(first, stack), "a") == [201, 200, 403, 403, 403]
        assert first.missing_rules() == [
            'Role: {apiGroups: [""], resources: ["configmaps"], verbs: ["list"]}',
            'ClusterRole: {nonResourceURLs: ["/metrics"], verbs: ["get"]}',
            'ClusterRole: {apiGroups: [""], resources: ["nodes"], verbs: ["list"]}',
        ]
        second = Caller(hardway.client(rbac=first.least_role()), stack)
        assert work(second, "b") == [201, 200, 200, 200, 200]
        assert second.send("DELETE", f"{second.maps}/b").status == 403
    hardway.stop()
    roles = hardway.list("rbac.authorization.k8s.io/v1", "ClusterRole")
    assert [each for each in roles if hardway.name in each["metadata"]["name"]] == []


def test_one_of_several_accounts_must_be_chosen() -> None:
    accounts = [{"kind": "ServiceAccount", "metadata": {"name": name}} for name in "ab"]
    with pytest.raises(ValueError, match="select one with the account argument: a, b"):
        rbac.adapted(accounts, "", "n")
    assert rbac.adapted(accounts, "b", "n") == ("b", accounts)


class Reviewer(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["content-length"])))
        requested = review.pop("request")
        response: dict[str, Any] = {"allowed": False, "status": {"message": f"refused at {self.path}"}}
        if review["kind"] == "ConversionReview":
            more = {"apiVersion": requested["desiredAPIVersion"], "spec": {"converted": True}}
            response = {
                "result": {"status": "Success"},
                "convertedObjects": [o | more for o in requested["objects"]],
            }
        body = json.dumps({**review, "response": {"uid": requested["uid"], **response}}).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextlib.contextmanager
def serving(webhook: Webhook) -> Iterator[None]:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(webhook.cert_dir / "tls.crt", webhook.cert_dir / "tls.key")
    with http.server.HTTPServer((webhook.host, webhook.port), Reviewer) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            webhook.wait()
            yield
        finally:
            server.shutdown()


HOOK = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: checks}
webhooks:
- name: maps.example.com
  clientConfig: {service: {name: webhook, namespace: system, path: /validate}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]
"""


def test_a_webhook_admits_only_its_own_test(hardway: Namespace) -> None:
    other = hardway.cluster.namespace()
    with serving(hardway.webhook(HOOK)):
        with pytest.raises(ApiError, match="refused at /validate"):
            hardway.create(config_map("a"))
        other.create(config_map("a"))
    other.delete()
    hardway.stop()
    hardway.create(config_map("a"))


def test_a_webhook_converts_during_its_test(hardway: Namespace) -> None:
    second = CRD[CRD.index("  - name: v1") :].replace("v1", "v2").replace("ge: true", "ge: false")
    crd = (CRD + second).replace("idget", "hisk")
    (installed,) = hardway.apply(crd)
    conversion = "  conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1]}}\n"
    hardway.create({"apiVersion": "example.com/v1", "kind": "Whisk", "metadata": {"name": "w"}})
    with serving(hardway.webhook(crd + conversion)):
        assert eventually(lambda: hardway.get("example.com/v2", "Whisk", "w")["spec"]) == {"converted": True}
    hardway.stop()
    assert hardway.get(installed)["spec"] == installed["spec"]


def test_manifests_without_a_webhook_are_refused(hardway: Namespace) -> None:
    with pytest.raises(ValueError, match="contain no MutatingWebhookConfiguration"):
        hardway.webhook(config_map("a"))
