"""A real Kubernetes API for tests (docs/testing.md).

    from hardway.testing import start

    cluster = start()
    namespace = cluster.namespace()
    namespace.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})
    cluster.close()

With pytest, the fixtures in `hardway.testing.plugin` do this for you. The public names are imported lazily,
so that the plugin does not slow down test runs that do not use it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from hardway.testing.cluster import Cluster as Cluster
    from hardway.testing.controlplane.access import NotAvailable as NotAvailable
    from hardway.testing.exploring.search import explore as explore
    from hardway.testing.faults.control import Unmatched as Unmatched
    from hardway.testing.http import ApiError as ApiError
    from hardway.testing.launch import start as start
    from hardway.testing.leftovers import LeftOver as LeftOver
    from hardway.testing.namespace import Namespace as Namespace
    from hardway.testing.operators.client import Client as Client
    from hardway.testing.operators.process import Operator as Operator
    from hardway.testing.operators.rbac import Refused as Refused
    from hardway.testing.operators.webhooks import Webhook as Webhook
    from hardway.testing.waiting import Died as Died
    from hardway.testing.waiting import eventually as eventually

_MODULES = {
    "NotAvailable": "controlplane.access",
    "Cluster": "cluster",
    "Namespace": "namespace",
    "eventually": "waiting",
    "Died": "waiting",
    "start": "launch",
    "ApiError": "http",
    "LeftOver": "leftovers",
    "explore": "exploring.search",
    "Unmatched": "faults.control",
    "Client": "operators.client",
    "Operator": "operators.process",
    "Refused": "operators.rbac",
    "Webhook": "operators.webhooks",
}


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    import importlib

    return getattr(importlib.import_module(f"{__name__}.{_MODULES[name]}"), name)
