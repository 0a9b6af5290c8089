"""Computes a pod's plan."""

from __future__ import annotations

from typing import Any

from kubelet.pods.observed import ContainerView, SandboxView
from kubelet.pods.plan import (
    CrashBackoff,
    PodActions,
    ProbeResults,
    compute_pod_actions,
)
from tests.kubelet.builders import NOW, view


def plan(
    spec: dict[str, Any],
    *parts: SandboxView | ContainerView,
    now: float = NOW,
    backoffs: dict[str, CrashBackoff] | None = None,
    probed: dict[str, ProbeResults] | None = None,
) -> PodActions:
    return compute_pod_actions(spec, view(*parts), now=now, backoffs=backoffs or {}, probed=probed or {})
