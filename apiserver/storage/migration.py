"""Converts the objects that earlier releases stored, and writes them back to etcd.

The cacher passes each list of the whole store through a `Migration`: at the server's start, after a restore
of etcd, and when an encryption key has been added. The server caches only the converted objects, so it also
works if it cannot write, as with `--read-only`.

Nothing records that a store was migrated. An outdated object is recognized by its content, because an old
server still writes during a rolling upgrade, and after a rollback. Every write is a compare-and-swap, so a
server may be killed at any step, and several servers may migrate at once.

A value of the right type that breaks a rule needs no conversion: updates tolerate it (registry/kindrules.py).
"""

from __future__ import annotations

import base64
import contextlib
import logging
from collections.abc import Callable, Mapping
from typing import Final, cast

from apimachinery.api import CustomResourceDefinition
from apimachinery.errors import StatusError
from apimachinery.kinds.pod.defaults import drop_removed_annotations
from apimachinery.objects import Object, dig
from apimachinery.schema.decode import decode
from apimachinery.schema.encode import complete
from apiserver.storage import codec, upstream
from apiserver.storage.entries import MALFORMED
from apiserver.storage.interface import PREFIX, KeyExists, RevisionMismatch, StorageError, Store, Stored

logger = logging.getLogger("apiserver.storage")

# A later version writes this key when it stores objects in a way that this version cannot use.
FORMAT_KEY: Final = f"{PREFIX}storage_format"
# Releases up to 0.2 stored IngressClasses under another prefix than Kubernetes. The old keys stay, because
# old servers still read them. Only those that are newer than COPIED_KEY are copied, so that a deleted object
# does not come back.
OLD_CLASSES, CLASSES = "ingressclass", "ingressclasses"
COPIED_KEY: Final = f"{PREFIX}{OLD_CLASSES}_copied"
MAX_INT32 = 2**31 - 1
AUTOSCALER = "io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler"


class NewerFormat(Exception):
    """A later version has written the store, so this server must not use it."""


class Migration:
    """Migrates the values of one list. Call `convert` for each value, then `finish`."""

    def __init__(self) -> None:
        self._writes: list[tuple[str, bytes]] = []
        self._revisions: dict[str, int] = {}  # of the keys that may be written, if they exist
        self._old_classes: list[Stored] = []

    def convert(self, stored: Stored) -> Stored:
        """Return a listed value in today's format. Raises NewerFormat."""
        if stored.key == FORMAT_KEY:
            raise NewerFormat(f"a later version of Hardway has written this etcd, which has {FORMAT_KEY}")
        if stored.key.startswith(f"{PREFIX}{OLD_CLASSES}/"):
            self._old_classes.append(stored)
        elif stored.key == COPIED_KEY or stored.key.startswith(f"{PREFIX}{CLASSES}/"):
            self._revisions[stored.key] = stored.revision
        elif value := _repaired(stored):
            self._revisions[stored.key] = stored.revision
            self._writes.append((stored.key, value))
            return Stored(stored.key, value, stored.revision)
        return stored

    async def finish(self, store: Store, *, is_read_only: bool) -> list[Stored]:
        """Write what was converted, and return the values that have a new key.

        If etcd refuses a write, as when it is full, the rest is left to the next list.
        """
        copies = self._copy_classes()
        try:
            for key, value in () if is_read_only else self._writes:
                with contextlib.suppress(KeyExists, RevisionMismatch):  # another server was faster
                    if key in self._revisions:
                        await store.update(key, value, self._revisions[key])
                    else:
                        await store.create(key, value)
                    logger.info("migrated a stored object", extra={"key": key})
        except StorageError as error:
            logger.warning("cannot write a migrated object", extra={"err": str(error)})
        return copies

    def _copy_classes(self) -> list[Stored]:
        due = [old for old in self._old_classes if old.revision > self._revisions.get(COPIED_KEY, 0)]
        copies = []
        for old in due:
            key = old.key.replace(OLD_CLASSES, CLASSES, 1)
            if old.fault:  # a list with the right encryption key copies it
                logger.error("cannot copy an object to its new key", extra={"err": old.fault})
            elif self._revisions.get(key, 0) < old.revision:
                copies.append(Stored(key, old.value, old.revision))
                self._writes.append((key, old.value))
        if due and not any(old.fault for old in due):
            self._writes.append((COPIED_KEY, b"{}"))
        return copies


def _repaired(stored: Stored) -> bytes | None:
    """Return the repaired value if it does not fit its schema, which releases up to 0.4.0 allowed.

    One such value would fail a whole list, in our protobuf encoder or in the client's decoder.
    """
    repair = _REPAIRS.get(stored.key.removeprefix(PREFIX).partition("/")[0])
    if repair is None or upstream.has_written(stored.value):
        return None
    with contextlib.suppress(*MALFORMED):  # the cacher reports a value that it cannot read
        obj = codec.decode(stored.value)
        repair(obj)
        if obj != codec.decode(stored.value):
            return codec.encode(obj)
    return None


def _limit_replicas(workload: Object) -> None:
    """A patch of `scale` could store any number."""
    spec = workload.get("spec") or {}
    if spec.get("replicas", 0) > MAX_INT32:
        spec["replicas"] = MAX_INT32


def _repair_replicas_and_template(workload: Object) -> None:
    """Writes now drop some annotations. A Deployment that kept them would not recognise its ReplicaSet."""
    _limit_replicas(workload)
    if metadata := dig(workload, "spec", "template", "metadata"):
        drop_removed_annotations(metadata)


def _null_empty_times(budget: Object) -> None:
    """A time that was null became an empty string."""
    times = budget.get("status", {}).get("disruptedPods", {})
    for pod, time in times.items():
        times[pod] = time or None


def _drop_malformed_fields(autoscaler: Object) -> None:
    """The annotations of autoscaling/v1 became fields, whatever JSON they held."""
    if autoscaler["apiVersion"] != "autoscaling/v2":  # another program has written it
        return
    for part in ("spec", "status"):
        fields = autoscaler.get(part) or {}
        autoscaler[part] = {}
        for name, value in fields.items():
            with contextlib.suppress(StatusError):
                decoded, _ = decode(AUTOSCALER, {part: {name: value}}, strict="Ignore")
                autoscaler[part] |= decoded[part]
    complete(AUTOSCALER, autoscaler)


def _repair_definition(stored: Object) -> None:
    """Any value turned the subresource on, such as `status: true`."""
    definition = cast("CustomResourceDefinition", stored)
    for version in definition["spec"]["versions"]:
        if "status" in version.get("subresources", {}):
            version["subresources"]["status"] = {}
        _repair_unions(dig(version, "schema", "openAPIV3Schema") or {})


def _repair_unions(schema: Object) -> None:
    """`items` and `additionalProperties` took any value, such as a string, which constrained nothing."""
    if not isinstance(schema.get("additionalProperties", True), dict | bool):
        schema["additionalProperties"] = True
    if not isinstance(schema.get("items", {}), dict):
        del schema["items"]
    members = [schema.get(name) for name in ("items", "additionalProperties", "not")]
    members += schema.get("properties", {}).values()
    members += [each for name in ("allOf", "anyOf", "oneOf") for each in schema.get(name, ())]
    for member in members:
        if isinstance(member, dict):
            _repair_unions(member)


def _normalize_base64(data: dict[str, str]) -> None:
    """Base64 was stored as it was sent, so any update of an immutable object would seem to change it."""
    for key, text in data.items():
        data[key] = base64.b64encode(base64.b64decode(text)).decode()


# By the first segment of the storage prefix.
_REPAIRS: Mapping[str, Callable[[Object], None]] = {
    "apiextensions.k8s.io": _repair_definition,
    "configmaps": lambda config_map: _normalize_base64(config_map.get("binaryData", {})),
    "controllers": _limit_replicas,
    "deployments": _repair_replicas_and_template,
    "horizontalpodautoscalers": _drop_malformed_fields,
    "poddisruptionbudgets": _null_empty_times,
    "replicasets": _repair_replicas_and_template,
    "secrets": lambda secret: _normalize_base64(secret.get("data", {})),
    "statefulsets": _limit_replicas,
}
