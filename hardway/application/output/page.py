"""Renders the HTML report for an application: the findings, then a timeline of requests and pods.

All text is escaped, because names and messages come from the user's manifests.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Sequence
from itertools import pairwise

from apimachinery import objects as o
from hardway.application.inputs.subject import Subject
from hardway.application.output import summary
from hardway.application.verdict.verdict import PASSED, Verdict
from hardway.chaos.checks.observed import PodHistory, Requests
from hardway.chaos.checks.record import Run
from hardway.chaos.reports import timeline
from hardway.chaos.reports.rendering import render
from hardway.chaos.reports.timeline import BAR, Picture
from hardway.why.chain import Ref

POD_HEIGHT = 7.0
LABEL_LETTERS = 15


def draw(title: str, verdicts: Sequence[Verdict], subject: Subject) -> str:
    return render(
        "application.html",
        title=title,
        verdicts=verdicts,
        subject=subject,
        summary=summary,
        PASSED=PASSED,
        code_spans=re.compile("`([^`]+)`").split,
        draw_timeline=_timeline,
    )


def _timeline(run: Run) -> str:
    picture = Picture(run)
    picture.fault_lane()
    for port in run.application.requests:
        label = _shortened(f"{port.ref.name}:{port.port}")
        picture.lane(label, BAR, functools.partial(_draw_requests, picture, port))
    by_workload: dict[Ref, list[PodHistory]] = {}
    for pod in run.application.pods:
        if pod.node:
            by_workload.setdefault(pod.workload, []).append(pod)
    for workload, pods in by_workload.items():
        rows = timeline.rows_of([(pod.scheduled, pod.gone) for pod in pods])
        height = POD_HEIGHT * (max(rows) + 1)
        picture.lane(_shortened(workload.name), height, functools.partial(_draw_pods, picture, pods, rows))
    return picture.svg("faults, requests and pods")


def _shortened(label: str) -> str:
    """Shorten a label by cutting off its start, because the names in a chart usually differ at the end."""
    return label if len(label) <= LABEL_LETTERS else "…" + label[1 - LABEL_LETTERS :]


def _draw_requests(picture: Picture, port: Requests, top: float, height: float) -> None:
    picture.bar((picture.start, picture.end), top, height, "good", f"{port.ref}, port {port.label}")
    for outage in port.outages():
        words = f"{port.ref} lost requests for {outage.seconds:.1f} s"
        picture.bar((outage.start, outage.end), top, height, "bad", words)


def _draw_pods(
    picture: Picture, pods: Sequence[PodHistory], rows: Sequence[int], top: float, height: float
) -> None:
    for pod, row in zip(pods, rows, strict=True):
        changes = [
            pod.scheduled,
            *(at for period in pod.ready for at in (period.start, period.end)),
            pod.gone,
        ]
        for start, end in pairwise(changes):
            if start < end and picture.start < end:
                kind = "good" if pod.was_ready(start) else "warn"
                words = f"{o.name(pod.pod)} on {pod.node}"
                picture.bar((start, end), top + row * POD_HEIGHT, POD_HEIGHT - 2, kind, words)
