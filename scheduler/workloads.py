"""Services and workload objects, for the default spreading of pods without constraints of their own."""

from __future__ import annotations

from typing import Any

from apimachinery.api import Service
from apimachinery.objects import AnyObject
from apimachinery.selectors import LabelSelector, from_set, label_selector_from
from scheduler.podinfo import PodInfo


class Workloads:
    """Selectors of services and of pod owners (ReplicaSet, StatefulSet, ReplicationController)."""

    def __init__(self) -> None:
        self._services: dict[str, dict[str, dict[str, str]]] = {}  # namespace -> name -> selector
        self._owners: dict[tuple[str, str, str], LabelSelector] = {}  # kind, namespace, name
        self._known: dict[Any, LabelSelector | None] = {}

    def set_service(self, service: Service) -> None:
        meta, selector = service["metadata"], (service.get("spec") or {}).get("selector") or {}
        self._services.setdefault(meta["namespace"], {})[meta["name"]] = selector
        self._known.clear()

    def remove_service(self, service: Service) -> None:
        meta = service["metadata"]
        self._services.get(meta["namespace"], {}).pop(meta["name"], None)
        if not self._services.get(meta["namespace"]):
            self._services.pop(meta["namespace"], None)
        self._known.clear()

    def set_owner(self, kind: str, owner: AnyObject) -> None:
        meta = owner["metadata"]
        selector: Any = (owner.get("spec") or {}).get("selector") or {}
        if kind == "ReplicationController":
            selector = {"matchLabels": selector}
        compiled = label_selector_from(selector)
        if self._owners.get((kind, meta["namespace"], meta["name"])) != compiled:
            self._owners[kind, meta["namespace"], meta["name"]] = compiled
            self._known.clear()

    def remove_owner(self, kind: str, owner: AnyObject) -> None:
        meta = owner["metadata"]
        self._owners.pop((kind, meta["namespace"], meta["name"]), None)
        self._known.clear()

    def selector_of(self, pod: PodInfo) -> LabelSelector | None:
        """The combined selectors of the pod's services and owner (`helper.DefaultSelector`), or None."""
        if not self._services and not self._owners:
            return None
        kind = (pod.signature, pod.owner)
        if kind not in self._known:
            if len(self._known) >= 4096:
                self._known.clear()
            self._known[kind] = self._merged(pod)
        return self._known[kind]

    def _merged(self, pod: PodInfo) -> LabelSelector | None:
        exact: dict[str, str] = {}
        for selector in self._services.get(pod.namespace, {}).values():
            if selector and all(pod.labels.get(key) == value for key, value in selector.items()):
                exact |= selector
        requirements = list(from_set(exact).requirements)
        if pod.owner is not None:
            owner = self._owners.get((pod.owner[0], pod.namespace, pod.owner[1]))
            requirements += owner.requirements if owner is not None else ()
        return LabelSelector(tuple(dict.fromkeys(requirements))) if requirements else None
