"""Reads the folder of add-ons. Each file is one add-on: YAML or JSON with any number of objects."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from apimachinery import objects as o
from apimachinery import strictpath
from apimachinery.objects import Object
from apimachinery.userfiles import nodes
from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.shapes import Field, Text, members, wrong
from controllers.addons.plan import DEFAULT_NAMESPACE, MODE_LABEL, MODES

SUFFIXES = (".yaml", ".yml", ".json")

Stamp = tuple[tuple[str, int, int, int], ...]


class BadManifest(ValueError):
    """A file that cannot be used; the message says why."""


@dataclass(frozen=True, slots=True)
class Contents:
    """The objects of all good files, in the order of the files' names, and the flaw of each bad one."""

    addons: Mapping[str, Sequence[Object]] = field(default_factory=dict)
    flaws: Mapping[str, str] = field(default_factory=dict)

    @property
    def objects(self) -> list[Object]:
        return [obj for objects in self.addons.values() for obj in objects]


def files(folder: Path) -> list[Path]:
    """The manifests in the folder and below it, by name.

    Hidden files are left out: editors and programs write them before they replace a file.
    """
    return sorted(Path(entry.path) for entry in _manifests(folder))


def _manifests(folder: Path | str) -> Iterator[os.DirEntry[str]]:
    """Yield the manifests in any order. This runs every second, and pathlib takes several times as long."""
    try:
        with os.scandir(folder) as listing:
            entries = list(listing)
    except FileNotFoundError, NotADirectoryError, PermissionError:
        return
    for entry in entries:
        if entry.is_dir(follow_symlinks=False):
            yield from _manifests(entry.path)
        elif entry.name.endswith(SUFFIXES) and not entry.name.startswith(".") and _is_file(entry):
            yield entry


def _is_file(entry: os.DirEntry[str]) -> bool:
    return Path(entry).is_file() if entry.is_symlink() else entry.is_file()  # a link may be a loop


def stamp(folder: Path) -> Stamp | None:
    """A value that changes with any change of the folder's files, or None without a folder."""
    if not strictpath.is_dir(folder):
        return None
    return tuple(sorted(_stamps(folder)))


def _stamps(folder: Path) -> Iterator[tuple[str, int, int, int]]:
    for entry in _manifests(folder):
        try:
            found = entry.stat()
        except FileNotFoundError:  # it was removed after it was listed
            continue
        yield entry.path, found.st_ino, found.st_size, found.st_mtime_ns


def read(folder: Path) -> Contents:
    """Read all files. An object that two files define is a flaw of the second one."""
    addons: dict[str, Sequence[Object]] = {}
    flaws: dict[str, str] = {}
    owners: dict[tuple[str, ...], str] = {}
    for path in files(folder):
        name = str(path.relative_to(folder))
        try:
            objects = parse(path.read_bytes())
            _claim(owners, name, objects)
        except (BadManifest, OSError) as error:
            flaws[name] = str(error)
        else:
            addons[name] = objects
    return Contents(addons, flaws)


def _claim(owners: dict[tuple[str, ...], str], file: str, objects: Sequence[Object]) -> None:
    """Record the file of each object. Raises BadManifest if another file has one of them."""
    mine = {identity(obj): obj for obj in objects}
    for key, obj in mine.items():
        if key in owners:
            raise BadManifest(f"{described(obj)} is also in {owners[key]}")
    owners.update(dict.fromkeys(mine, file))


def parse(content: bytes) -> list[Object]:
    """The objects of one manifest, each with its mode. Raises BadManifest."""
    return parse_checked(content, "", _has_mode)


def _has_mode(node: Node) -> None:
    metadata = node.value["metadata"].plain()
    mode = (metadata.get("labels") or {}).get(MODE_LABEL)
    if mode is None:
        raise Invalid("metadata.labels", f"{described(node.plain())} has no label {MODE_LABEL}")
    if mode not in MODES:
        raise Invalid(f"metadata.labels.{MODE_LABEL}", f"is {mode!r}, must be {' or '.join(MODES)}")


def parse_checked(content: bytes, file: str, check: Callable[[Node], None]) -> list[Object]:
    """The objects of one manifest, each of which passes `check`.

    Raises BadManifest, with `file`, the line and the field.
    """
    objects: dict[tuple[str, ...], Object] = {}
    node = None
    try:
        waiting = deque(nodes.documents(content, for_api=True))
        while waiting:
            node = waiting.popleft()
            if (items := _items(node)) is not None:
                waiting.extendleft(reversed(items))
                continue
            _check_names(node)
            check(node)
            obj = node.plain()
            if objects.setdefault(identity(obj), obj) is not obj:
                raise Invalid("metadata.name", f"{described(obj)} is defined twice")
    except Invalid as error:
        raise BadManifest(nodes.located(error, file, node)) from None
    return list(objects.values())


def _items(node: Node) -> list[Node] | None:
    """The items of a List, or None for an object. Raises Invalid for anything else."""
    if not isinstance(node.value, dict):
        raise wrong(node, "", "an object", "{value} is not {title}")
    Field("apiVersion", Text()).read(node.value.get("apiVersion"), "apiVersion")
    kind = Field("kind", Text()).read(node.value.get("kind"), "kind")
    items = node.value["items"].value if kind.endswith("List") and "items" in node.value else None
    return items if isinstance(items, list) else None


def _check_names(node: Node) -> None:
    """Check the fields by which the manager knows an object. Raises Invalid."""
    metadata = members(node.value.get("metadata", Node({})), "metadata")
    if "name" not in metadata:
        raise Invalid("metadata.name", "required")
    labels = metadata.get("labels", Node(None))
    texts = {
        "apiVersion": node.value["apiVersion"],
        "kind": node.value["kind"],
        "metadata.name": metadata["name"],
    }
    for where, member in texts.items():
        if not isinstance(member.value, str) or not member.value:
            raise wrong(member, where, "text (put it in quotes)")
    if not isinstance(metadata.get("namespace", Node("")).value or "", str):
        raise wrong(metadata["namespace"], "metadata.namespace", "text (put it in quotes)")
    for key, member in members(labels, "metadata.labels").items() if labels.value else ():
        if not isinstance(member.value, str):
            raise wrong(member, f"metadata.labels.{key}", "text (put it in quotes)")


def identity(obj: Object) -> tuple[str, ...]:
    """Group, kind, namespace and name. The default namespace is the same as none."""
    namespace = o.namespace(obj) or DEFAULT_NAMESPACE
    return obj["apiVersion"].rpartition("/")[0], obj["kind"], namespace, o.name(obj)


def described(obj: Object) -> str:
    """The object's kind and name for messages."""
    return f"{obj['kind']} {o.key(obj)}"
