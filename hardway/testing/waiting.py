"""Polling helpers that wait for a condition, and fail immediately if a daemon or operator has exited."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from apimachinery.objects import Object

SECONDS = 30.0
POLL_INTERVAL = 0.01
LOG_LINES, LOG_BYTES = 20, 1 << 14
SHOWN = 1500  # the maximum length of a value in a message, in characters

guards: list[Callable[[], None]] = []
"""Callbacks that raise Died if a process has exited. Every wait calls them on each poll."""
_seen = threading.local()


class Died(Exception):
    """Raised when a daemon or operator exits unexpectedly. The message includes the end of its log."""


def death(who: str, status: int, log: Path) -> str:
    """Return a message that describes how a process exited, followed by the end of its log."""
    how = f"was killed by signal {-status}" if status < 0 else f"exited with status {status}"
    end = tail(log)
    return f"{who} {how}. " + (f"The end of its log:\n{end}" if end else "Its log is empty.")


def tail(log: Path) -> str:
    """Return the last lines of a log file, indented, or "" if the file does not exist."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, file.seek(0, 2) - LOG_BYTES))
            lines = file.read().decode(errors="replace").strip().splitlines()
    except FileNotFoundError:
        return ""
    return "\n".join(f"  {line}" for line in lines[-LOG_LINES:])


def check() -> None:
    """Raise Died if a daemon or an operator has exited."""
    for guard in guards:
        guard()


def saw(obj: Object) -> None:
    """Remember the last object that was read, so that a wait can show it in its timeout message."""
    _seen.object = obj


def eventually[Found](look: Callable[[], Found], seconds: float = SECONDS) -> Found:
    """Call `look` repeatedly until it returns a true value, and return that value.

    A missing object (404), key or item counts as "not yet". Raises TimeoutError with the last value after
    `seconds`, or Died if a daemon or operator has exited.
    """
    deadline = time.monotonic() + seconds
    while True:
        _seen.object = None
        try:
            if found := look():
                return found
            missing = None
        except Exception as error:
            if not _is_not_yet(error):
                raise
            missing = error
        check()
        if time.monotonic() > deadline:
            last = f"error was {missing!r}" if missing else f"value was {shown(found)}"
            read = f"\nThe last object read: {shown(_seen.object)}" if _seen.object else ""
            raise TimeoutError(f"timed out after {seconds:g} s: the last {last}{read}") from missing
        time.sleep(POLL_INTERVAL)


def _is_not_yet(error: Exception) -> bool:
    """Return True if an error only means that a field or object does not exist yet.

    Recognizes the 404 errors of Hardway's client, kubernetes, lightkube and kr8s.
    """
    if isinstance(error, LookupError | StopIteration) or type(error).__name__ == "NotFoundError":
        return True
    if isinstance(error, TypeError | AttributeError):
        return "NoneType" in str(error)
    status = getattr(error, "status", None)
    return bool(getattr(status, "code", status) == 404)


def shown(value: Any) -> str:
    """Format a value as one line for an error message. For an API object, the status comes first."""
    if isinstance(value, Mapping) and isinstance(value.get("metadata"), Mapping):
        metadata = {key: each for key, each in value["metadata"].items() if key != "managedFields"}
        rest = {key: each for key, each in value.items() if key not in ("apiVersion", "kind", "metadata")}
        first = {"status": rest.pop("status")} if "status" in rest else {}
        content = json.dumps({**first, **rest, "metadata": metadata}, ensure_ascii=False, default=str)
        text = f"{value.get('kind', '')} {metadata.get('name', '')} {content}".strip()
    else:
        text = repr(value)
    return text if len(text) <= SHOWN else f"{text[:SHOWN]}..."


def holds(obj: Object, wanted: str | Mapping[str, Any] | Callable[[Object], object]) -> bool:
    """Return True if an object is in the wanted state.

    `wanted` is a condition such as `Ready` or `Ready=False`, a mapping of fields, or a predicate.
    """
    if callable(wanted):
        return bool(wanted(obj))
    if not isinstance(wanted, str):
        return contains(obj, wanted)
    name, _, value = wanted.partition("=")
    generation = obj["metadata"].get("generation", 0)
    return any(
        each.get("type") == name
        and str(each.get("status")).lower() == (value or "true").lower()
        and each.get("observedGeneration", generation) >= generation
        for each in (obj.get("status") or {}).get("conditions") or []
    )


def contains(value: Any, part: Any) -> bool:
    """Return True if `value` has all fields and list items of `part`. A field set to None must be absent."""
    if isinstance(part, Mapping):
        value = {} if value is None else value
        return isinstance(value, Mapping) and all(contains(value.get(key), part[key]) for key in part)
    if isinstance(part, list) and part:
        return isinstance(value, list) and all(any(contains(each, item) for each in value) for item in part)
    return bool(value == part) or (part == [] and value is None)
