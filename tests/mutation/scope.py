"""The code that decides, and the folders of its tests."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

MODULES = {
    "etcdlite": "raft/* mvcc/* wal/codec wal/log wal/records wal/replay wal/segments wal/snapshots",
    "apiserver": """
        storage/* admission/**/* auth/authorize auth/node auth/nodegraph auth/rbac* auth/references auth/rules
    """,
    "scheduler": "plugins/* budgets preemption",
    "controllers": """
        */plan autoscaling/behavior autoscaling/calculator deployment/revisions deployment/rollout
        deployment/proportional deployment/status garbage/decision garbage/graph ingress/guards
        job/backoff job/indexes job/jobspec job/outcome job/policy job/status job/template job/tracking
        nodelifecycle/eviction nodelifecycle/health nodelifecycle/nodetaints nodelifecycle/zones
        statefulset/claims statefulset/identity volumes/matching volumes/model
        claims disruption endpointslices podgc pods replicaset services taints
    """,
    "kubelet": "node/eviction node/evictionmanager node/imagegc pods/plan sync/housekeeping",
    "kubeproxy": "**/*compiler model policy rules",
}
"""Patterns for the modules of each package. One whose header says "Pure." counts without being listed."""
_PURE_HEADER = re.compile(r'"""((?!""").)*\bPure\.', re.DOTALL)
OTHER_TESTS = {"controllers": ("ingress",)}


def sources(prefixes: Sequence[str] = ()) -> list[str]:
    """All files, or those whose path starts with one of the prefixes."""
    patterns = (f"{package}/{each}.py" for package, text in MODULES.items() for each in text.split())
    found = {str(path) for pattern in patterns for path in Path().glob(pattern)}
    for package in MODULES:
        found |= {str(path) for path in Path(package).rglob("*.py") if _is_pure(path)}
    return sorted(path for path in found if path.startswith(tuple(prefixes) or ""))


def _is_pure(path: Path) -> bool:
    return path.name != "__init__.py" and _PURE_HEADER.match(path.read_text()) is not None


def folders(paths: Sequence[str]) -> list[str]:
    packages = sorted({path.partition("/")[0] for path in paths})
    return [f"tests/{name}" for package in packages for name in (package, *OTHER_TESTS.get(package, ()))]
