"""The objects of a cluster full of add-ons, generated from a seed. Pure.

Each operator has one API group. No two CRDs have a description in common, which is the worst case for memory.
"""

import base64
import random
from collections.abc import Iterator

from apimachinery.objects import Object
from kubeclient.resources import GVR

OPERATORS, KINDS, WEBHOOKS = 20, 15, 10
DOMAIN = "bench.example"
SECTIONS, FIELDS = 12, 20  # of each spec, and of each section: together 55 kB
_WORDS = """
    the of a is if pod name secret volume must may be set to for this field default value when not
    controller resource namespace selector certificate issuer endpoint policy status reference
"""
WORDS = _WORDS.split()
LEAVES: tuple[Object, ...] = (
    {"type": "string"},
    {"type": "string"},
    {"type": "boolean"},
    {"type": "integer", "format": "int32"},
    {"type": "string", "enum": ["Always", "Never"], "default": "Never"},
    {"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "atomic"},
    {"type": "object", "additionalProperties": {"type": "string"}},
)


def group(operator: int) -> str:
    return f"operator{operator}.{DOMAIN}"


def _described(schema: Object, chance: random.Random) -> Object:
    return {**schema, "description": " ".join(chance.choices(WORDS, k=chance.randint(5, 40)))}


def _section(chance: random.Random) -> Object:
    names = (f"{chance.choice(WORDS)}{chance.choice(WORDS).title()}{number}" for number in range(FIELDS))
    fields = {name: _described(chance.choice(LEAVES), chance) for name in names}
    return _described({"type": "object", "properties": fields}, chance)


def definition(operator: int, number: int, seed: int) -> Object:
    chance = random.Random(f"{operator}/{number}/{seed}")
    sizes = {"least": {"type": "integer"}, "most": {"type": "integer"}}
    spec = {
        "type": "object",
        "properties": sizes | {f"section{each}": _section(chance) for each in range(SECTIONS)},
        "x-kubernetes-validations": [{"rule": "self.least <= self.most"}],
    }
    schema = {"type": "object", "properties": {"spec": spec, "status": _section(chance)}}
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}}
    plural = f"thing{number}s"
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group(operator)}"},
        "spec": {
            "group": group(operator),
            "scope": "Namespaced",
            "names": {"kind": f"Thing{number}", "plural": plural},
            "versions": [{**version, "schema": {"openAPIV3Schema": schema}}],
        },
    }


def definitions(seed: int) -> list[Object]:
    return [definition(operator, number, seed) for operator in range(OPERATORS) for number in range(KINDS)]


def instance(resource: GVR, name: str) -> Object:
    return {
        "apiVersion": resource.api_version,
        "kind": resource.kind,
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"least": 1, "most": 2},
    }


def webhooks(url: str, authority: bytes) -> Iterator[Object]:
    """One configuration for each of the first operators, on the objects of its group."""
    for operator in range(WEBHOOKS):
        rule = {"apiGroups": [group(operator)], "apiVersions": ["*"], "resources": ["*"]}
        hook = {
            "name": group(operator),
            "clientConfig": {"url": f"{url}/{operator}", "caBundle": base64.b64encode(authority).decode()},
            "rules": [{**rule, "operations": ["CREATE", "UPDATE"]}],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        yield {"metadata": {"name": group(operator)}, "webhooks": [hook]}
