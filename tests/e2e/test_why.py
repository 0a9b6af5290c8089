"""`hardway why` and `hardway story`, with the words that the real daemons write."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.e2e import groups
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.manifests import manifest, pod_spec, workload
from tests.e2e.space import Space, space

pytestmark = groups.PODS


@pytest.fixture(scope="module")
def here(cluster: Cluster) -> Iterator[Space]:
    with space(cluster, "why") as made:
        yield made


def ask(here: Space, verb: str, about: str) -> Any:
    return json.loads(here.cluster.hardway(verb, about, "-n", here.name, "-o", "json"))


def test_a_service_leads_to_the_last_words_of_its_container(here: Space) -> None:
    service = manifest("v1", "Service", "shop", spec={"selector": {"app": "shop"}, "ports": [{"port": 80}]})
    here.apply(workload("Deployment", "shop", "echo no database; exit 3"), service)
    eventually("the crash", lambda: ask(here, "why", "svc/shop")["logs"] == {"container c": ["no database"]})
    here.kubectl("delete", "deployment", "shop")
    eventually("the selector", lambda: "app=shop" in ask(here, "why", "svc/shop")["cause"]["title"])


def test_the_story_of_a_healthy_deployment_names_each_daemon_in_turn(here: Space) -> None:
    here.apply(workload("Deployment", "well"))
    here.rolled_out("deployment/well")
    said = here.cluster.hardway("why", "deploy", "well", "-n", here.name)
    verdict, note = filter(None, said.splitlines())
    assert verdict.startswith("Deployment why/well: No fault found. Checked: ")
    assert "The image busybox:1.35 is a substitute" in note
    eventually(
        "the last event", lambda: "Started" in here.reasons(here.living("well")[0]["metadata"]["name"])
    )
    told = [(each["daemon"], each["reason"]) for each in ask(here, "story", "deployment/well")]
    assert told[:4] == [
        ("kube-apiserver", "Created"),
        ("kube-controller-manager", "ScalingReplicaSet"),
        ("kube-controller-manager", "SuccessfulCreate"),
        ("kube-scheduler", "Scheduled"),
    ]
    assert ("kubelet", "Started") in told[4:]


def test_exec_says_why_a_container_does_not_run(here: Space) -> None:
    here.apply(
        manifest("v1", "Pod", "waits", spec=pod_spec(container={"image": "none", "imagePullPolicy": "Never"}))
    )
    eventually("the image", lambda: "image of container c" in here.cluster.hardway("why", "why/waits"))
    assert "is waiting to start: ErrImageNeverPull" in here.kubectl("exec", "waits", "--", "true", code=1)
