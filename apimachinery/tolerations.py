"""Matches the tolerations of a pod with the taints of a node. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from apimachinery.objects import AnyObject


def tolerates(toleration: AnyObject, taint: AnyObject) -> bool:
    """True if the toleration covers the taint (`ToleratesTaint`). An empty key or effect covers all."""
    if toleration.get("effect") and toleration["effect"] != taint.get("effect"):
        return False
    if toleration.get("key") and toleration["key"] != taint.get("key"):
        return False
    operator = toleration.get("operator") or "Equal"
    if operator == "Equal":
        return (toleration.get("value") or "") == (taint.get("value") or "")
    # `Gt` and `Lt` tolerate nothing, because their feature gate is off by default.
    return operator == "Exists"


def untolerated[ObjectT: AnyObject](
    node_taints: Iterable[ObjectT], tolerations: Sequence[AnyObject], effects: Collection[str]
) -> list[ObjectT]:
    """Taints with one of the effects that no toleration covers."""
    return [
        taint
        for taint in node_taints
        if taint.get("effect") in effects and not any(tolerates(t, taint) for t in tolerations)
    ]


def parse_taint(text: str) -> dict[str, str]:
    """Parse a taint as kubectl and the kubelet's flag spell it. Raises ValueError."""
    pair, _, effect = text.rpartition(":")
    key, _, value = pair.partition("=")
    if not key or effect not in ("NoSchedule", "PreferNoSchedule", "NoExecute"):
        raise ValueError(f"{text!r} is not KEY=VALUE:EFFECT")
    return {"key": key, **({"value": value} if value else {}), "effect": effect}
