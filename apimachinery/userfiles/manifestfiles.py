"""Finds the manifest files in a folder, and the Kubernetes objects in a manifest."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from apimachinery import strictpath
from apimachinery.userfiles import nodes
from apimachinery.userfiles.nodes import Invalid, Node

SUFFIXES = (".yaml", ".yml", ".json")
_SPACE = re.compile(r"[ \t\r\n]*")
_BACKSLASH_OR_PAIR = re.compile(r"\\\\|\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w")


def in_folder(folder: Path) -> list[Path]:
    """The manifest files at any depth of a folder, sorted by path. Hidden files and folders are skipped."""
    found: list[Path] = []
    for path in sorted(strictpath.glob(folder, "[!.]*")):
        if strictpath.is_dir(path) and not strictpath.is_symlink(path):
            found += in_folder(path)
        elif path.suffix.lower() in SUFFIXES and strictpath.is_file(path):
            found.append(path)
    return found


def parse(content: bytes, repeated: list[Invalid] | None = None) -> Iterator[Node]:
    """The objects in YAML or JSON. Raises Invalid, also for a key that appears twice.

    With `repeated`, such a key is added to that list instead, unless it shows that an object would be lost.
    """
    found: list[Invalid] = []
    documents = nodes.documents(_json_as_yaml(content), for_api=True, repeated=found)
    for flaw in found:
        if flaw.where in ("apiVersion", "kind"):
            raise Invalid("", f"{flaw}; is a `---` missing between two objects?", flaw.line)
    if repeated is not None:
        repeated += found
    elif found:
        raise found[0]
    return objects(documents)


def _json_as_yaml(content: bytes) -> bytes:
    """Rewrite the JSON that kubectl reads, but YAML does not: objects without `---`, and surrogate pairs.

    Any other content is returned as it is. An object that begins a line keeps its line number.
    """
    parts: list[str] = []
    try:
        text, end = content.decode("utf-8-sig").rstrip(), 0
        while end < len(text) and (space := _SPACE.match(text, end)) and text[space.end()] == "{":
            end = json.JSONDecoder().raw_decode(text, space.end())[1]
            separator = ("\n" * max(space[0].count("\n"), 1) + "--- ") if parts else space[0]
            parts.append(separator + text[space.end() : end])
    except ValueError, RecursionError:
        return content
    if not parts or end < len(text):
        return content

    def as_one_escape(found: re.Match[str]) -> str:
        return found[0] if found[0] == "\\\\" else f"\\U{ord(json.loads(f'"{found[0]}"')):08x}"

    return _BACKSLASH_OR_PAIR.sub(as_one_escape, "".join(parts)).encode()


def objects(documents: Iterable[Node]) -> Iterator[Node]:
    """The documents that are not empty, with each list replaced by its items. Raises Invalid."""
    for node in documents:
        if isinstance(node.value, list):
            yield from objects(node.value)
        elif not isinstance(node.value, dict):
            raise Invalid("", "this is not a Kubernetes object", node.line)
        elif _is_list(node):
            yield from _items(node)
        elif node.value:
            yield node


def _is_list(node: Node) -> bool:
    """True for a `List` or a typed list. An object of a custom kind such as `AllowList` has a name."""
    kind, metadata = (node.value.get(key, Node(None)) for key in ("kind", "metadata"))
    has_name = isinstance(metadata.value, dict) and "name" in metadata.value
    return "items" in node.value and (kind.text == "List" or (kind.text.endswith("List") and not has_name))


def _items(collection: Node) -> Iterator[Node]:
    """The API leaves `kind` and `apiVersion` out of the items of a typed list, so they are added."""
    fields, defaults = collection.value, {}
    if (kind := fields["kind"].text.removesuffix("List")) and "apiVersion" in fields:
        defaults = {"apiVersion": fields["apiVersion"], "kind": Node(kind, fields["kind"].line, kind)}
    if fields["items"].value is not None:
        yield from (replace(item, value=defaults | item.value) for item in objects([fields["items"]]))
