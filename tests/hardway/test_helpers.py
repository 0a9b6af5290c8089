"""The parts of `hardway.testing` that need no API: waits, the audit trail, roles, webhooks and nodes."""

from __future__ import annotations

import hashlib
import json
import ssl
from pathlib import Path
from typing import Any

import pytest

from hardway.testing import audit, nodes, waiting
from hardway.testing.faults.rules import Request
from hardway.testing.operators import rbac, webhooks
from hardway.testing.operators.rbac import Need

CERTIFICATE = ssl.DER_cert_to_PEM_cert(b"mine")
MINE = {
    "username": "admin",
    "extra": {audit.CREDENTIAL: [f"X509SHA256={hashlib.sha256(b'mine').hexdigest()}"]},
}


@pytest.mark.parametrize(
    ("status", "log", "message"),
    [
        (0, None, "it exited with status 0. Its log is empty."),
        (-1, "", "it was killed by signal 1. Its log is empty."),
        (1, "a\nb\n", "it exited with status 1. The end of its log:\n  a\n  b"),
        (1, "x" * 20000 + "\nb", "it exited with status 1. The end of its log:\n  " + "x" * 16382 + "\n  b"),
    ],
    ids=["no log", "empty", "short", "long"],
)
def test_a_death_is_told_with_the_end_of_the_log(
    tmp_path: Path, status: int, log: str | None, message: str
) -> None:
    if log is not None:
        (tmp_path / "log").write_text(log)
    assert waiting.death("it", status, tmp_path / "log") == message


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ({"metadata": 1}, "{'metadata': 1}"),
        (["metadata"], "['metadata']"),
        (
            {"kind": "Pod", "metadata": {"name": "a", "managedFields": []}},
            'Pod a {"metadata": {"name": "a"}}',
        ),
        ({"spec": 1, "status": 2, "metadata": {}}, '{"status": 2, "spec": 1, "metadata": {}}'),
        ("x" * 1498, repr("x" * 1498)),
        ("x" * 1499, "'" + "x" * 1499 + "..."),
    ],
    ids=range(6),
)
def test_a_value_is_shown_in_one_line_with_its_status_first(value: Any, text: str) -> None:
    assert waiting.shown(value) == text


@pytest.mark.parametrize(
    ("value", "part", "expected"),
    [
        ({"a": 1, "b": 2}, {"a": 1, "b": 3}, False),
        ("text", {"a": None}, False),
        ([1, 2, 3], [3, 1], True),
        ([1, 2], [1, 3], False),
        ("ab", ["a"], False),
        (None, [], True),
        ([1], [], False),
        (None, 0, False),
        (None, {"a": {"b": None}}, True),
    ],
)
def test_an_awaited_part_needs_all_its_fields_and_items(value: Any, part: Any, expected: bool) -> None:
    assert waiting.contains(value, part) is expected


def test_a_failed_wait_names_the_last_error_and_only_an_object_of_its_own() -> None:
    waiting.saw({"metadata": {"name": "earlier"}})
    with pytest.raises(TimeoutError, match=r"the last error was KeyError\('a'\)$"):
        waiting.eventually(lambda: {}["a"], 0)
    not_found = type("NotFoundError", (Exception,), {})

    def look() -> None:
        raise not_found

    with pytest.raises(TimeoutError):
        waiting.eventually(look, 0)


def event(verb: str = "create", code: int = 201, **changes: Any) -> dict[str, Any]:
    about = {"apiVersion": "v1", "resource": "nodes", "name": "a"} | changes.pop("about", {})
    found = {"kind": "Event", "verb": verb, "stage": "ResponseComplete", "auditID": "1", "requestURI": "/a"}
    found |= {"userAgent": "me/1 (linux)", "user": MINE, "responseStatus": {"code": code, "message": "why"}}
    return {
        key: value for key, value in (found | {"objectRef": about} | changes).items() if value is not None
    }


def append(log: Path, *events: dict[str, Any]) -> None:
    with log.open("a") as file:
        file.writelines(json.dumps(each, separators=(",", ":")) + "\n" for each in events)


def traced(folder: Path, *events: dict[str, Any]) -> audit.Trace:
    append(folder / "log", event(about={"name": "earlier"}))
    trace = audit.Trace(folder / "log", "mine")
    append(folder / "log", *events)
    return trace


def test_the_audit_log_is_read_in_whole_lines_also_after_a_rotation(tmp_path: Path) -> None:
    def new_verbs() -> list[str]:
        return [each["verb"] for each in reader.read_new()]

    reader = audit.AuditLog(log := tmp_path / "log")
    assert new_verbs() == []
    log.write_text('the end of a line}\n{"kind":"Event","verb":"a"}\n{"kind":"Event",')
    assert new_verbs() == ["a"]
    with log.open("a") as file:
        file.write('"verb":"b"}\n')
    assert (new_verbs(), new_verbs()) == (["b"], [])
    log.write_text('{"kind":"Event","verb":"c"}\n')
    assert new_verbs() == ["c"]


@pytest.mark.parametrize(
    ("made", "path"),
    [
        (event(), "/api/v1/nodes/a"),
        (event(user={"username": "system:serviceaccount:mine:operator"}), "/api/v1/nodes/a"),
        (event(about={"name": None}, responseObject={"metadata": {"name": "a b"}}), "/api/v1/nodes/a%20b"),
        (event(about={"apiGroup": "g", "namespace": "other"}), "/apis/g/v1/namespaces/other/nodes/a"),
        (event(about={"resource": "namespaces", "namespace": "a"}), "/api/v1/namespaces/a"),
        (event(user={"username": "system:serviceaccount:other:operator"}), ""),
        (event(userAgent="kube-scheduler/1"), ""),
        (event(code=200), ""),
        (event(about={"name": None}), ""),
        (event(about={"namespace": "mine"}), ""),
        (event(about={"subresource": "token"}), ""),
        (event(about={"apiGroup": "authorization.k8s.io"}), ""),
        (event(requestURI="/a?dryRun=All"), ""),
    ],
)
def test_only_what_the_test_has_stored_outside_is_swept(
    tmp_path: Path, made: dict[str, Any], path: str
) -> None:
    (tmp_path / "chain.pem").write_text(CERTIFICATE + ssl.DER_cert_to_PEM_cert(b"authority"))
    assert traced(tmp_path, made).made_outside(tmp_path / "chain.pem") == ([path] if path else [])


def test_the_latest_requests_are_counted_and_leave_out_discovery(tmp_path: Path) -> None:
    trace = traced(
        tmp_path,
        event("get", 400),
        event("get", 399, objectRef=None),
        event("post", 400, objectRef=None, userAgent=""),
        event("watch", 200, stage="ResponseStarted"),
        event("list", 200, about={"namespace": "other"}),
        event("list", 399, about={"namespace": "mine"}),
        event("get", 400),
    )
    assert trace.latest() == [
        "400 post /a by an unnamed client: why",
        "399 list /a by me/1",
        "400 get /a by me/1 (2 times): why",
    ]


def test_a_watch_is_open_from_its_start_to_its_end(tmp_path: Path) -> None:
    def watch(name: str, stage: str, **about: str) -> dict[str, Any]:
        return event("watch", auditID=name, requestURI=f"/{name}?watch=1", stage=stage, about=about)

    started = [watch(name, "ResponseStarted", namespace="mine") for name in "ab"]
    others = watch("a", "ResponseComplete", namespace="mine"), watch("c", "ResponseStarted")
    assert traced(tmp_path, *started, *others).open_watches() == ["/b by me/1"]


def named(kind: str, name: str, **fields: Any) -> dict[str, Any]:
    return {"kind": kind, "metadata": {"name": name, "namespace": "system"}, **fields}


def test_roles_without_bindings_are_bound_to_a_new_account() -> None:
    account, objects = rbac.adapted([named("Role", "a"), named("ClusterRole", "b")], "", "n")
    assert account == "operator"
    assert [(each["kind"], each["metadata"], each.get("roleRef", {}).get("name")) for each in objects] == [
        ("Role", {"name": "a"}, None),
        ("ClusterRole", {"name": "b-n"}, None),
        ("RoleBinding", {"name": "a"}, "a"),
        ("ClusterRoleBinding", {"name": "b-n"}, "b-n"),
        ("ServiceAccount", {"name": "operator"}, None),
    ]
    with pytest.raises(ValueError, match="a Role in the rbac manifests has no name"):
        rbac.adapted([{"kind": "Role"}], "", "n")


def test_bindings_name_the_account_and_keep_roles_that_are_not_their_own() -> None:
    subjects = [{"kind": "ServiceAccount", "name": "manager"}, {"kind": "Group", "name": "all"}]
    bindings = [
        named("RoleBinding", "x", roleRef={"kind": kind, "name": name}, subjects=subjects)
        for kind, name in (("ClusterRole", "view"), ("ClusterRole", "a"), ("Role", "a"))
    ]
    account, objects = rbac.adapted([named("Role", "view"), named("ClusterRole", "a"), *bindings], "", "n")
    assert (account, len(objects)) == ("manager", 6)
    assert [each["roleRef"]["name"] for each in objects[2:5]] == ["view", "a-n", "a"]
    assert [each.get("namespace") for each in objects[2]["subjects"]] == ["n", None]
    assert rbac.adapted([named("ServiceAccount", "own"), *bindings], "", "n")[0] == "own"


@pytest.mark.parametrize(
    ("request_", "verbs"),
    [
        (Request("create", resource="selfsubjectreviews"), ""),
        (Request("get", "/apis/apps"), ""),
        (Request("get", "/metrics"), "get"),
        (Request("get", "/api/v1/pods", resource="pods", subresource="exec", status=200), "get"),
        (Request("get", resource="pods", subresource="exec", status=101), "create get"),
        (Request("watch", resource="pods", status=101), "watch"),
        (Request("patch", resource="pods", status=201), "create patch"),
        (Request("patch", resource="pods", status=403, message='cannot bind resource "x"'), "bind patch"),
        (Request("patch", resource="pods", status=500, message='cannot bind resource "x"'), "patch"),
        (Request("patch", resource="pods", status=403, message="over quota"), "patch"),
    ],
)
def test_the_verbs_that_a_request_needs(request_: Request, verbs: str) -> None:
    assert sorted(need.verb for need in rbac.needs([request_], "n")) == verbs.split()


def test_a_role_leaves_out_what_the_cluster_role_allows() -> None:
    needed = {Need(True, "", "pods", "get"), *(Need(False, "", "pods", each) for each in ("get", "list"))}
    rules = [
        line.rpartition("verbs: ")[2] for line in rbac.roles(needed, "a").splitlines() if "verbs" in line
    ]
    assert rules == ['["list"]}', '["get"]}']


def test_a_webhook_keeps_its_path_and_its_selector() -> None:
    theirs = {"matchExpressions": [{"key": "theirs"}], "matchLabels": {"a": "b"}}
    hooks = [{"clientConfig": {"url": "https://far/path"}, "namespaceSelector": theirs}, {}]
    found = webhooks.pointed({"kind": webhooks.KINDS[0], "webhooks": hooks}, "https://here", "ca", "n")
    first, second = found["webhooks"]
    assert [each["clientConfig"]["url"] for each in (first, second)] == ["https://here/path", "https://here"]
    keys = [each["key"] for each in first["namespaceSelector"]["matchExpressions"]]
    assert keys == ["theirs", "kubernetes.io/metadata.name"] and found["metadata"] == {"name": "webhook-n"}
    assert (second["sideEffects"], second["admissionReviewVersions"]) == ("None", ["v1"])
    for kind, strategy in (("CustomResourceDefinition", "None"), ("Other", "Webhook")):
        assert (
            webhooks.pointed({"kind": kind, "spec": {"conversion": {"strategy": strategy}}}, "", "", "")
            is None
        )


def test_a_simulated_node_takes_taints_as_kubectl_does_and_starts_without_the_first_one() -> None:
    node = nodes.build_node("a-", {}, ["k=v:NoSchedule", {"key": nodes.NOT_READY}], {})
    assert node["spec"]["taints"] == [
        {"key": "k", "value": "v", "effect": "NoSchedule"},
        {"key": nodes.NOT_READY},
    ]
    ready = {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    assert not nodes.has_started(node | ready)
    node["spec"]["taints"].pop()
    assert nodes.has_started(node | ready) and not nodes.has_started(node)
    with pytest.raises(ValueError, match="must have the form key=value:Effect"):
        nodes.build_node("a-", {}, ["k=v"], {})


def test_plain_values_of_a_device_are_wrapped() -> None:
    def devices(given: nodes.Devices) -> list[dict[str, Any]]:
        return nodes.build_slice({"metadata": {"name": "a", "uid": "1"}}, "gpu", given)["spec"]["devices"]

    assert [each["name"] for each in devices(2)] == ["device-0", "device-1"]
    given = {"attributes": {"a": True, "b": {"version": "1"}}, "capacity": {"c": 1, "d": {"value": "2"}}}
    [device] = devices([given])
    assert device["attributes"] == {"a": {"bool": True}, "b": {"version": "1"}}
    assert device["capacity"] == {"c": {"value": "1"}, "d": {"value": "2"}}
    with pytest.raises(ValueError, match="unknown field 'size'"):
        devices([{"size": 1}])
