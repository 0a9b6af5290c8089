"""Scripted responses for the scheduler's loop.

These tests put pods directly into the scheduler's cache, and check the bodies of its requests. So unlike
`tests/support/fakeapi`, this has no objects.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import orjson

from kubeclient.http1.message import Request, Response
from tests.kubeclient.scripted import json

Bind = Callable[[Request], Response]


class Api:
    """Records requests. Bindings get the given responses, everything else gets an empty object."""

    def __init__(self, bind: Bind) -> None:
        self.bind = bind
        self.refuses_patches_with = 0
        self.bound: list[dict[str, Any]] = []
        self.patched: list[dict[str, Any]] = []
        self.methods: list[str] = []
        self.changed = asyncio.Event()

    def __call__(self, request: Request) -> Response:
        body = orjson.loads(request.body) if request.body else {}
        self.changed.set()
        self.methods.append(request.method)
        path = request.path
        if path.endswith("/binding"):
            self.bound.append(body)
            return self.bind(request)
        if request.method == "PATCH":
            self.patched.append(body)
            if code := self.refuses_patches_with:
                return json(code, {"kind": "Status", "status": "Failure", "code": code, "message": "no"})
        return json(200, {"metadata": {"resourceVersion": "8"}})


def created(_: Request) -> Response:
    return json(201, {"kind": "Status", "status": "Success"})
