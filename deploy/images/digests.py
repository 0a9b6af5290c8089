"""Recognizes substitute images by their digests, which is necessary if the kubelet does not mark them."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from pathlib import Path

from deploy.images import standard
from deploy.images.substitutes import BUILT_ON_HOST, version_in
from deploy.plan.state import State
from ociimage import files, layout
from ociimage.errors import BadImage


def versions_in(archives: Iterable[Path]) -> dict[str, str]:
    """Map the digests of these archives' substitutes to versions (blocking). Raises BadImage or OSError."""
    found: dict[str, str] = {}
    for archive in archives:
        with files.opened(archive) as opened:
            for image in layout.read_images(opened):
                if version := version_in(image):
                    found |= dict.fromkeys((image.id, image.digest), version)
    return found


def versions_of(state: State) -> dict[str, str]:
    """Return `versions_in` for all substitutes that a cluster's nodes can have under a public name.

    These are the preloaded ones, and those that a host has built for pulls. Unreadable archives are skipped.
    """
    built = state.host("").glob(f"*/var-lib/{BUILT_ON_HOST.name}/*.tar")
    found: dict[str, str] = {}
    for archive in (standard.basic(state.images).path, *built):
        with contextlib.suppress(BadImage, OSError):
            found |= versions_in([archive])
    return found
