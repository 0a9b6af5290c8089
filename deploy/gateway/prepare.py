"""Unpacks the registry program and builds substitute images on first use, in a separate process.

This keeps the gateway responsive and its memory small. The process has no timeout, because it may download
packages over a slow connection, but each program that it runs has its own limit.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

from componentbase import programs
from deploy.images import substitutes
from deploy.images.errors import ImageError
from deploy.system import debs

SPARE = Path("/var/lib/debs")  # fallback for a user without a home directory
PACKAGE = "docker-registry"


class NotPrepared(Exception):
    """A program or image could not be downloaded or built. The message gives the cause."""


async def registry_program() -> Path:
    """Return the path of the docker-registry program, unpacking it if needed. Raises NotPrepared."""
    return await _in_a_process("registry")


async def substitute(repository: str) -> Path:
    """Build a substitute image in a child process, and return its archive's path. Raises NotPrepared."""
    return await _in_a_process("image", repository)


async def _in_a_process(*arguments: str) -> Path:
    search = ":".join(entry for entry in sys.path if entry)  # the source tree need not be installed
    command = ["env", f"PYTHONPATH={search}", sys.executable, "-m", "deploy.gateway.prepare", *arguments]
    try:
        code, output, complaint = await programs.run(command)
    except OSError as error:
        raise NotPrepared(str(error)) from error
    if code != 0:
        raise NotPrepared(complaint.rpartition("\n")[2] or f"its process exited with {code}")
    return Path(output.decode().splitlines()[-1])


def main(argv: Sequence[str]) -> int:
    """Prepare an image or the registry program and print its path. On failure, print the cause to stderr."""
    try:
        if argv[0] == "image":
            print(substitutes.build(argv[1], substitutes.BUILT_ON_HOST))
        else:
            print(debs.unpacked(PACKAGE, spare=SPARE) / "usr/bin" / PACKAGE)
    except (debs.DebError, ImageError, OSError) as error:
        print(" ".join(str(error).split()), file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
