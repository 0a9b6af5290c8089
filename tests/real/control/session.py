"""The state of one running scenario: its namespace, its variables, and waiting for its objects."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from kubeclient.resources import GVR
from tests.real.control import certificates
from tests.real.control.cache import Cache, View
from tests.real.control.paths import Target, read
from tests.support import podpki

SHARED = "shared"
"""The name and the pool of the node for scenarios without nodes."""
VARIABLE = re.compile(r"\$\(([^()]+)\)|\$([a-z]+)")


class Failed(Exception):
    """A step did not see what it expects."""


@dataclass
class Session:
    cache: Cache
    namespace: str
    pool: str | None
    timeout: float
    control: Callable[[str, str], Awaitable[None]]
    """Stops or starts a daemon."""
    variables: dict[str, Any] = field(default_factory=dict)
    created: list[tuple[GVR, Object]] = field(default_factory=list)
    ordered: dict[str, int] = field(default_factory=dict)
    """The last revision that an `order` step has seen, by its target."""
    violations: list[str] = field(default_factory=list)
    output: list[str] = field(default_factory=list)

    @property
    def view(self) -> View:
        return self.cache.views[self.namespace]

    def find(self, target: Target) -> list[Object]:
        """The matching objects, by name. An object of no scenario needs its namespace and name.

        That name may end with a wildcard.
        """
        found = list(self.view.objects[target.kind].values())
        if not target.name.startswith("*"):
            others = self.cache.views[""].objects[target.kind].values()
            found += [obj for obj in others if o.namespace(obj) == target.filters.get("namespace", "")]
        return sorted(filter(target.selects, found), key=o.name)

    async def wait(self, true: Callable[[], Any], seconds: float | None = None) -> bool:
        """Wait for a condition, and return False if the time is over first."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self.timeout if seconds is None else seconds):
                while not true() and not self.violations:
                    self.view.changed.clear()
                    await self.view.changed.wait()
        if self.violations:
            raise Failed(self.violations[0])
        return bool(true())

    async def existing(self, target: Target, count: int = 1) -> list[Object]:
        await self.cache.watch(target.kind)
        if not await self.wait(lambda: len(self.find(target)) >= count):
            raise Failed(f"too few such objects among {describe(self.find(Target.parse(target.kind)))}")
        return self.find(target)

    async def observe(self, kind: str, written: Object) -> None:
        """Wait until the watch shows a write."""
        informer = self.cache.informers[kind]
        await self.wait(lambda: int(informer.resource_version) >= o.revision_of(written))

    async def expand(self, value: Any) -> Any:
        """Replace the variables. A string that is one variable takes the type of its value."""
        if isinstance(value, dict):
            return {await self.expand(k): await self.expand(v) for k, v in value.items()}
        if isinstance(value, list):
            return [await self.expand(each) for each in value]
        if not isinstance(value, str):
            return value
        value = value.replace("$ns", self.namespace)
        for found in list(VARIABLE.finditer(value)):
            result = await self._evaluate(found[1]) if found[1] else self.variables[found[2]]
            if found[0] == value:
                return result
            value = value.replace(found[0], str(result), 1)
        return value

    async def _evaluate(self, expression: str) -> Any:
        if expression == "now.micro":
            return o.format_micro_time(time.time())
        if expression.startswith("now"):
            return o.format_time(time.time() + float(expression[3:] or 0))
        if expression == "stub":
            return podpki.stub()
        if expression.startswith("request "):
            return certificates.request(*expression.split()[1:])
        target, _, path = (await self.expand(expression)).rpartition(" ")
        return read((await self.existing(Target.parse(target)))[0], path)


def describe(found: Sequence[Object], paths: Sequence[str] = ()) -> str:
    """A line for each object, with the values at these paths."""
    lines = []
    for obj in found:
        usual = ("image", "node", "phase", "ready") if obj["kind"] == "Pod" else ()
        values = {path: read(obj, path) for path in (*usual, *paths) if path not in ("count", "name")}
        marks = " (terminating)" if o.is_terminating(obj) else ""
        lines.append(f"\n    {o.name(obj)}{marks} {json.dumps(values)}")
    return "".join(lines) or "nothing"
