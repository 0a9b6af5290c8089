"""Picks one random edit of an object, by a walk down its OpenAPI schema.

The walk prefers fields that are set, so it gets deep into a valid object. A struct that it adds has typical
values in its required fields. So most edits break at most one rule, and many break none.
"""

from __future__ import annotations

from random import Random
from typing import Any

from apimachinery.objects import Object
from tests.real.writes import values
from tests.real.writes.edits import ABSENT, Edit, Path, get, put

STOP_CHANCE = 0.08  # at each list, map or struct on the way


class Mutator:
    def __init__(self, definitions: dict[str, Object], random: Random) -> None:
        self._definitions = definitions
        self._random = random

    def edit(self, obj: Object, schema: Object, below: Path) -> Edit:
        """An edit at or below a path of field names."""
        for name in below:
            schema = self._resolve(schema)["properties"][name]
        return self._walk(get(obj, below), schema, below)

    def _walk(self, present: Any, schema: Object, path: Path) -> Edit:
        schema = self._resolve(schema)
        name = next(step for step in reversed(path) if isinstance(step, str))
        child = self._pick_child(present, schema)
        if child is None:
            candidates = values.candidates(name, schema)
            is_typical = self._random.random() < 0.25
            return Edit(path, candidates[0] if is_typical else self._random.choice([*candidates, ABSENT]))
        if self._random.random() < STOP_CHANCE:
            return Edit(path, self._replace_whole(present, name, schema))
        step, child_schema = child
        if present not in (ABSENT, None):
            return self._walk(get(present, (step,)), child_schema, (*path, step))
        added = self._typical(name, schema)
        inside = self._walk(get(added, (step,)), child_schema, (*path, step))
        return Edit(path, put(added, inside.path[len(path) :], inside.value))

    def _pick_child(self, present: Any, schema: Object) -> tuple[str | int, Object] | None:
        stays_inside = isinstance(present, (dict, list)) and present and self._random.random() < 0.5
        if "items" in schema:
            count = len(present) if isinstance(present, list) else 0
            return self._random.randrange(count if stays_inside else count + 1), schema["items"]
        if "properties" in schema:
            names = sorted(schema["properties"].keys() - {"managedFields"})
            if stays_inside:
                names = [name for name in names if name in present] or names
            name = self._random.choice(names)
            return name, schema["properties"][name]
        if element := schema.get("additionalProperties"):
            is_amount = self._resolve(element).get("name") == "Quantity"
            keys = values.RESOURCES if is_amount else [*values.LABEL_KEYS, *values.NAMES]
            return self._random.choice(sorted(present) if stays_inside else keys), element
        return None

    def _replace_whole(self, present: Any, name: str, schema: Object) -> Any:
        """Remove a list, map or struct, empty a struct, or repeat the items of a list."""
        choices = [ABSENT, self._typical(name, schema)]
        if "properties" in schema:
            choices.append({})
        if isinstance(present, list):
            choices.append(present * 2)
        return self._random.choice(choices)

    def _typical(self, name: str, schema: Object) -> Any:
        schema = self._resolve(schema)
        if "items" in schema:
            return [self._typical(name, schema["items"])]
        if fields := schema.get("properties"):
            # A reference needs its name, although the schema calls it optional.
            needed = {*schema.get("required", ()), "name"} & fields.keys()
            return {each: self._typical(each, fields[each]) for each in sorted(needed)}
        if element := schema.get("additionalProperties"):
            return {"cpu": self._typical(name, element)}
        return values.candidates(name, schema)[0]

    def _resolve(self, schema: Object) -> Object:
        """Follow a reference. The result has the short name of its type."""
        reference = schema.get("allOf", [schema])[0].get("$ref")
        if reference is None:
            return schema
        return self._definitions[reference.rpartition("/")[2]] | {"name": reference.rpartition(".")[2]}
