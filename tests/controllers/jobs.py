"""Jobs for tests."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object
from tests.controllers import make


def job(**spec: Any) -> Object:
    return {
        "metadata": make.meta("sum", generation=1),
        "spec": {
            "parallelism": 1,
            "completions": 1,
            "backoffLimit": 6,
            "completionMode": "NonIndexed",
            "podReplacementPolicy": "TerminatingOrFailed",
            "selector": {"matchLabels": {"app": "web"}},
            "template": {**make.TEMPLATE, "spec": {**make.TEMPLATE["spec"], "restartPolicy": "Never"}},
            **spec,
        },
        "status": {"startTime": make.START},
    }


def new(**spec: Any) -> Object:
    return {**job(**spec), "status": {}}
