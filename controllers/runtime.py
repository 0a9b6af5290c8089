"""What every controller of this manager starts from: its base class, and quick lookups in the shared caches.

The base classes are in `kubeclient/manager/loops.py`, which explains the loop. Here they get this manager's
options.

A sync must not look at every pod of the cluster to find its own. So each lookup uses an index of the store.
The index is added at its first use, and then serves all controllers that share the informer.

Upstream: client-go's listers, and the indexers in `pkg/controller/controller_utils.go`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping

from apimachinery import objects
from apimachinery.api import Pod, Service
from apimachinery.objects import AnyObject
from componentbase import tasks
from controllers.options import Options
from kubeclient.informer import Informer
from kubeclient.manager import loops
from kubeclient.manager.loops import SETTLE_RETRY, Runnable, TryAgain, ignore_not_found
from kubeclient.store import IndexFunc

__all__ = ["SETTLE_RETRY", "Context", "Controller", "Periodic", "Runnable", "TryAgain", "ignore_not_found"]

Context = loops.Context[Options]
Controller = loops.Controller[Options]
Periodic = loops.Periodic[Options]

_NO_CONTROLLER = ""


def in_namespace[ObjectT: AnyObject](informer: Informer[ObjectT], namespace: str) -> list[ObjectT]:
    """The cached objects of one namespace."""
    _ensure_index(informer, "namespace", _index_by_namespace)
    return informer.store.by_index("namespace", namespace)


def count_in_namespace[ObjectT: AnyObject](informer: Informer[ObjectT], namespace: str) -> int:
    """The number of cached objects in one namespace."""
    _ensure_index(informer, "namespace", _index_by_namespace)
    return informer.store.count("namespace", namespace)


def controlled[ObjectT: AnyObject](
    informer: Informer[ObjectT], namespace: str, controller_uid: str
) -> list[ObjectT]:
    """The cached objects of a namespace whose controller has this UID; "" selects those without one."""
    _ensure_index(informer, "controller", _index_by_controller)
    return informer.store.by_index("controller", f"{namespace}/{controller_uid}")


def claimable[ObjectT: AnyObject](informer: Informer[ObjectT], owner: AnyObject) -> list[ObjectT]:
    """The cached objects that the owner could keep, release or adopt (see `claims.py`)."""
    namespace = objects.namespace(owner)
    owned = controlled(informer, namespace, objects.uid(owner))
    orphans = controlled(informer, namespace, _NO_CONTROLLER)
    return owned + orphans


def on_node[ObjectT: AnyObject](pods: Informer[ObjectT], node: str) -> list[ObjectT]:
    """The cached pods that are assigned to a node."""
    _ensure_index(pods, "node", _index_by_node)
    return pods.store.by_index("node", node)


def with_labels[ObjectT: AnyObject](
    informer: Informer[ObjectT], namespace: str, labels: Mapping[str, str]
) -> list[ObjectT]:
    """The cached objects of a namespace that have all of these labels. `labels` must not be empty."""
    _ensure_index(informer, "label", _index_by_label)
    store = informer.store
    rarest = min(_label_values(namespace, labels), key=lambda value: store.count("label", value))
    return [obj for obj in store.by_index("label", rarest) if labels.items() <= objects.labels(obj).items()]


def selecting(services: Informer[Service], pod: Pod) -> list[Service]:
    """The cached Services whose selector matches a pod."""
    _ensure_index(services, "selector", _index_by_selector)
    labels = objects.labels(pod)
    return [
        service
        for value in _label_values(objects.namespace(pod), labels)
        for service in services.store.by_index("selector", value)
        if service["spec"]["selector"].items() <= labels.items()
    ]


def _label_values(namespace: str, labels: Mapping[str, str]) -> list[str]:
    return [f"{namespace}/{key}={value}" for key, value in labels.items()]


def _index_by_label(obj: AnyObject) -> list[str]:
    return _label_values(objects.namespace(obj), objects.labels(obj))


def _index_by_selector(service: AnyObject) -> list[str]:
    # A selected pod has every label of the selector, so any one of them finds the Service exactly once.
    return _label_values(objects.namespace(service), objects.spec(service).get("selector") or {})[-1:]


def _ensure_index[ObjectT: AnyObject](
    informer: Informer[ObjectT], name: str, values_of: IndexFunc[ObjectT]
) -> None:
    if not informer.store.has_index(name):
        informer.add_index(name, values_of)


def _index_by_namespace(obj: AnyObject) -> list[str]:
    return [objects.namespace(obj)]


def _index_by_controller(obj: AnyObject) -> list[str]:
    reference = objects.controller_of(obj)
    uid = _NO_CONTROLLER if reference is None else reference["uid"]
    # With the namespace in the value, an owner finds neither orphans nor pretended dependents elsewhere.
    return [f"{objects.namespace(obj)}/{uid}"]


def _index_by_node(pod: AnyObject) -> list[str]:
    node = objects.spec(pod).get("nodeName")
    return [node] if node else []


async def gather_limited(calls: Iterable[Callable[[], Awaitable[object]]], limit: int = 16) -> None:
    """Run all calls, at most `limit` at once. The first error cancels the rest."""
    slots = asyncio.Semaphore(limit)

    async def call_in_a_slot(call: Callable[[], Awaitable[object]]) -> None:
        async with slots:
            await call()

    # A call that fails during a cancellation must not hide it, or the worker would take the next key.
    if (error := await tasks.failure_of(lambda: tasks.all_of(map(call_in_a_slot, calls)))) is not None:
        raise error
