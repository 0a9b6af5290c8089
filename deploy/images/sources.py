"""Finds the image for `hardway load`: a file, a directory, standard input, or a container tool's store."""

from __future__ import annotations

import bz2
import contextlib
import errno
import gzip
import lzma
import shutil
import subprocess
import sys
import tempfile
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from deploy.images.folder import EXAMPLE
from deploy.images.layout import CHUNK, Files, Folder, LoadError, Tar, full_name

STDIN = "-"
ZSTD = b"\x28\xb5\x2f\xfd"
PACKED: dict[bytes, Callable[[IO[bytes]], Any]] = {
    b"\x1f\x8b": lambda file: gzip.GzipFile(fileobj=file),
    b"BZh": bz2.BZ2File,
    b"\xfd7zXZ": lzma.LZMAFile,
}
DAMAGED = (EOFError, zlib.error, lzma.LZMAError, gzip.BadGzipFile)


class ToolError(LoadError):
    """A container tool or `zstd` failed."""


@dataclass(frozen=True)
class Tool:
    """A program that stores images, and its command that writes one to standard output."""

    name: str
    save: tuple[str, ...]
    full_names: bool = False


_CTR = ("ctr", "--connect-timeout", "2s", "-n")
TOOLS = (
    Tool("docker", ("docker", "image", "save")),
    Tool("podman", ("podman", "save", "--quiet", "--format", "docker-archive")),
    Tool("containerd", (*_CTR, "default", "images", "export", "-"), full_names=True),
    Tool("containerd (k8s.io)", (*_CTR, "k8s.io", "images", "export", "-"), full_names=True),
)


def is_name(source: str) -> bool:
    """True if the text is the name of an image, even if a directory with its sources has the same name."""
    path = Path(source)
    return source != STDIN and (not path.exists() or (path.is_dir() and not (path / "index.json").is_file()))


@contextlib.contextmanager
def opened(source: str, directory: Path, on_bytes: Callable[[int], None]) -> Iterator[Files]:
    """Open the files of an image. Raises LoadError, OSError.

    Input that cannot be read in any order is first copied to an unnamed file in `directory`. The kernel
    removes it in every case.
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
    """The archive without its compression."""
    head = file.read(6)
    file.seek(0)
    if not head:
        raise LoadError("the archive is empty")
    if head.startswith(ZSTD):
        return _through_zstd(file, directory, on_bytes, stack)
    for magic, unpack in PACKED.items():
        if head.startswith(magic):
            try:
                return _spooled(unpack(file), directory, on_bytes, stack)
            except DAMAGED as error:
                raise LoadError(f"the archive is truncated or damaged: {error}") from error
    return file


def _spooled(
    stream: IO[bytes], directory: Path, on_bytes: Callable[[int], None], stack: contextlib.ExitStack
) -> IO[bytes]:
    file = stack.enter_context(tempfile.TemporaryFile(dir=directory))  # noqa: SIM115
    try:
        while chunk := stream.read(CHUNK):
            file.write(chunk)
            on_bytes(len(chunk))
        file.seek(0)
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise LoadError(f"the disk of {directory} is full") from error
        raise
    return file


def _through_zstd(
    file: IO[bytes], directory: Path, on_bytes: Callable[[int], None], stack: contextlib.ExitStack
) -> IO[bytes]:
    if shutil.which("zstd") is None:
        raise LoadError("the archive is compressed with zstd: install package zstd, or unpack it first")
    return _output(["zstd", "-dcq"], "the archive is truncated or damaged", directory, on_bytes, stack, file)


def _saved(
    name: str, directory: Path, on_bytes: Callable[[int], None], stack: contextlib.ExitStack
) -> IO[bytes]:
    """The archive of an image, from the first container tool that has it."""
    said: list[str] = []
    for tool in TOOLS:
        if shutil.which(tool.save[0]) is None:
            continue
        command = [*tool.save, full_name(name) if tool.full_names else name]
        try:
            return _output(command, tool.name, directory, on_bytes, stack)
        except ToolError as error:
            said.append(f"  {error}")
    reasons = "\n".join(said) or "  neither docker, podman nor containerd is installed"
    if Path(name).is_dir():
        raise LoadError(f"this folder is no OCI layout. To put its files on a base image, add: {EXAMPLE}")
    raise LoadError(f"there is no such archive or layout, and no such image on this machine:\n{reasons}")


def _output(
    command: list[str],
    trouble: str,
    directory: Path,
    on_bytes: Callable[[int], None],
    stack: contextlib.ExitStack,
    source: IO[bytes] | None = None,
) -> IO[bytes]:
    """The whole output of a program. Raises ToolError with the last line of its error output."""
    words = stack.enter_context(tempfile.TemporaryFile(dir=directory))  # noqa: SIM115
    stdin = subprocess.DEVNULL if source is None else source
    with subprocess.Popen(command, stdin=stdin, stdout=subprocess.PIPE, stderr=words) as process:
        assert process.stdout is not None
        try:
            file = _spooled(process.stdout, directory, on_bytes, stack)
        except BaseException:
            process.kill()
            raise
    if process.returncode != 0:
        words.seek(0)
        last = words.read().decode(errors="replace").strip().splitlines()[-1:] or ["no reason given"]
        raise ToolError(f"{trouble}: {last[0]}")
    return file
