"""Makes the objects of two runs comparable, and names their differences. Pure."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from apimachinery.objects import Object

Fields = dict[str, Any]
"""The values of an object by their paths."""
State = dict[str, list[Fields]]
"""The objects by kind and name. Several with generated names can have the same."""

LEFT_OUT = {"resourceVersion", "managedFields", "generation"}
ALLOCATED = {
    *("clusterIP", "clusterIPs", "nodePort", "healthCheckNodePort"),
    *("nodeName", "hostIP", "hostIPs", "podIP", "podIPs", "containerID"),
    *("podCIDR", "podCIDRs", "volume.kubernetes.io/selected-node"),
}
"""Fields whose values the cluster chooses."""
FOLLOW_THE_NODE = (
    "Pod.metadata.labels.topology.kubernetes.io/*",
    "ResourceClaim.status.allocation.nodeSelector",
    "ResourceClaim.status.allocation.devices.results.*.pool",
    "ResourceClaim.status.allocation.devices.results.*.device",
)
"""Fields that depend on where the scheduler has put a pod."""
PATTERNS = (
    (re.compile(r"\b198\.18\.\d+\.\d+\b"), "<load balancer>"),
    (re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:?\d\d)?"), "<time>"),
    (re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"), "<id>"),
    (re.compile(r"\bkube-api-access-\w{5}"), "kube-api-access-*"),
)
WORD = re.compile(r"[a-z0-9]{5,}")
NUMBER = re.compile(r"\b\d{10,19}(\.\d+)?\b")
NEAR = 24 * 3600.0
RANDOM = 5  # characters at the end of a generated name
LONGEST_PREFIX = 58
MOST_FIELDS = 5
ABSENT = "<absent>"


@dataclass(frozen=True, slots=True)
class Finding:
    kind: str
    text: str

    def __str__(self) -> str:
        return f"{self.kind}: {self.text}"


def state_of(
    objects: Sequence[Object],
    uids: Collection[str],
    generated: Collection[str],
    ignore: Sequence[str] = (),
    now: float = 0.0,
) -> State:
    """The objects without times, ids, the random ends of `generated` names, and what `ignore` names.

    A number counts as a time if it is near `now`, the seconds since 1970.
    """
    plain, found = _plainer(uids, generated, now), defaultdict(list)
    ignore = (*ignore, *FOLLOW_THE_NODE)
    for obj in objects:
        kind, metadata = obj["kind"], obj["metadata"]
        if not _ignored(kind, ignore):
            place = "" if metadata.get("namespace", "default") == "default" else f"{metadata['namespace']}/"
            fields = _flat(obj, "", plain, metadata.get("generation"))
            kept = {path: value for path, value in fields if not _ignored(f"{kind}.{path}", ignore)}
            found[f"{kind} {plain(place + metadata['name'])}"].append(kept)
    return dict(found)


def is_generated(name: str, prefix: str) -> bool:
    """True if the API has made this name. It has not for the pods of a StatefulSet."""
    return name[:-RANDOM] == prefix[:LONGEST_PREFIX]


def _ignored(path: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(path, each) or fnmatchcase(path, f"{each}.*") for each in patterns)


def _plainer(uids: Collection[str], names: Collection[str], now: float) -> Callable[[str], str]:
    """A function that replaces what differs from run to run in a text."""
    generated = {re.split(r"[^a-z0-9]", name)[-1] for name in names}
    short_ids = {uid[:length] for uid in uids for length in range(RANDOM, 9)}
    short_ids |= {uid.replace("-", "") for uid in uids}

    def word(match: re.Match[str]) -> str:
        if match[0] in generated:
            return f"{match[0][:-RANDOM]}*"
        return "<id>" if match[0] in short_ids else match[0]

    def number(match: re.Match[str]) -> str:
        is_near = any(abs(float(match[0]) / unit - now) < NEAR for unit in (1, 1e3, 1e6, 1e9))
        return "<time>" if now and is_near else match[0]

    def plain(text: str) -> str:
        for pattern, placeholder in PATTERNS:
            text = pattern.sub(placeholder, text)
        return WORD.sub(word, NUMBER.sub(number, text))

    return plain


def _flat(value: Any, path: str, plain: Callable[[str], str], generation: Any) -> Iterator[tuple[str, Any]]:
    if isinstance(value, Mapping):
        for key, each in value.items():
            if key in ALLOCATED and each not in ("", "None", ["None"]):
                yield f"{path}{key}", "<chosen>"
            elif key == "observedGeneration":
                yield f"{path}{key}", "<current>" if each == generation else "<old>"
            elif key not in LEFT_OUT and not key.endswith("ResourceVersion"):
                yield from _flat(each, f"{path}{plain(key)}.", plain, generation)
    elif isinstance(value, list):
        for key, each in _keyed(value, path):
            yield from _flat(each, f"{path}{key}.", plain, generation)
    elif isinstance(value, str):
        yield path[:-1], plain(value)
    else:
        yield path[:-1], "<time>" if plain(str(value)) == "<time>" else value


def _keyed(items: list[Any], path: str) -> Iterator[tuple[Any, Any]]:
    """The items of a list by position. The order of conditions and finalizers means nothing."""
    types = [each.get("type") if isinstance(each, Mapping) else None for each in items]
    if path.endswith(".conditions.") and None not in types and len({*map(str, types)}) == len(items):
        return zip(types, items, strict=True)
    return enumerate(sorted(items) if path == "metadata.finalizers." else items)


def is_terminating(fields: Fields) -> bool:
    return "metadata.deletionTimestamp" in fields


def stuck(title: str, objects: list[Fields]) -> Finding | None:
    """The finding for objects that finalizers hold, if there are any."""
    terminating = (fields for fields in objects if is_terminating(fields))
    held = {
        value
        for each in terminating
        for path, value in each.items()
        if path.startswith("metadata.finalizers.")
    }
    return Finding("stuck finalizer", f"{title} is held by {', '.join(sorted(held))}") if held else None


def compare(expected: State, found: State) -> list[Finding]:
    """The differences between a state and the expected one. Whole objects come before fields."""
    findings = [
        finding
        for title in sorted({*expected, *found})
        if (finding := _difference(title, expected.get(title, []), found.get(title, [])))
    ]
    return sorted(findings, key=lambda each: each.kind == "difference")


def _difference(title: str, expected: list[Fields], found: list[Fields]) -> Finding | None:
    if sum(map(is_terminating, found)) > sum(map(is_terminating, expected)) and (held := stuck(title, found)):
        return held
    if found and not expected:
        return Finding("leak", f"{title} exists, but should not")
    if len(found) != len(expected):
        kind = "duplicate" if len(found) > len(expected) else "missing"
        return Finding(kind, f"{len(found)} of {title}, not {len(expected)}")
    surplus, lacking = _without(found, expected), _without(expected, found)
    if not surplus:
        return None
    was, now = lacking[0], surplus[0]
    paths = sorted(path for path in {*was, *now} if was.get(path, ABSENT) != now.get(path, ABSENT))
    messages = [f"{path} is {_shown(now, path)}, not {_shown(was, path)}" for path in paths[:MOST_FIELDS]]
    more = f"; and {len(paths) - MOST_FIELDS} more" if len(paths) > MOST_FIELDS else ""
    return Finding("difference", f"{title}: {'; '.join(messages)}{more}")


def _without(objects: list[Fields], others: list[Fields]) -> list[Fields]:
    left = list(objects)
    for each in others:
        if each in left:
            left.remove(each)
    return left


def _shown(fields: Fields, path: str) -> str:
    return json.dumps(fields[path], ensure_ascii=False)[:120] if path in fields else "absent"
