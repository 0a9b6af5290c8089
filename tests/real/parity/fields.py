"""Finds the fields of a pod's spec that no scenario sets, by walking the API's schema."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from apimachinery.schema.table import load, ref_of
from tests.real.parity.tables import Scenario

CORE = "io.k8s.api.core.v1."
SAME = {f"{CORE}EphemeralContainer": f"{CORE}Container"}
"""A kubelet reads the fields that these types share with the same code."""


def _name(definition: str, field: str) -> str:
    table = load()
    owner = SAME.get(definition, definition)
    return f"{table[owner if field in table[owner].fields else definition].short}.{field}"


def _set_in(value: Any, definition: str) -> Iterator[tuple[str, str | None]]:
    """The fields that a value sets, at any depth, each with the definition of its type."""
    for part in value if isinstance(value, list) else [value]:
        for field, inner in part.items() if isinstance(part, dict) else ():
            below = ref_of(load()[definition].fields[field].type)
            if inner != []:
                yield _name(definition, field), below
            if below and load()[below].fields:
                yield from _set_in(inner, below)


def _spec(scenario: Scenario) -> dict[str, Any]:
    added = [step["debug"] for step in scenario.steps if isinstance(step, dict) and "debug" in step]
    without_scripts = [{name: each[name] for name in each if name != "sh"} for each in added]
    return {**scenario.pod("n")["spec"], "ephemeralContainers": without_scripts}


def unplayed(scenarios: Iterable[Scenario]) -> set[str]:
    """The fields that no scenario sets, as `Type.field`. Those below such a field are left out."""
    played = dict(pair for each in scenarios for pair in _set_in(_spec(each), f"{CORE}PodSpec"))
    reached = {f"{CORE}PodSpec", *filter(None, played.values())}
    return {_name(each, field) for each in reached for field in load()[each].fields} - played.keys()
