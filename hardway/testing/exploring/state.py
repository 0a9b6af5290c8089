"""Snapshots of a run's API objects, normalized so that two runs can be compared. Does no I/O.

This module masks only values that are arbitrary for every operator: timestamps, UIDs, and values that the
cluster assigns. These cannot be learned from runs, because two runs often get the same node or address by
chance. All other variation is learned in `baseline`.
"""

from __future__ import annotations

import fnmatch
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery.objects import Object
from hardway.testing.exploring.names import RandomNames
from hardway.testing.exploring.patterns import RANDOM

LEFT_OUT = {"resourceVersion", "managedFields", "generation"}
SERVICE_FIELDS = {"clusterIP", "clusterIPs", "nodePort", "healthCheckNodePort"}
POD_FIELDS = {"nodeName", "hostIP", "hostIPs", "podIP", "podIPs", "containerID"}
ALLOCATED = SERVICE_FIELDS | POD_FIELDS | {"podCIDR", "podCIDRs", "volume.kubernetes.io/selected-node"}
"""Fields whose values the cluster chooses."""
PLACEMENT_FIELDS = (
    "Pod.metadata.labels.topology.kubernetes.io/*",
    "ResourceClaim.status.allocation.nodeSelector",
    "ResourceClaim.status.allocation.devices.results.*.pool",
    "ResourceClaim.status.allocation.devices.results.*.device",
)
"""Fields whose values depend on the node that the scheduler chose for a pod."""
LOAD_BALANCER = re.compile(r"\b198\.18\.\d+\.\d+\b")
TOKEN_VOLUME = re.compile(r"\bkube-api-access-\w{5}")
UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:?\d\d)?")
WORD = re.compile(r"[a-z0-9]{5,}")
NUMBER = re.compile(r"\b\d{10,19}(\.\d+)?\b")
NEAR = 24 * 3600.0
GENERATED = 5  # the number of random characters at the end of a generated name
LONGEST_PREFIX = 58


@dataclass(frozen=True, slots=True)
class Finding:
    kind: str
    text: str
    subject: str = ""
    """The title of the affected group of objects, such as `Pod web-*`. Empty if the step itself failed."""

    def __str__(self) -> str:
        return f"{self.kind}: {self.text}"


@dataclass(frozen=True, slots=True)
class Item:
    """An API object prepared for comparison. Its name is `namespace/name` unless it is in `default`."""

    kind: str
    name: str
    owner: tuple[str, str] | None
    """The kind and name of the object's first owner."""
    content: Object
    """The fields that are compared, with their real values."""

    @property
    def metadata(self) -> Object:
        return self.content.get("metadata") or {}

    @property
    def is_terminating(self) -> bool:
        return "deletionTimestamp" in self.metadata


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The objects that a run has changed so far, and the initial objects, both keyed by API path."""

    changed: Mapping[str, Item | None]
    """A value of None means that an initial object was deleted."""
    initial: Mapping[str, Item] = field(default_factory=dict)
    uids: Collection[str] = ()
    generated: Collection[str] = ()
    """The names that the API server generated in this run, including those of deleted objects."""
    time: float = 0.0


class State:
    """A snapshot's objects, grouped by a title such as `Pod web-*` in which random name parts are masked."""

    def __init__(
        self, snapshot: Snapshot, names: RandomNames | None = None, also: Iterable[str] = ()
    ) -> None:
        """Group the snapshot's changed objects, and the initial objects whose API paths are in `also`."""
        self.time = snapshot.time
        initial = {path: snapshot.initial.get(path) for path in also}
        items = [item for item in (initial | dict(snapshot.changed)).values() if item]
        self._mask_chosen = _masker(snapshot)
        self.names = {(item.kind, self._mask_chosen(item.name)) for item in items}
        self._mask_random = (names or RandomNames([])).masker(self.names)
        self.groups: dict[str, list[Item]] = {}
        for item in items:
            self.groups.setdefault(self._title(item), []).append(item)

    def mask(self, text: str) -> str:
        return self._mask_random(self._mask_chosen(text))

    def masked(self, title: str) -> list[Object]:
        """Return the objects with this title, with arbitrary values such as UIDs replaced by placeholders."""
        return [self._masked(item.content) for item in self.groups.get(title, [])]

    def _title(self, item: Item) -> str:
        name = self.mask(item.name)
        title = f"{item.kind} {name}"
        if item.owner and name != item.name:
            kind, owner = item.owner[0], self.mask(item.owner[1])
            if not name.rpartition("/")[2].startswith(owner):  # otherwise the name shows the owner
                title += f" of {kind} {owner}"
        return title.replace(RANDOM, "*")

    def _masked(self, value: Any) -> Any:
        if isinstance(value, dict):
            by_key = defaultdict(list)  # keys that are random names collide after masking
            for key, each in value.items():
                is_chosen = key in ALLOCATED and each not in ("", "None", ["None"])
                by_key[self.mask(key)].append("<chosen>" if is_chosen else self._masked(each))
            return {key: same[0] if len(same) == 1 else sorted(same, key=str) for key, same in by_key.items()}
        if isinstance(value, list):
            return [self._masked(each) for each in value]
        if isinstance(value, str):
            return self.mask(value)
        return "<time>" if mask_times(str(value), self.time) == "<time>" else value


def is_generated(name: str, prefix: str) -> bool:
    """Return True if the API server generated `name` from the generateName `prefix`.

    StatefulSet pods have a generateName too, but their controller chooses the name.
    """
    return name[:-GENERATED] == prefix[:LONGEST_PREFIX]


def mask_times(text: str, now: float) -> str:
    """Replace timestamps in a text with `<time>`, including Unix times within a day of `now`."""

    def number(match: re.Match[str]) -> str:
        is_near = any(abs(float(match[0]) / unit - now) < NEAR for unit in (1, 1e3, 1e6, 1e9))
        return "<time>" if now and is_near else match[0]

    return NUMBER.sub(number, TIMESTAMP.sub("<time>", text))


def _masker(snapshot: Snapshot) -> Callable[[str], str]:
    """Return a function that replaces timestamps, UIDs and other cluster-assigned values in a text."""
    generated = {re.split(r"[^a-z0-9]", name)[-1] for name in snapshot.generated}
    short_ids = {uid[:length] for uid in snapshot.uids for length in range(GENERATED, 9)}
    short_ids |= {uid.replace("-", "") for uid in snapshot.uids}

    def word(match: re.Match[str]) -> str:
        if match[0] in generated:
            return f"{match[0][:-GENERATED]}*"
        return "<id>" if match[0] in short_ids else match[0]

    def mask(text: str) -> str:
        text = LOAD_BALANCER.sub("<load balancer>", text)
        text = TOKEN_VOLUME.sub("kube-api-access-*", text)
        text = UID.sub("<id>", text)
        return WORD.sub(word, mask_times(text, snapshot.time))

    return mask


def items_of(objects: Mapping[str, Object], ignore: Sequence[str] = ()) -> dict[str, Item]:
    """Convert API objects to Items under the same keys, dropping the kinds and fields that match `ignore`."""
    globs = [each + below for each in (*ignore, *PLACEMENT_FIELDS) for below in ("", ".*")]
    ignored = re.compile("|".join(map(fnmatch.translate, globs)))
    return {key: _item(obj, ignored) for key, obj in objects.items() if not ignored.match(obj["kind"])}


def _item(obj: Object, ignored: re.Pattern[str]) -> Item:
    metadata = obj["metadata"]
    namespace = metadata.get("namespace", "default")
    name = metadata["name"] if namespace == "default" else f"{namespace}/{metadata['name']}"
    owners = [(each["kind"], each["name"]) for each in metadata.get("ownerReferences") or []]
    content = _pruned(obj, obj["kind"], ignored, metadata.get("generation"))
    return Item(obj["kind"], name, min(owners, default=None), content)


def _pruned(value: Any, path: str, ignored: re.Pattern[str], generation: Any) -> Any:
    """Return a value without the fields that are not compared. Empty and absent values both become `{}`."""
    if isinstance(value, list):
        value = _without_order(value, path)
    if isinstance(value, list):
        items = [_pruned(each, f"{path}.{index}", ignored, generation) for index, each in enumerate(value)]
        return items if any(each != {} for each in items) else {}
    if isinstance(value, Mapping):
        keys = [key for key in value if key not in LEFT_OUT and not key.endswith("ResourceVersion")]
        fields = {key: _pruned(value[key], f"{path}.{key}", ignored, generation) for key in sorted(keys)}
        return {key: each for key, each in fields.items() if each != {}}
    if ignored.match(path):
        return {}
    if path.endswith(".observedGeneration"):
        return "<current>" if value == generation else "<old>"
    return value


def _without_order(items: list[Any], path: str) -> Any:
    """Normalize a list of conditions or finalizers so that its order does not affect comparisons."""
    if path.endswith(".conditions"):
        by_type = {str(each["type"]): each for each in items if isinstance(each, Mapping) and "type" in each}
        return by_type if len(by_type) == len(items) else items
    return sorted(items, key=str) if path.endswith(".metadata.finalizers") else items


def stuck(title: str, items: Iterable[Item]) -> Finding | None:
    """Return a finding if finalizers are blocking the deletion of any of these objects, or else None."""
    held = {
        str(each) for item in items if item.is_terminating for each in item.metadata.get("finalizers", [])
    }
    if not held:
        return None
    return Finding("stuck finalizer", f"{title} is held by {', '.join(sorted(held))}", title)
