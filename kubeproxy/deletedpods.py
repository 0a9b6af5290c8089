"""Keeps a pod isolated when it leaves the API before its processes end. Pure.

`kubectl delete --force` removes a pod at once. Its containers run until the kubelet notices, which can take
any time. The API no longer has the pod's labels, so its address gets the verdict `drop`, in each direction in
which it was isolated. Open connections continue.

Nobody reports the end of such a pod. So the verdict stays until another pod has the address.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from apimachinery import api
from apimachinery import objects as o
from kubeproxy.rules import AddressKey, Drop, RuleSet

MAX_ELEMENTS = 4096  # the oldest go first. An address of IPv6 may never be used again

Element = tuple[str, str]
"""The name of a verdict map, and an address in it."""


def has_stopped(pod: api.Pod) -> bool:
    """True if the kubelet has reported the pod's end. A controller sets only the phase."""
    status = pod.get("status") or {}
    containers = [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]
    is_running = any("running" in (each.get("state") or {}) for each in containers)
    return status.get("phase") in ("Succeeded", "Failed") and not is_running


class DeletedPods:
    """Remembers the isolated addresses of one family. `inherited` are those in an earlier process's rules."""

    def __init__(self, inherited: Iterable[Element]) -> None:
        self._isolated = dict.fromkeys(inherited, "")  # each with the uid of its pod
        self.addresses: set[str] = set()
        """Those that have the verdict `drop`."""

    def observe(self, pod: api.Pod) -> None:
        """Forget a pod that has ended in the usual way."""
        if has_stopped(pod):
            ended = o.uid(pod)
            self._isolated = {element: uid for element, uid in self._isolated.items() if uid != ended}

    def clear(self) -> None:
        self._isolated.clear()

    def added_to(self, rules: RuleSet, uids: Mapping[str, str]) -> RuleSet:
        """Return the rules with the verdicts for deleted pods. `uids` has all present pods by address."""
        present = set(uids.values())  # a pod whose sandbox is replaced has left its old address
        deleted = [
            ((name, address), uid)
            for (name, address), uid in self._isolated.items()
            if address not in uids and uid not in present
        ]
        self._isolated = dict(deleted[-MAX_ELEMENTS:])
        self.addresses = {address for _, address in self._isolated}
        maps = {name: dict(elements) for name, elements in rules.maps.items()}
        for name, address in self._isolated:
            maps[name][AddressKey(address)] = Drop()
        for name, elements in rules.maps.items():
            self._isolated |= {
                (name, key.ip): uids[key.ip] for key in elements if isinstance(key, AddressKey)
            }
        return replace(rules, maps=maps)
