"""Creates a `CustomKind` for each served version of a CustomResourceDefinition. Pure.

Objects are stored in the storage version. The conversion strategy `None` changes only apiVersion;
`Webhook` calls a webhook (conversion.py). When an object is read, missing fields get the defaults of the
stored version, and fields that the requested version does not have are removed.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Mapping
from compression import zstd
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, ClassVar

import orjson

from apimachinery import errors, gotext
from apimachinery.errors import Cause
from apimachinery.field import invalid
from apimachinery.managedfields.walk import same
from apimachinery.objects import Object, dig
from apimachinery.schema import table
from apimachinery.scheme import ALL_VERBS, Column, Converter, Kind, Scale, Strategy
from apimachinery.selectors import scalar
from apimachinery.table import AGE, NAME, Since
from apiserver.extensions import cel, embedded, objectmeta, structural, validation
from apiserver.extensions.jsonpath import compile_path, simple_path
from apiserver.extensions.structural import Schema
from apiserver.extensions.versions import version_order

GROUP, RESOURCE = "apiextensions.k8s.io", "customresourcedefinitions"
# The verbs in discovery while a CRD is being deleted.
REMAINING_VERBS = ("delete", "deletecollection", "get", "list", "watch")
ANYTHING: Schema = {"type": "object", structural.PRESERVE: True}
# If one of these errors occurs, the validation rules are not run.
_BLOCKING = (
    "FieldValueNotSupported",
    "FieldValueRequired",
    "FieldValueTooLong",
    "FieldValueTooMany",
    "FieldValueTypeInvalid",
)
_UNCHECKED = (
    "some validation rules were not checked because the object was invalid; correct the existing errors to "
    "complete validation"
)


@dataclass(frozen=True, slots=True)
class CustomKind(Kind):
    """A kind from a CustomResourceDefinition. `schema` is the compact schema of its version."""

    is_custom: ClassVar[bool] = True
    schema: Schema = field(default_factory=dict)
    schemas: Mapping[str, Schema] = field(default_factory=dict)  # those of all versions, by apiVersion
    described: bytes = b""  # the schema with its descriptions, as compressed JSON. Only OpenAPI needs it
    digest: bytes = b""  # of the CRD, from `digest_of`
    served_verbs: tuple[str, ...] = ALL_VERBS  # those in discovery; all others are served as well
    deprecation: str = ""  # the warning for every request; "" if the version is not deprecated

    def prune(self, obj: Object) -> list[str]:
        """Remove unknown fields in place. Returns their paths."""
        return structural.prune(obj, self.schema)


def storage_version(crd: Object) -> str:
    """The apiVersion in which objects are stored."""
    spec = crd["spec"]
    name = next(version["name"] for version in spec["versions"] if version.get("storage"))
    return f"{spec['group']}/{name}"


def schemas_of(crd: Object) -> dict[str, Schema]:
    """The compact schemas by apiVersion."""
    group, versions = crd["spec"]["group"], crd["spec"]["versions"]
    return {f"{group}/{each['name']}": structural.compact(schema_of(crd, each)) for each in versions}


def digest_of(crd: Object) -> bytes:
    """A hash of everything that the kinds of a CRD depend on."""
    names, terminating = dig(crd, "status", "acceptedNames"), "deletionTimestamp" in crd["metadata"]
    return hashlib.sha256(orjson.dumps([crd["spec"], names, terminating])).digest()


def kinds_of(crd: Object, converter: Converter | None = None) -> list[CustomKind]:
    """The kinds of all served versions, preferred version first.

    `converter` converts between versions; None if only apiVersion differs.
    """
    spec = crd["spec"]
    served = [version for version in spec["versions"] if version.get("served")]
    served.sort(key=lambda version: version_order(version["name"]))
    schemas = schemas_of(crd)
    return [_kind(crd, version, schemas, converter) for version in served]


def schema_of(crd: Object, version: Object) -> Schema:
    schema = (version.get("schema") or {}).get("openAPIV3Schema") or ANYTHING
    # Only a CRD that was created as v1beta1 can have this field. Pruning would destroy its users' data.
    return structural.without_pruning(schema) if crd["spec"].get("preserveUnknownFields") else schema


def _kind(
    crd: Object, version: Object, schemas: Mapping[str, Schema], converter: Converter | None
) -> CustomKind:
    spec, names = crd["spec"], (crd.get("status") or {}).get("acceptedNames") or crd["spec"]["names"]
    subresources = version.get("subresources") or {}
    selectable = tuple(item["jsonPath"] for item in version.get("selectableFields") or ())
    terminating = "deletionTimestamp" in crd["metadata"]
    api_version, stored = f"{spec['group']}/{version['name']}", storage_version(crd)
    schema, scale = schemas[api_version], _scale(subresources.get("scale"))
    strategy = _strategy(schema, selectable, scale, has_status="status" in subresources)
    strategy = replace(strategy, after_read=objectmeta.coercer(schemas))
    return CustomKind(
        group=spec["group"],
        version=version["name"],
        kind=names["kind"],
        resource=names["plural"],
        namespaced=spec["scope"] == "Namespaced",
        storage_prefix=f"{spec['group']}/{names['plural']}",
        singular=names.get("singular") or "",
        list_kind=names.get("listKind") or "",
        short_names=tuple(names.get("shortNames") or ()),
        categories=tuple(names.get("categories") or ()),
        served_verbs=REMAINING_VERBS if terminating else ALL_VERBS,
        subresources=tuple(name for name in ("status", "scale") if name in subresources),
        columns=tuple(_columns(version)),
        strategy=replace(strategy, prepare_create=_refuser(crd)) if terminating else strategy,
        scale=scale,
        scales=_scales_of(spec),
        to_storage=_writer(stored, None if stored == api_version else schemas[stored]),
        from_storage=_reader(api_version, None if converter else schemas, schema),
        converter=converter,
        schema=schema,
        schemas=schemas,
        described=zstd.compress(orjson.dumps(schema_of(crd, version))),
        digest=digest_of(crd),
        stored_version=stored,
        deprecation=_deprecation(spec, version),
    )


def _refuser(crd: Object) -> Callable[[Object], None]:
    """The check of new objects while their CRD is being deleted. An apply can create objects too."""

    def refuse(obj: Object) -> None:
        plural, _, group = crd["metadata"]["name"].partition(".")
        why = "create not allowed while custom resource definition is terminating"
        raise errors.forbidden(group, plural, obj["metadata"]["name"], why)

    return refuse


def _deprecation(spec: Object, version: Object) -> str:
    """The warning for a deprecated version. By default it recommends the best of the newer ones."""
    if not version.get("deprecated"):
        return ""
    if "deprecationWarning" in version:
        return str(version["deprecationWarning"])
    group, name, kind = spec["group"], version["name"], spec["names"]["kind"]
    current = [each["name"] for each in spec["versions"] if each.get("served") and not each.get("deprecated")]
    best = min([name, *current], key=version_order)
    advice = f"; use {group}/{best} {kind}" if best != name else ""
    return f"{group}/{name} {kind} is deprecated{advice}"


def _writer(stored: str, schema: Schema | None) -> Callable[[Object], Object]:
    """The function that prepares objects for storage.

    Fields that the storage version does not have are lost, in the response as well. `schema` is None if the
    object already has the storage version.
    """

    def to_storage(obj: Object) -> Object:
        if schema is not None:
            structural.prune(obj, schema)
        return {**obj, "apiVersion": stored}

    return to_storage


def _reader(
    api_version: str, schemas: Mapping[str, Schema] | None, schema: Schema
) -> Callable[[Object], Object]:
    """The function that prepares stored objects for readers.

    Defaults are those of the version in etcd. With a webhook they are set before the conversion, and
    `schemas` is None.
    """

    def from_storage(obj: Object) -> Object:
        if schemas is not None:
            structural.default(obj, schemas.get(obj.get("apiVersion", ""), schema))
        obj["apiVersion"] = api_version
        structural.prune(obj, schema)
        return obj

    return from_storage


def _scales_of(spec: Object) -> dict[str, Scale | None]:
    return {
        f"{spec['group']}/{version['name']}": _scale(dig(version, "subresources", "scale"))
        for version in spec["versions"]
    }


def _scale(given: Mapping[str, Any] | None) -> Scale | None:
    if given is None:
        return None
    return Scale(given["specReplicasPath"], given["statusReplicasPath"], given.get("labelSelectorPath") or "")


# -- the strategy -------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class _Validator:
    schema: Schema
    scale: Scale | None

    @cached_property
    def rules(self) -> cel.Rules:
        """They are compiled for the first write, because most kinds of an add-on never have an object."""
        return cel.compile_rules(self.schema)

    def validate(self, obj: Object, old: Any = structural.MISSING) -> list[Cause]:
        causes = list(validation.validate(obj, self.schema, "", old))
        if self.scale:
            causes += _counted(obj, self.scale.spec_replicas, self.scale.status_replicas)
        causes += embedded.resources(obj, self.schema)
        return self._with_lists_and_rules(causes, obj, old)

    def validate_status(self, obj: Object, old: Object) -> list[Cause]:
        """The schema is checked only for the status, but the rules run for the whole object."""
        causes: list[Cause] = []
        schema = structural.schema_of_field(self.schema, "status")
        if schema is not None and "status" in obj:
            causes += validation.validate_part(obj["status"], schema, "status", old.get("status"))
        if self.scale:
            causes += _counted(obj, self.scale.status_replicas)
        return self._with_lists_and_rules(causes, obj, old)

    def _with_lists_and_rules(self, causes: list[Cause], obj: Object, old: Any) -> list[Cause]:
        duplicates = list(embedded.repeated(obj, self.schema))
        if duplicates and not any(embedded.repeated(old, self.schema)):
            causes = [*causes, *duplicates]
        if self.rules and any(cause.reason in _BLOCKING for cause in causes):
            return [*causes, invalid("<nil>", None, _UNCHECKED)]
        return [*causes, *self.rules.check(obj, old)]


def _finalizer_warnings(obj: Object, old: Object | None) -> Iterator[str]:
    """Built-in kinds refuse a finalizer without a domain. For custom resources it is only unwise."""
    added = set(obj["metadata"].get("finalizers") or ())
    if old is not None:
        added -= set(old["metadata"].get("finalizers") or ())
    for name in sorted(added - {"orphan", "foregroundDeletion", "kubernetes"}):
        if "/" not in name:
            with_path = " including a path (/)" if "." in name else ""
            yield (
                f'metadata.finalizers: "{name}": prefer a domain-qualified finalizer name{with_path} '
                "to avoid accidental conflicts with other finalizer writers"
            )


def _strategy(
    schema: Schema, selectable: tuple[str, ...], scale: Scale | None, *, has_status: bool
) -> Strategy:
    validator = _Validator(schema, scale)
    paths = {path.lstrip("."): simple_path(path) for path in selectable}

    def prepare_create(obj: Object) -> None:
        if has_status:
            obj.pop("status", None)

    def prepare_update(new: Object, old: Object) -> None:
        # The generation changes with everything except metadata, and except a status that is a subresource.
        if not same(_desired_state(new, has_status), _desired_state(old, has_status)):
            new["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1

    def canonicalize(obj: Object) -> None:
        # Decoding has pruned every body but that of an apply, whose unknown fields count until here.
        structural.prune(obj, schema)

    return Strategy(
        default=lambda obj: structural.default(obj, schema),
        prepare_create=prepare_create,
        prepare_update=prepare_update,
        validate=validator.validate,
        revalidate=validator.validate,
        status_validate_update=validator.validate_status,
        warnings=_finalizer_warnings,
        canonicalize=canonicalize,
        fields=lambda obj: {name: scalar(dig(obj, *path)) for name, path in paths.items()},
        allow_unconditional_update=False,
    )


def _counted(obj: Object, *paths: str) -> Iterator[Cause]:
    """The errors if the fields for the scale subresource are not valid numbers of replicas."""
    for path in paths:
        found = dig(obj, *path.strip(".").split("."))
        if found is None:
            continue
        if not isinstance(found, int) or isinstance(found, bool):
            kind = gotext.type_name(found)
            why = f"{path} accessor error: {gotext.plain(found)} is of the type {kind}, expected int64"
            yield invalid(path, 0, why)
        elif found < 0:
            yield invalid(path, found, "should be a non-negative integer")
        elif found >= 1 << 31:
            yield invalid(path, found, f"should be less than or equal to {(1 << 31) - 1}")


def _desired_state(obj: Object, has_status: bool) -> Object:
    left_out = ("metadata", "status") if has_status else ("metadata",)
    return {name: value for name, value in obj.items() if name not in left_out}


# -- columns ------------------------------------------------------------------------------------------------


def _columns(version: Object) -> Iterator[Column]:
    """The printer columns.

    If one has an invalid path, there are only the default columns, as in Kubernetes.
    """
    given = version.get("additionalPrinterColumns") or ()
    try:
        for item in given:
            compile_path(item["jsonPath"])
    except ValueError:
        given = ()
    yield NAME
    for item in given:
        yield Column(
            item["name"],
            _cell(item["jsonPath"], item["type"]),
            type=item["type"],
            format=item.get("format", ""),
            description=item.get("description")
            or f"Custom resource definition column (in JSONPath format): {item['jsonPath']}",
            priority=item.get("priority", 0),
        )
    if not given:
        yield replace(AGE, type="date")


def _cell(path: str, kind: str) -> Callable[[Object], Any]:
    find = compile_path(path)

    def cell(obj: Object) -> Any:
        found = find(obj)
        return convert_cell(found[0], kind) if found and found[0] is not None else None

    return cell


def convert_cell(value: Any, kind: str) -> Any:
    """Convert a value to a column's type; None if it has a different type (tableconvertor)."""
    if kind == "string":
        return (
            value
            if isinstance(value, str)
            else scalar(value)
            if not isinstance(value, (dict, list))
            else (orjson.dumps(value).decode())
        )
    if kind == "date":
        return Since(value, absent="<unknown>") if isinstance(value, str) else None
    if kind == "boolean":
        return value if isinstance(value, bool) else None
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return None
    return int(value) if kind == "integer" else float(value)


# -- schemas for OpenAPI ------------------------------------------------------------------------------------


def crd_name(kind: CustomKind, *, of_list: bool = False) -> str:
    """The name in the OpenAPI document: `com.example.stable.v1.CronTab` for the group stable.example.com."""
    return ".".join(
        [*reversed(kind.group.split(".")), kind.version, kind.list_kind if of_list else kind.kind]
    )


OBJECT_META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
LIST_META = "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta"


def openapi_schemas(kind: CustomKind) -> dict[str, Any]:
    """The OpenAPI schemas of a kind and of its list."""
    name = crd_name(kind)
    gvk = {"group": kind.group, "version": kind.version}
    own = orjson.loads(zstd.decompress(kind.described))
    own["properties"] = {
        **_envelope(OBJECT_META),
        **{
            key: value
            for key, value in (own.get("properties") or {}).items()
            if key not in structural.ENVELOPE
        },
    }
    own["x-kubernetes-group-version-kind"] = [{**gvk, "kind": kind.kind}]
    listed: Object = {
        "description": f"{kind.list_kind} is a list of {kind.kind}",
        "type": "object",
        "required": ["items"],
        "properties": {
            **_envelope(LIST_META),
            "items": {
                "description": f"List of {kind.resource}.",
                "type": "array",
                "items": {"allOf": [{"$ref": f"#/components/schemas/{name}"}], "default": {}},
            },
        },
        "x-kubernetes-group-version-kind": [{**gvk, "kind": kind.list_kind}],
    }
    if kind.selectable_fields:
        for schema in (own, listed):
            schema["x-kubernetes-selectable-fields"] = [
                {"fieldPath": path} for path in kind.selectable_fields
            ]
    return {name: own, crd_name(kind, of_list=True): listed}


def _envelope(metadata: str) -> dict[str, Any]:
    """The fields that all objects or all lists have, described as those of a built-in kind."""
    model = "io.k8s.api.core.v1.ConfigMap" + ("List" if metadata == LIST_META else "")
    fields = table.load()[model].fields
    reference = {"allOf": [{"$ref": f"#/components/schemas/{metadata}"}], "default": {}}
    types: dict[str, Object] = {
        "apiVersion": {"type": "string"},
        "kind": {"type": "string"},
        "metadata": reference,
    }
    return {name: {**schema, "description": fields[name].description} for name, schema in types.items()}
