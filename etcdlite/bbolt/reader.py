"""Reads the buckets of a bbolt file, one node at a time.

The file may be damaged, so no number in it is trusted. A walk visits no page twice, and the rows of a leaf
cannot overlap. So it ends, and yields no more bytes than the file has.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import BinaryIO, Final

from etcdlite.bbolt.pages import (
    BRANCH_ELEMENT,
    BUCKET,
    BUCKET_FLAG,
    HEADER,
    LEAF_ELEMENT,
    META_BYTES,
    META_PAGES,
    Malformed,
    MetaPage,
    PageKind,
    Row,
)

MAX_BUCKETS: Final = 100  # etcd has 10


class Reader:
    """An open file. All methods raise Malformed and OSError."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        # bbolt falls back to the older meta page. That loses a transaction silently, so we need both.
        first = MetaPage.decode(self._read(0, META_BYTES))
        second = MetaPage.decode(self._read(first.page_size, META_BYTES))
        self.meta = max(first, second, key=lambda meta: meta.transaction)
        length = file.seek(0, os.SEEK_END)
        if length < self.meta.file_bytes:
            raise Malformed(f"it is cut off after {length} of {self.meta.file_bytes} bytes")
        self._buckets: dict[bytes, bytes] = {}
        for name, bucket in _ascending(self._walk(self.meta.root, BUCKET_FLAG)):
            if len(self._buckets) == MAX_BUCKETS:
                raise Malformed(f"it has more than {MAX_BUCKETS} buckets")
            if len(bucket) < BUCKET.size:
                raise Malformed("a bucket has no root")
            self._buckets[name] = bucket

    @property
    def buckets(self) -> list[bytes]:
        """The names of the buckets, in order."""
        return list(self._buckets)

    def rows(self, name: bytes) -> Iterator[Row]:
        """The rows of a bucket, in order. A bucket that does not exist has none."""
        bucket = self._buckets.get(name)
        if bucket is None:
            return iter(())
        return self._rows_of(bucket, 0)

    def nested(self, *path: bytes) -> dict[bytes, bytes]:
        """The entries of a nested bucket, including its own buckets. A missing bucket has none."""
        entries = self._buckets
        for name in path:
            entries = dict(self._rows_of(entries[name], None)) if name in entries else {}
        return entries

    def _rows_of(self, bucket: bytes, flags: int | None) -> Iterator[Row]:
        if len(bucket) < BUCKET.size:
            raise Malformed("a bucket has no root")
        root, _ = BUCKET.unpack_from(bucket)
        return _ascending(self._walk(root, flags) if root else _leaf_rows(bucket[BUCKET.size :], flags))

    def _walk(self, root: int, flags: int | None) -> Iterator[Row]:
        visited = bytearray(self.meta.pages)
        waiting = [root]
        while waiting:
            page = waiting.pop()
            node = self._node(page, visited)
            _, kind, count, _ = HEADER.unpack_from(node)
            if count == 0 and (page != root or kind == PageKind.BRANCH):
                raise Malformed(f"page {page} is empty")
            if kind == PageKind.BRANCH:
                waiting += reversed(_children(node, count))
            else:
                yield from _leaf_rows(node, flags)

    def _node(self, page: int, visited: bytearray) -> bytes:
        """Read a page with its overflow pages, and mark them as visited."""
        if not META_PAGES <= page < self.meta.pages:
            raise Malformed(f"page {page} is outside the data")
        offset = page * self.meta.page_size
        number, _, _, overflow = HEADER.unpack(self._read(offset, HEADER.size))
        end = page + 1 + overflow
        if number != page or end > self.meta.pages:
            raise Malformed(f"page {page} has a damaged header")
        if any(visited[page:end]):
            raise Malformed(f"page {page} is used twice")
        visited[page:end] = b"\1" * (end - page)
        return self._read(offset, (end - page) * self.meta.page_size)

    def _read(self, offset: int, count: int) -> bytes:
        self._file.seek(offset)
        data = self._file.read(count)
        if len(data) < count:
            raise Malformed(f"it is cut off before byte {offset + count}")
        return data


def _children(node: bytes, count: int) -> list[int]:
    table_bytes = count * BRANCH_ELEMENT.size
    if HEADER.size + table_bytes > len(node):
        raise Malformed("a branch has more elements than space")
    elements = list(BRANCH_ELEMENT.iter_unpack(node[HEADER.size : HEADER.size + table_bytes]))
    first_distance = elements[0][0]
    if first_distance != table_bytes:  # a count that is too low would drop whole subtrees
        raise Malformed("a branch has a wrong number of elements")
    return [child for _, _, child in elements]


def _leaf_rows(node: bytes, expected_flags: int | None) -> Iterator[Row]:
    if len(node) < HEADER.size:
        raise Malformed("a leaf has no header")
    _, kind, count, _ = HEADER.unpack_from(node)
    table_end = HEADER.size + count * LEAF_ELEMENT.size
    if kind != PageKind.LEAF or table_end > len(node):
        raise Malformed("a leaf has a damaged header")
    if count == 0 and any(node[HEADER.size : HEADER.size + LEAF_ELEMENT.size]):
        raise Malformed("a leaf has a wrong number of elements")
    key_start = table_end
    for element in range(HEADER.size, table_end, LEAF_ELEMENT.size):
        flags, distance, key_length, value_length = LEAF_ELEMENT.unpack_from(node, element)
        value_start = key_start + key_length
        value_end = value_start + value_length
        if element + distance != key_start or value_end > len(node):
            raise Malformed("a leaf has a damaged element")
        if expected_flags not in (None, flags):
            raise Malformed("its buckets are nested, and those of etcd are not")
        yield node[key_start:value_start], node[value_start:value_end]
        key_start = value_end


def _ascending(rows: Iterator[Row]) -> Iterator[Row]:
    previous = b""
    for key, value in rows:
        if key <= previous:
            raise Malformed("its keys are out of order")
        previous = key
        yield key, value
