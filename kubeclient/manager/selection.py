"""The controllers of a manager, and the ones that `--controllers` selects."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from componentbase import features
from kubeclient.manager.loops import Context, Runnable

log = logging.getLogger(__name__)


class UnknownController(ValueError):
    """`--controllers` names a controller that does not exist, or is missing here."""


def _always(_: Any) -> str:
    return ""


@dataclass(frozen=True)
class Entry[OptionsT]:
    """One controller.

    `lacks` returns the name of the flag that it needs but was not given, or "". With `by_default=False` it
    runs only when `--controllers` names it. With a `gate` it runs only while that feature gate is on, because
    its kinds are not served otherwise.
    """

    controller: type[Runnable]
    alias: str  # its name before Kubernetes 1.28, which --controllers still accepts
    build: Callable[[Context[OptionsT]], Runnable]
    lacks: Callable[[OptionsT], str] = _always
    by_default: bool = True
    gate: str = ""

    @property
    def is_enabled(self) -> bool:
        return not self.gate or features.enabled(self.gate)

    @property
    def name(self) -> str:
        return self.controller.name


def select[OptionsT](
    wanted: Sequence[str],
    entries: Sequence[Entry[OptionsT]],
    refused: Sequence[tuple[str, str, str]] = (),
) -> list[Entry[OptionsT]]:
    """The entries that `--controllers` selects: `*` is every default, `foo` adds one, `-foo` removes one.

    An explicit name has priority over the star. `refused` are controllers that are missing here: name, alias,
    reason. They may be switched off, but not on. Raises UnknownController.
    """
    names = {entry.name: entry.name for entry in entries} | {entry.alias: entry.name for entry in entries}
    missing = {name: why for full, alias, why in refused for name in (full, alias)}
    on: set[str] = set()
    off: set[str] = set()
    for word in wanted:
        if word == "*":
            continue
        given, switched_off = word.removeprefix("-"), word.startswith("-")
        if given in missing and not switched_off:
            raise UnknownController(f"{given!r} is not part of this manager: {missing[given]}")
        name = names.get(given)
        if name is None and given not in missing:
            raise UnknownController(f"{given!r} is not in the list of known controllers")
        if name is not None:
            (off if switched_off else on).add(name)
    star = "*" in wanted
    return [e for e in entries if e.name in on or (star and e.by_default and e.name not in off)]


def usable[OptionsT](entries: Sequence[Entry[OptionsT]], options: OptionsT) -> list[Entry[OptionsT]]:
    """The entries that have the flags they need. The others are skipped with a warning."""
    found = []
    for entry in entries:
        if missing := entry.lacks(options):
            log.warning("controller skipped", extra={"controller": entry.name, "needs": missing})
        else:
            found.append(entry)
    return found
