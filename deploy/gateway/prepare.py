"""Makes what the gateway's registries need at their first use, in a process of its own.

So the gateway goes on meanwhile, and does not keep the memory of a build. That process has no deadline,
because it may download packages over a slow line. Each program that it runs has a limit of its own.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

from componentbase import programs
from deploy.images import substitutes
from deploy.images.errors import ImageError
from deploy.system import debs

SPARE = Path("/var/lib/debs")  # for a user without a home
SUBSTITUTES = Path("/var/lib/standins")
PACKAGE = "docker-registry"


class NotPrepared(Exception):
    """A program or an image is not available; the message names the cause."""


async def registry_program() -> Path:
    """The program of the local registry. Raises NotPrepared."""
    return await _in_a_process("registry")


async def substitute(repository: str) -> Path:
    """The archive of an image of `deploy.images.substitutes`. Raises NotPrepared."""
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
    """Print the path of the result, or the cause of a failure as the last line of standard error."""
    try:
        if argv[0] == "image":
            print(substitutes.build(argv[1], SUBSTITUTES))
        else:
            print(debs.unpacked(PACKAGE, spare=SPARE) / "usr/bin" / PACKAGE)
    except (debs.DebError, ImageError, OSError) as error:
        print(" ".join(str(error).split()), file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
