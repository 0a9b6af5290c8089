"""Backs up and restores the images that were loaded into the cluster or pushed to its local registry.

A restore treats both kinds alike. A name in the backup gets the backup's version, and all other images of the
replaced cluster stay, including the versions that lose their tag to the backup.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Collection, Mapping
from pathlib import Path

from apimachinery import atomicfile, strictpath
from deploy.backup import programs
from deploy.backup.archive import IMAGES, REGISTRY, BackupError, Content, Writer
from deploy.backup.programs import Failed
from deploy.images import stored
from deploy.inventory.hostfiles import is_real_folder
from deploy.inventory.unusedimages import storage
from deploy.plan.state import State
from deploy.topology import Topology
from ociimage import files, pullrecords, streams
from ociimage.layout import read_images

# A tag is written after its blobs, so copying in this order never saves a tag without its blobs, even during
# a push.
PARTS = ("docker/registry/v2/repositories", "docker/registry/v2/blobs")


def loaded(state: State) -> list[str]:
    """Return the names of the images that were loaded into the cluster."""
    return list(
        dict.fromkeys(name for archive in stored.current(state.images) for name in archive.references)
    )


def pushed(topology: Topology, state: State) -> list[str]:
    """Return the names of the images that were pushed to the local registry."""
    root, registry = storage(state) / PARTS[0], topology.local_registry_name or "localhost"
    tags = sorted(strictpath.glob(root, "**/_manifests/tags/*"))
    return [f"{registry}/{tag.parents[2].relative_to(root)}:{tag.name}" for tag in tags]


def inherited(topology: Topology, old: State) -> set[str]:
    """Return the image names that a cluster with this topology has after it has replaced the one in `old`."""
    names = {name for archive in stored.current(old.images) for name in archive.names}
    return names.union(pushed(topology, old) if topology.local_registry else ())


def add(archive: stored.Stored, writer: Writer) -> None:
    """Add the archive of one image to the backup, together with its layers."""
    with writer.member(f"{IMAGES}/{archive.path.name}") as file:
        for part in stored.parts(archive):
            with part.open("rb") as source:
                shutil.copyfileobj(source, file, streams.CHUNK)


def save(state: State, writer: Writer) -> None:
    """Add all images to the backup. The caller must block concurrent loads. Raises BackupError or OSError."""
    for archive in stored.current(state.images):
        add(archive, writer)
    if all(strictpath.is_dir(storage(state) / part) for part in PARTS):
        command = ["tar", "-c", "-f", "-", "-C", str(storage(state)), "--exclude=_uploads", *PARTS]
        try:
            with writer.member(REGISTRY) as file:
                programs.append(command, file, exit_codes=(0, 1))  # 1: a push has changed a folder
        except Failed as error:
            raise BackupError(
                f"the pushed images cannot be copied: {error}. "
                "Use `--without images` to back up everything else"
            ) from None


def share(directory: Path, copy: Path) -> None:
    """Copy an image folder using hard links, which is safe because its files are never modified in place."""
    with stored.alone(directory, lambda: None):
        shutil.copytree(directory, copy, symlinks=True, copy_function=_link)


def keep_pushed(old: State, new: State) -> None:
    """Add everything that the restored registry lacks from the old one, which must be stopped."""
    if is_real_folder(storage(old)):
        storage(new).mkdir(parents=True, exist_ok=True)
        _add_missing(storage(old), storage(new))


def _add_missing(source: Path, target: Path) -> None:
    """Copy the registry's files that `target` lacks. A backup may contain symlinks, so none is followed."""
    for entry in source.iterdir():
        copy = target / entry.name
        if entry.name == "_uploads" or entry.is_symlink():
            continue
        if entry.is_dir() and (is_real_folder(copy) or not os.path.lexists(copy)):
            copy.mkdir(exist_ok=True)
            _add_missing(entry, copy)
        elif entry.is_file() and not os.path.lexists(copy):
            # The registry never changes a blob, but it rewrites the file of a tag in place.
            (_link if entry.name == "data" else shutil.copy2)(str(entry), str(copy))


def _link(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:  # different file systems, or the file belongs to another user
        shutil.copy2(source, target)


def checks_pull_secrets(topology: Topology, node: str) -> bool:
    """Return True if the node's kubelet is Hardway's, whose pull records a backup can read and restore."""
    return not any(topology.change_of(host, "kubelet").exec for host in topology.nodes if host.name == node)


def bring_back(
    content: Content, topology: Topology, directory: Path, renamed: Mapping[str, str]
) -> list[str]:
    """Move a backup's images into the image folder, and return a line for each one that is left out.

    They replace existing images of the same name. A private image is restored only if every kubelet will read
    its pull record there, because it would otherwise be available to pods without the secret.
    `renamed` maps the backup's workers to their new names.
    """
    are_ours = all(checks_pull_secrets(topology, host.name) for host in topology.nodes)
    is_safe = are_ours and not topology.on_machines
    gone = []
    with stored.alone(directory, lambda: None):
        for name, record in content.pulls.items() if is_safe else ():
            atomicfile.write(directory / pullrecords.DIRECTORY / name, record, atomicfile.PRIVATE)
        for archive in content.below(IMAGES):
            if not is_safe and (name := _private_name(archive, content.pulls)):
                gone.append(f"the image {name}: these nodes cannot restrict it, so they will pull it again")
            else:
                kept = stored.take_in(archive, directory, stored.time_after_all_archives(directory), renamed)
                if not any(kept.is_for(host.name) for host in topology.nodes):
                    nodes = ", ".join(sorted(kept.nodes))
                    gone.append(f"the image {kept.references[0]}: it was loaded only on {nodes}")
            archive.unlink()  # so that only one extra image needs disk space at a time
        stored.untag_replaced(directory)
    return gone


def _private_name(archive: Path, records: Collection[str]) -> str:
    """Return the name of the image in an archive if it needs a pull secret, and otherwise ""."""
    with files.opened(archive) as opened:
        image = read_images(opened)[0]
    has_tag = any("@" not in name for name in image.references)
    return image.title if pullrecords.file_of(image.id) in records and not has_tag else ""
