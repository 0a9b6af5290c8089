"""A measurement counts all events, also if the server closes its watch."""

from __future__ import annotations

from collections.abc import AsyncIterator
from types import SimpleNamespace

from bench.scheduling import binding
from componentbase import virtualtime
from kubeclient.rest import WatchEvent


def test_bindings_are_counted_across_closed_watches() -> None:
    async def watch_one_event(*_: object, resource_version: str, **__: object) -> AsyncIterator[WatchEvent]:
        version = str(int(resource_version) + 1)
        metadata = {"name": f"pod-{version}", "resourceVersion": version}
        yield WatchEvent("MODIFIED", {"metadata": metadata, "spec": {"nodeName": "node"}})

    seen = virtualtime.run(binding.bindings(SimpleNamespace(watch=watch_one_event), "10", 3))
    assert list(seen) == ["pod-11", "pod-12", "pod-13"]
