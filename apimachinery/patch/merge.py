"""JSON merge patch (RFC 7386)."""

from __future__ import annotations

from typing import Any

from apimachinery.errors import bad_request
from apimachinery.objects import Object


def apply(original: Object, patch: Any) -> Object:
    """Merge `patch` into `original`: null deletes, objects merge, other values replace.
    Raises BadRequest if the patch is not an object.
    """
    if not isinstance(patch, dict):
        raise bad_request("Invalid JSON Patch")
    merged: Object = _merge(original, patch)
    return merged


def _merge(original: Any, patch: Any) -> Any:
    if isinstance(patch, list) and not isinstance(original, dict):
        return [_merge(None, item) for item in patch]  # unlike the RFC, Kubernetes drops null fields here too
    if not isinstance(patch, dict):
        return patch
    out = dict(original) if isinstance(original, dict) else {}
    for key, value in patch.items():
        if value is None:
            out.pop(key, None)
        else:
            out[key] = _merge(out.get(key), value)
    return out
