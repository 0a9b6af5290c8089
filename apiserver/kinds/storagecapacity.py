"""CSIStorageCapacities (storage.k8s.io/v1)."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import selectors
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.pod.warnings import OLD_NODE_LABELS, node_term_warnings
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apimachinery.table import CREATED_AT


def _validate_capacity(capacity: Object) -> Iterator[Cause]:
    yield from common.subdomain("storageClassName", capacity.get("storageClassName") or "")
    if capacity.get("capacity") is not None:
        yield from common.amount("capacity", capacity["capacity"])
    yield from selectors.validate_label_selector(capacity.get("nodeTopology") or {}, "nodeTopology")


def _update_capacity(new: Object, old: Object) -> Iterator[Cause]:
    for name in ("nodeTopology", "storageClassName"):
        yield from common.immutable(name, new.get(name), old.get(name))


def _warnings(capacity: Object, _old: Object | None) -> Iterator[str]:
    topology = capacity.get("nodeTopology") or {}
    yield from node_term_warnings(topology, "nodeTopology", values=False)
    for key in topology.get("matchLabels") or {}:
        if key in OLD_NODE_LABELS:
            yield f"nodeTopology.matchLabels.{key}: {OLD_NODE_LABELS[key]}"


KINDS = (
    Kind(
        group="storage.k8s.io",
        version="v1",
        kind="CSIStorageCapacity",
        resource="csistoragecapacities",
        namespaced=True,
        columns=(common.NAME, CREATED_AT),
        strategy=Strategy(
            validate=_validate_capacity,
            validate_update=_update_capacity,
            warnings=_warnings,
            has_generation=False,
            allow_unconditional_update=False,
        ),
    ),
)
