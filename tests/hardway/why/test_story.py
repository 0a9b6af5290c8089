"""The entries that `story` derives from events and from an object's own timestamps."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from hardway.why import story
from hardway.why.terminal import render_story
from kubeclient import resources as r
from tests.hardway.why.applications import DEPLOYMENT, REPLICA_SET, aged, deleted, in_state, named, with_meta
from tests.hardway.why.cluster import NOW, ago, container, event, made, pod, reader

CREATED = "admitted and stored the request from a client"
PLACED = in_state("PodScheduled", "True", lastTransitionTime=ago(90))
RAN = container(state={"terminated": {"exitCode": 1, "startedAt": ago(80), "finishedAt": ago(70)}})
CHILD = aged(named(REPLICA_SET, "web-1"), 50)
FOR_DEPLOYMENT = "created for Deployment web"


def moments(*objects: Object) -> list[story.Moment]:
    return reader(objects).ask(lambda cluster: story.tell(cluster, objects[0]))


def scaled(age: float, name: str = "web-1", kind: str = "Normal") -> Object:
    return event(DEPLOYMENT, "Scaling", f"Scaled up {name}", age, "deployment-controller", type=kind)


@pytest.mark.parametrize(
    ("objects", "told"),
    [
        ([pod(PLACED)], [CREATED, "assigned to n"]),
        ([pod(PLACED, nodeName="")], [CREATED]),
        ([pod(PLACED), event(pod({}), "Scheduled", "bound", 90)], [CREATED, "bound"]),
        ([pod(RAN)], [CREATED, "c: Container started", "c: Container exited with code 1"]),
        ([pod(RAN), event(pod({}), "Started", "up", 80)], [CREATED, "up", "c: Container exited with code 1"]),
        ([pod(container(state={"running": {"startedAt": None}}))], [CREATED]),
        ([deleted(pod({}))], [CREATED, "marked it as deleted"]),
        ([pod(in_state("Ready", "False", lastTransitionTime=ago(9)))], [CREATED]),
        ([pod(in_state("Ready", "True"))], [CREATED]),
        ([pod({}), event(pod({}), "Preempted", "gone")], [CREATED, "Pod None: gone"]),
        ([DEPLOYMENT, CHILD, scaled(50)], [CREATED, "Scaled up web-1"]),
        ([DEPLOYMENT, CHILD, scaled(49)], [CREATED, "Scaled up web-1"]),
        ([DEPLOYMENT, CHILD, scaled(48)], [CREATED, FOR_DEPLOYMENT, "Scaled up web-1"]),
        ([DEPLOYMENT, CHILD, scaled(51)], [CREATED, "Scaled up web-1", FOR_DEPLOYMENT]),
        ([DEPLOYMENT, CHILD, scaled(49, "web-2")], [CREATED, FOR_DEPLOYMENT, "Scaled up web-2"]),
        ([DEPLOYMENT, CHILD, scaled(49, kind="Warning")], [CREATED, FOR_DEPLOYMENT, "Scaled up web-1"]),
    ],
)
def test_each_step_is_told_once(objects: list[Object], told: list[str]) -> None:
    assert [each.text for each in moments(*objects)] == told


def test_the_first_writer_of_the_object_is_its_creator() -> None:
    writers = [
        {"manager": "kubelet", "subresource": "status", "time": ago(9)},
        {"manager": "helm", "time": ago(1)},
        {"manager": "kubectl", "time": ago(5)},
    ]
    assert moments(with_meta(pod({}), managedFields=writers))[0].text.endswith("the request from kubectl")


def test_a_service_and_a_pod_bring_their_own_objects() -> None:
    service, labels = made(r.SERVICES), {"labels": {"kubernetes.io/service-name": "web"}}
    found = moments(service, made(r.ENDPOINTSLICES, owner=service, meta=labels))
    assert [each.obj["kind"] for each in found] == ["Service", "EndpointSlice"]
    user = pod({}, volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "web"}}])
    assert len(moments(user, made(r.PERSISTENTVOLUMECLAIMS))) == 2


@pytest.mark.parametrize(("offset", "time"), [(0.5, NOW - 9.5), (1, NOW - 10), (None, NOW - 10)])
def test_the_name_of_an_event_refines_its_time(offset: float | None, time: float) -> None:
    name = "web" if offset is None else f"web.{int(NOW - 10) * 10**9 + int(offset * 1e9):x}"
    assert story.of_event(pod({}), named(event(pod({}), "A", "", 10), name)).time == time


def test_a_change_tells_only_what_is_new() -> None:
    (new,) = story.of_change(pod(PLACED), deleted(pod(PLACED), deletionGracePeriodSeconds=30))
    assert (new.text, new.time) == ("marked it as deleted", NOW - 30)


@pytest.mark.parametrize(
    ("fields", "ending"), [({}, "warning: odd"), ({"count": 2}, "warning: odd (2 times)")]
)
def test_a_repeated_event_shows_its_count(fields: Any, ending: str) -> None:
    lines = render_story(
        [story.of_event(pod({}), event(pod({}), "A", "odd", by="x", **fields))], []
    ).splitlines()
    assert lines[1].rstrip().endswith(ending) and lines[-1].startswith("DAEMON")
