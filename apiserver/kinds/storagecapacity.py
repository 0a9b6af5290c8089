"""CSIStorageCapacities (storage.k8s.io/v1)."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import selectors
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import column
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy


def _validate_capacity(capacity: Object) -> Iterator[Cause]:
    yield from common.subdomain("storageClassName", capacity.get("storageClassName") or "")
    if capacity.get("capacity") is not None:
        yield from common.amount("capacity", capacity["capacity"])
    yield from selectors.validate_label_selector(capacity.get("nodeTopology") or {}, "nodeTopology")


def _update_capacity(new: Object, old: Object) -> Iterator[Cause]:
    for name in ("nodeTopology", "storageClassName"):
        yield from common.immutable(name, new.get(name), old.get(name))


KINDS = (
    Kind(
        group="storage.k8s.io",
        version="v1",
        kind="CSIStorageCapacity",
        resource="csistoragecapacities",
        namespaced=True,
        columns=(
            common.NAME,
            column("StorageClassName", common.text("storageClassName")),
            column("Capacity", common.text("capacity")),
        ),
        strategy=Strategy(
            validate=_validate_capacity,
            validate_update=_update_capacity,
            has_generation=False,
            allow_unconditional_update=False,
        ),
    ),
)
