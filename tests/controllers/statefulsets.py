"""StatefulSets for tests."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object
from tests.controllers import make


def statefulset(size: int = 3, **spec: Any) -> Object:
    return {
        "metadata": make.meta("db", generation=1),
        "spec": {
            "replicas": size,
            "serviceName": "db",
            "selector": {"matchLabels": {"app": "web"}},
            "template": make.TEMPLATE,
            "podManagementPolicy": "OrderedReady",
            "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}},
            "revisionHistoryLimit": 10,
            **spec,
        },
        "status": {},
    }
