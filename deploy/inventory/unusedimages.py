"""Finds the loaded and pushed images that no object refers to, for `status` and `hardway load --prune`."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from deploy.gateway import garbage, plan
from deploy.images import retired, stored, usage
from deploy.plan.state import State
from deploy.topology import ROUTER, Topology
from ociimage.errors import BadImage
from ociimage.reference import parse

FAILURES = (usage.Unknown, BadImage, OSError, ValueError)


@dataclass(frozen=True)
class Version:
    """One loaded or pushed image.

    - `names` are its tags, or a digest reference for each repository if it has no tag.
    - `aliases` are all names and digests by which an object can refer to it.
    - `files` are the files that it needs, which other images may share.
    - `manifests` are the digests of a pushed image, its platforms and its attachments.

    The origin is "workers" for a replaced version whose archive release 0.9.0 has deleted.
    """

    origin: Literal["loaded", "pushed", "workers"]
    names: tuple[str, ...]
    digest: str
    aliases: frozenset[str]
    files: frozenset[Path] = frozenset()
    manifests: frozenset[str] = frozenset()

    @property
    def is_tagged(self) -> bool:
        return "@" not in self.names[0]


@dataclass(frozen=True)
class Selection:
    """Some of a cluster's images, and the others."""

    chosen: Sequence[Version]
    others: Sequence[Version]

    def size(self) -> int:
        """Return the bytes that only the chosen images take, without the workers' copies. Raises OSError."""
        return size(_files(self.chosen) - _files(self.others))


def _files(versions: Iterable[Version]) -> set[Path]:
    return {path for each in versions for path in each.files}


def size(files: Iterable[Path]) -> int:
    """Return the bytes of those files that exist. Raises OSError."""
    return sum(path.stat().st_size for path in files if path.exists())


def storage(state: State) -> Path:
    """Return the local registry's storage folder."""
    return state.host(ROUTER) / "var-lib" / Path(plan.REGISTRY_STORAGE).name


def versions(topology: Topology, state: State) -> list[Version]:
    """Return all loaded and pushed images of a cluster. Raises FAILURES."""
    registry = topology.local_registry_name
    return [*loaded(state.images), *(pushed(storage(state), registry) if registry else ())]


def unused(found: Sequence[Version], mentioned: Collection[str], *, tagged: bool) -> Selection:
    """Select the images that are not in `usage.mentioned`, and that have no tag unless `tagged`. Pure."""
    chosen = [each for each in found if each.aliases.isdisjoint(mentioned) and (tagged or not each.is_tagged)]
    listed = {digest for each in found if each not in chosen for digest in each.manifests - {each.digest}}
    chosen = [each for each in chosen if each.digest not in listed]  # an index that stays needs its platforms
    return Selection(chosen, [each for each in found if each not in chosen])


def loaded(directory: Path) -> Iterator[Version]:
    """Yield the loaded images, oldest first. Raises BadImage or OSError."""
    archives = stored.current(directory)
    for archive in archives:
        # A tag is removed from all nodes at once, even if they have different versions of it.
        versions = [each for each in archives if each is archive or set(each.tags) & set(archive.tags)]
        aliases = frozenset(alias for each in versions for alias in (*each.names, *stored.identities(each)))
        names = archive.tags or _one_for_each_repository(archive.references)
        yield Version("loaded", names, archive.digest, aliases, frozenset(stored.parts(archive)))
    entries = retired.read(directory)
    current = {name: archive.digest for archive in archives for name in archive.names}
    for digest in sorted(retired.replaced(entries, current)):
        references = [parse(name) for name, other in sorted(entries) if other == digest]
        aliases = frozenset({digest, *(each.digest for each in references if each.digest)})
        yield Version("workers", (f"{references[0].name}@{digest}",), digest, aliases)


def _one_for_each_repository(pins: Iterable[str]) -> tuple[str, ...]:
    return tuple({parse(pin).name: pin for pin in pins}.values())


def pushed(folder: Path, registry: str) -> Iterator[Version]:
    """Yield the images in the local registry's storage folder. Raises OSError or ValueError."""
    contents = garbage.scan(folder)
    for each in sorted(contents.repositories, key=lambda each: each.path):
        name = f"{registry}/{each.path.relative_to(folder / garbage.ROOT / 'repositories')}"
        families = {digest: family(digest, each.stored, contents) for digest in each.stored}
        members = {member for digest, own in families.items() for member in own - {digest}}
        for digest in sorted(each.stored, key=lambda digest: (contents.blobs.get(digest, 0.0), digest)):
            tags = sorted(f"{name}:{tag}" for tag, current in each.tags.items() if current == digest)
            if tags or digest not in members:
                own = families[digest]
                blobs = garbage.with_blobs(own, contents.manifests)
                files = frozenset(garbage.data(folder, blob) for blob in blobs)
                names = tuple(tags or [f"{name}@{digest}"])
                yield Version("pushed", names, digest, frozenset({*tags, *own}), files, frozenset(own))


def family(digest: str, present: Collection[str], contents: garbage.Contents) -> set[str]:
    """Return the digests of an image, of the platforms that it lists, and of the attachments to them."""
    listed = garbage.with_children([digest], contents.manifests)
    return listed | {other for other in present if contents.manifests[other].subject in listed}
