"""Reads compressed files. Their first bytes decide the compression, whatever their name or media type is."""

from __future__ import annotations

import bz2
import contextlib
import gzip
import lzma
import re
import tarfile
import zlib
from collections.abc import Callable, Iterator
from typing import IO, Any

from ociimage.errors import BadImage

CHUNK = 1 << 20
MAGIC = {b"\x1f\x8b\x08": "gzip", b"\xfd7zXZ\0": "xz", b"\x28\xb5\x2f\xfd": "zstd"}
SKIPPABLE_FRAME = re.compile(rb"[\x50-\x5f]\x2a\x4d\x18")  # of zstd (RFC 8878, 3.1.2)
READERS: dict[str, Callable[[IO[bytes]], Any]] = {
    "gzip": lambda file: gzip.GzipFile(fileobj=file, mode="rb"),
    "bzip2": bz2.BZ2File,
    "xz": lzma.LZMAFile,
}
DAMAGED = (
    *(EOFError, zlib.error, lzma.LZMAError, tarfile.TarError),
    *(ValueError, IndexError, OverflowError, MemoryError, RecursionError),  # of absurd headers of a tar
)
"""Python's readers raise these for damaged input. gzip and bzip2 also raise OSError without a number."""


def compression(file: IO[bytes]) -> str:
    """The compression of a file: gzip, bzip2, xz, zstd, or "" for none. It is at its start afterwards."""
    header = file.read(10)
    file.seek(0)
    if header.startswith(b"BZh") and header.endswith(b"1AY&SY"):  # a tar's first name may begin with BZh too
        return "bzip2"
    if SKIPPABLE_FRAME.match(header):
        return "zstd"
    return next((name for magic, name in MAGIC.items() if header.startswith(magic)), "")


@contextlib.contextmanager
def reading(what: str) -> Iterator[None]:
    """Turn the errors of damaged input into a BadImage that names `what`. Errors of the disk stay OSError."""
    try:
        yield
    except (*DAMAGED, OSError) as error:
        if isinstance(error, OSError) and error.errno is not None:
            raise
        raise BadImage(f"{what} is truncated or damaged: {str(error) or type(error).__name__}") from error


@contextlib.contextmanager
def uncompressed(file: IO[bytes], what: str) -> Iterator[IO[bytes]]:
    """The content of a file, to be read to its end. Raises BadImage, also for damage found in the block."""
    with reading(what):
        kind = compression(file)
        if kind == "zstd":
            with _read_zstd(file, what) as content:
                yield content
        elif kind:
            with READERS[kind](file) as content:
                yield content
        else:
            yield file


@contextlib.contextmanager
def _read_zstd(file: IO[bytes], what: str) -> Iterator[Any]:
    """Decompress zstd. The import is late, so that a Python without that module reads all other files."""
    try:
        from compression import zstd
    except ImportError as error:
        raise BadImage(f"{what} is compressed with zstd, which this Python cannot read: {error}") from error
    try:
        with zstd.ZstdFile(file) as content:
            yield content
    except zstd.ZstdError as error:
        raise ValueError(str(error)) from error
