"""Applies FlowSchemas and PriorityLevelConfigurations when they change. It runs on every apiserver.

It also sets a condition in each schema that shows whether its level exists.
"""

from __future__ import annotations

import logging

from apimachinery import errors
from apimachinery.objects import Object, set_condition_at
from apimachinery.scheme import Kind, Scheme
from apiserver.flowcontrol.defaults import DANGLING, GROUP
from apiserver.flowcontrol.flow import FlowControl
from apiserver.registry.call import Call
from apiserver.registry.following import follow
from apiserver.registry.registry import Registry
from apiserver.request.user import LOOPBACK
from componentbase.failures import Contained

logger = logging.getLogger("apiserver.flowcontrol")


class FlowConfiguration:
    def __init__(self, registry: Registry, scheme: Scheme, flow: FlowControl) -> None:
        self._registry = registry
        self._flow = flow
        self._schemas = scheme.built_in(GROUP, "flowschemas")
        self._levels = scheme.built_in(GROUP, "prioritylevelconfigurations")

    async def run(self) -> None:
        """Apply the configuration after every change. Runs until it is cancelled."""
        await follow(self._registry.cacher, (self._schemas, self._levels), self._pass)

    async def _pass(self) -> bool:
        schemas, levels = (self._objects(kind) for kind in (self._schemas, self._levels))
        with Contained(logger, "flow control is not up to date") as attempt:
            self._flow.configure(schemas, levels)
        has_failed = attempt.failed
        for schema in schemas:
            with Contained(logger, "status not written", flowSchema=schema["metadata"]["name"]) as attempt:
                await self._write_status(schema)
            has_failed |= attempt.failed
        return not has_failed

    def _objects(self, kind: Kind) -> list[Object]:
        return [entry.decoded() for entry in self._registry.cacher.of(kind).scan()]

    async def _write_status(self, schema: Object) -> None:
        """Update the Dangling condition if it is wrong."""
        level = schema["spec"]["priorityLevelConfiguration"]["name"]
        wanted = dangling(level, exists=level in self._flow.levels)
        held = (schema.get("status") or {}).get("conditions") or []
        if any(all(item.get(key) == value for key, value in wanted.items()) for item in held):
            return
        now = self._registry.settings.now()

        async def change(stored: Object) -> Object:
            if stored["metadata"]["resourceVersion"] == schema["metadata"]["resourceVersion"]:
                stored["status"] = {"conditions": set_condition_at(held, wanted, now)}
            return stored

        call = Call("update", self._schemas, "", schema["metadata"]["name"], LOOPBACK, "status")
        with errors.ignoring(errors.is_not_found, errors.is_conflict):
            await self._registry.update(call, change)


def dangling(level: str, *, exists: bool) -> Object:
    reference = f'This FlowSchema references the PriorityLevelConfiguration object named "{level}"'
    if exists:
        text = f"{reference} and it exists"
        return {"type": DANGLING, "status": "False", "reason": "Found", "message": text}
    text = f"{reference} but there is no such object"
    return {"type": DANGLING, "status": "True", "reason": "NotFound", "message": text}
