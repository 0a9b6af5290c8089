"""Validation of environment variables, and of references to fields of the pod and
resources of its containers.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from apimachinery import field, meta, quantity
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod.context import Spec

ENV_FIELDS = (
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
)
VOLUME_FIELDS = (
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
)
RESOURCES = (
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
)
# Further fields that Kubernetes can convert.
_KNOWN_FIELDS = ("spec.restartPolicy", "spec.schedulerName", "status.phase")
_HUGE_PAGES = ("limits.hugepages-", "requests.hugepages-")
_SUBSCRIPT = re.compile(r"(.+?)\['(.*)'\]", re.DOTALL)
_ENV_NAME = re.compile(r"[ -<>-~]+")  # printable ASCII except `=`
_ENV_NAME_TEXT = (
    "a valid environment variable name must consist only of printable ASCII characters other than '='"
)
_BYTES = "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei"
_DIVISORS = {
    "cpu": (("1m", "1"), "1m and 1 are supported with the cpu resource"),
    "memory": (tuple(_BYTES.split(", ")), f"{_BYTES} are supported with the memory resource"),
    "ephemeral-storage": (
        tuple(_BYTES.split(", ")),
        f"{_BYTES} are supported with the local ephemeral storage resource",
    ),
    "hugepages": (tuple(_BYTES.split(", ")), f"{_BYTES} are supported with the hugepages resource"),
}


def _variable_name(path: str, value: str) -> Iterator[Cause]:
    if not _ENV_NAME.fullmatch(value):
        yield field.invalid(path, value, _ENV_NAME_TEXT)


def validate_env(variables: Sequence[Spec], path: str) -> Iterator[Cause]:
    for at, variable in enumerate(variables):
        here = f"{path}[{at}]"
        yield from common.required(f"{here}.name", variable.get("name"), _variable_name)
        if (source := variable.get("valueFrom")) is not None:
            yield from _value_from(source, variable.get("value", ""), f"{here}.valueFrom")


_SOURCES = ("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef")


def _value_from(source: Spec, value: str, path: str) -> Iterator[Cause]:
    given = [name for name in _SOURCES if source.get(name) is not None]
    for name in given:
        here = f"{path}.{name}"
        if name == "fieldRef":
            yield from field_reference(source[name], ENV_FIELDS, here)
        elif name == "resourceFieldRef":
            yield from resource_reference(source[name], here, volume=False)
        elif name == "fileKeyRef":
            yield from _file_key(source[name], here)
        else:
            yield from _key_reference(source[name], here)
    if not given:
        listed = "`fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"
        yield field.invalid(path, "", f"must specify one of: {listed}")
    elif value:
        yield field.invalid(path, "", "may not be specified when `value` is not empty")
    elif len(given) > 1:
        yield field.invalid(path, "", "may not have more than one field specified at a time")


def _key_reference(reference: Spec, path: str) -> Iterator[Cause]:
    """A reference to a key of a ConfigMap or Secret."""
    yield from common.subdomain(f"{path}.name", reference.get("name", ""))
    if not reference.get("key"):
        yield field.required(f"{path}.key")
    else:
        yield from checks.each(f"{path}.key", reference["key"], checks.config_key)


def _file_key(reference: Spec, path: str) -> Iterator[Cause]:
    """A reference to a variable in a file that another container has written."""
    yield from common.required(f"{path}.key", reference.get("key"), _variable_name)
    yield from common.required(f"{path}.volumeName", reference.get("volumeName"), common.label)
    yield from common.required(f"{path}.path", reference.get("path"), checks.no_steps_back)


def field_reference(reference: Spec, allowed: Sequence[str], path: str) -> Iterator[Cause]:
    """A reference to a field of the pod (`fieldRef`)."""
    version, where = reference.get("apiVersion", ""), reference.get("fieldPath", "")
    if not version or not where:
        yield field.required(f"{path}.fieldPath" if version else f"{path}.apiVersion")
        return
    subscripted = _SUBSCRIPT.fullmatch(where)
    name, key = (subscripted[1], subscripted[2]) if subscripted else (where, "")
    name = "spec.nodeName" if where == "spec.host" else name  # the old name of the field
    problem = ""
    if version != "v1":
        problem = f"unsupported pod version: {version}"
    elif subscripted and name not in ("metadata.annotations", "metadata.labels"):
        problem = f"field label does not support subscript: {where}"
    elif name not in {*ENV_FIELDS, *VOLUME_FIELDS, *_KNOWN_FIELDS}:
        problem = f"field label not supported: {name}"
    if problem:
        yield field.invalid(f"{path}.fieldPath", where, f"error converting fieldPath: {problem}")
    elif subscripted:
        key = key.lower() if name == "metadata.annotations" else key
        yield from checks.each(path, key, meta.qualified_name)
    elif name not in allowed:
        yield field.not_supported(f"{path}.fieldPath", name, allowed)


def resource_reference(reference: Spec, path: str, *, volume: bool) -> Iterator[Cause]:
    """A reference to a limit or request of a container (`resourceFieldRef`)."""
    name = reference.get("resource", "")
    if volume and not reference.get("containerName"):
        yield field.required(f"{path}.containerName")
    elif not name:
        yield field.required(f"{path}.resource")
    elif name not in RESOURCES and not name.startswith(_HUGE_PAGES):
        yield field.not_supported(f"{path}.resource", name, RESOURCES)
    divisor = quantity.parse(reference.get("divisor") or "0")
    kind = "hugepages" if name.startswith(_HUGE_PAGES) else name.partition(".")[2]
    if divisor != quantity.ZERO and kind in _DIVISORS:
        allowed, text = _DIVISORS[kind]
        if str(divisor) not in allowed:
            yield field.invalid(f"{path}.divisor", name, f"only divisor's values {text}")


def validate_env_from(sources: Sequence[Spec], path: str) -> Iterator[Cause]:
    for at, source in enumerate(sources):
        here = f"{path}[{at}]"
        if prefix := source.get("prefix"):
            yield from _variable_name(f"{here}.prefix", prefix)
        given = [name for name in ("configMapRef", "secretRef") if source.get(name) is not None]
        for name in given:
            if not source[name].get("name"):
                yield field.required(f"{here}.{name}.name")
            else:
                # Upstream's `validateConfigMapEnvSource` checks this name as if it were a prefix.
                for problem in meta.dns1123_subdomain(meta.mask_trailing_dash(source[name]["name"])):
                    yield field.invalid(f"{here}.{name}.name", source[name]["name"], problem)
        if not given:
            yield field.invalid(path, "", "must specify one of: `configMapRef` or `secretRef`")
        elif len(given) > 1:
            yield field.invalid(path, "", "may not have more than one field specified at a time")


def validate_file_keys(spec: Spec, containers: Iterator[tuple[Spec, str]]) -> Iterator[Cause]:
    """A file with variables must be in an emptyDir of the pod."""
    volumes = {volume.get("name"): volume for volume in spec.get("volumes") or ()}
    for container, here in containers:
        for at, variable in enumerate(container.get("env") or ()):
            if "valueFrom" not in variable:
                continue  # most variables have a plain value
            reference = common.dig(variable, "valueFrom", "fileKeyRef")
            if reference is None:
                continue
            name = reference.get("volumeName", "")
            where = f"{here}.env[{at}].valueFrom.fileKeyRef.volumeName"
            if name not in volumes:
                yield field.not_found(where, name)
            elif volumes[name].get("emptyDir") is None:
                yield field.invalid(where, name, "referenced volume must be of type emptyDir")
