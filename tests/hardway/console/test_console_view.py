"""The page's view of objects and readings."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from deploy.access.etcdmember import Member, MemberStatus
from hardway.console import view

STATUS = MemberStatus(id=0xABC, leader=0xABC, term=3, index=9, applied=8, revision=7, size=4096)


@pytest.mark.parametrize(
    ("change", "role"),
    [
        ({}, "leader"),
        ({"leader": 0xDEF}, "follower"),
        ({"leader": 0}, "no leader"),
        ({"leader": 0xDEF, "is_learner": True}, "learner"),
    ],
)
def test_the_role_of_a_member(change: dict[str, Any], role: str) -> None:
    found = view.member(Member("controller-0", replace(STATUS, **change)))
    assert (found["role"], found["id"], found["term"], found["applied"]) == (role, "abc", 3, 8)


def test_the_numbers_of_a_member_may_be_strings() -> None:
    numbers = {"leader": "2748", "raftTerm": "3", "raftIndex": "9", "raftAppliedIndex": "8", "dbSize": "4096"}
    assert MemberStatus.from_json({"header": {"member_id": "2748", "revision": "7"}, **numbers}) == STATUS
    assert MemberStatus.from_json({}) == MemberStatus(0, 0, 0, 0, 0, 0, 0)


def test_a_silent_member_says_why() -> None:
    found = view.member(Member("controller-0", error="does not respond"))
    assert found == {"host": "controller-0", "role": "unreachable", "error": "does not respond"}


def test_a_member_with_a_leader_shows_that_there_is_a_quorum() -> None:
    silent = [Member(host, error="refused") for host in ("c0", "c1")]
    assert view.lost_quorum([*silent, Member("c2", MemberStatus())], []).startswith("etcd has no quorum")
    assert view.lost_quorum([*silent, Member("c2", STATUS)], []) == ""  # as after --force-new-cluster
    assert ["Undo button" in view.lost_quorum(silent, [], each) for each in ([], ["kill"])] == [
        False,
        True,
    ]


def test_a_refused_certificate_is_no_lost_quorum() -> None:
    members = [Member(host, error="certificate has expired") for host in ("c0", "c1", "c2")]
    text = view.lost_quorum(members, [])
    assert "c0: TLS with etcd failed: certificate has expired" in text
    assert "quorum" not in text


def test_a_node_names_what_is_wrong_with_it() -> None:
    node = {
        "metadata": {"name": "w"},
        "spec": {"unschedulable": True},
        "status": {
            "conditions": [
                {"type": "Ready", "status": "True"},
                {"type": "DiskPressure", "status": "True"},
                {"type": "PIDPressure", "status": "False"},
                {"type": "MemoryPressure", "status": "Unknown"},
            ]
        },
    }
    assert view.node(node) == {
        "name": "w",
        "state": "Ready, DiskPressure, SchedulingDisabled",
        "ready": True,
        "works": False,
    }
    assert not view.node({"metadata": {"name": "new"}})["ready"]


def pod(status: dict[str, Any] | None = None, **metadata: Any) -> dict[str, Any]:
    return {"metadata": {"uid": "1", "namespace": "d", "name": "p", **metadata}, "status": status or {}}


@pytest.mark.parametrize(
    ("obj", "state"),
    [
        (pod(), "Unknown"),
        (pod({"phase": "Running"}), "NotReady"),
        (pod({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}), "Ready"),
        (pod({"phase": "Running"}, deletionTimestamp="2026-01-01T00:00:00Z"), "Terminating"),
        (pod({"phase": "Failed", "reason": "Evicted"}), "Evicted"),
        (
            pod(
                {
                    "phase": "Running",
                    "containerStatuses": [{"state": {"waiting": {"reason": "CrashLoopBackOff"}}}],
                }
            ),
            "CrashLoopBackOff",
        ),
    ],
)
def test_the_state_of_a_pod_is_the_word_of_status(obj: dict[str, Any], state: str) -> None:
    assert view.pod(obj)["state"] == state


def test_the_restarts_of_all_containers_count() -> None:
    assert view.pod(pod({"containerStatuses": [{"restartCount": 2}, {"restartCount": 1}]}))["restarts"] == 3


@pytest.mark.parametrize(
    ("error", "words"),
    [
        ("[Errno 113] No route to host", "its host cannot be reached"),
        ("EOF occurred in violation of protocol (_ssl.c:2427)", "it closed the connection"),
        (
            "SSLError: [SSL: TLSV1_ALERT_UNKNOWN_CA] tlsv1 alert unknown ca (_ssl.c:2578)",
            "tlsv1 alert unknown ca",
        ),
    ],
)
def test_errors_are_reworded(error: str, words: str) -> None:
    assert view.connection_failure(error) == words


def event(uid: str, **fields: Any) -> dict[str, Any]:
    return {"metadata": {"uid": uid, "creationTimestamp": "2026-01-01T00:00:00Z"}, **fields}


def test_events_newest_first_by_when_they_were_seen_last() -> None:
    found = view.newest(
        [
            event("a", lastTimestamp="2026-01-01T00:00:05Z", count=4),
            event("b"),
            event(
                "c",
                eventTime="2026-01-01T00:00:01.000000Z",
                series={"count": 7, "lastObservedTime": "2026-01-01T00:00:09Z"},
            ),
        ]
    )
    assert [(each["uid"], each["count"]) for each in found] == [("c", 7), ("a", 4), ("b", 1)]


def test_the_page_keeps_a_bounded_number_of_events() -> None:
    assert len(view.newest(event(str(number)) for number in range(view.MAX_EVENTS + 5))) == view.MAX_EVENTS
