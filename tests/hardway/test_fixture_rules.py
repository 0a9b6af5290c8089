"""The fixture's waits, manifests, audit trail and clean-up, without a running API."""

from __future__ import annotations

import hashlib
import json
import ssl
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from hardway.testing import audit, leftovers, manifests, waiting
from hardway.testing.http import ApiError


@pytest.mark.parametrize(
    ("text", "is_path"),
    [
        ("a/b", True),
        ("a.yaml", True),
        ("x", True),
        ("y", False),
        ("", False),
        ("a/\nb", False),
        ("a: b/c", False),
        (' {"a":"b/c"}', False),
        ("/" * 255, True),
        ("/" * 256, False),
    ],
    ids=lambda value: str(value)[:12],
)
def test_a_path_is_told_from_a_manifest(
    text: str, is_path: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "x").touch()
    monkeypatch.chdir(tmp_path)
    assert manifests.names_a_path(text) is is_path


@pytest.mark.parametrize(
    ("value", "part", "expected"),
    [
        ({"a": 1, "b": 2}, {"a": 1}, True),
        ({"a": 1, "b": 2}, {"a": 1, "b": 3}, False),
        (None, {"a": None}, True),
        ("a", {"a": 1}, False),
        ([1, 2], [2], True),
        ([1, 2], [2, 3], False),
        ("ab", ["a"], False),
        ([1], [], False),
        (None, [], True),
        (None, 0, False),
    ],
)
def test_a_value_contains_a_part_only_with_all_its_fields_and_items(
    value: Any, part: Any, expected: bool
) -> None:
    assert waiting.contains(value, part) is expected


@pytest.mark.parametrize(
    ("change", "wanted", "expected"),
    [
        ({}, "Ready", True),
        ({}, "Other", False),
        ({}, "Ready=False", False),
        ({"status": "False"}, "Ready=false", True),
        ({"observedGeneration": 2}, "Ready", True),
        ({"observedGeneration": 1}, "Ready", False),
    ],
)
def test_a_condition_holds_only_for_the_current_generation(change: Any, wanted: str, expected: bool) -> None:
    conditions = [{"type": "First"}, {"type": "Ready", "status": "True"} | change]
    assert (
        waiting.holds({"metadata": {"generation": 2}, "status": {"conditions": conditions}}, wanted)
        is expected
    )
    assert not waiting.holds({"metadata": {}}, wanted)


@pytest.mark.parametrize(
    ("error", "is_retried"),
    [
        (KeyError(), True),
        (type("NotFoundError", (Exception,), {})(), True),
        (TypeError("NoneType"), True),
        (TypeError("int"), False),
        (ValueError("NoneType"), False),
        (ApiError(404, {}), True),
        (ApiError(403, {}), False),
    ],
    ids=repr,
)
def test_a_wait_retries_only_errors_about_something_missing(error: Exception, is_retried: bool) -> None:
    def look() -> None:
        raise error

    with pytest.raises(TimeoutError if is_retried else type(error)):
        waiting.eventually(look, -1)


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (
            {"kind": "K", "metadata": {"name": "a", "managedFields": []}, "spec": 1, "status": 2},
            'K a {"status": 2, "spec": 1, "metadata": {"name": "a"}}',
        ),
        ({"metadata": 1}, "{'metadata': 1}"),
        ("a" * 1498, f"'{'a' * 1498}'"),
        ("a" * 1499, f"'{'a' * 1499}..."),
    ],
    ids=["object", "no object", "just fits", "too long"],
)
def test_a_value_is_shown_in_one_limited_line(value: Any, text: str) -> None:
    assert waiting.shown(value) == text


@pytest.mark.parametrize(("status", "how"), [(-1, "was killed by signal 1"), (0, "exited with status 0")])
def test_an_exit_is_told_from_a_signal(status: int, how: str, tmp_path: Path) -> None:
    assert waiting.death("etcd", status, tmp_path / "log") == f"etcd {how}. Its log is empty."


# -- the audit trail ---------------------------------------------------------------------------------------

NODE = {"apiVersion": "v1", "resource": "nodes", "name": "a"}
POD = {"apiVersion": "v1", "resource": "pods", "namespace": "test"}
ADMIN = {"username": "admin", "extra": {audit.CREDENTIAL: [f"X509SHA256={hashlib.sha256(b'x').hexdigest()}"]}}


def trace_of(folder: Path, *changes: Any) -> audit.Trace:
    trace = audit.Trace(folder / "log", "test")
    usual = {
        "kind": "Event",
        "stage": "ResponseComplete",
        "verb": "create",
        "userAgent": "me 1",
        "user": ADMIN,
    }
    usual |= {"requestURI": "/u", "objectRef": NODE, "responseStatus": {"code": 201, "message": "m"}}
    records = [{key: value for key, value in (usual | each).items() if value is not None} for each in changes]
    lines = [json.dumps(each, separators=(",", ":")) for each in records]
    (folder / "log").write_text("\n".join(['"code":201}', *lines, '{"kind":"Ev']))
    return trace


@pytest.mark.parametrize(
    ("change", "paths"),
    [
        pytest.param({}, ["/api/v1/nodes/a"], id="by the administrator"),
        pytest.param(
            {"user": {"username": "system:serviceaccount:test:x"}}, ["/api/v1/nodes/a"], id="by its account"
        ),
        pytest.param({"user": {"username": "system:serviceaccount:test2:x"}}, [], id="by another test"),
        pytest.param({"userAgent": "kube-scheduler"}, [], id="by a daemon"),
        pytest.param({"responseStatus": {"code": 200}}, [], id="updated"),
        pytest.param({"requestURI": "/u?dryRun=All"}, [], id="dry run"),
        pytest.param({"objectRef": NODE | {"apiGroup": "authorization.k8s.io"}}, [], id="review"),
        pytest.param({"objectRef": NODE | {"subresource": "token"}}, [], id="subresource"),
        pytest.param({"objectRef": POD | {"name": "a"}}, [], id="inside"),
        pytest.param({"objectRef": NODE | {"name": ""}}, [], id="no name"),
        pytest.param(
            {"objectRef": NODE | {"name": ""}, "responseObject": {"metadata": {"name": "b"}}},
            ["/api/v1/nodes/b"],
            id="generated name",
        ),
        pytest.param(
            {"objectRef": NODE | {"resource": "namespaces", "namespace": "a"}},
            ["/api/v1/namespaces/a"],
            id="namespace",
        ),
    ],
)
def test_a_test_owns_only_what_it_has_stored_outside_its_namespace(
    change: Any, paths: list[str], tmp_path: Path
) -> None:
    (tmp_path / "admin.pem").write_text(ssl.DER_cert_to_PEM_cert(b"x"))
    assert trace_of(tmp_path, change).made_outside(tmp_path / "admin.pem") == paths


@pytest.mark.parametrize(
    ("changes", "lines"),
    [
        ([{}, {"verb": "get"}, {}], ["201 get /u by me", "201 create /u by me (2 times)"]),
        ([{"stage": "ResponseStarted"}, {"objectRef": POD | {"namespace": "other"}}], []),
        ([{"objectRef": None, "responseStatus": {"code": 399}}], []),
        ([{"objectRef": None, "responseStatus": {"code": 400, "message": "m"}}], ["400 create /u by me: m"]),
        ([{"responseStatus": {"code": 399, "message": "m"}}], ["399 create /u by me"]),
        ([{"userAgent": "", "responseStatus": None}], [" create /u by an unnamed client"]),
    ],
)
def test_the_latest_requests_leave_out_discovery_and_other_namespaces(
    changes: Any, lines: list[str], tmp_path: Path
) -> None:
    assert trace_of(tmp_path, *changes).latest() == lines


def test_only_unfinished_watches_of_the_namespace_are_open(tmp_path: Path) -> None:
    def watch(name: str, about: Any, stage: str = "ResponseStarted") -> Any:
        return {
            "verb": "watch",
            "auditID": name,
            "requestURI": f"/{name}?w",
            "objectRef": about,
            "stage": stage,
        }

    events = [watch("a", POD), watch("b", POD), watch("b", POD, "ResponseComplete"), watch("c", NODE)]
    assert trace_of(tmp_path, *events, watch("d", None)).open_watches() == ["/a by me"]


# -- objects that a test leaves behind ---------------------------------------------------------------------

PODS = "/api/v1/namespaces/test/pods"


def api_with(row: Any, columns: Any = None, *, refusal: int = 0) -> Any:
    """An API whose namespace has one pod, and resources that must not be listed. It records the patches."""

    def resource(name: str, kind: str, scope: str = "Namespaced", verb: str = "list") -> Any:
        return {"resource": name, "responseKind": {"kind": kind}, "scope": scope, "verbs": [verb]}

    listed = [resource("pods", "Pod"), resource("events", "Event"), resource("nodes", "Node", "Cluster")]
    listed += [resource("bindings", "Binding", verb="create"), resource("serviceaccounts", "ServiceAccount")]
    versions = [
        {"version": "v1", "resources": listed},
        {"version": "v2", "resources": listed},
        {"version": "v3"},
    ]
    responses = {
        "/api": {"items": [{"metadata": {}, "versions": versions}]},
        "/apis": {"items": []},
        PODS: {"columnDefinitions": columns, "rows": [row]},
        "/api/v1/namespaces/test/serviceaccounts": {"rows": [{"object": {"metadata": {"name": "default"}}}]},
    }
    patches = []

    def request(method: str, path: str, body: Any = None, *_: Any, **_options: Any) -> Any:
        if method == "GET":
            return responses[path.partition("?")[0]]
        patches.append((path, body))
        if refusal:
            raise ApiError(refusal, {})
        return {}

    return SimpleNamespace(request=request, patches=patches)


@pytest.mark.parametrize(
    ("cell", "status", "state"),
    [
        ("1/1", {"a": 1}, "Ready 1/1"),
        ("<none>", None, ""),
        ("", {"a": 1}, 'status {"a": 1}'),
        ("", {"conditions": [{"type": "Ready", "status": "False"}, "text"]}, "Ready False"),
    ],
)
def test_an_object_is_described_by_its_columns_or_else_its_status(cell: str, status: Any, state: str) -> None:
    row = {"object": {"metadata": {"name": "a"}, "status": status}, "cells": ["a", cell, "10.0.0.1"]}
    api = api_with(row, [{"name": "Name"}, {"name": "Ready"}, {"name": "IP", "priority": 1}])
    assert [(each.path, each.state) for each in leftovers.objects(api, "test")] == [(f"{PODS}/a", state)]


def pod_row(**metadata: Any) -> Any:
    return {"object": {"metadata": {"name": "a", **metadata}}, "cells": []}


@pytest.mark.parametrize(
    ("row", "is_patched", "reported"),
    [
        (
            pod_row(finalizers=["x"], deletionTimestamp="t"),
            True,
            ["Pod a was deleted, but held by the finalizer x"],
        ),
        (pod_row(finalizers=["kubernetes.io/pvc-protection"], deletionTimestamp="t"), True, []),
        (pod_row(finalizers=["x"]), False, []),
        (pod_row(deletionTimestamp="t"), False, []),
    ],
)
def test_only_deleted_objects_lose_their_finalizers(row: Any, is_patched: bool, reported: list[str]) -> None:
    api = api_with(row)
    assert leftovers.release(api, "test") == reported
    assert api.patches == [(f"{PODS}/a", {"metadata": {"finalizers": None}})] * is_patched


def test_a_release_may_fail_only_because_the_object_is_gone() -> None:
    row = pod_row(finalizers=["x"], deletionTimestamp="t")
    assert len(leftovers.release(api_with(row, refusal=404), "test")) == 1
    with pytest.raises(ApiError):
        leftovers.release(api_with(row, refusal=403), "test")
