"""Write an object of any kind, and name its invalid fields in a text that fits into a row of a table."""

from __future__ import annotations

import copy

from apimachinery.kinds.common import restore
from apimachinery.objects import Object
from apimachinery.schema.decode import decode
from apiserver.kinds import SCHEME
from tests.apiserver.kinds.helpers import accepted, prepare_update

_KINDS = {(kind.api_version, kind.kind): kind for kind in SCHEME}


def with_metadata(obj: Object, **metadata: object) -> Object:
    return obj | {"metadata": obj["metadata"] | metadata}


def write(new: Object, old: Object | None = None, *, status: bool = False) -> tuple[Object, list[str]]:
    """The object to store, and its invalid fields. `old` keeps its status, and need not be valid."""
    kind = _KINDS[new["apiVersion"], new["kind"]]
    strategy = kind.strategy
    if old is None:
        result = accepted(kind, new)
        causes = strategy.validate(result)
    else:
        stored = accepted(kind, old) | ({"status": old["status"]} if "status" in old else {})
        result, unknown_fields = decode(kind, copy.deepcopy(new))
        assert unknown_fields == []
        strategy.default(result)
        for name in strategy.status_keeps_metadata if status else ():
            restore(result["metadata"], stored["metadata"], name)
        prepare_update(kind, result, stored, status=status)
        causes = (strategy.status_validate_update if status else strategy.update_causes)(result, stored)
    return result, sorted({f"{cause.field} {cause.reason.removeprefix('FieldValue')}" for cause in causes})


def refused(new: Object, old: Object | None = None, *, below: str = "spec", status: bool = False) -> str:
    """`path Invalid, type Required`, with paths that start at `below`. Empty if the write is accepted."""
    return ", ".join(text.removeprefix(below).lstrip(". ") for text in write(new, old, status=status)[1])
