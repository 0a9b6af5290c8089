"""Grades the exercise on reading a key at a revision, against a plain, uncompacted list of all changes."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import NamedTuple

from etcdlite.mvcc.keyindex import Found, KeyIndex
from etcdlite.mvcc.revision import Revision, last_of, main_of, revision, sub_of
from hardway.labs.exercises.cases import Case, combinations, expect, sequences

KEY = b"foo"
Changes = list[tuple[str, int, int]]


class _Change(NamedTuple):
    at: Revision
    is_tombstone: bool
    created: int
    version: int


def _pair(at: int) -> tuple[int, int]:
    return main_of(at), sub_of(at)


def _write(index: KeyIndex, history: list[_Change], verb: str, at: Revision) -> None:
    created, version = main_of(at), 1
    if history and not history[-1].is_tombstone:
        created, version = history[-1].created, history[-1].version + 1
    history.append(_Change(at, verb == "delete", created, version))
    if verb == "put":
        expect("versions", f"the result of put at {_pair(at)}", index.put(at), (created, version))
    else:
        index.tombstone(at)
    # `restore` and `undo` read these fields.
    newest = [(each.created, each.version, each.ended) for each in index.generations[-1:]]
    wanted = [(created, version, verb == "delete")]
    expect("generations", "created, version and ended of the last generation", newest, wanted)


def _read(index: KeyIndex, history: list[_Change], at: Revision, call: str) -> None:
    found = index.get(at)
    seen = [change for change in history if change.at <= at]
    sees = None if found is None else _pair(found.modified)
    if not seen or seen[-1].is_tombstone:
        expect("absent", f"the change that {call} sees", sees, None)
        return
    last = seen[-1]
    expect("read", f"the change that {call} sees", sees, _pair(last.at))
    expect("versions", call, found, Found(KEY, last.at, last.created, last.version))


def _compact(index: KeyIndex, kept: list[_Change], main: int) -> list[_Change]:
    """Compact the key index, check the result, and return the changes that remain."""
    returned = [(_pair(at), is_tombstone) for at, is_tombstone in index.compact(main)]
    stored = [at for generation in index.generations for at in generation.revisions]
    for change, following in itertools.zip_longest(kept, kept[1:]):
        if following is not None and main_of(following.at) <= main and not change.is_tombstone:
            rule, stays = "compact-puts", False
        elif change.is_tombstone:
            rule, stays = "compact-tombstones", main_of(change.at) >= main
        else:
            rule, stays = "compact-puts", True
        expect(rule, f"compact({main}) keeps {_pair(change.at)}", change.at in stored, stays)
    dropped = [(_pair(change.at), change.is_tombstone) for change in kept if change.at not in stored]
    expect("report", f"the result of compact({main})", returned, dropped)
    expect("generations", "empty generations", [each for each in index.generations if not each.revisions], [])
    return [change for change in kept if change.at in stored]


def check_history(changes: Changes, compactions: list[int]) -> None:
    """These (verb, main, sub) changes are applied to a key, which is then compacted, read and put again."""
    index = KeyIndex(KEY)
    history: list[_Change] = []
    for verb, main, sub in changes:
        _write(index, history, verb, revision(main, sub))
    kept = history
    for main in compactions:
        kept = _compact(index, kept, main)
    oldest = max(compactions, default=0)
    end = max([oldest, *(main for _, main, _ in changes)]) + 2
    for main in range(oldest, end):
        _read(index, history, last_of(main), f"get(last_of({main}))")
    for change in history:
        if main_of(change.at) > oldest:
            _read(index, history, change.at, f"get(revision{_pair(change.at)})")
    _write(index, history, "put", revision(end))


def _histories(longest: int) -> list[Changes]:
    """Return all histories of puts and deletes at revisions 2, 4, 6, ... that delete only an existing key."""
    return [
        [(verb, 2 * number, 0) for number, verb in enumerate(verbs, 1)]
        for verbs in sequences(["put", "delete"], longest)
        if ("delete", "delete") not in itertools.pairwise(["delete", *verbs])
    ]


def plain_cases() -> Iterator[Case]:
    yield from combinations(check_history, changes=_histories(3), compactions=[[]])
    yield from combinations(check_history, changes=[[("put", 2, 0), ("put", 4, 0)]], compactions=[[1], [3]])


def edge_cases() -> Iterator[Case]:
    histories = _histories(5)
    histories.append([("put", 2, 1), ("put", 4, 3), ("delete", 5, 2)])
    histories.append([("put", 2, 0), ("put", 2, 1), ("put", 3, 0)])
    histories.append([("delete", 2, 0), ("put", 4, 0)])
    compactions = [*sequences(range(1, 12), 1), [4, 4], [4, 5], [4, 7], [6, 9]]
    yield from combinations(check_history, changes=histories, compactions=compactions)
