"""Chooses the default state directory of a cluster."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from deploy import ROOT, advice
from deploy.plan.state import State
from deploy.system import invoker
from deploy.topology import DEFAULT_NAME


def is_checkout(code: Path = ROOT) -> bool:
    """Return True if Hardway is running from a source checkout rather than from an installed package."""
    return (code.parent.name, code.name) != ("hardway", "packages")


def _folders(code: Path) -> list[Path]:
    """Return the possible parents of state directories: in the checkout, or else in the user's home.

    sudo drops $XDG_STATE_HOME, so the default location is always searched too. Earlier versions kept state in
    the virtual environment, which installers replace.
    """
    if is_checkout(code):
        return [code / ".state"]
    chosen = os.environ.get("XDG_STATE_HOME", "")
    homes = [*([Path(chosen)] if chosen.startswith("/") else []), invoker.home() / ".local/state"]
    return [*(each / "hardway" for each in homes), code.parents[1] / ".state"]


def state(name: str, code: Path = ROOT) -> Path:
    """Return the default state directory of the named cluster, preferring one that already exists."""
    candidates = [each / name for each in _folders(code)]
    return next(filter(os.path.lexists, candidates), candidates[0])


def known(code: Path = ROOT) -> list[Path]:
    """Return all existing directories in the default locations for cluster state."""
    return [path for each in _folders(code) for path in sorted(each.glob("*")) if path.is_dir()]


def for_advice(cluster: State, options: Sequence[str] | None = None) -> advice.Cluster:
    """Return how printed commands select a cluster: by `options`, or else by its name or state folder.

    Without `options`, the result depends only on the cluster, so it may be stored in the cluster's objects.
    """
    if options is None:
        options = ["--name", cluster.name] if cluster.name != DEFAULT_NAME else []
        if cluster.root != state(cluster.name).resolve():
            options = ["--state", str(cluster.root)]
    name = cluster.root.name
    is_kind = name.startswith(advice.KIND_PREFIX) and cluster.root == state(name).resolve()
    return advice.Cluster(
        tuple(options), cluster.kubeconfig if options else None, "kind" if is_kind else "up"
    )
