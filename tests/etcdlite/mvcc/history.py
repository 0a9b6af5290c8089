"""A store's history as whole revisions."""

from __future__ import annotations

from itertools import groupby

from etcdlite.mvcc.revision import main_of, revision
from etcdlite.mvcc.store import Changes, Store


def revisions_from(store: Store, start: int) -> list[Changes]:
    grouped = groupby(store.history(revision(start)), key=lambda change: main_of(change.at))
    return [Changes(main, list(changes)) for main, changes in grouped]
