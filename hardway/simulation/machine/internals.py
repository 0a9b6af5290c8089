"""Verifies that the patches of library internals in `patches.py` work with the installed library versions.

Users choose these versions. A patch that no longer has an effect would raise no error but would lead to wrong
verdicts, so each check applies a patch briefly and tests the result through the public API.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from datetime import UTC, datetime
from importlib import metadata
from unittest import mock

import jwt
from prometheus_client import Gauge
from prometheus_client.samples import Sample


class LibraryChanged(ValueError):
    """The simulation cannot patch the installed version of a library."""


def _tokens_follow_the_patched_clock() -> bool:
    key = jwt.Key.load("k" * 32, "HS256")
    expired = jwt.encode({"exp": 2}, key)
    with mock.patch("jwt.api_jwt.datetime") as clock:
        clock.now.return_value = datetime.fromtimestamp(1, UTC)
        return jwt.decode(expired, key) == {"exp": 2}


def _metrics_follow_the_patched_values() -> bool:
    gauge = Gauge("probe", "Tries the patches.", registry=None)

    def scraped() -> list[float]:
        return [sample.value for family in gauge.collect() for sample in family.samples]

    with mock.patch("prometheus_client.values.ValueClass._value", property(lambda _: 1.0), create=True):
        has_patched_value = scraped() == [1.0] and vars(gauge)["_value"].get() == 1.0
    with mock.patch.object(Gauge, "_child_samples", return_value=[Sample("", {}, 2.0, None, None)]):
        return has_patched_value and scraped() == [2.0]


def _require(library: str, tested_version: str, works: Callable[[], bool]) -> None:
    cause = None
    try:
        if works():
            return
    except Exception as error:  # an unknown version can fail in any way
        cause = error
    raise LibraryChanged(
        f"the simulation cannot run with {library} {metadata.version(library)}, whose internals "
        f"have changed: install {library}=={tested_version}, or a newer Hardway"
    ) from cause


@functools.cache
def check() -> None:
    """Raise LibraryChanged if a patch has no effect on the installed version of its library."""
    _require("pyjwt", "2.16.0", _tokens_follow_the_patched_clock)
    _require("prometheus-client", "0.27.0", _metrics_follow_the_patched_values)
