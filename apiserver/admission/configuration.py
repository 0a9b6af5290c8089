"""Reads the file of `--admission-control-config-file`. Each plugin then checks its own part.

Upstream: `admission/config.go`.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

from apimachinery import yamldoc
from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.shapes import Record

VERSIONS = ("apiserver.config.k8s.io/v1", "apiserver.config.k8s.io/v1alpha1", "apiserver.k8s.io/v1alpha1")
OLD_KEYS = {"imagePolicy": "ImagePolicyWebhook", "podNodeSelectorPluginConfig": "PodNodeSelector"}
"""Before AdmissionConfiguration, the file had only these keys. Many guides still write it so."""


class Section(NamedTuple):
    """The configuration of one plugin, and its place for messages."""

    document: Any
    where: str

    def read(self, shape: Record) -> dict[str, Any]:
        """All fields of the shape, with defaults. Raises ValueError."""
        try:
            return shape.read(Node.of(self.document), "")
        except Invalid as error:
            raise ValueError(f"{self.where}: {error}") from None

    def check_type(self, kind: str, versions: tuple[str, ...]) -> None:
        if not isinstance(self.document, dict) or self.document.get("kind") != kind:
            raise ValueError(f"{self.where}: kind must be {kind}")
        if self.document.get("apiVersion") not in versions:
            raise ValueError(f"{self.where}: apiVersion must be {versions[0]}")


def load_sections(file: str) -> dict[str, Section]:
    """The sections by the name of their plugin. Raises ValueError and OSError."""
    whole = _load_file(Path(file))
    document = whole.document
    if isinstance(document, dict) and "kind" not in document and document.keys() & OLD_KEYS:
        return {
            name: Section({key: document[key]}, file) for key, name in OLD_KEYS.items() if key in document
        }
    whole.check_type("AdmissionConfiguration", VERSIONS)
    sections = {}
    for index, plugin in enumerate(document.get("plugins") or ()):
        where = f"{file}: plugins[{index}]"
        if not isinstance(plugin, dict) or not isinstance(plugin.get("name"), str):
            raise ValueError(f"{where}: must be a mapping with a name")  # noqa: TRY004
        if plugin.get("configuration"):
            sections[plugin["name"]] = Section(plugin["configuration"], where)
        elif plugin.get("path"):
            sections[plugin["name"]] = _load_file(Path(file).parent / str(plugin["path"]))
        else:
            raise ValueError(f"{where}: has neither a configuration nor a path")
    return sections


def _load_file(path: Path) -> Section:
    try:
        return Section(yamldoc.load(path.read_bytes()), str(path))
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
