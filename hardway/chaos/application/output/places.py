"""Where the user must look for an object."""

from __future__ import annotations

from typing import NamedTuple

from hardway.chaos.application.inputs.subject import Subject
from hardway.why.chain import Ref


class Place(NamedTuple):
    """The line is one of the file. Helm does not tell the line of its template."""

    file: str
    line: int
    template: str

    def __str__(self) -> str:
        return self.template or f"{self.file}:{self.line}"


def find(subject: Subject, ref: Ref | None, field: str = "") -> Place | None:
    """None for an object that was in the cluster before, such as a budget."""
    manifest = subject.find(ref) if ref else None
    return Place(manifest.file, manifest.node.line_of(field), manifest.template) if manifest else None
