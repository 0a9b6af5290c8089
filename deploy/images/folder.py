"""Builds an image from a plain folder without a container tool, by adding one layer to a base image."""

from __future__ import annotations

import contextlib
import errno
import hashlib
import re
import shlex
import stat
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

from deploy.advice import hardway, or_in_topology
from deploy.images import oci, stored, substitutes
from deploy.images.errors import ImageError, LoadError
from deploy.images.oci import Entry
from ociimage import files
from ociimage.layout import LAYER, MANIFEST, Blob, Image, descriptor, encoded, read_images
from ociimage.reference import full_name
from ociimage.substitutes import FIELD, LABEL

EXAMPLE = "--as site:1 --base nginx --to /usr/share/nginx/html"
OPTIONS = ("base", "to", "command", "entrypoint", "user", "workdir", "env")  # the arguments of `planned`
USER = re.compile(r"[\w.][\w.$-]*(:[\w.][\w.$-]*)?", re.ASCII)
MAX_NAMED = 5  # private files in one message
DOCKER_LAYER = "application/vnd.docker.image.rootfs.diff.tar"


@dataclass(frozen=True)
class Plan:
    """Describes an image to build from a folder: its base, its destination path and how it runs."""

    base: str
    to: PurePosixPath
    command: tuple[str, ...] = ()
    entrypoint: tuple[str, ...] = ()
    user: str | None = None
    workdir: PurePosixPath | None = None
    env: tuple[str, ...] = ()  # NAME=VALUE
    any_tag: bool = False  # the topology's `substituteAnyTag`


def planned(
    base: str | None,
    to: str | None,
    command: str | None,
    *,
    entrypoint: str | None = None,
    user: str | None = None,
    workdir: str | None = None,
    env: Sequence[str] = (),
) -> Plan | None:
    """Validate the folder flags of `hardway load` into a Plan, or None if none is set. Raises LoadError."""
    if {base, to, command, entrypoint, user, workdir} == {None} and not env:
        return None
    if not base or not to:
        raise LoadError(f"a folder needs --base and --to, for example: {EXAMPLE}")
    if user is not None and not USER.fullmatch(user):
        raise LoadError(f"--user: {user!r} must be USER or USER:GROUP, each a name or a number")
    for variable in env:
        if variable.find("=") < 1:
            raise LoadError(f"--env: {variable!r} must be NAME=VALUE")
    return Plan(
        base,
        _absolute("--to", to),
        command=_words("--command", command),
        entrypoint=_words("--entrypoint", entrypoint),
        user=user,
        workdir=None if workdir is None else _absolute("--workdir", workdir),
        env=tuple(env),
    )


def _absolute(option: str, text: str) -> PurePosixPath:
    path = PurePosixPath(text)
    if not path.is_absolute() or ".." in path.parts:
        raise LoadError(f"{option}: {text!r} must begin with / and must not contain ..")
    return path


def _words(option: str, text: str | None) -> tuple[str, ...]:
    try:
        words = tuple(shlex.split(text or ""))
    except ValueError as error:
        raise LoadError(f"{option}: {error}") from error
    if text is not None and not words:
        raise LoadError(f"{option} must not be empty")
    return words


def private_paths(folder: Path) -> Iterator[Path]:
    """Yield the files, and the folders with content, that only their owner can read. Raises OSError."""
    for path in sorted(path for path in folder.iterdir() if path.name != ".git"):
        mode = path.lstat().st_mode
        is_private = not mode & (stat.S_IRGRP | stat.S_IROTH)
        if is_private and (stat.S_ISREG(mode) or (stat.S_ISDIR(mode) and any(path.iterdir()))):
            yield path
        elif stat.S_ISDIR(mode):
            yield from private_paths(path)


def _refuse_private(folder: Path) -> None:
    """Raise LoadError if the image would let every user read what only its owner can read now."""
    private = [shlex.quote(str(path)) for path in private_paths(folder)]
    if private:
        more = f" and {len(private) - MAX_NAMED} more" if len(private) > MAX_NAMED else ""
        raise LoadError(
            f"only the owner can read {', '.join(private[:MAX_NAMED])}{more}, but in an image every user "
            "can. Move private files out of the folder, and run `chmod -R go+rX` on the others"
        )


def entries(folder: Path, place: PurePosixPath) -> Iterator[Entry]:
    """Yield a folder's content, except `.git`, as layer entries below `place`. Raises LoadError or OSError.

    Files are made world-readable, because servers seldom run as root. Symbolic links are preserved.
    """
    for path in sorted(path for path in folder.iterdir() if path.name != ".git"):
        mode, inside = path.lstat().st_mode, place / path.name
        if path.name.startswith(".wh."):
            raise LoadError(f"{path}: file names cannot begin with .wh., the prefix for deleted files")
        if stat.S_ISLNK(mode):
            yield Entry(str(inside), link=str(path.readlink()))
        elif stat.S_ISREG(mode):
            yield Entry(str(inside), 0o755 if mode & stat.S_IXUSR else 0o644, source=path)
        elif stat.S_ISDIR(mode):
            yield Entry(str(inside))
            yield from entries(path, inside)
        else:
            raise LoadError(f"{path} is not a regular file, a folder or a symbolic link")


def _settings(of_base: Mapping[str, Any], plan: Plan) -> dict[str, Any]:
    """Return the part of an image's configuration that says how its containers run."""
    settings = dict(of_base)
    if LABEL in (labels := settings.get("Labels") or {}):  # the result is the user's image
        settings["Labels"] = {name: value for name, value in labels.items() if name != LABEL}
    if plan.command or plan.entrypoint:
        for name in ("Entrypoint", "Cmd", "StopSignal"):  # they applied to the base image's program
            settings.pop(name, None)
        settings["WorkingDir"] = str(plan.to)
    variables = {each.partition("=")[0]: each for each in (*(settings.get("Env") or ()), *plan.env)}
    given = {
        "Cmd": list(plan.command),
        "Entrypoint": list(plan.entrypoint),
        "User": plan.user,
        "WorkingDir": plan.workdir and str(plan.workdir),
        "Env": list(variables.values()),
    }
    return settings | {name: value for name, value in given.items() if value}


def with_layer(base: Image, layer: Blob, plan: Plan) -> Image:
    """Return an unnamed image that consists of the base image plus one layer and the plan's settings."""
    config: dict[str, Any] = dict(base.config)
    below = config.get("rootfs", {}).get("diff_ids") or []
    config["rootfs"] = {"type": "layers", "diff_ids": [*below, layer.descriptor["digest"]]}
    config["config"] = _settings(config.get("config") or {}, plan)
    if config.get("history"):
        config["history"] = [*config["history"], {"created": oci.EPOCH, "created_by": "hardway load"}]
    blobs = (Blob.of(base.blobs[0].descriptor["mediaType"], encoded(config)), *base.layers, layer)
    first, *layers = (dict(blob.descriptor) for blob in blobs)
    manifest = {"schemaVersion": 2, "mediaType": base.media_type, "config": first, "layers": layers}
    return Image((), encoded(manifest), base.media_type, config, blobs)


def base_archive(plan: Plan, directory: Path, scratch: Path, say: Callable[[str], None]) -> Path:
    """Return the base image's archive from the loaded images in `directory`, or build it in `scratch`.

    Only substitute images can be built.
    """
    name, reference = plan.base, full_name(plan.base)
    for archive in reversed(stored.current(directory)):  # nodes can have different versions of a tag
        if reference in archive.references:
            return archive.path
    public = reference.removeprefix("docker.io/").replace("hardway.internal/", "hardway/", 1)
    repository, _, tag = public.rpartition(":")
    if not substitutes.has(repository, tag):
        raise LoadError(
            f"--base: {name} is not loaded, and is not nginx, busybox or hardway.internal/toolbox: "
            f"load it first with `{hardway('load')}`"
        )
    try:
        built = substitutes.build(repository, scratch)
    except ImageError as error:
        raise LoadError(f"--base: {error}") from error
    if substitutes.stands_in(repository):
        version = substitutes.version_of(built)
        real = f"Hardway's build of {repository.rpartition('/')[2]} {version}"
        if not plan.any_tag and not substitutes.fits(repository, tag, version):
            raise LoadError(
                f"--base: {name} is not loaded, and its substitute is {real}: load the real image with "
                f"`{hardway('load')}`, or use the tag {version}{or_in_topology(f'{FIELD}: true')}"
            )
        say(f"the base image {name} is a substitute: {real}")
    return built


def _check(folder: Path, directory: Path) -> None:
    if not folder.is_dir():
        raise LoadError("--base requires a folder, but this path is not a folder")
    if directory.resolve().is_relative_to(folder.resolve()):
        raise LoadError("the folder contains the cluster's state, with its keys: choose a folder inside it")
    if (folder / ".dockerignore").exists():
        raise LoadError(".dockerignore is not supported: use a folder with only the files for the image")


def _layer(folder: Path, place: PurePosixPath, kind: str, path: Path) -> Blob:
    """Write a folder's content to `path` as an image layer, and return its blob.

    The layer has no entries for `place` and its parents, so they stay as they are in the base image.
    """
    try:
        _refuse_private(folder)
        with path.open("w+b") as file:
            oci.write_entries(entries(folder, place), file)
            size = file.tell()
            file.seek(0)
            digest = hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as error:
        full = error.errno in (errno.ENOSPC, errno.EDQUOT)
        raise LoadError(f"the disk with {path.parents[1]} is full" if full else str(error)) from error
    return Blob(descriptor(kind, f"sha256:{digest}", size), lambda: path.open("rb"))


@contextlib.contextmanager
def built(folder: Path, plan: Plan, directory: Path, say: Callable[[str], None]) -> Iterator[Image]:
    """Build a temporary image from a folder, using the cluster's image `directory`.

    Raises LoadError or BadImage.
    """
    _check(folder, directory)
    with (
        tempfile.TemporaryDirectory(prefix=stored.SCRATCH, dir=directory) as scratch,
        files.opened(base_archive(plan, directory, Path(scratch), say)) as opened,
    ):
        [base] = read_images(opened)
        kind = LAYER if base.media_type == MANIFEST else DOCKER_LAYER
        yield with_layer(base, _layer(folder, plan.to, kind, Path(scratch) / "layer"), plan)
