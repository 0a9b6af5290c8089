"""Reads the log options in a request for a pod's log. Unknown parameters are dropped. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from apimachinery import errors, field
from apimachinery import objects as o
from apimachinery.errors import Cause

LEAST = {"tailLines": 0, "limitBytes": 1, "sinceSeconds": 1}
TOO_SMALL = {0: "must be greater than or equal to 0", 1: "must be greater than 0"}
STREAMS = ("All", "Stderr", "Stdout")
OPTIONS = (*LEAST, "sinceTime", "stream", "follow", "previous", "timestamps")
_INTEGER = re.compile(r"[+-]?\d+")


def read(pod: str, query: Mapping[str, list[str]]) -> list[tuple[str, str]]:
    """The log options in the query. Raises 400 for malformed values, 422 for invalid ones."""
    given = {name: query[name][0] for name in OPTIONS if name in query}
    if not given.get("sinceTime"):
        given.pop("sinceTime", None)
    else:
        try:
            o.parse_time(given["sinceTime"])
        except ValueError as error:
            raise errors.bad_request(str(error)) from error
    numbers = {name: _number(given[name]) for name in LEAST if name in given}
    causes = list(_validate(given, numbers))
    if causes:
        raise errors.invalid("", "PodLogOptions", pod, causes)
    return list(given.items())


def _number(text: str) -> int:
    if not _INTEGER.fullmatch(text):
        raise errors.bad_request(f'strconv.ParseInt: parsing "{text}": invalid syntax')
    return int(text)


def _validate(given: Mapping[str, str], numbers: Mapping[str, int]) -> Iterator[Cause]:
    both = "sinceSeconds" in numbers and "sinceTime" in given
    for name, value in numbers.items():
        if value < LEAST[name] and not (both and name == "sinceSeconds"):
            yield field.invalid(name, value, TOO_SMALL[LEAST[name]])
    if both:
        yield field.forbidden("", "at most one of `sinceTime` or `sinceSeconds` may be specified")
    stream = given.get("stream", "All")
    if stream not in STREAMS:
        yield field.not_supported("stream", stream, STREAMS)
    elif stream != "All" and "tailLines" in numbers:
        yield field.forbidden("", "`tailLines` and specific `stream` are mutually exclusive for now")
