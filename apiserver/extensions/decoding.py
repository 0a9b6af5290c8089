"""Handles unknown fields of custom resources in request bodies: drops them, warns or refuses."""

from __future__ import annotations

from apimachinery import errors
from apimachinery.objects import Object
from apiserver.extensions.serving import CustomKind
from apiserver.registry.patching import clone


def prune_unknown(obj: Object, kind: CustomKind, strictness: str, warnings: list[str]) -> Object:
    """A copy without unknown fields.

    Raises a StatusError (400) if there are any and `strictness` is Strict.
    """
    pruned = clone(obj)
    unknown = [f'unknown field "{path}"' for path in kind.prune(pruned)]
    if unknown and strictness == "Strict":
        raise errors.bad_request(
            f'{kind.kind} in version "{kind.version}" cannot be handled as a {kind.kind}: strict decoding '
            "error: " + ", ".join(unknown)
        )
    if strictness == "Warn":
        warnings += [text for text in unknown if text not in warnings]
    return pruned
