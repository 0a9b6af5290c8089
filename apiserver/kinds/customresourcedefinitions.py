"""CustomResourceDefinitions (apiextensions.k8s.io/v1). `extensions/` serves the custom resources."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import spec_of
from apimachinery.objects import Object
from apimachinery.schema import table
from apimachinery.scheme import Kind, Strategy
from apimachinery.table import CREATED_AT
from apiserver.extensions import approval, conditions, schemas, structural
from apiserver.extensions.conversion import REVIEWS
from apiserver.extensions.rules import field_path
from apiserver.extensions.validation import format_of
from apiserver.kinds.webhookclientconfig import client_config

SCOPES = ("Cluster", "Namespaced")
CONVERSIONS = ("None", "Webhook")
COLUMN_TYPES = ("boolean", "date", "integer", "number", "string")
COLUMN_FORMATS = ("byte", "date", "date-time", "double", "float", "int32", "int64", "password")
MAX_SELECTABLE = 8
MAX_WARNING = 256  # bytes
# Faults in members that all versions share are reported with these paths, as in Kubernetes.
SHARED = {
    "schema": "spec.validation",
    "subresources": "spec.subresources",
    "additionalPrinterColumns": "spec.additionalPrinterColumns",
    "selectableFields": "spec.selectableFields",
}


def _default(crd: Object) -> None:
    spec = common.spec_for(crd)
    names = spec.setdefault("names", {})
    if names.get("kind"):
        names["singular"] = names.get("singular") or names["kind"].lower()
        names["listKind"] = names.get("listKind") or f"{names['kind']}List"
    conversion = spec.setdefault("conversion", {"strategy": "None"})
    if conversion.get("webhook") == {}:
        del conversion["webhook"]
    if "status" in crd and not crd["status"].get("storedVersions"):
        _store(crd)
    service = common.dig(spec, "conversion", "webhook", "clientConfig", "service")
    if service is not None:
        service.setdefault("port", 443)
    for version in spec.get("versions") or ():
        version.setdefault("served", False)
        version.setdefault("storage", False)


def _schema_of(version: Mapping[str, Any]) -> Any:
    return (version.get("schema") or {}).get("openAPIV3Schema")


def _prepare_create(crd: Object) -> None:
    crd["status"] = {"acceptedNames": {"kind": "", "plural": ""}, "conditions": [], "storedVersions": []}
    _store(crd)


def _store(crd: Object) -> None:
    """Add the storage version to `status.storedVersions`."""
    status = {**(crd.get("status") or {})}
    stored = list(status.get("storedVersions") or ())
    storage = next((each for each in spec_of(crd).get("versions") or () if each.get("storage")), None)
    if storage is not None and storage.get("name", "") not in stored:
        crd["status"] = {**status, "storedVersions": [*stored, storage.get("name", "")]}


# -- validation ---------------------------------------------------------------------------------------------


def _validate(crd: Object, old: Object | None = None) -> Iterator[Cause]:
    spec = spec_of(crd)
    names, group = spec.get("names") or {}, spec.get("group", "")
    if old is None and o.name(crd) != f"{names.get('plural', '')}.{group}":
        yield field.invalid("metadata.name", o.name(crd), 'must be spec.names.plural+"."+spec.group')
    if not group:
        yield field.required("spec.group")
    elif problems := meta.dns1123_subdomain(group):
        yield field.invalid("spec.group", group, ",".join(problems))
    elif "." not in group:
        yield field.invalid("spec.group", group, "should be a domain with at least one dot")
    yield from _approved(crd, old, group)
    yield from common.one_of("spec.scope", spec.get("scope"), SCOPES)
    yield from _names(names, "spec.names")
    yield from _conversion(spec.get("conversion") or {})
    if spec.get("preserveUnknownFields") and not (old and spec_of(old).get("preserveUnknownFields")):
        detail = f"cannot set to true, set {structural.PRESERVE} to true in spec.versions[*].schema instead"
        yield field.invalid("spec.preserveUnknownFields", True, detail)
    before = {each.get("name"): _schema_of(each) for each in spec_of(old or {}).get("versions") or ()}
    yield from _versions(spec.get("versions") or [], before)
    yield from _stored(crd)


def _approved(crd: Object, old: Object | None, group: str) -> Iterator[Cause]:
    """Groups of the Kubernetes project need an annotation that says where the CRD was approved."""
    if not approval.is_protected(group):
        return
    state = approval.state_of(crd)
    if old is not None and approval.state_of(old).reason == state.reason:
        return
    path = f"metadata.annotations[{approval.ANNOTATION}]"
    if state.reason == approval.MISSING:
        yield field.required(path, state.message)
    elif state.reason == approval.INVALID:
        yield field.invalid(path, o.annotations_of(crd)[approval.ANNOTATION], state.message)


def _names(names: Mapping[str, Any], path: str) -> Iterator[Cause]:
    for name in ("plural", "singular", "kind", "listKind"):
        value, mixed = names.get(name) or "", name in ("kind", "listKind")
        if not value:
            yield field.required(f"{path}.{name}")
        elif problems := meta.dns1035_label(value.lower() if mixed else value):
            prefix = "may have mixed case, but should otherwise match: " if mixed else ""
            yield field.invalid(f"{path}.{name}", value, prefix + ",".join(problems))
    for list_name in ("shortNames", "categories"):
        for at, value in enumerate(names.get(list_name) or ()):
            if problems := meta.dns1035_label(value):
                yield field.invalid(f"{path}.{list_name}[{at}]", value, ",".join(problems))
    if names.get("kind") and names.get("kind") == names.get("listKind"):
        yield field.invalid(f"{path}.listKind", names["listKind"], "kind and listKind may not be the same")


def _conversion(conversion: Mapping[str, Any]) -> Iterator[Cause]:
    """Validate the conversion. As in Kubernetes, the field paths are those of the internal type."""
    path, strategy, webhook = "spec.conversion", conversion.get("strategy"), conversion.get("webhook") or {}
    config, versions = webhook.get("clientConfig"), webhook.get("conversionReviewVersions") or []
    yield from common.one_of(f"{path}.strategy", strategy, CONVERSIONS)
    if strategy != "Webhook":
        for name, given in (("webhookClientConfig", config), ("conversionReviewVersions", versions)):
            if given not in (None, []):
                yield field.forbidden(
                    f"{path}.{name}", "should not be set when strategy is not set to Webhook"
                )
        return
    where = f"{path}.webhookClientConfig"
    if config is None:
        yield field.required(where, "required when strategy is set to Webhook")
    elif (config.get("url") is None) == (config.get("service") is None):
        yield field.required(where, "exactly one of url or service is required")
    else:
        yield from client_config(config, where)
    yield from _review_versions(versions, f"{path}.conversionReviewVersions")


def _review_versions(versions: list[str], path: str) -> Iterator[Cause]:
    if not versions:
        yield field.required(path)
    elif not set(versions) & set(REVIEWS):
        yield field.invalid(path, versions, f"must include at least one of {', '.join(REVIEWS)}")
    duplicates = field.duplicate_indexes(versions)
    for at, version in enumerate(versions):
        if at in duplicates:
            yield field.invalid(f"{path}[{at}]", version, "duplicate version")
            continue
        yield from checks.each(f"{path}[{at}]", version, meta.dns1035_label)


# -- versions -----------------------------------------------------------------------------------------------


def _versions(versions: list[Object], before: Mapping[Any, Any]) -> Iterator[Cause]:
    """Validate the versions. `before` has the old schemas by version."""
    names = [version.get("name", "") for version in versions]
    if len(set(names)) < len(names):
        yield field.invalid("spec.versions", names, "must contain unique version names")
    if sum(bool(version.get("storage")) for version in versions) != 1:
        yield field.invalid("spec.versions", names, "must have exactly one version marked as storage version")
    shared = {name for name in SHARED if all(each.get(name) == versions[0].get(name) for each in versions)}
    for at, version in enumerate(versions):
        path = f"spec.versions[{at}]"
        if problems := meta.dns1035_label(names[at]):
            for where in (f"{path}.name", "spec.version") if at == 0 and names[at] else (f"{path}.name",):
                yield field.invalid(where, names[at], ",".join(problems))
        yield from _deprecation(version, path)
        if _schema_of(version) is None:
            yield field.required(f"{path}.schema.openAPIV3Schema")
        yield from _version(version, path, set(SHARED) - shared, before)
    if versions:
        yield from _version(versions[0], "", shared, before)


def _deprecation(version: Mapping[str, Any], path: str) -> Iterator[Cause]:
    text, where = version.get("deprecationWarning"), f"{path}.deprecationWarning"
    if text is None:
        return
    if not version.get("deprecated"):
        yield field.invalid(where, text, "can only be set for deprecated versions")
        return
    if len(text.encode()) > MAX_WARNING:
        yield field.invalid(where, text, f"must be <= {MAX_WARNING} characters long")
    if not text:
        yield field.invalid(where, text, "must not be an empty string")
    for at, character in enumerate(text):
        if not character.isprintable():
            why = f"non-printable character found at index {len(text[:at].encode())}"
            yield field.invalid(where, text, f"must only contain printable UTF-8 characters; {why}")
            return


def _version(version: Object, path: str, members: set[str], before: Mapping[Any, Any]) -> Iterator[Cause]:
    """Validate these members of a version. Without a path, they are those that all versions share."""
    places = {name: f"{path}.{name}" if path else SHARED[name] for name in members}
    schema, subresources = _schema_of(version), version.get("subresources") or {}
    if "schema" in places and schema is not None:
        where, has_status = f"{places['schema']}.openAPIV3Schema", subresources.get("status") is not None
        if schema == before.get(version.get("name"), ()):
            yield from schemas.root_causes(schema, where, has_status=has_status)
        else:
            yield from schemas.causes(schema, where, has_status=has_status)
    if "subresources" in places:
        yield from _subresources(subresources, places["subresources"])
    if "additionalPrinterColumns" in places:
        yield from _printed(version.get("additionalPrinterColumns") or (), places["additionalPrinterColumns"])
    if "selectableFields" in places:
        yield from _selectable(
            version.get("selectableFields") or (), schema or {}, places["selectableFields"]
        )


def _subresources(given: Mapping[str, Any], path: str) -> Iterator[Cause]:
    scale = given.get("scale")
    if scale is None:
        return
    roots = {
        "specReplicasPath": (".spec.",),
        "statusReplicasPath": (".status.",),
        "labelSelectorPath": (".spec.", ".status."),
    }
    for name, allowed in roots.items():
        value, where = scale.get(name) or "", f"{path}.scale.{name}"
        if not value:
            if name != "labelSelectorPath":
                yield field.required(where)
        elif not value.startswith("."):
            yield field.invalid(where, value, "must be a simple json path starting with .")
        elif not value.startswith(allowed):
            shown = " or ".join(root[:-1] for root in allowed)
            either = "either " if len(allowed) > 1 else ""
            yield field.invalid(where, value, f"should be a json path under {either}{shown}")


def _printed(columns: Any, path: str) -> Iterator[Cause]:
    for at, item in enumerate(columns):
        where, kind, format_name = f"{path}[{at}]", item.get("type") or "", item.get("format") or ""
        if not item.get("name"):
            yield field.required(f"{where}.name")
        if kind not in COLUMN_TYPES:
            why = f"must be one of {','.join(COLUMN_TYPES)}"
            yield field.invalid(f"{where}.type", kind, why) if kind else field.required(f"{where}.type", why)
        if format_name and format_name not in COLUMN_FORMATS:
            yield field.invalid(f"{where}.format", format_name, f"must be one of {','.join(COLUMN_FORMATS)}")
        if not item.get("jsonPath"):
            yield field.required(f"{where}.JSONPath")
        elif not item["jsonPath"].startswith("."):
            why = "must be a simple json path starting with ."
            yield field.invalid(f"{where}.JSONPath", item["jsonPath"], why)


def _selectable(fields: Any, schema: Object, path: str) -> Iterator[Cause]:
    seen: set[str] = set()
    for at, item in enumerate(fields):
        where, text = f"{path}[{at}].jsonPath", item.get("jsonPath") or ""
        if not text:
            yield field.required(where)
            continue
        try:
            found, below = field_path(text, schema, quoted=False)
        except ValueError as error:
            yield field.invalid(where, text, f"is an invalid path: {error}")
            continue
        if found.partition(".")[0] == "metadata":
            yield field.invalid(where, text, "must not point to fields in metadata")
        if below.get("type") not in ("string", "boolean", "integer"):
            allowed = "Enum string fields and strings with formats are allowed."
            yield field.invalid(
                where, text, f"must point to a field of type string, boolean or integer. {allowed}"
            )
        if found in seen:
            yield field.duplicate(where, text)
        seen.add(found)
    if len(seen) > MAX_SELECTABLE:
        yield field.too_many(path, len(seen), MAX_SELECTABLE)


def _stored(crd: Object) -> Iterator[Cause]:
    """A version cannot be removed while objects may be stored in it."""
    path, stored = "status.storedVersions", common.status_of(crd).get("storedVersions") or []
    if not stored:
        yield field.invalid(path, None, "must have at least one stored version")
        return
    versions = spec_of(crd).get("versions") or ()
    for version in versions:
        if version.get("storage") and version.get("name", "") not in stored:
            yield field.invalid(path, stored, f"must have the storage version {version.get('name')}")
    names = [version.get("name", "") for version in versions]
    for at, name in enumerate(stored):
        if name not in names:
            detail = (
                f"missing from spec.versions; {name} was previously a storage version, and must remain in "
                f"spec.versions until a storage migration ensures no data remains persisted in {name} and "
                f"removes {name} from status.storedVersions"
            )
            yield field.invalid(f"{path}[{at}]", name, detail)


def _validate_update(new: Object, old: Object) -> Iterator[Cause]:
    after, before = spec_of(new), spec_of(old)
    names, old_names = after.get("names") or {}, before.get("names") or {}
    if conditions.is_true(old, conditions.ESTABLISHED):
        yield from common.immutable("spec.scope", after.get("scope"), before.get("scope"))
        yield from common.immutable("spec.names.kind", names.get("kind"), old_names.get("kind"))
    yield from common.immutable("spec.group", after.get("group"), before.get("group"))
    yield from common.immutable("spec.names.plural", names.get("plural"), old_names.get("plural"))
    yield from _bundle(new, old)


def _bundle(new: Object, old: Object) -> Iterator[Cause]:
    """The CA bundle of a served CRD may not become invalid, because that would stop its service."""
    if not conditions.is_true(old, conditions.ESTABLISHED) or conditions.bundle_fault(old):
        return
    if fault := conditions.bundle_fault(new):
        given = spec_of(new)["conversion"]["webhook"]["clientConfig"]["caBundle"]
        yield field.invalid("spec.conversion.webhookClientConfig.caBundle", given, fault)


def _warnings(crd: Object, old: Object | None) -> Iterable[str]:
    """Warn about new parts of schemas that lack their effect, and about versions that only we serve."""
    before = set() if old is None else set(_schema_warnings(old))
    yield from (text for text in _schema_warnings(crd) if text not in before)
    group = spec_of(crd).get("group")
    built_in_versions = {version for its_group, version, _ in table.load().by_kind if its_group == group}
    for version in spec_of(crd).get("versions") or ():
        # Kubernetes serves its alpha and beta versions only on request.
        name = version["name"]
        if version.get("served") and name in built_in_versions and name[1:].isdecimal():
            yield f"{group}/{name} is built in: Hardway serves custom resources there, Kubernetes does not"


def _schema_warnings(crd: Object) -> list[str]:
    formats: dict[str, None] = {}
    sets: set[str] = set()
    for version in spec_of(crd).get("versions") or ():
        for schema in structural.subschemas(_schema_of(version) or {}):
            name = schema.get("format")
            if name and not format_of(schema):
                formats[f'unrecognized format "{name}"'] = None
            item_type = o.dig(schema, "items", "type")
            if schema.get("x-kubernetes-list-type") == "set" and item_type in ("array", "object"):
                sets.add(
                    f'x-kubernetes-list-type: set for items of type "{item_type}" '
                    "is not supported by server-side apply or CEL validation rules"
                )
    return [*formats, *sorted(sets)]


def _validate_status(new: Object, _old: Object) -> Iterator[Cause]:
    """The accepted names are empty until the CRD is established."""
    causes = _names(common.status_of(new).get("acceptedNames") or {}, "status.acceptedNames")
    yield from (cause for cause in causes if cause.reason != "FieldValueRequired")


def _served_versions(crd: Object) -> str:
    served = (version for version in spec_of(crd).get("versions") or () if version.get("served"))
    return ",".join(sorted(each["name"] + ("(storage)" if each.get("storage") else "") for each in served))


def _is_established(crd: Object) -> bool:
    return (o.condition(crd, conditions.ESTABLISHED) or {}).get("status") == "True"


_COLUMNS = (
    common.NAME,
    common.column("Scope", common.text("spec", "scope")),
    common.column("Versions", _served_versions),
    CREATED_AT,
    common.column("Group", common.text("spec", "group"), wide=True),
    common.column("Kind", common.text("spec", "names", "kind"), wide=True),
    common.column(
        "ShortNames", lambda crd: ",".join(o.dig(crd, "spec", "names", "shortNames") or ()), wide=True
    ),
    common.column("Established", _is_established, "boolean", wide=True),
)
KINDS = (
    Kind(
        group="apiextensions.k8s.io",
        version="v1",
        kind="CustomResourceDefinition",
        resource="customresourcedefinitions",
        namespaced=False,
        storage_prefix="apiextensions.k8s.io/customresourcedefinitions",
        short_names=("crd", "crds"),
        categories=("api-extensions",),
        subresources=("status",),
        columns=_COLUMNS,
        strategy=Strategy(
            default=_default,
            prepare_create=_prepare_create,
            prepare_update=lambda new, old: _store(new),
            validate=_validate,
            revalidate=_validate,
            validate_update=_validate_update,
            status_validate_update=_validate_status,
            warnings=_warnings,
            allow_unconditional_update=False,
        ),
    ),
)
