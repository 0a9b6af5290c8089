"""Checks the expressions of ValidatingAdmissionPolicies against the schemas of the matched kinds. Pure.

The results are only warnings in the policy's status. They never change what the policy does.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import product
from typing import Any

from apimachinery.objects import Object
from apimachinery.schema import openapi
from apimachinery.schema.decode import definition_of
from apimachinery.scheme import Kind, Scheme
from apiserver.extensions.declarations import declared
from apiserver.extensions.serving import OBJECT_META, CustomKind, crd_name, openapi_schemas
from apiserver.extensions.structural import INT_OR_STRING, Schema
from componentbase.cel import types
from componentbase.cel.expressions import typed_environment
from componentbase.cel.runtime import Environment, Invalid, result_type
from componentbase.cel.types import DYN, Type

MOST = 10  # the number of kinds that are checked for one rule
_PREFIX = "#/components/schemas/"
# The schemas of types that JSON can write in several forms, as expressions see them.
_SEEN_AS: Mapping[str, Schema] = {
    openapi.QUANTITY: {"type": "string"},
    openapi.INT_OR_STRING: {INT_OR_STRING: True},
}
# The types that variables keep, besides lists and maps.
_SIMPLE = frozenset({"bool", "bytes", "double", "duration", "int", "null", "string", "timestamp", "uint"})


def expression_warnings(spec: Mapping[str, Any], kinds: Sequence[Kind], params: Kind | None) -> list[Object]:
    """The `expressionWarnings` for the status of a policy, with the kinds of its objects and parameters."""
    given = None if params is None else type_of(params)
    against = [
        (f"{kind.api_version}, Kind={kind.kind}", _environment(type_of(kind), given, spec)) for kind in kinds
    ]
    return [
        {"fieldRef": f"spec.validations[{at}].{name}", "warning": "\n".join(found)}
        for at, validation in enumerate(spec.get("validations") or ())
        for name in ("expression", "messageExpression")
        if (found := list(_problems(validation.get(name) or "", against)))
    ]


def _problems(text: str, against: Sequence[tuple[str, Environment]]) -> Iterator[str]:
    for kind, environment in against if text else ():
        try:
            result_type(text, environment)
        except Invalid as error:
            yield f"{kind}: {error}\n"


def matched(spec: Mapping[str, Any], scheme: Scheme) -> list[Kind]:
    """The kinds that the rules name, in order. Rules with a wildcard for groups or versions have none."""
    found: dict[tuple[str, str, str], Kind] = {}
    for rule in (spec.get("matchConstraints") or {}).get("resourceRules") or ():
        groups, versions, resources = (
            sorted(rule.get(name) or ()) for name in ("apiGroups", "apiVersions", "resources")
        )
        if any("*" in name for name in (*groups, *versions)):
            continue
        kinds = [
            kind
            for group, version, resource in product(groups, versions, resources)
            if (kind := scheme.resource(group, version, resource)) is not None
        ]
        found |= {(kind.group, kind.version, kind.kind): kind for kind in kinds[:MOST]}
        if len(kinds) >= MOST:
            break
    return [found[key] for key in sorted(found)]


def param_kind(spec: Mapping[str, Any], scheme: Scheme) -> Kind | None:
    """The kind of the parameters; None if there are none, or if it is not served."""
    given = spec.get("paramKind")
    if given is None:
        return None
    group, _, version = given["apiVersion"].rpartition("/")
    return scheme.kind(group, version, given["kind"])


def _environment(obj: Type, params: Type | None, spec: Mapping[str, Any]) -> Environment:
    """The names for one kind. A variable can use the previous ones; if it is wrong, it can be anything."""
    variables: dict[str, Type] = {}
    for variable in spec.get("variables") or ():
        try:
            found = result_type(variable["expression"], typed_environment(obj, params, variables))
        except Invalid:
            found = DYN
        variables[variable["name"]] = _kept(found)
    return typed_environment(obj, params, variables)


def _kept(one: Type) -> Type:
    """The type of a variable with a value of this type. As in Kubernetes, the fields of objects are lost."""
    if one.kind in _SIMPLE:
        return one
    if one.kind == "list":
        return types.list_of(_kept(one.parameters[0]))
    if one.kind == "map":
        return types.map_of(_kept(one.parameters[0]), _kept(one.parameters[1]))
    return DYN


# -- types of kinds -----------------------------------------------------------------------------------------


def type_of(kind: Kind) -> Type:
    """The type of a kind's objects in expressions."""
    if isinstance(kind, CustomKind):
        name = crd_name(kind)
        return _declared(name, kind.kind, {**openapi.schemas([OBJECT_META]), **openapi_schemas(kind)})
    definition = definition_of(kind.group, kind.version, kind.kind)
    return DYN if definition is None else _builtin(definition, kind.kind)


@lru_cache(128)
def _builtin(definition: str, name: str) -> Type:
    return _declared(definition, name, openapi.schemas([definition]))


def _declared(definition: str, name: str, schemas: Mapping[str, Schema]) -> Type:
    found = declared(_resolved(schemas[definition], schemas, (definition,)), is_root=True, name=name)
    return DYN if found is None else found.type


def _resolved(schema: Schema, schemas: Mapping[str, Schema], above: tuple[str, ...]) -> Schema:
    """The schema without references. A schema inside itself becomes an object without fields."""
    whole: Sequence[Schema] = schema.get("allOf") or ()
    ref = (whole[0] if len(whole) == 1 else schema).get("$ref")
    if ref is not None:
        name = ref.removeprefix(_PREFIX)
        if name in _SEEN_AS:
            return _SEEN_AS[name]
        return {"type": "object"} if name in above else _resolved(schemas[name], schemas, (*above, name))
    out = dict(schema)
    for part in ("items", "additionalProperties"):
        if isinstance(schema.get(part), Mapping):
            out[part] = _resolved(schema[part], schemas, above)
    if "properties" in schema:
        members = schema["properties"].items()
        out["properties"] = {key: _resolved(member, schemas, above) for key, member in members}
    return out
