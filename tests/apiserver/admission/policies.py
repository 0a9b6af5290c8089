"""Builds and installs validating admission policies."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object
from tests.apiserver.harness import CONFIG_MAPS, Harness

ROOT = "/apis/admissionregistration.k8s.io/v1"
POLICIES, BINDINGS = f"{ROOT}/validatingadmissionpolicies", f"{ROOT}/validatingadmissionpolicybindings"
RULE = {
    "apiGroups": [""],
    "apiVersions": ["v1"],
    "operations": ["CREATE", "UPDATE"],
    "resources": ["configmaps"],
}


def policy(expression: str = "object.data.x == 'good'", **spec: Any) -> Object:
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicy",
        "metadata": {"name": "demo"},
        "spec": {
            "matchConstraints": {"resourceRules": [RULE]},
            "validations": [{"expression": expression}],
            **spec,
        },
    }


def binding(*actions: str, name: str = "bound", **spec: Any) -> Object:
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicyBinding",
        "metadata": {"name": name},
        "spec": {"policyName": "demo", "validationActions": list(actions) or ["Deny"], **spec},
    }


async def install(api: Harness, what: Object, *bindings: Object) -> None:
    await api.ok("POST", POLICIES, what)
    for each in bindings or (binding(),):
        await api.ok("POST", BINDINGS, each)
    await api.ok("GET", BINDINGS)  # a consistent read: the cache has seen them


async def refused(api: Harness, sent: Object, code: int = 422, reason: str = "Invalid") -> str:
    status = await api.fails(code, reason, "POST", CONFIG_MAPS, sent)
    return str(status["message"])
