"""Finds the objects that a label selector matches, without testing every object. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from apimachinery import api
from apimachinery.selectors import label_selector_from


class LabelIndex[T]:
    """An index of objects by their labels. `labels_of` returns the labels of an object."""

    def __init__(self, objects: Iterable[T], labels_of: Callable[[T], Mapping[str, str]]) -> None:
        self._objects, self._labels_of = list(objects), labels_of
        self._by_label: dict[tuple[str, str], list[T]] = {}
        for each in self._objects:
            for label in labels_of(each).items():
                self._by_label.setdefault(label, []).append(each)

    def select(self, selector: api.LabelSelector) -> list[T]:
        """Return the matching objects. An empty selector matches all objects."""
        matches = label_selector_from(selector).matches
        return [each for each in self._candidates(selector) if matches(self._labels_of(each))]

    def _candidates(self, selector: api.LabelSelector) -> Sequence[T]:
        """Return the objects that meet the selector's rarest requirement of a label value."""
        required = [[label] for label in (selector.get("matchLabels") or {}).items()]
        for expression in selector.get("matchExpressions") or ():
            if expression["operator"] == "In":
                values = dict.fromkeys(expression.get("values") or ())
                required.append([(expression["key"], value) for value in values])
        if not required:
            return self._objects
        choices = ([self._by_label.get(label, ()) for label in labels] for labels in required)
        rarest = min(choices, key=lambda groups: sum(map(len, groups)))
        return [each for group in rarest for each in group]
