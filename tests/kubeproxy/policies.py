"""NetworkPolicies and their pods for tests."""

from __future__ import annotations

from typing import Any


def policy(selector: Any = None, *, name: str = "p", namespace: str = "shop", **spec: Any) -> Any:
    body = {"podSelector": {"matchLabels": {"app": selector}} if selector else {}, **spec}
    return {"metadata": {"namespace": namespace, "name": name}, "spec": body}


def app(name: str) -> Any:
    return {"podSelector": {"matchLabels": {"app": name}}}
