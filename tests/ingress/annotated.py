"""Ingresses with annotations, and their predicted and observed responses."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object
from controllers.ingress import matching
from controllers.ingress.model import DirectResponse, Redirect
from tests.ingress import make
from tests.ingress.make import annotated, ingress
from tests.ingress.running import Served


def web(path: str = "/", kind: str = "ImplementationSpecific", to: str = "a", **annotations: str) -> Object:
    return annotated(ingress(f"to-{to}", ("x", kind, path, to)), **annotations)


def predicted(objects: list[Object], url: str, **headers: str) -> Any:
    frontend = make.planned(objects).frontends[url.startswith("https")]
    request = matching.Request.to(url, headers=tuple(headers.items()))
    if (rule := matching.find(frontend, request)) is None:
        return 404
    to, filters = rule.choices[0].backend
    if isinstance(to, Redirect):
        return f"{to.status} {matching.location(request, to, filters.path)}"
    return (
        to.status
        if isinstance(to, DirectResponse)
        else f"{to.service[-1]} {matching.target(request, filters.path)}"
    )


def observed(served: Served, url: str, **headers: str) -> Any:
    got = served.request(url, **headers)
    if "location" in got.headers:
        return f"{got.status} {got.headers['location']}"
    return f"{got.outcome} {got.echoed['path']}" if got.echoed else got.status
