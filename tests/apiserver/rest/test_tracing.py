"""The spans of requests, and the annotations of `--trace-objects`."""

from __future__ import annotations

import json

import pytest

from componentbase.tracing.objects import TRACEPARENT
from tests.apiserver.harness import Harness, run
from tests.support.traces import traced

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
LABELS = {"app": "web"}
TEMPLATE = {"metadata": {"labels": LABELS}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
WEB = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {"selector": {"matchLabels": LABELS}, "template": TEMPLATE},
}
TRACE = "ab" * 16
IN_TRACE = {"traceparent": f"00-{TRACE}-{'cd' * 8}-01"}


def test_the_real_flag_alone_trusts_only_privileged_clients_and_changes_no_object() -> None:
    async def test(api: Harness) -> None:
        await api.fails(403, "Forbidden", "GET", DEPLOYMENTS, user="eve", headers=IN_TRACE)
        created = await api.ok("POST", DEPLOYMENTS, WEB, headers=IN_TRACE)
        assert "annotations" not in created["metadata"]

    with traced() as spans:
        run(test)
    assert {span.trace for span in spans} == {TRACE}
    [request] = [span for span in spans if "url.path" in span.attributes]
    assert request.name == "POST /apis/apps/v1/namespaces/{:namespace}/deployments"
    assert request.attributes["http.response.status_code"] == 201
    steps = [span.name for span in spans if span.parent == request.id]
    assert steps[:2] == ["mutating admission", "validating admission"]


def test_the_annotations_change_nothing_else() -> None:
    async def test(api: Harness) -> None:
        path = f"{DEPLOYMENTS}/web"
        applying = {"content-type": "application/apply-patch+yaml"}
        forged = {**WEB, "metadata": {"name": "web", "annotations": {TRACEPARENT: "mine"}}}
        created = await api.ok("PATCH", f"{path}?fieldManager=m", WEB, headers=applying | IN_TRACE)
        assert TRACE in created["metadata"]["annotations"][TRACEPARENT]
        assert await api.ok("PATCH", f"{path}?fieldManager=m", WEB, headers=applying) == created
        assert await api.ok("PUT", path, WEB) == created
        assert await api.ok("PUT", path, forged) == created

        changed = await api.ok("PUT", f"{path}/status", {**created, "status": {"replicas": 1}})
        assert TRACE not in changed["metadata"]["annotations"][TRACEPARENT]
        assert changed["metadata"]["generation"] == 1
        assert "tracing" not in json.dumps(changed["metadata"]["managedFields"])
        assert await api.ok("GET", path) == changed

    with traced():
        run(test, "--trace-objects")


@pytest.mark.parametrize(
    ("user", "annotations", "is_stamped"),
    [("ann", {}, True), ("system:node:a", {}, False), ("ann", {"large": "x" * (256 * 1024 - 10)}, False)],
)
def test_which_writes_begin_a_trace(user: str, annotations: dict[str, str], is_stamped: bool) -> None:
    async def test(api: Harness) -> None:
        sent = {**WEB, "metadata": {"name": "web", "annotations": annotations}}
        created = await api.ok("POST", DEPLOYMENTS, sent, user=f"{user};system:masters")
        assert (TRACEPARENT in created["metadata"].get("annotations", {})) == is_stamped

    with traced():
        run(test, "--trace-objects")


def test_a_request_names_the_code_that_serves_it() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", DEPLOYMENTS, WEB, headers=IN_TRACE)
        for path in (DEPLOYMENTS, f"{DEPLOYMENTS}/none", f"{DEPLOYMENTS}/web/scale", "/version", "/none"):
            await api.call("GET", path, headers=IN_TRACE)
        await api.ok("DELETE", f"{DEPLOYMENTS}/web", headers=IN_TRACE)

    with traced() as spans:
        run(test)
    requests = [span.attributes for span in spans if "url.path" in span.attributes]
    functions = {request["code.function.name"] for request in requests}
    assert {"Verbs.create", "Verbs.list", "Verbs.get", "Verbs.delete"} <= functions
    assert (len(functions), len(requests)) == (6, 7)  # `Verbs.get` serves the Scale too
    files = {request["code.file.path"] for request in requests}
    assert all(file.startswith("apiserver/") and file != "apiserver/rest/traces.py" for file in files)
