"""Jobs and CronJobs, where a container or kubectl takes part.

tests/real/control has the controllers' rules.
"""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from apimachinery.objects import Object
from tests.e2e import groups
from tests.e2e.cluster import Cluster
from tests.e2e.manifests import job, manifest, pod_spec
from tests.e2e.space import Space, space

pytestmark = groups.WORKLOADS


@pytest.fixture(scope="module")
def here(cluster: Cluster) -> Iterator[Space]:
    with space(cluster, "jobs") as made:
        yield made


def condition(found: Object, kind: str) -> Object:
    return next(c for c in found["status"]["conditions"] if c["type"] == kind)


@pytest.mark.ci
def test_an_indexed_job_gives_every_pod_its_index(here: Space) -> None:
    here.apply(
        job(
            "count",
            "echo index $JOB_COMPLETION_INDEX",
            completions=3,
            parallelism=3,
            completionMode="Indexed",
        )
    )
    here.wait("condition=complete", "job/count")
    found = here.get("job", "count")["status"]
    assert (found["succeeded"], found["completedIndexes"]) == (3, "0-2")
    text = here.kubectl("logs", "-l", "batch.kubernetes.io/job-name=count")
    assert sorted(text.split("\n")[:-1]) == ["index 0", "index 1", "index 2"]


def test_a_failure_policy_ends_the_job_at_once(here: Space) -> None:
    codes = {"containerName": "c", "operator": "In", "values": [42]}
    rules = [{"action": "FailJob", "onExitCodes": codes}]
    here.apply(job("fatal", "exit 42", backoffLimit=6, podFailurePolicy={"rules": rules}))
    here.wait("condition=failed", "job/fatal")
    found = condition(here.get("job", "fatal"), "Failed")
    assert found["reason"] == "PodFailurePolicy"
    assert "failed with exit code 42 matching FailJob rule at index 0" in found["message"]
    assert len(here.items("pods", "-l", "job-name=fatal")) == 1


def test_a_cronjob_runs_by_hand_and_reads_its_time_zone(here: Space) -> None:
    never = {"template": {"spec": pod_spec("true", restartPolicy="Never")}}
    spec = {"schedule": "0 3 29 2 *", "timeZone": "Asia/Tokyo", "jobTemplate": {"spec": never}}
    here.apply(manifest("batch/v1", "CronJob", "yearly", spec=spec))
    here.kubectl("create", "job", "--from=cronjob/yearly", "by-hand")
    here.wait("condition=complete", "job/by-hand")
    owner = here.get("job", "by-hand")["metadata"]["ownerReferences"][0]
    assert (owner["kind"], owner["name"]) == ("CronJob", "yearly")
    assert "Asia/Tokyo" in here.kubectl("get", "cronjob", "yearly")
    wrong = json.dumps({"spec": {"timeZone": "Mars/Olympus"}})
    text = here.kubectl("patch", "cronjob", "yearly", "-p", wrong, code=1)
    assert "unknown time zone Mars/Olympus" in text
