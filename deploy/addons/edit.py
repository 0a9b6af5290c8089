"""Lists, adds and removes the add-on manifests that the add-on managers reconcile."""

from __future__ import annotations

import contextlib
import os
import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from apimachinery import objects as o
from apimachinery import yamldoc
from apimachinery.objects import Object
from apimachinery.userfiles import manifests, nodes
from controllers.addons import folder as files
from controllers.addons.folder import BadManifest, described, identity
from controllers.addons.plan import MODE_LABEL, RECONCILE, holds_data
from deploy.addons.folders import LEFT_OUT, REMOVED, Folders, source_record
from deploy.addons.leftout import STORAGE
from deploy.addons.presence import Presence
from deploy.addons.table import ADDONS
from deploy.advice import KIND_CLOUD_PROVIDER, hardway, selected

VOLUMES_STAY = (
    "Its volumes keep their data, and pods can still use them. They cannot be deleted or expanded without "
    "this add-on."
)

# -- list ----------------------------------------------------------------------------------------------------


def rows(folders: Folders, presence: Presence) -> list[tuple[str, ...]]:
    """Return the table rows for the add-on list, one per add-on."""
    return [row(file, holders, folders, presence) for file, holders in folders.copies().items()]


def row(
    file: str, holders: Mapping[str, Path], folders: Folders, presence: Presence
) -> tuple[str, str, str, str]:
    """Return one add-on's table row: its name, modes, number of objects and state."""
    name, content = addon_name(file), next(iter(holders.values())).read_bytes()
    if content == REMOVED:
        return name, "-", "0", "removed"
    if content == LEFT_OUT:
        return name, "-", "0", "disabled in the topology"
    try:
        objects = files.parse(content)
    except BadManifest as error:
        return name, "-", "-", f"bad file: {error}"
    modes = sorted({obj["metadata"]["labels"][MODE_LABEL] for obj in objects}, reverse=True)
    missing = [host for host in folders.all() if host not in holders]
    state = (
        f"not on {', '.join(missing)}; run `{hardway('up')}` to copy it"
        if missing
        else presence.state(objects)
    )
    return name, ",".join(modes) or "-", str(len(objects)), state


def addon_name(file: str) -> str:
    """Return an add-on's name, which is its file's relative path without the extension."""
    return str(Path(file).with_suffix(""))


# -- add -----------------------------------------------------------------------------------------------------


def add(folders: Folders, file: str, mode: str | None, *, replace: bool = False) -> str:
    """Copy a manifest to every controller, and return a message for the user.

    Without `replace`, it can update an add-on, but not displace another. Raises ValueError or OSError.
    """
    name = Path(file).stem
    if name in ADDONS and (field := ADDONS[name].field) in folders.topology.left_out:
        if field == "ingress" and selected().made_by == "kind":
            raise ValueError(f"{name} is not part of this cluster. {KIND_CLOUD_PROVIDER}")
        raise ValueError(
            f"{name} is disabled in the topology; remove `addons.{field}` there, and run `{hardway('up')}`"
        )
    if name in folders.removed() and not Path(file).exists():
        folders.remove(f"{name}.yaml")
        return f"{name}: the next `{hardway('up')}` will reinstall it"
    if name in ADDONS:
        raise ValueError(
            f"{name} is the name of a built-in add-on, which `{hardway('up')}` manages; rename the file"
        )
    content = labelled(file, mode)
    try:
        objects = files.parse(content)
        if not objects:
            raise BadManifest("it has no objects")
        refuse_taken(folders, name, objects)
    except BadManifest as error:
        raise ValueError(f"{file}: {error}") from None
    source = os.fsencode(Path(file).resolve())
    if not replace:
        refuse_unrelated(folders, file, objects, is_same_path=source == folders.source(name))
    new = set(map(identity, objects))
    dropped = [obj for obj in objects_of(folders, name) if identity(obj) not in new]
    folders.write(f"{name}.yaml", content)
    folders.write(source_record(name), source)
    for other in files_of(folders, name):
        if other != f"{name}.yaml":
            folders.remove(other)
    lines = [f"{name}: {len(objects)} object{'s' if len(objects) != 1 else ''}, now managed as an add-on"]
    if deleted := [obj for obj in reconciled(dropped) if not holds_data(obj)]:
        lines.append(f"No longer in the file, and deleted within seconds: {listed(deleted)}")
    return "\n".join([*lines, *kept_data(dropped)])


def files_of(folders: Folders, name: str) -> list[str]:
    """Return the manifests of an add-on. There are several only if the user has copied some there."""
    return [file for file in folders.copies() if addon_name(file) == name]


def objects_of(folders: Folders, name: str) -> list[Object]:
    """Return the objects of an installed add-on, without those in a damaged manifest."""
    copies, found = folders.copies(), []
    for file in files_of(folders, name):
        with contextlib.suppress(BadManifest):
            found += files.parse(next(iter(copies[file].values())).read_bytes())
    return found


def refuse_unrelated(folders: Folders, file: str, objects: Sequence[Object], *, is_same_path: bool) -> None:
    """Raise ValueError if the file has the name of an add-on, but may belong to another application.

    Many projects call their manifest install.yaml, and a second download may even have the same path. A file
    therefore counts as an update only if it keeps all objects, or has the same path and keeps some of them.
    Namespaces do not count for the latter, because unrelated applications share them.
    """
    name, new = Path(file).stem, set(map(identity, objects))
    old = objects_of(folders, name)
    dropped = [obj for obj in old if identity(obj) not in new]
    is_edited = is_same_path and any(identity(obj) in new and obj["kind"] != "Namespace" for obj in old)
    is_damaged = bool(files_of(folders, name)) and not old
    if (dropped and not is_edited) or (is_damaged and not is_same_path):
        difference = f"which has {listed(dropped)}" if dropped else "whose manifest is damaged or empty"
        raise ValueError(
            f"{file}: the name {name} is taken by another add-on, {difference}. Rename the file to install "
            "both, or pass --replace if the file is a new version of that add-on"
        )


def reconciled(objects: Sequence[Object]) -> list[Object]:
    """Return the objects in the mode Reconcile, which are the only ones that go with their add-on."""
    return [obj for obj in objects if o.labels(obj)[MODE_LABEL] == RECONCILE]


def listed(objects: Sequence[Object], limit: int = 5) -> str:
    """Name the first few objects for a message."""
    more = f" and {len(objects) - limit} more" if len(objects) > limit else ""
    return ", ".join(map(described, objects[:limit])) + more


def kept_data(objects: Sequence[Object]) -> Iterator[str]:
    """Yield lines that name the objects with data that outlive an add-on, as commands that delete them."""
    if kept := list(filter(holds_data, reconciled(objects))):
        yield "These objects can hold data, so they are kept. To delete them, run:"
    for obj in kept:
        where = ["-n", o.namespace(obj) or "default"] if obj["kind"] == "PersistentVolumeClaim" else []
        yield "  " + shlex.join(["kubectl", *where, "delete", obj["kind"].lower(), o.name(obj)])


def labelled(file: str, mode: str | None) -> bytes:
    """Read a manifest and set the add-on mode label on each object: `mode`, or Reconcile if it has none.

    If no label changes, the file is returned as it is, with its comments. Raises BadManifest or OSError.
    """
    content = nodes.content_of(Path(file))
    objects = files.parse_checked(content, file, manifests.check)
    changed = False
    for obj in objects:
        labels = obj["metadata"].get("labels") or {}
        wanted = mode or labels.get(MODE_LABEL, RECONCILE)
        changed |= labels.get(MODE_LABEL) != wanted
        obj["metadata"]["labels"] = {**labels, MODE_LABEL: wanted}
    return b"---\n".join(map(yamldoc.write, objects)) if changed else content


def refuse_taken(folders: Folders, name: str, objects: Sequence[Object]) -> None:
    """Raise BadManifest if one of the objects already belongs to another add-on."""
    mine = set(map(identity, objects))
    for other in map(addon_name, folders.copies()):
        for obj in objects_of(folders, other) if other != name else ():
            if identity(obj) in mine:
                is_replaceable = other in ADDONS and ADDONS[other].field
                remedy = f": first run `{hardway('addons remove', other)}`" if is_replaceable else ""
                raise BadManifest(f"{described(obj)} belongs to the add-on {other}{remedy}")


# -- remove --------------------------------------------------------------------------------------------------


def check_removable(folders: Folders, name: str) -> None:
    """Raise ValueError if there is no such add-on, or if the cluster needs it."""
    if name in ADDONS and not ADDONS[name].field:
        raise ValueError(f"{name} cannot be removed: the cluster needs it")
    if name not in ADDONS and not files_of(folders, name):
        there = ", ".join(map(addon_name, folders.copies())) or "none"
        raise ValueError(f"no add-on is called {name!r} (there are {there})")


def remove(folders: Folders, name: str, with_data: Presence | None = None) -> str:
    """Remove an add-on from every controller, and return a message for the user.

    The add-on manager then deletes its objects, except those with data. With `with_data`, all are deleted
    through that connection. Raises ValueError, OSError, Unreachable or APIError.
    """
    check_removable(folders, name)
    if name in ADDONS:
        folders.write(f"{name}.yaml", REMOVED)
        undo = hardway("addons add", name)
        said = f"{name}: its objects will be deleted within seconds; to undo this, run `{undo}`"
        return f"{said}\n{VOLUMES_STAY}" if ADDONS[name].field == STORAGE else said
    objects = objects_of(folders, name)
    # If the API is down, this fails while the add-on is still installed, so the command can be repeated.
    delete = with_data.deletion(reconciled(objects)) if with_data else None
    for file in (*files_of(folders, name), source_record(name)):
        folders.remove(file)
    if delete is not None:
        delete()
        return f"{name}: its objects and their data were deleted, except those with the mode EnsureExists"
    said = f"{name}: its objects will be deleted within seconds, except those with the mode EnsureExists"
    return "\n".join([said, *kept_data(objects)])
