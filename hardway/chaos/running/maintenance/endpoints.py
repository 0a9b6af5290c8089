"""Records from EndpointSlices when each pod of an application was an endpoint of each Service.

Selectors are not enough for this, because a database may relabel its pods or manage its own Endpoints. Pods
and slices come from different watches and arrive in any order, so a change to either updates the record.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.api import EndpointSlice
from apimachinery.objects import Object
from hardway.chaos.checks.observed import NEVER, Membership, Period, PodHistory
from hardway.why.chain import Ref

SERVICE_NAME = "kubernetes.io/service-name"


class _Endpoint(NamedTuple):
    key: str  # the pod's UID, or the endpoint's address if it does not refer to a pod
    is_ready: bool
    ports: dict[str, int]


class Endpoints:
    """Tracks the current endpoints of the given Services, and records them in `PodHistory.services`."""

    def __init__(self, services: Iterable[Ref]) -> None:
        self._slices: dict[Ref, dict[str, list[_Endpoint]]] = {service: {} for service in services}
        self._pods: dict[str, PodHistory] = {}  # the pods that still exist, by UID
        self._known_keys: set[str] = set()  # includes the keys of deleted pods
        self.changed_at = 0.0

    @property
    def namespaces(self) -> list[str]:
        return sorted({service.namespace for service in self._slices})

    def note_slice(self, old: EndpointSlice | None, new: EndpointSlice | None) -> None:
        """Record that an EndpointSlice was added, changed or removed."""
        changed: dict[Ref, None] = {}
        for version in filter(None, (old, new)):
            service = Ref("v1", "Service", o.namespace(version), o.labels(version).get(SERVICE_NAME, ""))
            if service in self._slices:
                changed[service] = None
                self._slices[service].pop(o.name(version), None)
                if version is new:
                    self._slices[service][o.name(version)] = _endpoints_of(dict(version))
        for service in changed:
            self.changed_at = time.monotonic()
            for history in self._pods.values():
                self._update(history, service)

    def note_pod(self, history: PodHistory) -> None:
        """Record that a pod was added, changed or removed."""
        self._known_keys |= _keys_of(history)
        self._pods[o.uid(history.pod)] = history
        for service in self._slices:
            self._update(history, service)
        if history.gone != NEVER:
            del self._pods[o.uid(history.pod)]

    def has_any(self, service: Ref) -> bool:
        return bool(self._listed(service))

    def has_foreign(self, service: Ref) -> bool:
        """Return True if the Service has an endpoint that is not one of the application's pods."""
        return any(each.key not in self._known_keys for each in self._listed(service))

    def _listed(self, service: Ref) -> list[_Endpoint]:
        return [each for endpoints in self._slices.get(service, {}).values() for each in endpoints]

    def _update(self, history: PodHistory, service: Ref) -> None:
        keys = _keys_of(history) if history.gone == NEVER else set()
        own = [each for each in self._listed(service) if each.key in keys]
        if own or service in history.services:
            membership = history.services.setdefault(service, Membership())
            _continue(membership.listed, bool(own))
            _continue(membership.ready, any(each.is_ready for each in own))
            for each in own:
                membership.ports = {**membership.ports, **each.ports}


def _keys_of(history: PodHistory) -> set[str]:
    return {o.uid(history.pod), *(each["ip"] for each in o.status(history.pod).get("podIPs") or ())}


def _endpoints_of(endpoint_slice: Object) -> list[_Endpoint]:
    ports = {
        port.get("name") or "": port["port"] for port in endpoint_slice.get("ports") or () if port.get("port")
    }
    found = []
    for endpoint in endpoint_slice.get("endpoints") or ():
        conditions = endpoint.get("conditions") or {}
        # With `publishNotReadyAddresses`, `ready` is always true. An absent condition means true.
        is_serving = conditions.get("serving", conditions.get("ready")) is not False
        key = o.dig(endpoint, "targetRef", "uid") or endpoint["addresses"][0]
        found.append(_Endpoint(key, is_serving and not conditions.get("terminating"), ports))
    return found


def _continue(periods: list[Period], holds: bool) -> None:
    """Begin a period if the condition has become true, or end it if it has become false."""
    is_open = bool(periods) and periods[-1].end == NEVER
    if holds and not is_open:
        periods.append(Period(time.monotonic()))
    elif is_open and not holds:
        periods[-1].end = time.monotonic()
