"""Writes a bbolt file from sorted rows, from its first byte to its last, without going back.

A tree is built from the bottom: each leaf is written when it is full, and each branch after its children. So
memory holds one node of each level. But the file begins with the place of the root, which is known last.
Therefore the rows are read twice, and the first pass only counts pages.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from etcdlite.bbolt.pages import (
    BRANCH_ELEMENT,
    BUCKET,
    BUCKET_FLAG,
    HEADER,
    LEAF_ELEMENT,
    META_PAGES,
    MetaPage,
    PageKind,
    Row,
)

PAGE_BYTES: Final = 4096
LEAF_BYTES: Final = 4 * PAGE_BYTES  # with one page, a value of 2 KiB would leave half of its leaf empty
CHILDREN: Final = 100  # of a branch; so many of etcd's keys fit into one page
_MIN_CHILDREN: Final = 2  # bbolt panics when it deletes below a branch with fewer
_FREELIST: Final = META_PAGES  # its page number

Buckets = Mapping[bytes, Iterable[Row]]


class _Child(NamedTuple):
    first_key: bytes
    page: int


def write(read_buckets: Callable[[], Buckets]) -> Iterator[bytes]:
    """The file in pieces. Both calls of `read_buckets` must give the same rows, with ascending keys.

    The first pass yields an empty piece for each node, so that the caller can give up meanwhile.
    """
    trial = _Layout()
    for _ in trial.nodes(read_buckets()):
        yield b""
    for transaction in range(META_PAGES):
        yield MetaPage(PAGE_BYTES, trial.root, _FREELIST, trial.next_page, transaction).encode()
    yield HEADER.pack(_FREELIST, PageKind.FREELIST, 0, 0).ljust(PAGE_BYTES, b"\0")
    final = _Layout()
    yield from final.nodes(read_buckets())
    assert (final.root, final.next_page) == (trial.root, trial.next_page), "the rows have changed"


class _Layout:
    """One pass: it encodes nodes, and gives each the next free pages."""

    def __init__(self) -> None:
        self.next_page = _FREELIST + 1
        self.root = 0

    def nodes(self, buckets: Buckets) -> Iterator[bytes]:
        """The tree of each bucket, and then the tree of their names."""
        directory: list[Row] = []
        for name in sorted(buckets):
            root = yield from self._tree(buckets[name], flags=0)
            directory.append((name, BUCKET.pack(root, 0)))
        self.root = yield from self._tree(directory, flags=BUCKET_FLAG)

    def _tree(self, rows: Iterable[Row], flags: int) -> Generator[bytes, None, int]:
        """Yield the nodes of a tree. Returns the page of its root."""
        orphans: list[list[_Child]] = []  # for each level from the leaves up, the nodes without a parent yet
        for leaf_rows in _fill_leaves(rows):
            leaf = _Child(leaf_rows[0][0] if leaf_rows else b"", self.next_page)
            yield self._leaf(leaf_rows, flags)
            yield from self._add_orphan(orphans, 0, leaf)
        level = 0
        while len(orphans[level]) > 1:
            yield from self._give_parent(orphans, level, len(orphans[level]))
            level += 1
        return orphans[level][0].page

    def _add_orphan(self, orphans: list[list[_Child]], level: int, node: _Child) -> Iterator[bytes]:
        if level == len(orphans):
            orphans.append([])
        orphans[level].append(node)
        # Some stay behind, so that the last branch of this level has enough children too.
        if len(orphans[level]) == CHILDREN + _MIN_CHILDREN:
            yield from self._give_parent(orphans, level, CHILDREN)

    def _give_parent(self, orphans: list[list[_Child]], level: int, count: int) -> Iterator[bytes]:
        """Write a branch above the first `count` orphans of a level."""
        children = orphans[level][:count]
        del orphans[level][:count]
        branch = _Child(children[0].first_key, self.next_page)
        yield self._branch(children)
        yield from self._add_orphan(orphans, level + 1, branch)

    def _leaf(self, rows: Sequence[Row], flags: int) -> bytes:
        elements: list[bytes] = []
        data: list[bytes] = []
        distance = len(rows) * LEAF_ELEMENT.size
        for key, value in rows:
            elements.append(LEAF_ELEMENT.pack(flags, distance, len(key), len(value)))
            data += (key, value)
            distance += len(key) + len(value) - LEAF_ELEMENT.size
        return self._node(PageKind.LEAF, elements, data)

    def _branch(self, children: Sequence[_Child]) -> bytes:
        elements: list[bytes] = []
        distance = len(children) * BRANCH_ELEMENT.size
        for child in children:
            elements.append(BRANCH_ELEMENT.pack(distance, len(child.first_key), child.page))
            distance += len(child.first_key) - BRANCH_ELEMENT.size
        return self._node(PageKind.BRANCH, elements, [child.first_key for child in children])

    def _node(self, kind: PageKind, elements: list[bytes], data: list[bytes]) -> bytes:
        body = b"".join(elements + data)
        overflow = (HEADER.size + len(body) - 1) // PAGE_BYTES
        header = HEADER.pack(self.next_page, kind, len(elements), overflow)
        self.next_page += 1 + overflow
        return (header + body).ljust((1 + overflow) * PAGE_BYTES, b"\0")


def _fill_leaves(rows: Iterable[Row]) -> Iterator[list[Row]]:
    """The rows of each leaf. An empty tree has one empty leaf."""
    leaf: list[Row] = []
    used = HEADER.size
    for key, value in rows:
        needed = LEAF_ELEMENT.size + len(key) + len(value)
        if leaf and used + needed > LEAF_BYTES:
            yield leaf
            leaf = []
            used = HEADER.size
        leaf.append((key, value))
        used += needed
    yield leaf
