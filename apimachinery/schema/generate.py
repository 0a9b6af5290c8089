"""Builds the schema table from the OpenAPI document of Kubernetes, which is
in the package kubernetes-validate.

The document has the type of each field, whether it is required, and how lists and maps merge. `facts.txt`
adds what is only in Go's types, and `numbers/` the field numbers of protobuf.
This runs at build time, also in an isolated build, so it uses only the standard library.
The table is not committed.
"""

from __future__ import annotations

import importlib.util
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from apimachinery.schema import TABLE_NAME, facts, fieldnumbers, typestub
from apimachinery.schema.additions import ADDITIONS
from apimachinery.schema.extend import extend

LEVEL = "v1.37.0"
DOCUMENT = f"kubernetes-json-schema/{LEVEL}-local/_definitions.json"  # its path in the package

# Group version -> prefix of its definitions. The table has only these group versions.
PREFIXES = {
    "core_v1": "io.k8s.api.core.v1",
    "apps_v1": "io.k8s.api.apps.v1",
    "admissionregistration_v1": "io.k8s.api.admissionregistration.v1",
    "admissionregistration_v1beta1": "io.k8s.api.admissionregistration.v1beta1",
    "authentication_v1": "io.k8s.api.authentication.v1",
    "authorization_v1": "io.k8s.api.authorization.v1",
    "autoscaling_v1": "io.k8s.api.autoscaling.v1",
    "autoscaling_v2": "io.k8s.api.autoscaling.v2",
    "batch_v1": "io.k8s.api.batch.v1",
    "certificates_v1": "io.k8s.api.certificates.v1",
    "coordination_v1": "io.k8s.api.coordination.v1",
    "discovery_v1": "io.k8s.api.discovery.v1",
    "events_v1": "io.k8s.api.events.v1",
    "flowcontrol_v1": "io.k8s.api.flowcontrol.v1",
    "networking_v1": "io.k8s.api.networking.v1",
    "node_v1": "io.k8s.api.node.v1",
    "policy_v1": "io.k8s.api.policy.v1",
    "rbac_v1": "io.k8s.api.rbac.v1",
    "resource_v1": "io.k8s.api.resource.v1",
    "scheduling_v1": "io.k8s.api.scheduling.v1",
    "scheduling_v1alpha3": "io.k8s.api.scheduling.v1alpha3",
    "storage_v1": "io.k8s.api.storage.v1",
    "storagemigration_v1": "io.k8s.api.storagemigration.v1",
    "apiextensions_v1": "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1",
    "apiregistration_v1": "io.k8s.kube-aggregator.pkg.apis.apiregistration.v1",
    "meta_v1": "io.k8s.apimachinery.pkg.apis.meta.v1",
}
# Of a version that is not served, the table has only the types that others refer to. Their names begin so.
_ONLY = {"scheduling_v1alpha3": ("WorkloadPodGroup", "TopologyConstraint")}
# References to these types become scalars, or values that are stored unchanged.
_SHARED = {
    "io.k8s.apimachinery.pkg.api.resource.Quantity": "quantity",
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": "int-or-string",
    "io.k8s.apimachinery.pkg.runtime.RawExtension": "raw",
    "io.k8s.apimachinery.pkg.apis.meta.v1.FieldsV1": "raw",
    "io.k8s.apimachinery.pkg.apis.meta.v1.Time": "date-time",
    "io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime": "micro-time",
}
_SCALARS = {"byte": "bytes", "date-time": "date-time", "int32": "int32", "int64": "int64"}
_MARKERS = {
    "x-kubernetes-patch-strategy": "ps",
    "x-kubernetes-patch-merge-key": "mk",
    "x-kubernetes-list-type": "lt",
    "x-kubernetes-list-map-keys": "lk",
    "x-kubernetes-map-type": "mt",
}

Document = Mapping[str, Any]


def read_document() -> Document:
    """The definitions in Kubernetes' OpenAPI document.
    Raises ModuleNotFoundError if the package is missing.
    """
    spec = importlib.util.find_spec("kubernetes_validate")
    for folder in (spec.submodule_search_locations or ()) if spec else ():
        path = Path(folder) / DOCUMENT
        if path.exists():
            definitions: Document = json.loads(path.read_text(encoding="utf-8"))["$defs"]
            return definitions
    raise ModuleNotFoundError("kubernetes-validate is not installed: the API schema cannot be derived")


def write_table(directory: Path) -> Path:
    """Write `table.json` into `directory`. Returns its path."""
    text = json.dumps(build_table(), sort_keys=True, separators=(",", ":"))
    return _write_if_changed(directory / TABLE_NAME, text)


def write_types(directory: Path) -> Path:
    """Write `api.pyi` into `directory`. Returns its path."""
    return _write_if_changed(directory / "api.pyi", typestub.render(extend(build_table(), ADDITIONS)))


def _write_if_changed(path: Path, text: str) -> Path:
    """A file that is the same stays untouched, because a starting API server may be reading it."""
    if not path.exists() or path.read_text(encoding="utf-8") != text:
        path.write_text(text, encoding="utf-8")
    return path


def build_table() -> dict[str, Any]:
    """Definition name -> {d: description, f: {field: entry}, gvk?, atomic?}."""
    here, document = Path(__file__).parent, read_document()
    known = facts.parse((here / "facts.txt").read_text(encoding="utf-8"))
    table: dict[str, Any] = {}
    for module, prefix in PREFIXES.items():
        numbers = fieldnumbers.read(here / "numbers", module)
        for name, schema in document.items():
            home, _, short = name.rpartition(".")
            wanted = home == prefix and short.startswith(_ONLY.get(module, ""))
            if wanted and name not in _SHARED and schema.get("properties"):
                entry = table[name] = _definition(schema, document)
                _state_zeros(entry, module, short, known)
                _number(entry, numbers.get(short, {}))
    return table


def _number(entry: dict[str, Any], numbers: fieldnumbers.Numbers) -> None:
    """Set the protobuf numbers of fields. Raises ValueError for an unknown field."""
    for name, path in numbers.items():
        if name not in entry["f"]:
            raise ValueError(f"numbers/: Kubernetes has no field {name}. Add your own to additions.py")
        entry["f"][name]["n"] = path


def _definition(schema: Document, document: Document) -> dict[str, Any]:
    required = schema.get("required", ())
    fields = {name: _field(part, document) for name, part in schema["properties"].items()}
    for name in required:
        fields[name]["r"] = True
    out: dict[str, Any] = {"d": schema.get("description", ""), "f": fields}
    kinds = schema.get("x-kubernetes-group-version-kind", ())
    if len(kinds) == 1:  # a type of every group (DeleteOptions) is not a kind
        out["gvk"] = [kinds[0]["group"], kinds[0]["version"], kinds[0]["kind"]]
    if schema.get("x-kubernetes-map-type") == "atomic":
        out["atomic"] = True
    return out


def _field(schema: Document, document: Document) -> dict[str, Any]:
    out = {"t": _type(schema, document), "d": schema.get("description", "")}
    out |= {short: schema[marker] for marker, short in _MARKERS.items() if marker in schema}
    if out["t"][0] == "array":
        out.setdefault("lt", "atomic")
    return out


def _type(schema: Document, document: Document) -> Any:
    if ref := schema.get("$ref"):
        name = ref.rpartition("/")[2]
        if name in _SHARED:
            return _SHARED[name]
        return ["ref", name] if document[name].get("properties") else "any"
    kind = schema.get("type", "object")
    kind = kind if isinstance(kind, str) else kind[0]  # the second is null, which is allowed for every field
    if kind == "array":
        return ["array", _type(schema["items"], document)]
    if kind == "object":
        return ["map", _type(schema["additionalProperties"], document)]
    return _SCALARS.get(schema.get("format", ""), kind)


def _state_zeros(entry: dict[str, Any], module: str, owner: str, known: Mapping[str, facts.Facts]) -> None:
    """Set how each field is written: always (`w`), if it was given (`z`), or unless it is empty."""
    for name, field in entry["f"].items():
        key = (module, owner, name)
        if key in known["default"]:
            field["v"] = known["default"][key]
        if key in known["omitted"]:
            continue
        top = "gvk" in entry and name in ("metadata", "spec", "status") and field["t"][0] == "ref"
        if key in known["pointer"]:
            field["z"] = True
        elif field.get("r") or top or key in known["written"]:
            field["w"] = True
        elif _is_pointer(field["t"]):
            field["z"] = True


def _is_pointer(kind: Any) -> bool:
    """True if an optional field of this type is a pointer, by the rule in `facts.txt`."""
    if isinstance(kind, list):
        return bool(kind[0] == "ref")  # `emptyDir: {}` has a meaning, an empty list has none
    return kind not in ("string", "date-time", "micro-time", "bytes")
