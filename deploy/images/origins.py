"""Records the source snapshot from which each daemon image was built. The records last until `down`."""

from __future__ import annotations

import json
from pathlib import Path

from deploy.images import standard
from deploy.plan.state import State
from deploy.system.sources import Snapshot, Version

SUFFIX = ".sources"


def _record(state: State, image: str) -> Path:
    return state.run / f"{standard.tag_of(image)}{SUFFIX}"


def remember(state: State, image: str, snapshot: Snapshot) -> None:
    _record(state, image).write_text(json.dumps(snapshot))


def forget(state: State, image: str) -> None:
    _record(state, image).unlink(missing_ok=True)


def recall(state: State, image: str) -> Snapshot | None:
    """Return the source snapshot of an image, or None if it was not built since the cluster started."""
    try:
        versions = json.loads(_record(state, image).read_bytes())
    except OSError, ValueError:
        return None
    return {name: Version(tuple(stamp), checksum) for name, (stamp, checksum) in versions.items()}
