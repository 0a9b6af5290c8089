"""Lists, adds and removes the add-on manifests that the add-on managers reconcile."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from apimachinery import yamldoc
from apimachinery.objects import Object
from apimachinery.userfiles import manifests, nodes
from controllers.addons import folder as files
from controllers.addons.folder import BadManifest, described, identity
from controllers.addons.plan import MODE_LABEL, RECONCILE
from deploy.addons.folders import LEFT_OUT, REMOVED, Folders
from deploy.addons.leftout import STORAGE
from deploy.addons.presence import Presence
from deploy.addons.table import ADDONS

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
        f"not on {', '.join(missing)}; run `hardway up` to copy it" if missing else presence.state(objects)
    )
    return name, ",".join(modes) or "-", str(len(objects)), state


def addon_name(file: str) -> str:
    """Return an add-on's name, which is its file's relative path without the extension."""
    return str(Path(file).with_suffix(""))


# -- add -----------------------------------------------------------------------------------------------------


def add(folders: Folders, file: str, mode: str | None) -> str:
    """Copy a manifest to every controller, and return a message for the user.

    Raises ValueError or OSError.
    """
    name = Path(file).stem
    if name in ADDONS and (field := ADDONS[name].field) in folders.topology.left_out:
        raise ValueError(
            f"{name} is disabled in the topology; remove `addons.{field}` there, and run `hardway up`"
        )
    if name in folders.removed() and not Path(file).exists():
        folders.remove(f"{name}.yaml")
        return f"{name}: the next `hardway up` will reinstall it"
    if name in ADDONS:
        raise ValueError(
            f"{name} is the name of a built-in add-on, which `hardway up` manages; rename the file"
        )
    content = labelled(file, mode)
    try:
        objects = files.parse(content)
        if not objects:
            raise BadManifest("it has no objects")
        refuse_taken(folders, name, objects)
    except BadManifest as error:
        raise ValueError(f"{file}: {error}") from None
    for other in [file for file in folders.copies() if addon_name(file) == name and file != f"{name}.yaml"]:
        folders.remove(other)
    folders.write(f"{name}.yaml", content)
    return f"{name}: {len(objects)} object{'s' if len(objects) != 1 else ''}, now managed as an add-on"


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
    mine = {identity(obj): obj for obj in objects}
    for file, holders in folders.copies().items():
        if addon_name(file) == name:
            continue
        try:
            theirs = files.parse(next(iter(holders.values())).read_bytes())
        except BadManifest:
            continue
        for obj in theirs:
            if identity(obj) in mine:
                other = addon_name(file)
                is_replaceable = other in ADDONS and ADDONS[other].field
                remedy = f": first run `hardway addons remove {other}`" if is_replaceable else ""
                raise BadManifest(f"{described(obj)} belongs to the add-on {other}{remedy}")


# -- remove --------------------------------------------------------------------------------------------------


def remove(folders: Folders, name: str) -> str:
    """Remove an add-on from every controller. Returns a message for the user. Raises ValueError."""
    found = [file for file in folders.copies() if addon_name(file) == name]
    if name in ADDONS:
        if not ADDONS[name].field:
            raise ValueError(f"{name} cannot be removed: the cluster needs it")
        folders.write(f"{name}.yaml", REMOVED)
        said = (
            f"{name}: its objects will be deleted within seconds; to undo this, run `hardway addons "
            f"add {name}`"
        )
        return f"{said}\n{VOLUMES_STAY}" if ADDONS[name].field == STORAGE else said
    if not found:
        there = ", ".join(map(addon_name, folders.copies())) or "none"
        raise ValueError(f"no add-on is called {name!r} (there are {there})")
    for file in found:
        folders.remove(file)
    return f"{name}: its objects will be deleted within seconds, except those with the mode EnsureExists"
