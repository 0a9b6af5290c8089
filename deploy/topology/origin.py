"""The last line of the copy of a topology that a state folder keeps. It says where the original is.

The text above it is that of the original, so it has the same meaning and the same line numbers. Relative
paths in it still start at the original's folder.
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
    """`is_named` is true for a file that the user has named, false for one that commands find themselves."""

    file: Path
    is_named: bool

    def line(self, root: Path) -> str:
        """The end of the copy in the state folder `root`."""
        fields = {
            "format": FORMAT,
            "file": str(self.file),
            "relative": os.path.relpath(self.file, root),
            "named": self.is_named,
        }
        return f"{PREFIX}{json.dumps(fields)}\n"


def of(copy: Path) -> Origin:
    """The origin of a copy. Raises TopologyError, OSError."""
    try:
        fields = json.loads(copy.read_text(encoding="utf-8").rpartition(PREFIX)[2])
        version, file, is_named = fields["format"], Path(fields["file"]), fields["named"]
        beside = Path(os.path.normpath(copy.parent / fields["relative"]))
    except (ValueError, KeyError, TypeError):
        raise TopologyError(f"{copy}: its last line is damaged") from None
    if version != FORMAT:
        raise TopologyError(f"{copy} is of a later version of Hardway (format {version})")
    # A renamed checkout has taken both the state folder and the original along.
    has_moved = not os.path.lexists(file) and os.path.lexists(beside)
    return Origin(beside if has_moved else file, is_named)
