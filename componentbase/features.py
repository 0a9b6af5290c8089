"""The feature gates of this process, and the version that it emulates.

They are set once at the start and read in many places, so they belong to the process, as upstream's
`DefaultFeatureGate` does. `componentbase/gates.py` says which ones can be switched.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

from componentbase import gates, version


def _values(feature_gates: Sequence[str], minor: int) -> dict[str, bool]:
    given = gates.parse(feature_gates)
    defaults = gates.VALUES | dict.fromkeys(gates.turned_on_after(minor), False)
    names = (*gates.SWITCHABLE, *gates.OPTIONAL, *gates.in_state("off"))
    return {name: bool(given.get(name, defaults[name])) for name in names}


_minor = version.MINOR
_enabled = _values((), _minor)


def enabled(name: str) -> bool:
    """Raises KeyError for a gate that is unknown or always on, so a misspelt name cannot pass for off."""
    return _enabled[name]


def emulated_minor() -> int:
    return _minor


def parse_emulated_version(flag: Sequence[str]) -> int:
    """The minor version in `--emulated-version`, as `1.34` or `kube=1.34`. Raises ValueError."""
    if not flag:
        return version.MINOR
    if len(flag) > 1:
        raise ValueError("duplicate version flag, only the component kube has a version")
    wanted = flag[0].strip().removeprefix("kube=").removeprefix("v").removesuffix(".0")
    oldest = version.MINORS[0]
    for minor in range(oldest, version.MINOR + 1):
        if wanted == f"1.{minor}":
            return minor
    raise ValueError(f"emulation version {wanted} is not between [1.{oldest}, 1.{version.MINOR}]")


@contextlib.contextmanager
def configured(feature_gates: Sequence[str], emulated_version: Sequence[str] = ()) -> Iterator[None]:
    """Set the gates by the two flags, which must be valid. The first takes precedence."""
    global _minor, _enabled
    before = _minor, _enabled
    _minor = parse_emulated_version(emulated_version)
    _enabled = _values(feature_gates, _minor)
    try:
        yield
    finally:
        _minor, _enabled = before
