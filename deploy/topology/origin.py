"""Records, in the last line of a state folder's topology copy, where the original file is.

The rest of the copy is identical to the original, so line numbers match. Relative paths in it are still
resolved against the original's folder.
"""

from __future__ import annotations

import json
import os
from dataclasses import dataclass
from pathlib import Path

from deploy.topology.model import TopologyError

APPLIED = "hardway-applied.yaml"
PREFIX = "\n# `hardway` has applied this topology. Edit the original, not this copy: "
FORMAT = 1


@dataclass(frozen=True)
class Origin:
    """The location of the original topology file. `is_named` is true if the user specified it explicitly."""

    file: Path
    is_named: bool

    def line(self, root: Path) -> str:
        """Return the trailer line to append to the topology copy in the state folder `root`."""
        fields = {
            "format": FORMAT,
            "file": str(self.file),
            "relative": os.path.relpath(self.file, root),
            "named": self.is_named,
        }
        return f"{PREFIX}{json.dumps(fields)}\n"


def read(copy: Path) -> Origin:
    """Read the original file's location from the last line of a topology copy.

    Raises TopologyError or OSError.
    """
    try:
        fields = json.loads(copy.read_text(encoding="utf-8").rpartition(PREFIX)[2])
        version, file, is_named = fields["format"], Path(fields["file"]), fields["named"]
        beside = Path(os.path.normpath(copy.parent / fields["relative"]))
    except ValueError, KeyError, TypeError:
        raise TopologyError(f"{copy}: its last line is damaged") from None
    if version != FORMAT:
        raise TopologyError(f"{copy} was written by a later version of Hardway (format {version})")
    # If the checkout was renamed, the state folder and the original file have moved together.
    has_moved = not os.path.lexists(file) and os.path.lexists(beside)
    return Origin(beside if has_moved else file, is_named)
