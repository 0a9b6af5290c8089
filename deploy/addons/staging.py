"""Tries several changes of add-ons on a copy first, so that a refused one leaves all add-ons as they were."""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from deploy.addons.folders import Folders
from deploy.system import scratch


@dataclass(frozen=True)
class _Copy(Folders):
    """One folder that stands for those of all controllers. It records its changes; None is a removal."""

    original: Folders
    folder: Path
    changes: list[tuple[str, bytes | None]] = field(default_factory=list)

    def all(self) -> dict[str, Path]:
        return {"copy": self.folder}

    def source(self, name: str) -> bytes:
        return super().source(name) or self.original.source(name)

    def write(self, file: str, content: bytes) -> None:
        super().write(file, content)
        self.changes.append((file, content))

    def remove(self, file: str) -> None:
        super().remove(file)
        self.changes.append((file, None))


@contextlib.contextmanager
def staged(folders: Folders) -> Iterator[Folders]:
    """Yield a copy of the folders, and apply its changes to them if the block succeeds. Raises OSError."""
    with scratch.folder() as folder:
        copy = _Copy(folders.topology, folders.state, folders, folder)
        for file, holders in folders.copies().items():
            copy.write(file, next(iter(holders.values())).read_bytes())
        copy.changes.clear()
        yield copy
    for file, content in copy.changes:
        if content is None:
            folders.remove(file)
        else:
            folders.write(file, content)
