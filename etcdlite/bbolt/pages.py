"""The layout of a bbolt file (upstream: go.etcd.io/bbolt/internal/common).

A file is an array of pages. Pages 0 and 1 are meta pages, and the newer one names the root of a B+ tree.
The keys of that tree are the names of buckets. Each value names the root of its bucket's own tree.

A node of a tree is one page, or several in a row ("overflow"):

    header | element 0 | element 1 | ... | key 0 | value 0 | key 1 | value 1 | ...

An element has the distance from itself to its key. In a branch it has a child's page number in place of a
value. Only the meta pages have a checksum. Numbers are little-endian, as etcd writes them on x86 and ARM.
"""

from __future__ import annotations

import enum
import struct
from typing import Final, NamedTuple, Self

HEADER: Final = struct.Struct("<QHHI")  # page number, kind, number of elements, overflow pages
LEAF_ELEMENT: Final = struct.Struct("<IIII")  # flags, distance, key length, value length
BRANCH_ELEMENT: Final = struct.Struct("<IIQ")  # distance, key length, child
BUCKET: Final = struct.Struct("<QQ")  # root, sequence. With root 0, the bucket's only leaf follows inline
BUCKET_FLAG: Final = 1  # of a leaf element whose value is a bucket
META_PAGES: Final = 2

_MAGIC: Final = (0xED0CDAED).to_bytes(4, "little")
_VERSION: Final = 2
# Magic, version, page size, flags, root, sequence, freelist, number of pages, transaction.
_META: Final = struct.Struct("<4sIIIQQQQQ")
_CHECKSUM_BYTES: Final = 8
META_BYTES: Final = HEADER.size + _META.size + _CHECKSUM_BYTES
_PAGE_SIZES: Final = frozenset(1 << bits for bits in range(10, 17))

Row = tuple[bytes, bytes]  # a key and its value


class Malformed(ValueError):
    """The file is not a whole bbolt database. The message names the damage."""


class PageKind(enum.IntEnum):
    BRANCH = 0x01
    LEAF = 0x02
    META = 0x04
    FREELIST = 0x10


class MetaPage(NamedTuple):
    """The state of the file after one transaction."""

    page_size: int
    root: int
    freelist: int
    pages: int
    transaction: int

    @property
    def file_bytes(self) -> int:
        return self.pages * self.page_size

    def encode(self) -> bytes:
        """The whole page. Transactions use the two meta pages in turns."""
        header = HEADER.pack(self.transaction % META_PAGES, PageKind.META, 0, 0)
        body = _META.pack(
            _MAGIC, _VERSION, self.page_size, 0, self.root, 0, self.freelist, self.pages, self.transaction
        )
        return (header + body + _checksum(body)).ljust(self.page_size, b"\0")

    @classmethod
    def decode(cls, page: bytes) -> Self:
        """Read the first META_BYTES of a page. Raises Malformed."""
        if len(page) < META_BYTES or not has_magic(page):
            raise Malformed("a meta page of bbolt is missing")
        body = page[HEADER.size : HEADER.size + _META.size]
        if page[META_BYTES - _CHECKSUM_BYTES : META_BYTES] != _checksum(body):
            raise Malformed("checksum mismatch in a meta page")
        _, version, page_size, _, root, _, freelist, pages, transaction = _META.unpack(body)
        if version != _VERSION or page_size not in _PAGE_SIZES:
            raise Malformed(f"bbolt's format {version} with pages of {page_size} bytes is not supported")
        return cls(page_size, root, freelist, pages, transaction)


def has_magic(beginning: bytes) -> bool:
    """True if a file that begins so claims to be of bbolt."""
    return beginning.startswith(_MAGIC, HEADER.size)


def _checksum(data: bytes) -> bytes:
    """FNV-1a with 64 bits."""
    state = 0xCBF29CE484222325
    for byte in data:
        state = (state ^ byte) * 0x100000001B3 % (1 << 64)
    return state.to_bytes(_CHECKSUM_BYTES, "little")
