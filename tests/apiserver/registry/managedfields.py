"""Reads which fields a manager owns."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object


def owned(obj: Object) -> dict[tuple[str, str, str], Any]:
    """(manager, operation, subresource) -> fieldsV1."""
    return {
        (entry["manager"], entry["operation"], entry.get("subresource", "")): entry["fieldsV1"]
        for entry in obj["metadata"].get("managedFields") or ()
    }
