"""Events of events.k8s.io, as readers of core/v1 see them."""

from __future__ import annotations

from typing import Any

from apiserver.request import protobuf
from tests.apiserver.harness import Harness, run

CORE = "/api/v1/namespaces/default/events"
NEW = "/apis/events.k8s.io/v1/namespaces/default/events"
STAMP = "2020-01-01T00:00:00.000000Z"
EVENT: dict[str, Any] = {
    "metadata": {"name": "e"},
    "eventTime": STAMP,
    "reportingController": "default-scheduler",
    "reportingInstance": "default-scheduler-here",
    "action": "Scheduling",
    "reason": "FailedScheduling",
    "regarding": {"kind": "Pod", "namespace": "default", "name": "p"},
    "note": "no capacity",
    "type": "Warning",
}


def test_a_new_event_has_null_for_the_old_times_and_can_be_written_back() -> None:
    async def body(api: Harness) -> None:
        await api.ok("POST", NEW, EVENT)
        series = {"series": {"count": 2, "lastObservedTime": STAMP}}
        merge = {"content-type": "application/strategic-merge-patch+json"}
        patched = await api.ok("PATCH", f"{NEW}/e", series, headers=merge)
        assert patched["series"] == series["series"]
        found = await api.ok("GET", f"{CORE}/e")
        assert (found["eventTime"], found["series"]["count"]) == (STAMP, 2)
        # kubectl get --sort-by=.lastTimestamp fails if no event has the field.
        assert {name: found[name] for name in ("firstTimestamp", "lastTimestamp")} == {
            "firstTimestamp": None,
            "lastTimestamp": None,
        }
        await api.ok("PUT", f"{CORE}/e", found)
        for path in (CORE, NEW, f"{CORE}/e", f"{NEW}/e"):
            response = await api.call("GET", path, headers={"accept": protobuf.MEDIA_TYPE})
            assert response.status_code == 200 and b"default-scheduler-here" in response.content

    run(body)


def test_a_write_through_the_new_group_keeps_the_empty_fields_of_core() -> None:
    async def body(api: Harness) -> None:
        event = {"metadata": {"name": "e"}, "involvedObject": EVENT["regarding"]}
        created = await api.ok("POST", CORE, event)
        merge = {"content-type": "application/merge-patch+json"}
        await api.ok("PATCH", f"{NEW}/e", {"metadata": {"labels": {"a": "b"}}}, headers=merge)
        patched = await api.ok("GET", f"{CORE}/e")
        assert patched.keys() >= created.keys() >= {"reportingComponent", "reportingInstance"}

    run(body)
