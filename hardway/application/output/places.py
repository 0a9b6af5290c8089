"""Finds the file and line in the user's manifests at which an object or field is defined."""

from __future__ import annotations

from typing import NamedTuple

from hardway.application.inputs.subject import Subject
from hardway.why.chain import Ref


class Place(NamedTuple):
    """The location of a manifest. `line` refers to `file`, because Helm does not report template lines."""

    file: str
    line: int
    template: str

    def __str__(self) -> str:
        return self.template or f"{self.file}:{self.line}"


def find(subject: Subject, ref: Ref | None, field: str = "") -> Place | None:
    """Return where an object's field is defined, or None if the object is not in the user's manifests."""
    manifest = subject.find(ref) if ref else None
    return Place(manifest.file, manifest.node.line_of(field), manifest.template) if manifest else None
