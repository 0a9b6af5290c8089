"""Pins Hardway's own images in containerd, so that image garbage collection and pruning keep them. Pure.

Only the last name of an image is pinned. For our daemons that name has the tag `latest`, which moves to each
new build, so a replaced build can be pruned.
"""

from __future__ import annotations

from collections.abc import Sequence

from ociimage import ownimages

LABEL = "io.cri-containerd.pinned=pinned"


def commands(references: Sequence[str], listing: str = "") -> list[list[str]]:
    """Return the arguments of the `ctr` commands that pin an imported archive with these image names.

    `listing` is the output of `ctr images list`. No command is returned if it shows that the archive is
    already pinned, or if the archive does not contain one of our images.
    """
    build, pinned = references[0], references[-1]
    if not ownimages.is_essential(pinned):
        return []
    rows = {row[0]: row for row in map(str.split, listing.splitlines()) if len(row) > 2}
    is_current = build in rows and pinned in rows and rows[build][2] == rows[pinned][2]
    if is_current and LABEL in rows[pinned][-1].split(","):
        return []
    label = ["images", "label", pinned, LABEL]
    if is_current or build == pinned:
        return [label]
    return [["images", "tag", "--force", build, pinned], label]
