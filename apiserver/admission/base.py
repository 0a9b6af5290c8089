"""What an admission plugin is made of: its base class, and its view of the cluster.

A plugin runs within a write, so it reads other objects from the watch cache and not from etcd. The cache may
lag. A plugin that refuses because an object is missing must therefore look with `Context.current`.

chain.py explains the two phases. Upstream: `admission/interfaces.go` and `admission/initializer`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, cast

from apimachinery import errors
from apimachinery.api import Pod
from apimachinery.errors import StatusError
from apimachinery.objects import Object, dig
from apimachinery.scheme import Scheme
from apiserver.admission.configuration import Section
from apiserver.admission.manifests import Manifests
from apiserver.auth.authorize import Union
from apiserver.auth.rbacauthorizer import RBAC
from apiserver.options import TOLERATION_SECONDS
from apiserver.registry.call import Call
from apiserver.registry.reading import relative_key
from apiserver.registry.registry import Registry
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import ResourceCache


@dataclass(frozen=True, slots=True)
class Context:
    """The parts of the server that plugins may use, and their settings."""

    cacher: Cacher
    registry: Registry
    scheme: Scheme
    authorizer: Union
    rbac: RBAC
    hooks: WebhookConnections
    allow_privileged: bool = True
    settings: Mapping[str, Any] = field(default_factory=dict)  # from `read_settings`, by the plugin's name
    not_ready_seconds: int = TOLERATION_SECONDS
    unreachable_seconds: int = TOLERATION_SECONDS

    def cached(self, group: str, resource: str, namespace: str, name: str) -> Object | None:
        """An object from the watch cache; None if it is not there or if the kind is not served."""
        kind = self.scheme.resource(group, "v1", resource)
        if kind is None:
            return None
        entry = self.cacher.of(kind).get(relative_key(kind, namespace, name))
        return entry.decoded() if entry else None

    def objects(self, group: str, resource: str) -> ResourceCache:
        """The watch cache of a built-in kind; an empty one if the kind is not served."""
        kind = self.scheme.resource(group, "v1", resource)
        return self.cacher.of(kind) if kind else ResourceCache()

    async def current(self, group: str, resource: str, namespace: str, name: str) -> Object | None:
        """An object from the watch cache, or from etcd if the cache does not have it yet."""
        obj = self.cached(group, resource, namespace, name)
        if obj is None:
            return await self.live(group, resource, namespace, name)
        return obj

    async def live(self, group: str, resource: str, namespace: str, name: str) -> Object | None:
        """The object as it is in etcd now; None if there is none."""
        kind = self.scheme.resource(group, "v1", resource)
        if kind is None:
            return None
        with errors.ignoring(errors.is_not_found):
            return (await self.registry.reader.get(kind, namespace, name)).decoded()
        return None


class Plugin:
    """The base class. A plugin overrides `mutate`, `validate` or both, and refuses by raising StatusError."""

    resources: tuple[str, ...] = ()
    """If this names resources, the plugin gets no calls for others."""
    connects = False
    """True if the plugin also wants to see exec, attach, portforward and proxy, which write nothing."""
    manifests: Manifests | None = None
    """Rules from files, which apply beside those in `configuration`."""

    @classmethod
    def read_settings(cls, section: Section | None) -> Any:
        """Check the plugin's part of `--admission-control-config-file` at the start. Raises ValueError."""
        if section is not None:
            raise ValueError(f"{section.where}: the plugin {cls.__name__!r} has no configuration here")

    def __init__(self, context: Context) -> None:
        self.context = context
        # The cache of the objects that hold the plugin's rules, such as quotas. While it is empty, the chain
        # skips a plugin that has no manifests.
        self.configuration: ResourceCache | None = None

    def handles(self, call: Call) -> bool:
        """False if the call does not concern the plugin, in either phase."""
        return True

    async def mutate(self, call: Call) -> None:
        """Change or replace `call.obj`, which is None in a deletion. A second run must do no harm.

        The object fits its schema, but is not validated yet. A new one may have no name.
        """

    async def validate(self, call: Call) -> None:
        """Judge the final, valid object, or a deletion. It must change nothing."""


def forbid(call: Call, why: str) -> StatusError:
    """The 403 with which a plugin refuses a call."""
    name = call.name or dig(call.obj, "metadata", "generateName") or "Unknown"
    return errors.forbidden(call.kind.group, call.kind.resource, name, why)


def is_create(call: Call) -> bool:
    """True if the call makes a new object, by whichever verb."""
    return call.old is None and call.obj is not None and not call.subresource


def pod_of(call: Call) -> Pod:
    """The object of a call that writes a pod. The schema has checked its fields (rest/bodies.py)."""
    assert call.obj is not None
    return cast("Pod", call.obj)
