"""Tests a new image by running one command in it, before its archive is written.

Our images are packed from this machine's files, and each distribution has a different layout. Without this
test, a missing library would only show up minutes later, as a crashing pod.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from deploy.images import oci
from deploy.images.oci import Entry, Image
from deploy.images.python import PackingError
from deploy.system import external, unfinished

TIMEOUT = 300.0  # seconds; an emulated processor is slow
# Every container has this device, and Debian 13's dig aborts without it. A plain file needs no privileges.
DEV_NULL = Entry("dev/null", 0o666, content=b"")


class _CannotTest(Exception):
    """The image's self-test cannot run for this user on this machine. The message gives the reason."""


def write_tested(images: Sequence[Image], archive: Path) -> None:
    """Write the archive, if the `test` command of each image succeeds. Raises PackingError, OSError."""
    archive.parent.mkdir(parents=True, exist_ok=True)
    try:
        unshare = _unshare_command(archive.parent)
    except _CannotTest as reason:
        names = ", ".join(image.references[0] for image in images)
        print(f"warning: the self-test of {names} was skipped: {reason}", file=sys.stderr)
    else:
        for image in images:
            with unfinished.folder_in(archive.parent) as root:
                _unpack(image, root)
                _run_test(image, [*unshare, f"--root={root}"])
    oci.write_archive(images, archive)


def _unshare_command(folder: Path) -> list[str]:
    """Return an `unshare` command that can chroot into `folder`.

    Raises _CannotTest if that is not possible.
    """
    program = shutil.which("unshare")
    if program is None:
        raise _CannotTest("the program unshare is missing")
    if os.statvfs(folder).f_flag & os.ST_NOEXEC:
        raise _CannotTest(f"{folder} is mounted with noexec")
    command = [program] if os.geteuid() == 0 else [program, "--map-root-user"]
    external.run([*command, "--root=/", "true"], TIMEOUT, _CannotTest)
    return command


def _unpack(image: Image, root: str) -> None:
    for entry in oci.with_parents([*image.entries, DEV_NULL]):
        path = Path(root, entry.path.lstrip("/"))
        if not path.parent.resolve().is_relative_to(Path(root).resolve()):
            raise PackingError(f"image {image.references[0]}: {entry.path} points outside the image")
        if entry.link is not None:
            path.symlink_to(entry.link)
            continue
        if entry.content is not None:
            path.write_bytes(entry.content)
        elif entry.source is not None:
            shutil.copyfile(entry.source, path)
        else:
            path.mkdir(exist_ok=True)
        path.chmod(entry.mode)


def _run_test(image: Image, chroot: Sequence[str]) -> None:
    # There is no /proc, where the dynamic linker would look up the folder that `$ORIGIN` stands for.
    environment = {**image.environment, "LD_ORIGIN_PATH": str(Path(image.test[0]).parent)}
    failure = f"image {image.references[0]} was built on this machine, but does not run"
    external.run([*chroot, *image.test], TIMEOUT, PackingError, failure, env=environment)
