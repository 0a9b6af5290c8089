"""Priority levels and flow schemas for tests."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object

ROOT = "/apis/flowcontrol.apiserver.k8s.io/v1"
LEVELS, SCHEMAS = f"{ROOT}/prioritylevelconfigurations", f"{ROOT}/flowschemas"


def level(name: str, **limited: Any) -> Object:
    response = {"type": "Reject"}
    spec = {"nominalConcurrencyShares": 0, "limitResponse": response, "borrowingLimitPercent": 0, **limited}
    return {
        "kind": "PriorityLevelConfiguration",
        "apiVersion": "flowcontrol.apiserver.k8s.io/v1",
        "metadata": {"name": name},
        "spec": {"type": "Limited", "limited": spec},
    }


def schema(name: str, level: str, user: str = "bob") -> Object:
    rule = {
        "subjects": [{"kind": "User", "user": {"name": user}}],
        "resourceRules": [
            {
                "verbs": ["*"],
                "apiGroups": ["*"],
                "resources": ["*"],
                "namespaces": ["*"],
                "clusterScope": True,
            }
        ],
    }
    return {
        "kind": "FlowSchema",
        "apiVersion": "flowcontrol.apiserver.k8s.io/v1",
        "metadata": {"name": name},
        "spec": {"priorityLevelConfiguration": {"name": level}, "matchingPrecedence": 50, "rules": [rule]},
    }
