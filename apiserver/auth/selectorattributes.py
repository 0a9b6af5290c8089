"""Converts between the selectors of a request and those in a SubjectAccessReview (KEP-4601). Pure.

A requirement that cannot be converted is left out. That is safe: the authorizer then judges a request for
more objects than the real one selects.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from apimachinery import selectors
from apimachinery.errors import StatusError
from apimachinery.objects import Object

_LABEL_OPERATORS = {operator: name for name, operator in selectors.OPERATORS.items()}


def field_requirements(selector: str) -> Iterator[Object]:
    with contextlib.suppress(StatusError):
        for key, operator, value in sorted(selectors.parse_field_selector(selector).requirements):
            yield {"key": key, "operator": "In" if operator == "=" else "NotIn", "values": [value]}


def label_requirements(selector: str) -> Iterator[Object]:
    with contextlib.suppress(StatusError):
        for key, operator, values in selectors.parse_label_selector(selector).requirements:
            if operator in _LABEL_OPERATORS:
                yield {"key": key, "operator": _LABEL_OPERATORS[operator], "values": sorted(values)}


def label_selector_of(given: Object) -> tuple[str, bool]:
    """A review's valid `labelSelector` as a query parameter, and True if that expresses all of it."""
    listed = given.get("requirements") or ()
    known = [each for each in listed if each.get("operator") in selectors.OPERATORS]
    text = given.get("rawSelector") or str(selectors.label_selector_from({"matchExpressions": known}))
    try:
        selectors.parse_label_selector(text)
    except StatusError:
        return "", False
    return text, len(known) == len(listed)
