"""A plugin for parallel workers: only one of them at a time collects a file.

Each worker collects all tests. In a new checkout, half of that time goes into filling caches on disk: pytest
compiles each file, and Hypothesis reads each module's constants. Workers that start together would all do
that work. With the locks one does it, and the others find the result.
"""

from __future__ import annotations

import contextlib
import fcntl
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[None]:
    with path.open("rb") as file:
        with contextlib.suppress(OSError):  # NFS refuses this lock, which only saves time
            fcntl.flock(file, fcntl.LOCK_EX)
        yield


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    if not isinstance(collector, pytest.Module):
        return (yield)
    with _locked(collector.path):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems() -> Generator[None, object, object]:
    """Hypothesis reads the constants in this hook."""
    with _locked(Path(__file__)):
        return (yield)
