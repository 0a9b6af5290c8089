"""Decodes the OpenAPI documents of an extension server. Pure.

Its part of OpenAPI v2 becomes a part of ours. One value of the wrong type would make clients refuse the whole
document, so only known fields with the right types are passed on.
"""

from __future__ import annotations

from apimachinery.objects import Object
from apimachinery.schema.responses import EXTENSIONS, BooleanOr, MapOf, Schema
from apiserver.aggregation.documents import GroupVersion, openapi_path
from apiserver.registry.webhookresponses import decode

_INDEX: Schema = {"paths": MapOf({"serverRelativeURL": "string"})}

_BOUNDS = ("maxLength", "minLength", "maxItems", "minItems", "maxProperties", "minProperties")
_SCHEMA: dict[str, Schema] = {
    **dict.fromkeys(("$ref", "type", "format", "title", "description", "pattern"), "string"),
    **dict.fromkeys(("multipleOf", "maximum", "minimum"), "number"),
    **dict.fromkeys(("exclusiveMaximum", "exclusiveMinimum", "uniqueItems"), "boolean"),
    **dict.fromkeys(_BOUNDS, "int64"),
    "required": ["string"],
    "enum": ["raw"],
    "default": "raw",
    "example": "raw",
    EXTENSIONS: "raw",
}
_SCHEMA.update(
    items=_SCHEMA, allOf=[_SCHEMA], properties=MapOf(_SCHEMA), additionalProperties=BooleanOr(_SCHEMA)
)
_PARAMETER: Schema = {
    **dict.fromkeys(("$ref", "name", "in", "type", "description"), "string"),
    "required": "boolean",
    "uniqueItems": "boolean",
    "schema": _SCHEMA,
}
_OPERATION: Schema = {
    **{name: ["string"] for name in ("tags", "produces", "consumes", "schemes")},
    "operationId": "string",
    "description": "string",
    "parameters": [_PARAMETER],
    "responses": MapOf({"description": "string", "schema": _SCHEMA}),
    EXTENSIONS: "raw",
}
_METHODS = ("get", "put", "post", "delete", "patch", "head", "options")
_DOCUMENT: Schema = {
    "paths": MapOf({**dict.fromkeys(_METHODS, _OPERATION), "parameters": [_PARAMETER]}),
    "parameters": MapOf(_PARAMETER),
    "definitions": MapOf(_SCHEMA),
}


def v3_url(index: bytes, group_version: GroupVersion) -> str:
    """The URL of a group version's document; "" if the index has none. Raises Unusable."""
    entry = decode(index, _INDEX).get("paths", {}).get(openapi_path(group_version), {})
    return str(entry.get("serverRelativeURL", ""))


def v2_part(body: bytes, group_version: GroupVersion) -> Object:
    """The `definitions` of a document, and the `paths` of one group version. Raises Unusable."""
    document = decode(body, _DOCUMENT)
    prefix = f"/{openapi_path(group_version)}/"
    paths = {path: item for path, item in document.get("paths", {}).items() if path.startswith(prefix)}
    shared = {f"#/parameters/{name}": each for name, each in document.get("parameters", {}).items()}
    for item in paths.values():
        for owner in (item, *(item[method] for method in _METHODS if method in item)):
            if "parameters" in owner:
                owner["parameters"] = _resolved(owner["parameters"], shared)
    return {"paths": paths, "definitions": document.get("definitions", {})}


def _resolved(parameters: list[Object], shared: dict[str, Object]) -> list[Object]:
    """The complete parameters, without references. Our document has no shared ones."""
    resolved = [shared.get(each.get("$ref", ""), each) for each in parameters]
    return [each for each in resolved if _is_complete(each)]


def _is_complete(parameter: Object) -> bool:
    if parameter.get("in") == "body":
        return "name" in parameter and "schema" in parameter
    return parameter.get("in") in ("query", "path") and "name" in parameter and "type" in parameter
