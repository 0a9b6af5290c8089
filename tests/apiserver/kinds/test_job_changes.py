"""Jobs and CronJobs: defaults, the bounds of indexed Jobs, and updates of spec and status."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.kinds.pod.placement import REQUIRED
from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import cells, kind_of, made, warned
from tests.apiserver.kinds.podparts import pod
from tests.apiserver.kinds.writes import refused, with_metadata, write

JOB, CRON_JOB = kind_of("batch", "jobs"), kind_of("batch", "cronjobs")


def template(**spec: Any) -> Object:
    return {"metadata": {"labels": {"a": "b"}}, "spec": pod(restartPolicy="Never", **spec)["spec"]}


def job(**spec: Any) -> Object:
    selection = {"manualSelector": True, "selector": {"matchLabels": {"a": "b"}}}
    return made(JOB, spec={**selection, "template": template(), **spec})


def indexed(completions: int | None, parallelism: int = 1, **spec: Any) -> Object:
    return job(completionMode="Indexed", completions=completions, parallelism=parallelism, **spec)


def per_index(completions: int, parallelism: int = 1, failures: int | None = None) -> Object:
    return indexed(completions, parallelism, backoffLimitPerIndex=0, maxFailedIndexes=failures)


@pytest.mark.parametrize(
    ("given", "name", "expected"),
    [
        (job(parallelism=0), "completions", None),
        (job(completions=0), "completions", 0),
        (per_index(1), "backoffLimit", 2**31 - 1),
        (job(), "podReplacementPolicy", "TerminatingOrFailed"),
        (job(podFailurePolicy={"rules": []}), "podReplacementPolicy", "Failed"),
    ],
)
def test_defaults(given: Object, name: str, expected: object) -> None:
    assert write(given)[0]["spec"].get(name) == expected


def test_only_a_job_without_labels_gets_those_of_its_template() -> None:
    assert write(job())[0]["metadata"]["labels"] == {"a": "b"}
    assert write(with_metadata(job(), labels={"c": "d"}))[0]["metadata"]["labels"] == {"c": "d"}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (indexed(None), "completions Required"),
        (job(parallelism=100_001), ""),
        (indexed(100_001, 100_000), ""),
        (per_index(100_000, 100_000), ""),
        (per_index(100_001), "maxFailedIndexes Required"),
        (per_index(100_001, 10_000, 10_000), ""),
        (per_index(100_001, 10_001, 10_001), "maxFailedIndexes Invalid, parallelism Invalid"),
        (with_metadata(indexed(10), name="j" * 61), ""),
        (with_metadata(indexed(11), name="j" * 61), "metadata.name Invalid"),
        (with_metadata(indexed(0), name="j" * 62), ""),
        (with_metadata(indexed(1), name="j" * 62), "metadata.name Invalid"),
        (with_metadata(job(), name="j" * 62), ""),
    ],
)
def test_bounds_of_indexed_jobs(given: Object, expected: str) -> None:
    assert refused(given) == expected


def suspended(**spec: Any) -> Object:
    return job(suspend=True, template=template(**spec))


START, END, LATER = (f"2026-01-01T00:00:0{second}Z" for second in range(3))
NODES = {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{}]}}}
PODS = {"podAffinity": {REQUIRED: [{"topologyKey": "a"}]}}


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (job(completions=1), job(completions=2, parallelism=2), "completions Invalid"),
        (indexed(3), indexed(2, 2), ""),
        (indexed(3), indexed(3, 2), ""),
        (indexed(3), indexed(2, 1), "completions Invalid"),
        (job(), suspended(nodeSelector={"a": "b"}), "template Invalid"),
        (suspended(), job(template=template(nodeSelector={"a": "b"})), ""),
        (suspended(affinity=PODS), suspended(affinity=PODS | NODES), ""),
        (suspended(affinity=NODES), suspended(), ""),
        (suspended() | {"status": {"startTime": START}}, suspended(affinity=NODES), "template Invalid"),
    ],
)
def test_updates(old: Object, new: Object, expected: str) -> None:
    assert refused(new, old) == expected


def started(*conditions: str, **status: Any) -> Object:
    return {
        "startTime": START,
        "conditions": [{"type": name, "status": "True"} for name in conditions],
        **status,
    }


def complete(**status: Any) -> Object:
    return started("SuccessCriteriaMet", "Complete", completionTime=END) | status


def failed(**status: Any) -> Object:
    return started("FailureTarget", "Failed", **status)


def uncounted(**uids: list[str]) -> Object:
    return {"uncountedTerminatedPods": uids}


@pytest.mark.parametrize(
    ("given", "old", "new", "expected"),
    [
        (job(), {}, {"active": 1, "ready": 1}, ""),
        (job(), {"active": 1, "ready": 1}, {"ready": 1}, "ready Invalid"),
        (job(), {"succeeded": 1}, {}, "succeeded Invalid"),
        (indexed(2, 1), {"succeeded": 1}, {}, "succeeded Invalid"),
        (indexed(2, 2), {"succeeded": 1, "failed": 1}, {}, "failed Invalid"),
        (
            job(),
            {},
            uncounted(succeeded=["a"], failed=["b", "a"]),
            "uncountedTerminatedPods.failed[1] Duplicate",
        ),
        (job(), {}, uncounted(failed=[""]), "uncountedTerminatedPods.failed[0] Invalid"),
        (
            job(),
            uncounted(failed=["a"]),
            failed() | uncounted(failed=["a"]),
            "uncountedTerminatedPods Invalid",
        ),
        (job(), failed(), failed() | uncounted(failed=["a"]), "uncountedTerminatedPods Invalid"),
        (job(), {"terminating": 1}, failed(terminating=1), "terminating Invalid"),
        (job(), failed(), failed(active=1), "active Invalid"),
        (job(), {}, {"conditions": [{"type": "Failed", "status": "False"}]}, ""),
        (job(), {}, started("Failed"), "conditions Invalid"),
        (job(), started("FailureTarget"), started(), "conditions Invalid"),
        (job(), started("SuccessCriteriaMet"), started(), "conditions Invalid"),
        (job(), {}, complete(completionTime=None), "completionTime Required"),
        (job(), {}, complete(startTime=END), ""),
        (job(), {}, complete(startTime=LATER), "completionTime Invalid"),
        (job(), complete(), complete(completionTime=LATER), "completionTime Invalid"),
        (job(completions=0), {}, complete(startTime=None), "startTime Required"),
        (job(suspend=True), failed(), failed(startTime=None), "startTime Required"),
        (job(suspend=True, completions=0), {}, complete(startTime=None), ""),
        (job(), started(), started(startTime=LATER), "startTime Invalid"),
        (job(suspend=True), started(), {}, ""),
        (job(parallelism=1), {}, {"completedIndexes": "0"}, "completedIndexes Invalid"),
        (job(), {"completedIndexes": "0", "failedIndexes": ""}, {}, ""),
        (indexed(3), {}, {"failedIndexes": ""}, "failedIndexes Invalid"),
        (indexed(3), {}, {"completedIndexes": "3"}, "completedIndexes Invalid"),
        (per_index(3), {}, {"completedIndexes": "0,2", "failedIndexes": "1"}, ""),
        (per_index(3), {}, {"completedIndexes": "0-2", "failedIndexes": "1"}, "failedIndexes Invalid"),
    ],
)
def test_status_updates(given: Object, old: Object, new: Object, expected: str) -> None:
    assert refused(given | {"status": new}, given | {"status": old}, below="status", status=True) == expected


@pytest.mark.parametrize(
    ("still_suspended", "expected"), [("False", ""), ("True", "status.startTime Invalid")]
)
def test_a_job_that_resumes_starts_anew(still_suspended: str, expected: str) -> None:
    status = {"startTime": LATER, "conditions": [{"type": "Suspended", "status": still_suspended}]}
    assert (
        refused(job() | {"status": status}, job() | {"status": started("Suspended")}, status=True) == expected
    )


def test_success_criteria_are_not_met_after_completion() -> None:
    old = job() | {"status": started("Complete", completionTime=END)}
    assert refused(job() | {"status": complete()}, old, status=True) == "status.conditions Invalid"


def test_a_very_large_indexed_job_gets_a_warning() -> None:
    assert warned(JOB, indexed(100_001, 10_000)) == []
    assert "completedIndexes" in warned(JOB, indexed(100_001, 10_001))[0]


@pytest.mark.parametrize(
    "status",
    [
        started("Failed", completionTime=END),
        complete(startTime=LATER),
        failed(startTime=None, active=1, ready=2) | uncounted(failed=["a"]),
        {"completedIndexes": "0", "failedIndexes": "0"},
        {"completedIndexes": "9"},
    ],
)
def test_an_invalid_stored_status_does_not_block_other_changes(status: Object) -> None:
    assert refused(job() | {"status": status | {"failed": 1}}, job() | {"status": status}, status=True) == ""


def cron_job(schedule: str = "@daily", **spec: Any) -> Object:
    return made(
        CRON_JOB, spec={"schedule": schedule, "jobTemplate": {"spec": {"template": template()}}, **spec}
    )


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (None, with_metadata(cron_job(timeZone="Etc/GMT+1"), name="c" * 52), ""),
        (None, cron_job(timeZone=""), "timeZone Invalid"),
        (None, cron_job(timeZone="Etc/./UTC"), "timeZone Invalid"),
        (cron_job(), cron_job(timeZone="Gone"), "timeZone Invalid"),
        (cron_job(timeZone="Gone"), cron_job("@hourly", timeZone="Gone"), ""),
        (cron_job(), cron_job("TZ=UTC @daily"), "schedule Invalid"),
        (cron_job("TZ=UTC @daily"), cron_job("TZ=UTC @hourly"), ""),
        (cron_job("TZ=UTC @daily"), cron_job("TZ=UTC @daily", timeZone="UTC"), "schedule Invalid"),
    ],
)
def test_time_zones_of_cron_jobs(old: Object | None, new: Object, expected: str) -> None:
    assert refused(new, old) == expected


def test_a_stored_schedule_cannot_move_to_an_unknown_zone() -> None:
    assert refused(cron_job("TZ=No/Where @daily"), cron_job("TZ=UTC @daily")) == "schedule Invalid"


@pytest.mark.parametrize(
    ("given", "status", "completions"),
    [
        (job(parallelism=1), "Running", "0/1"),
        (job(parallelism=2) | {"status": started("Suspended")}, "Suspended", "0/1 of 2"),
        (job(completions=0) | {"status": started("FailureTarget")}, "FailureTarget", "0/0"),
        (with_metadata(job(), deletionTimestamp=END), "Terminating", "0/1"),
    ],
)
def test_columns(given: Object, status: str, completions: str) -> None:
    row = cells(JOB, given)
    assert (row["Status"], row["Completions"]) == (status, completions)
