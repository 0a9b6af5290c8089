"""Finds drills: those that ship with Hardway, and the user's own."""

from __future__ import annotations

import os
from pathlib import Path

from apimachinery.userfiles.shapes import suggestion
from deploy.advice import hardway
from hardway.drills.schema import Drill, DrillError, load

SHIPPED = Path(__file__).parent / "shipped"
VARIABLE = "HARDWAY_DRILLS"
ENDINGS = (".yaml", ".yml")


def files() -> dict[str, Path]:
    """Return the files of all drills by name. A user's drill overrides a shipped drill with the same name."""
    own = [Path(folder).expanduser() for folder in os.environ.get(VARIABLE, "").split(os.pathsep) if folder]
    for folder in own:
        if not folder.is_dir():
            raise DrillError(f"${VARIABLE}: {folder} is not a folder")
    found = (file for folder in (SHIPPED, *own) for file in sorted(folder.iterdir()))
    return {file.stem: file for file in found if file.suffix.lower() in ENDINGS and file.name[0] != "."}


def everything() -> list[Drill]:
    """Load all drills, sorted by level with the easiest first. Raises DrillError, OSError."""
    return sorted(map(load, files().values()), key=lambda drill: (drill.level, drill.area, drill.name))


def find(word: str) -> Drill:
    """Load the drill that a name or a file path refers to. Raises DrillError, OSError."""
    known = files()
    if word in known:
        return load(known[word])
    if os.sep in word or word.lower().endswith(ENDINGS):
        return load(Path(word).expanduser())
    raise DrillError(
        f"there is no drill named {word!r}{suggestion(word, known) or f'; see `{hardway("drill list")}`'}"
    )
