"""The section `logging` of the configuration files of kubelet and kube-proxy. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from componentbase.flags import Values
from componentbase.log import FORMATS

SCHEMA = {"format": str, "flushFrequency": object, "options": dict, "verbosity": int, "vmodule": list}


def verbosity(section: Mapping[str, Any]) -> int:
    """Check the section, and return its verbosity. Raises ValueError, which names the field."""
    for name, value in section.items():
        if name == "format" and value not in (None, "", *FORMATS):
            raise ValueError(f"logging.format: {value!r} is not supported, only text and json")
        if name == "vmodule" and value:
            raise ValueError("logging.vmodule is not supported")
    level = section.get("verbosity") or 0
    if type(level) is not int or level < 0:
        raise ValueError(f"logging.verbosity: expected int of at least 0, got {level!r}")
    return level


def log_format(section: Mapping[str, Any]) -> str:
    return section.get("format") or "text"


def chosen_format(flags: Values, configured: str) -> str:
    """The flag counts more than the file."""
    return str(flags.logging_format) if flags.changed("logging-format") else configured


def notes(section: Mapping[str, Any]) -> list[str]:
    """A line for the log about each field that is set and has no effect."""
    given = (name for name in ("flushFrequency", "options") if _is_set(section.get(name)))
    return [f"logging.{name} changes nothing: each line is written at once" for name in given]


def _is_set(value: object) -> bool:
    if isinstance(value, Mapping):
        return any(map(_is_set, value.values()))
    return value not in (None, 0, "", "0", "0s")
