"""EventRateLimit: keeps a flood of Events from filling etcd. Upstream: `admission/eventratelimit`."""

from __future__ import annotations

import time
from functools import lru_cache
from typing import Any

from apimachinery import errors
from apimachinery.userfiles.shapes import Choice, Field, ListOf, Record, Whole
from apiserver.admission.base import Context, Plugin
from apiserver.admission.configuration import Section
from apiserver.registry.call import Call
from kubeclient.ratelimit import TokenBucket

DEFAULT_BUCKETS = 4096
_INT32 = 2**31 - 1
_LIMIT = Record(
    Field("type", Choice(("Server", "Namespace", "User", "SourceAndObject"))),
    Field("qps", Whole(1, _INT32)),
    Field("burst", Whole(1, _INT32)),
    Field("cacheSize", Whole(0, _INT32), 0),
)
_FILE = Record(
    Field("apiVersion", Choice(("eventratelimit.admission.k8s.io/v1alpha1",))),
    Field("kind", Choice(("Configuration",))),
    Field("limits", ListOf(_LIMIT)),
)


class _Limit:
    """A token bucket for each namespace, user or source. The least recently used ones are forgotten."""

    def __init__(self, fields: dict[str, Any]) -> None:
        @lru_cache(fields["cacheSize"] or DEFAULT_BUCKETS)
        def bucket_of(key: str) -> TokenBucket:
            return TokenBucket(fields["qps"], fields["burst"])

        self.type: str = fields["type"]
        self.bucket_of = bucket_of

    def key_of(self, call: Call) -> str:
        if self.type == "Server":
            return ""
        if self.type == "Namespace":
            return call.namespace
        if self.type == "User":
            return call.user.name
        assert call.obj is not None
        source = call.obj.get("source") or {}
        involved = call.obj.get("involvedObject") or {}
        parts = [source.get(name, "") for name in ("component", "host")]
        parts += [involved.get(name, "") for name in ("kind", "namespace", "name", "uid", "apiVersion")]
        return "".join(parts)


class EventRateLimit(Plugin):
    resources = ("events",)

    @classmethod
    def read_settings(cls, section: Section | None) -> Any:
        if section is None:
            raise ValueError("limits: Invalid value: null: must not be empty")
        return section.read(_FILE)["limits"]

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._limits = [_Limit(fields) for fields in context.settings["EventRateLimit"]]

    def handles(self, call: Call) -> bool:
        """As upstream, the group `events.k8s.io` is not limited."""
        return call.is_for("", "events") and call.obj is not None and not call.dry_run

    async def validate(self, call: Call) -> None:
        reached = []
        for limit in self._limits:  # each one is charged, also if another refuses
            key = limit.key_of(call)
            if not limit.bucket_of(key).try_take(time.monotonic()):
                reached.append(f"limit reached on type {limit.type} for key {key}")
        if reached:
            why = reached[0] if len(reached) == 1 else f"[{', '.join(reached)}]"
            raise errors.status(429, "TooManyRequests", f"Too many requests: {why}")
