"""Finds the image for `hardway load`: a file, a directory, standard input, or a container tool's store."""

from __future__ import annotations

import contextlib
import errno
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from deploy.images.errors import LoadError
from deploy.images.folder import EXAMPLE
from deploy.system import invoker
from deploy.system.invoker import Account
from ociimage import streams
from ociimage.files import Files, Folder, Tar
from ociimage.reference import full_name

STDIN = "-"


class ToolError(LoadError):
    """A container tool failed."""


@dataclass(frozen=True)
class Tool:
    """A container tool with an image store, and its command for exporting an image to standard output.

    A `personal` tool may have a separate image store for each user.
    """

    name: str
    save: tuple[str, ...]
    full_names: bool = False
    personal: bool = False


_CTR = ("ctr", "--connect-timeout", "2s", "-n")
TOOLS = (
    Tool("docker", ("docker", "image", "save"), personal=True),
    Tool("podman", ("podman", "save", "--quiet", "--format", "docker-archive"), personal=True),
    Tool("containerd", (*_CTR, "default", "images", "export", "-"), full_names=True),
    Tool("containerd (k8s.io)", (*_CTR, "k8s.io", "images", "export", "-"), full_names=True),
)


def is_name(source: str) -> bool:
    """Return True if `source` is an image name, rather than standard input, a file or an OCI layout."""
    path = Path(source)
    return source != STDIN and (not path.exists() or (path.is_dir() and not (path / "index.json").is_file()))


@contextlib.contextmanager
def opened(source: str, directory: Path, on_bytes: Callable[[int], None]) -> Iterator[Files]:
    """Open an image from a file, a directory, standard input or a container tool's store.

    Input that is not seekable is first copied to an unnamed temporary file in `directory`, which the kernel
    always removes. Raises LoadError, BadImage or OSError.
    """
    path = Path(source)
    if source != STDIN and not is_name(source) and path.is_dir():
        yield Folder(path)
        return
    with contextlib.ExitStack() as stack:
        if source == STDIN:
            stream = _spooled(sys.stdin.buffer, directory, on_bytes, stack)
        elif is_name(source):
            stream = _saved(source, directory, on_bytes, stack)
        else:
            stream = stack.enter_context(path.open("rb"))
            if not stream.seekable():
                stream = _spooled(stream, directory, on_bytes, stack)
        yield Tar(_plain(stream, directory, on_bytes, stack))


def _plain(
    file: IO[bytes], directory: Path, on_bytes: Callable[[int], None], stack: contextlib.ExitStack
) -> IO[bytes]:
    """Return the archive uncompressed, in a temporary file if necessary. Raises LoadError if it is empty."""
    if not file.read(1):
        raise LoadError("the archive is empty")
    file.seek(0)
    if not streams.compression(file):
        return file
    with streams.uncompressed(file, "the archive") as content:
        return _spooled(content, directory, on_bytes, stack)


def _spooled(
    stream: IO[bytes], directory: Path, on_bytes: Callable[[int], None], stack: contextlib.ExitStack
) -> IO[bytes]:
    file = stack.enter_context(tempfile.TemporaryFile(dir=directory))  # noqa: SIM115
    try:
        while chunk := stream.read(streams.CHUNK):
            file.write(chunk)
            on_bytes(len(chunk))
        file.seek(0)
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise LoadError(f"the disk with {directory} is full") from error
        raise
    return file


def _stores() -> Iterator[tuple[Tool, Account | None]]:
    """Yield each installed container tool with the user to run it as. The sudo user comes before root."""
    user = invoker.sudoer()
    for tool in TOOLS:
        if shutil.which(tool.save[0]):
            if user and tool.personal:
                yield tool, user
            yield tool, None


def _saved(
    name: str, directory: Path, on_bytes: Callable[[int], None], stack: contextlib.ExitStack
) -> IO[bytes]:
    """Export an image from the first container tool that has it, and return the archive. Raises LoadError."""
    said: list[str] = []
    for tool, user in _stores():
        command = [*tool.save, full_name(name) if tool.full_names else name]
        try:
            return _output(command, user, directory, on_bytes, stack)
        except ToolError as error:
            said.append(f"  {tool.name} as {user.name}: {error}" if user else f"  {tool.name}: {error}")
    reasons = "\n".join(said) or "  none of docker, podman or containerd is installed"
    if Path(name).is_dir():
        raise LoadError(f"this folder is not an OCI layout. To put its files on a base image, add: {EXAMPLE}")
    raise LoadError(f"there is no such archive or layout, and no such image on this machine:\n{reasons}")


def _output(
    command: list[str],
    user: Account | None,
    directory: Path,
    on_bytes: Callable[[int], None],
    stack: contextlib.ExitStack,
) -> IO[bytes]:
    """Run a program and return its output in a temporary file. Raises ToolError with its last error line."""
    words = stack.enter_context(tempfile.TemporaryFile(dir=directory))  # noqa: SIM115
    identity = invoker.running_as(user) if user else {}
    with subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=words, **identity
    ) as process:
        assert process.stdout is not None
        try:
            file = _spooled(process.stdout, directory, on_bytes, stack)
        except BaseException:
            process.kill()
            raise
    if process.returncode != 0:
        words.seek(0)
        last = words.read().decode(errors="replace").strip().splitlines()[-1:] or ["no reason given"]
        raise ToolError(last[0])
    return file
