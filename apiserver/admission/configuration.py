"""Reads the file of `--admission-control-config-file`. Each plugin then checks its own part.

Upstream: `admission/config.go`.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import Any, NamedTuple

from apimachinery.userfiles import configfile
from apimachinery.userfiles.nodes import Node
from apimachinery.userfiles.shapes import Record

VERSIONS = ("apiserver.config.k8s.io/v1", "apiserver.config.k8s.io/v1alpha1", "apiserver.k8s.io/v1alpha1")
OLD_KEYS = {"imagePolicy": "ImagePolicyWebhook", "podNodeSelectorPluginConfig": "PodNodeSelector"}
"""Before AdmissionConfiguration, the file had only these keys. Many guides still write it so."""
SCHEMA = {"plugins": [{"name": str, "path": str, "configuration": object}]}
STRICT_PLUGINS = ("PodSecurity",)  # in the own file of another plugin, Kubernetes accepts a repeated key

logger = logging.getLogger("apiserver.admission")


class Section(NamedTuple):
    """The configuration of one plugin."""

    file: configfile.ConfigFile

    @property
    def where(self) -> str:
        return f"{self.file.path}:{self.file.root.line}"

    def read(self, shape: Record) -> dict[str, Any]:
        """All fields of the shape, with defaults. Raises ValueError."""
        with self.file.locating():
            return shape.read(self.file.root, "")


def load_sections(path: str) -> dict[str, Section]:
    """The sections by the name of their plugin. Raises ValueError and OSError."""
    file = configfile.load(path)
    if not file.text_of("kind") and (old_sections := _old_sections(file)):
        return old_sections
    with file.locating():
        file.check_type("AdmissionConfiguration", VERSIONS)
        plugins = file.decode(SCHEMA).get("plugins", [])
        for index, plugin in enumerate(plugins):
            if not plugin.get("name"):
                raise ValueError(f"plugins[{index}]: must be a mapping with a name")
            if "configuration" not in plugin and not plugin.get("path"):
                raise ValueError(f"plugins[{index}]: has neither a configuration nor a path")
    sections: dict[str, Section] = {}
    for index, plugin in enumerate(plugins):
        name, entry = plugin["name"], file.root.value["plugins"].value[index]
        if name in sections:
            logger.warning("%s:%d: %s appears twice; only its first entry counts", path, entry.line, name)
        elif "configuration" in plugin:
            sections[name] = Section(configfile.ConfigFile(file.path, entry.value["configuration"]))
        else:
            own_path = file.path.parent / plugin["path"]
            sections[name] = Section(configfile.load(own_path, lenient=name not in STRICT_PLUGINS))
    return sections


def _old_sections(file: configfile.ConfigFile) -> dict[str, Section]:
    members = file.root.value if isinstance(file.root.value, dict) else {}
    sections = {}
    for key, name in OLD_KEYS.items():
        if key in members:
            part = Node({key: members[key]}, members[key].line)
            sections[name] = Section(configfile.ConfigFile(file.path, part))
    if sections:
        # Kubernetes skips the other keys. One may be a line that is indented too little, so warn of them.
        replace(file, lenient=True).decode(dict.fromkeys(OLD_KEYS, object))
    return sections
