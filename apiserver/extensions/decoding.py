"""Handles unknown fields of custom resources in request bodies: drops them, warns or refuses."""

from __future__ import annotations

from apimachinery import errors
from apimachinery.objects import Object
from apiserver.extensions import structural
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


def prune_applied(obj: Object, kind: CustomKind) -> Object:
    """A copy of an apply's result without unknown fields.

    Kubernetes does not decode that result again. So nothing warns, and nulls stay for validation to refuse.
    """
    pruned = clone(obj)
    structural.prune(pruned, kind.schema, keep_nulls=True)
    return pruned
