"""One controller without workers or watches, for tests of a single sync or event."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

from apimachinery import errors
from apimachinery.objects import Object
from componentbase import virtualtime
from controllers.options import Options
from controllers.replicaset import ReplicaSetController
from controllers.runtime import Context
from kubeclient.rest import RestClient
from kubeclient.store import Store
from tests.controllers import make
from tests.controllers.world import Events

GONE = errors.not_found("", "", "")
BROKEN = errors.internal_error("broken")
CONFLICT = errors.conflict("", "", "", "")
EXISTS = errors.already_exists("", "", "")
POD = make.pod("p", labels={"app": "web"})


class Informer:
    def __init__(self) -> None:
        self.store = Store()
        self.add_index = self.store.add_index
        self.expect = Mock()

    def add_handler(self, on_add: Any = None, on_update: Any = None, on_delete: Any = None, **_: Any) -> None:
        if on_update:
            self.updated = on_update


class Bench:
    """One controller with the cached objects of each resource. Its client records the calls."""

    def __init__(
        self, build: Any, *arguments: Any, options: Options | None = None, **cached: list[Object]
    ) -> None:
        self.informers, self.events, self.clock = defaultdict(Informer), Events(), virtualtime.VirtualClock()
        self.client = AsyncMock(
            **{f"{verb}.return_value": POD for verb in ("get", "create", "update", "patch")}
        )
        for name in ("delete_object", "update_status"):  # they only call one of the verbs
            setattr(self.client, name, partial(getattr(RestClient, name), self.client))
        for resource, objects in cached.items():
            for each in objects:
                self.informers[resource].store.put(each)
        factory, self.written = (
            SimpleNamespace(informer=lambda gvr, **_: self.informers[gvr.resource]),
            Mock(),
        )
        build = type(build.__name__, (build,), {"written_to": lambda _, gvr: self.written})
        context = Context(self.client, factory, self.clock, options or Options(), lambda _: self.events)
        self.controller = (
            build(context, workers=1)
            if issubclass(build, ReplicaSetController)
            else build(context, *arguments)
        )

    def sync(self, key: str = "default/web") -> float | None:
        return virtualtime.run(self.controller.sync(key), self.clock)

    def cache(self, resource: str, obj: Object) -> None:
        self.informers[resource].store.put(obj)

    def updated(self) -> Object:
        """The body of the last update."""
        return self.client.update.call_args.args[1]

    def verbs(self) -> str:
        return " ".join(name for name, _, _ in self.client.method_calls)

    def woken(self, resource: str, old: Object, new: Object) -> str:
        self.controller.queue = queue = Mock()
        self.informers[resource].updated(old, new)
        return " ".join(sorted({call.args[0].replace("default/", "") for call in queue.method_calls}))
