"""Work that touches the whole database leaves none of its pages in the memory of the process."""

from __future__ import annotations

import contextlib
import re
from pathlib import Path

from etcdlite.mvcc.backend import Backend, Batch, Meta
from etcdlite.mvcc.revision import revision

ROWS = 2000
VALUE = bytes(3000)


def resident_bytes(database: Path) -> int:
    mappings = Path("/proc/self/smaps").read_text()
    found = re.search(rf" {re.escape(str(database.resolve()))}\n.*?^Rss: +(\d+) kB", mappings, re.S | re.M)
    assert found
    return int(found[1]) * 1024


def test_a_compaction_leaves_no_pages_resident(tmp_path: Path) -> None:
    with contextlib.closing(Backend(tmp_path / "db", map_bytes=1 << 26)) as backend:
        revisions = [revision(main, 0) for main in range(2, 2 + ROWS)]
        backend.commit(Batch(puts=dict.fromkeys(revisions, (VALUE, False))), Meta())
        backend.commit(Batch(deletes=[(at, False) for at in revisions[:-1]]), Meta())
        assert resident_bytes(backend.path) < ROWS * len(VALUE) / 10
        assert backend.get(revisions[-1]) == VALUE
