"""Calls, and a context whose caches hold the given objects."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import json
import re
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from apiserver.admission.base import Context, Plugin
from apiserver.admission.chain import AdmissionChain
from apiserver.auth.authorize import Attributes, Decision, Union
from apiserver.kinds import SCHEME
from apiserver.registry.call import Call
from apiserver.request.user import User
from apiserver.storage.watchcache import Entry


def named(name: str = "x", metadata: Object | None = None, **fields: Any) -> Object:
    namespace, _, short = name.rpartition("/")
    return {"metadata": {"name": short, "namespace": namespace, **(metadata or {})}, **fields}


def spec(**fields: Any) -> Object:
    return named("ns/x", spec=fields)


def call(path: str, new: Object | None, old: Object | None = None, **more: Any) -> Call:
    """A call about `ns/x`. The path is like `pods/status`."""
    resource, _, subresource = path.partition("/")
    kind = next(each for each in SCHEME if (each.resource, each.version) == (resource, "v1"))
    verb = "delete" if new is None else "create" if old is None else "update"
    made = Call(
        verb, kind, "ns" * kind.namespaced, "x", User("u"), subresource, obj=copy.deepcopy(new), old=old
    )
    return replace(made, **more)


def _entry(obj: Object) -> Entry:
    data = json.dumps(obj).encode()
    return Entry(o.key(obj), o.namespace(obj), o.name(obj), 1, data[:1], data[1:], o.labels(obj), {})


class Cache:
    def __init__(self, objects: list[Object]) -> None:
        self.unreadable: dict[str, str] = {}
        self.entries = {o.key(each): _entry(each) for each in objects}
        self.get = self.entries.get

    def scan(self, prefix: str = "") -> list[Entry]:
        return [entry for key, entry in self.entries.items() if key.startswith(prefix)]


def context(may: str = "", **cached: list[Object]) -> Context:
    """Etcd is empty. The user has one permission, like `sign signers example.com/*`."""

    def authorize(wanted: Attributes) -> tuple[Decision, str]:
        return (
            Decision.ALLOW
            if may == f"{wanted.verb} {wanted.resource} {wanted.name}"
            else Decision.NO_OPINION,
            "",
        )

    reader = SimpleNamespace(get=AsyncMock(side_effect=errors.not_found("", "", "")), reach=AsyncMock())
    registry = SimpleNamespace(reader=reader, settings=SimpleNamespace(now=float))
    cacher = SimpleNamespace(of=lambda kind: Cache(cached.get(kind.resource, [])))
    return Context(
        cacher, registry, SCHEME, Union({"test": SimpleNamespace(authorize=authorize)}), None, None, False
    )


def admit(plugin: Plugin, made: Call, refusal: str = "") -> Any:
    """Check that the call passes, or is refused with this text in the message. Returns its object."""

    async def both() -> None:
        chain = AdmissionChain([plugin])
        await chain.mutate(made)
        await chain.validate(made)

    with pytest.raises(errors.StatusError, match=re.escape(refusal)) if refusal else contextlib.nullcontext():
        asyncio.run(both())
    return made.obj
