"""Makes values for a schema from a seed, and small changes to them. Some have the wrong type on purpose."""

from __future__ import annotations

from random import Random
from typing import Any

from apimachinery.objects import Object

# The first of each format is valid.
FORMATS = {
    "byte": ["YQ==", "YWJj", "", "YQ", "+/+/", "-_-_"],
    "cidr": ["10.0.0.0/8", "::1/64", "fe80::1%eth0/64", "10.0.0.1", "010.0.0.1/33", "10.0.0.0/08"],
    "date": ["2020-02-29", "2024-01-01", "2021-02-29", "20200101"],
    "date-time": [
        "2024-01-01T00:00:00Z",
        "2020-05-05T10:00:00.5+02:00",
        "2024-01-01",
        "2024-01-01T24:00:00Z",
    ],
    "duration": ["1m", "2h30m", "3 days", "0", "soon", "-1.5s"],
    "email": ["a@example.com", "A <a@example.com>", "a@", "a b@example.com"],
    "hostname": ["example.com", "a", "a-b.example", "-a", "a..b", "a_b", "ab-c"],
    "ipv4": ["10.0.0.1", "010.0.0.1", "::1", "1.2.3", "::ffff:1.2.3.4"],
    "ipv6": ["::1", "10.0.0.1", "fe80::1%eth0", "::g"],
    "mac": ["00:11:22:33:44:55", "00-11-22-33-44-55", "0011.2233.4455", "00:11:22"],
    "unknown": ["a"],
    "uri": ["https://example.com/a", "/a", "a", "a:b", "http://a b"],
    "uuid": ["123e4567-e89b-12d3-a456-426614174000", "123e4567e89b12d3a456426614174000", "123"],
}
SCALARS: dict[str, list[Any]] = {
    "string": ["a", "ab", "ab", "abc", "", "1", "A-b", "ä"],
    "integer": [0, 1, 2, 2, 3, -1, 3_000_000_000],
    "number": [0.5, 1, 1.5, 2, 0.3, -1.25, 3_000_000.5],
    "boolean": [True, True, False],
}
ANYTHING = [None, None, None, "a", 1, 1.5, True, [], {}, {"u": 1}, [{"u": None}]]


class Generator:
    def __init__(self, random: Random, mistakes: float) -> None:
        self._random = random
        self._mistakes = mistakes

    def value(self, schema: Object) -> Any:
        random = self._random
        if random.random() < self._mistakes:
            return random.choice(ANYTHING)
        if schema.get("nullable") and random.random() < 0.3:
            return None
        if schema.get("x-kubernetes-int-or-string"):
            return random.choice([0, 1, "a", "5%"])
        if "type" not in schema:
            return random.choice(ANYTHING)
        if texts := FORMATS.get(schema.get("format", "")):
            return random.choice(texts) if random.random() < 0.5 else texts[0]
        if schema["type"] == "array":
            return [self.value(schema["items"]) for _ in range(random.choice([0, 1, 1, 2, 2, 3]))]
        if schema["type"] == "object":
            return self.object(schema)
        return random.choice(SCALARS[schema["type"]])

    def object(self, schema: Object) -> Object:
        random = self._random
        if "additionalProperties" in schema:
            keys = random.sample(["k1", "k2", "k.3"], random.randint(0, 3))
            return {key: self.value(schema["additionalProperties"]) for key in keys}
        made: Object = {}
        if schema.get("x-kubernetes-embedded-resource"):
            made = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": random.choice(["a", "b", "a/b"])}}
        for name, member in schema.get("properties", {}).items():
            if random.random() > (self._mistakes if name in schema.get("required", ()) else 0.2):
                made[name] = self.value(member)
        if random.random() < self._mistakes:
            made["unknown"] = random.choice(ANYTHING)
        return made

    def changed(self, value: Any, schema: Object) -> Any:
        """A copy with one part replaced, or with a list in another order."""
        random = self._random
        if isinstance(value, dict) and random.random() < 0.9:
            members = schema.get("properties") or dict.fromkeys(value, schema.get("additionalProperties"))
            if names := [name for name in members if members[name]]:
                name = random.choice(names)
                return {**value, name: self.changed(value.get(name), members[name])}
        if isinstance(value, list) and value and "items" in schema:
            first_changed = [self.changed(value[0], schema["items"]), *value[1:]]
            return random.choice(
                [first_changed, value[::-1], value[1:], [*value, self.value(schema["items"])]]
            )
        return self.value(schema)
