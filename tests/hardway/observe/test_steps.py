"""Which spans of a trace are steps, and what they are called."""

from __future__ import annotations

from dataclasses import replace

import pytest

from componentbase.tracing.objects import CHANGES
from deploy.tracecollector.spans import Span
from hardway.observe.steps import Step, summarize
from tests.hardway.observe.spans import span

SYNC = span("sync", "", "manager", 0)
CHANGED = {CHANGES: "spec"}


def request(method: str, path: str = "/api/v1/nodes/n", error: str = "", **attributes: str) -> Span:
    attributes |= {"http.request.method": method, "url.path": path}
    return replace(span(method, "sync", "api", 1), attributes=attributes, error=error)


def work(name: str, parent: str = "sync", error: str = "", **attributes: str) -> Span:
    return replace(span(name, parent, "kubelet", 1), attributes=attributes, error=error)


def steps_of(*spans: Span) -> list[Step]:
    return summarize({each.id: each for each in spans})[0]


@pytest.mark.parametrize(
    ("first", "label"),
    [
        (request("POST", "/api/v1/namespaces/a/pods", key="web"), "create pods/web"),
        (request("POST", "/apis/apps/v1/namespaces/a/deployments"), "create deployments"),
        (request("POST", "/api/v1/namespaces/a/pods/web/binding", key="web"), "create pods/web/binding"),
        (request("DELETE", "/api/v1/namespaces/a"), "delete namespaces/a"),
        (request("PUT", "/api/v1/namespaces/a/status"), "update namespaces/a"),
        (request("PUT", "/api/v1/namespaces/a/finalize"), "update namespaces/a/finalize"),
        (request("GET", "/api/v1/nodes/n/proxy"), "GET nodes/n/proxy"),
        (request("GET", "/version"), "GET /version"),
        (work("PullImage", pod="a/web", key="other"), "PullImage a/web"),
        (work("reconcile", key="a/web"), "reconcile a/web"),
    ],
)
def test_the_label_of_a_step(first: Span, label: str) -> None:
    assert steps_of(first)[0].label == label


@pytest.mark.parametrize(
    ("spans", "verbs"),
    [
        ([request("PUT")], ""),
        ([request("GET", error="NotFound")], ""),
        ([request("DELETE")], "delete"),
        ([request("PUT", error="Forbidden"), work("admit", "PUT", "Forbidden")], "update"),
        ([request("PUT"), work("webhook", "PUT", "Timeout")], "webhook"),
        ([work("outer", error="OSError"), work("inner", "outer", "OSError")], "inner"),
        ([work("orphan", "lost", "OSError")], "orphan"),
        ([request("PUT", **CHANGED), request("PATCH", **CHANGED)], "update"),
        (
            [request("PUT", **CHANGED), work("StartContainer"), request("PATCH", **CHANGED)],
            "update StartContainer update",
        ),
        ([request("DELETE"), replace(request("DELETE"), id="again")], "delete delete"),
    ],
)
def test_steps_are_changes_and_the_origins_of_errors(spans: list[Span], verbs: str) -> None:
    assert [step.label.split()[0] for step in steps_of(SYNC, *spans)[1:]] == verbs.split()


@pytest.mark.parametrize(("error", "code", "shown"), [("Conflict", "409", "409"), ("", "200", "")])
def test_the_conflict_of_a_user_is_an_error(error: str, code: str, shown: str) -> None:
    first = replace(request("PUT", error=error, **{"http.response.status_code": code}), parent="")
    assert steps_of(first)[0].error == shown
