"""The limits of faults, and the requests that they match, with a near miss for each condition."""

from __future__ import annotations

from typing import Any

import pytest

from hardway.testing.faults.rules import Armed, Fault, Request, first_taker
from hardway.testing.operators import rbac
from hardway.testing.operators.rbac import Need


@pytest.mark.parametrize(
    ("do", "valid", "invalid", "message"),
    [
        ("answer", {"status": 400}, {"status": 399}, "400 to 599"),
        ("answer", {"status": 599}, {"status": 600}, "400 to 599"),
        ("answer", {"status": 500}, {"status": 500.0}, "400 to 599"),
        ("lose", {}, {"status": 500}, "does not accept a status"),
        ("lose", {}, {"seconds": 1}, "does not accept seconds"),
        ("lose", {"resource": "pods"}, {"resource": 1}, "must be strings"),
        ("lose", {"name": "A"}, {"name": 1}, "must be strings"),
        ("lose", {"resource": "pods"}, {"resource": "Pods"}, "lower case"),
        ("lose", {"skip": 0}, {"skip": -1}, "0 or more"),
        ("lose", {"times": None}, {"times": 0}, "1 or more"),
        ("delay", {"seconds": 0}, {}, "seconds must be"),
        ("restart", {"seconds": 3600}, {"seconds": 3600.5}, "seconds must be"),
        ("end", {"verb": "watch"}, {"verb": "get"}, "only for watches"),
        ("hold", {"verb": "create", "skip": 1}, {"skip": 1}, "hold accepts skip"),
        ("hold", {"verb": "watch"}, {"verb": "watch", "name": "a"}, "hold accepts skip"),
    ],
)
def test_a_fault_is_refused_just_beyond_its_limits(do: str, valid: Any, invalid: Any, message: str) -> None:
    assert Fault.read({"do": do, **valid}) == Fault(do, **valid)
    with pytest.raises(ValueError, match=message):
        Fault.read({"do": do, **invalid})


@pytest.mark.parametrize("given", [["do"], {"verb": "get"}])
def test_a_fault_is_an_object_with_an_action(given: Any) -> None:
    with pytest.raises(ValueError, match="a fault is an object"):
        Fault.read(given)


@pytest.mark.parametrize(
    ("fault", "at_once"),
    [
        (Fault("restart"), True),
        (Fault("restart", verb="get"), False),
        (Fault("restart", resource="pods"), False),
        (Fault("restart", name="a"), False),
        (Fault("restart", skip=1), False),
        (Fault("lose"), False),
        (Fault("hold"), True),
        (Fault("hold", verb="get"), False),
    ],
    ids=str,
)
def test_only_a_fault_without_a_trigger_begins_at_once(fault: Fault, at_once: bool) -> None:
    assert fault.at_once is at_once


@pytest.mark.parametrize(
    ("fields", "matches"),
    [
        ({}, True),
        ({"verb": "write"}, True),
        ({"verb": "get"}, False),
        ({"name": "a"}, True),
        ({"name": "b"}, False),
        ({"resource": "jobs/status"}, True),
        ({"resource": "jobs.batch/*"}, True),
        ({"resource": "jobs.apps/status"}, False),
        ({"resource": "pods/status"}, False),
        ({"resource": "jobs"}, False),
        ({"do": "end"}, False),
    ],
    ids=str,
)
def test_every_field_of_a_fault_must_match(fields: Any, matches: bool) -> None:
    request = Request("patch", group="batch", resource="jobs", subresource="status", name="a")
    assert Fault(**{"do": "lose"} | fields).matches(request) is matches


@pytest.mark.parametrize(
    ("armed", "taken"),
    [
        (Armed(Fault("lose", skip=1, times=2)), [1, 2]),
        (Armed(Fault("lose", skip=2, times=None)), [2, 3]),
        (Armed(Fault("lose"), lifted=True), []),
        (Armed(Fault("restart")), []),
        (Armed(Fault("lose", verb="list")), []),
        (Armed(Fault("crash")), []),
    ],
)
def test_a_fault_takes_the_requests_between_skip_and_times(armed: Armed, taken: list[int]) -> None:
    request = Request("get", resource="pods")
    assert [number for number in range(4) if first_taker([armed], ("lose", "restart"), request)] == taken


@pytest.mark.parametrize(
    ("change", "wrote"),
    [
        ({}, True),
        ({"status": 299}, True),
        ({"status": 199}, False),
        ({"status": 300}, False),
        ({"verb": "get"}, False),
        ({"resource": ""}, False),
        ({"dry_run": True}, False),
    ],
    ids=str,
)
def test_only_a_stored_change_is_a_write(change: Any, wrote: bool) -> None:
    assert Request(**{"verb": "create", "resource": "pods", "status": 200} | change).wrote is wrote


@pytest.mark.parametrize(
    ("shown", "text"),
    [
        (Request("get", "/version"), "--- get /version"),
        (
            Request("get", "/x", "apps", "r", "s", name="a", status=500, message="m", fault="f"),
            "500 get r.apps/s a: m  <- f",
        ),
        (Fault("lose"), "lose"),
        (Fault("answer", "get", name="a", skip=2, status=500), "answer 500 on get a, after 2"),
    ],
)
def test_a_description_has_only_the_fields_that_are_set(shown: object, text: str) -> None:
    assert str(shown) == text


@pytest.mark.parametrize(
    ("fields", "needed"),
    [
        ({"path": "/version"}, []),
        ({"path": "/metrics"}, ["get /metrics"]),
        ({"resource": "selfsubjectreviews"}, []),
        ({"resource": "pods", "path": "/api/v1/pods"}, ["get pods"]),
        ({"resource": "pods", "status": 201}, ["create pods", "get pods"]),
        ({"resource": "pods", "subresource": "exec", "status": 101}, ["create pods/exec", "get pods/exec"]),
        ({"resource": "pods", "subresource": "exec", "status": 400}, ["get pods/exec"]),
        ({"resource": "pods", "subresource": "log", "status": 101}, ["get pods/log"]),
        ({"resource": "pods", "status": 403, "message": 'cannot list resource "'}, ["get pods", "list pods"]),
        ({"resource": "pods", "status": 500, "message": 'cannot list resource "'}, ["get pods"]),
        ({"resource": "pods", "status": 403, "message": "exceeded quota"}, ["get pods"]),
    ],
)
def test_a_request_needs_the_permissions_that_rbac_checks(fields: Any, needed: list[str]) -> None:
    assert (
        sorted(f"{each.verb} {each.resource}" for each in rbac.needs([Request("get", **fields)], "n"))
        == needed
    )


def test_a_role_leaves_out_what_the_cluster_role_allows() -> None:
    needed = {Need(True, "", "pods", "get"), Need(False, "", "pods", "get"), Need(False, "", "pods", "list")}
    lines = rbac.roles(needed, "x").splitlines()
    assert [line for line in lines if line.startswith(("kind", "- "))] == [
        "kind: Role",
        '- {apiGroups: [""], resources: ["pods"], verbs: ["list"]}',
        "kind: ClusterRole",
        '- {apiGroups: [""], resources: ["pods"], verbs: ["get"]}',
    ]


def named(kind: str, name: str, **fields: Any) -> Any:
    return {"kind": kind, "metadata": {"name": name, "namespace": "old"}, **fields}


@pytest.mark.parametrize(
    ("kind", "name", "adapted"),
    [("ClusterRole", "own", "own-test"), ("ClusterRole", "view", "view"), ("Role", "own", "own")],
)
def test_a_binding_follows_only_the_cluster_roles_that_are_renamed(
    kind: str, name: str, adapted: str
) -> None:
    subjects = [{"kind": "ServiceAccount", "name": "robot"}, {"kind": "Group", "name": "team"}]
    binding = named("RoleBinding", "b", roleRef={"kind": kind, "name": name}, subjects=subjects)
    account, objects = rbac.adapted([binding, named("ClusterRole", "own"), named("Role", "view")], "", "test")
    assert [each["metadata"] for each in objects] == [
        {"name": each} for each in ("b", "own-test", "view", "robot")
    ]
    assert (account, objects[0]["roleRef"]["name"]) == ("robot", adapted)
    assert objects[0]["subjects"] == [subjects[0] | {"namespace": "test"}, subjects[1]]


def test_one_of_several_accounts_must_be_chosen_and_gets_all_roles() -> None:
    given = [named("ServiceAccount", "a"), named("ServiceAccount", "b"), named("Role", "r")]
    with pytest.raises(ValueError, match=r"select one with the account argument: a, b$"):
        rbac.adapted(given, "", "test")
    [binding] = rbac.adapted(given, "b", "test")[1][3:]
    assert binding["subjects"] == [{"kind": "ServiceAccount", "name": "b", "namespace": "test"}]
