"""The Raft log in memory."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from etcdlite.raft.log import Log, LogInvariant
from etcdlite.raft.types import Entry, EntryKind, Index, Term
from tests.etcdlite.raft.network import entry


def log(
    *terms: int, base: int = 0, base_term: int = 0, committed: int = 0, applied: int | None = None
) -> Log:
    entries = [entry(index, term) for index, term in enumerate(terms, base + 1)]
    applied_index = Index(base if applied is None else applied)
    return Log(Index(base), Term(base_term), entries, Index(max(committed, base)), applied_index)


def terms(of: Log) -> list[int]:
    return [e.term for e in of.slice(Index(of.base + 1), of.last)]


@pytest.mark.parametrize(
    ("mine", "prev", "theirs", "last", "after"),
    [
        ((1, 1), (2, 1), [2], 3, [1, 1, 2]),  # extends
        ((1, 1), (1, 1), [1], 2, [1, 1]),  # already here
        ((1, 1, 1), (1, 1), [2], 2, [1, 2]),  # conflict: the tail goes
        ((1, 1, 1), (0, 0), [1], 1, [1, 1, 1]),  # a late duplicate cuts nothing
        ((1, 1), (3, 1), [2], None, [1, 1]),  # hole
        ((1, 1), (2, 2), [2], None, [1, 1]),  # other term before it
    ],
)
def test_maybe_append(
    mine: tuple[int, ...], prev: tuple[int, int], theirs: list[int], last: int | None, after: list[int]
) -> None:
    it = log(*mine)
    entries: list[Entry] = [entry(index, term) for index, term in enumerate(theirs, prev[0] + 1)]
    assert it.maybe_append(Index(prev[0]), Term(prev[1]), entries) == last
    assert terms(it) == after


@pytest.mark.parametrize(
    ("mine", "index", "term", "hint"),
    [
        ((1, 1, 2, 2, 2), 5, 1, (2, 1)),  # skips a whole term of ours
        ((1, 1, 1), 9, 5, (3, 1)),  # ours is short
        ((1, 2, 3), 3, 0, (0, 0)),
    ],
)
def test_agreement_hint(mine: tuple[int, ...], index: int, term: int, hint: tuple[int, int]) -> None:
    assert log(*mine).agreement_hint(Index(index), Term(term)) == hint


def test_a_committed_entry_is_never_replaced() -> None:
    it = log(1, 1, committed=2)
    with pytest.raises(LogInvariant, match="would replace a committed one"):
        it.append([entry(2, 2)])


def test_a_commit_beyond_the_end_stops_the_member() -> None:
    with pytest.raises(LogInvariant, match="beyond the last entry 1"):
        log(1).commit_to(Index(2))


def test_truncation_makes_the_replaced_entries_unstable() -> None:
    it = log(1, 1, 1)
    it.append([entry(2, 2)])
    assert (it.stable, [e.index for e in it.unstable_entries()]) == (1, [2])
    it.stable_to(Index(3), Term(1))  # the reply to a write of what has been replaced
    assert it.stable == 1
    it.stable_to(Index(2), Term(2))
    assert it.stable == 2


def test_nothing_is_handed_out_before_it_is_on_disk() -> None:
    it = log()
    it.append([entry(1, 1), entry(2, 1)])
    it.commit_to(Index(2))
    assert it.take_entries_to_apply(1000) == []
    it.stable_to(Index(1), Term(1))
    assert [e.index for e in it.take_entries_to_apply(1000)] == [1]
    assert it.take_entries_to_apply(1000) == []


def test_batches_are_bounded_but_never_empty() -> None:
    it = log(1, 1, 1, committed=3)
    assert [e.index for e in it.take_entries_to_apply(2)] == [1, 2]
    assert [e.index for e in it.slice(Index(1), Index(3), 0)] == [1]


def test_compaction_keeps_the_term_of_what_it_forgets() -> None:
    it = log(1, 2, 3, committed=3, applied=2)
    it.compact(Index(2))
    assert (it.base, it.term(Index(2)), it.term(Index(1)), terms(it)) == (2, 2, None, [3])
    with pytest.raises(LogInvariant, match="only 2 is applied"):
        it.compact(Index(3))
    with pytest.raises(LogInvariant, match="is compacted"):
        it.slice(Index(2), Index(3))


@pytest.mark.parametrize(
    ("longer", "expected"), [((3, 1), True), ((2, 2), True), ((1, 2), False), ((9, 1), False)]
)
def test_up_to_date(longer: tuple[int, int], expected: bool) -> None:
    it = log(1, 2) if longer != (3, 1) else log(1, 1)
    assert it.is_up_to_date(Index(longer[0]), Term(longer[1])) is expected


def compacted() -> Log:
    """The entries 3 to 6 have the terms 2, 2, 3, 3, and as many bytes as their index. Entry 3 is applied."""
    entries = [entry(index, term, b"x" * index) for index, term in enumerate((2, 2, 3, 3), 3)]
    entries[0].kind = EntryKind.CONF_CHANGE
    return Log(2, 1, entries, 4, 3)


@pytest.mark.parametrize(
    ("method", "arguments", "expected"),
    [
        *(("term", (index,), term) for index, term in enumerate((None, 1, 2, 2, 3, 3, None), 1)),
        ("slice", (3, 4, 7), [3, 4]),
        ("slice", (3, 4, 6), [3]),
        ("slice", (3, 6, 0), [3]),
        ("agreement_hint", (9, 2), (4, 2)),
        ("agreement_hint", (5, 2), (4, 2)),
        ("agreement_hint", (6, 1), (2, 1)),
        ("agreement_hint", (2, 3), (2, 1)),
        ("agreement_hint", (1, 3), (1, 0)),
        ("commit_to", (4,), False),
        ("compaction_index_to_fit", (3, 311), 4),
        ("compaction_index_to_fit", (3, 310), 5),
        ("compaction_index_to_fit", (4, 311), 4),
        ("compaction_index_to_fit", (3, -1), 6),
        ("first_of_last_term", (), 5),
        ("has_conf_change", (1, 3), True),
        ("has_conf_change", (3, 6), True),
        ("has_conf_change", (4, 6), False),
        ("has_conf_change", (1, 1), False),
    ],
)
def test_questions_at_the_edges(method: str, arguments: tuple[int, ...], expected: object) -> None:
    found = getattr(compacted(), method)(*arguments)
    assert ([each.index for each in found] if method == "slice" else found) == expected


@pytest.mark.parametrize(
    ("method", "arguments", "terms", "stable"),
    [
        ("append", ([entry(6, 4)],), [1, 2, 2, 3, 4], 5),
        ("append", ([entry(5, 4)],), [1, 2, 2, 4], 4),
        ("maybe_append", (4, 2, [entry(5, 3)]), [1, 2, 2, 3, 3], 6),
        ("stable_to", (5, 3), [1, 2, 2, 3, 3], 6),
        ("applied_to", (3,), [1, 2, 2, 3, 3], 6),
        ("compact", (2,), [1, 2, 2, 3, 3], 6),
        ("compact", (3,), [2, 2, 3, 3], 6),
    ],
)
def test_changes_at_the_edges(
    method: str, arguments: tuple[object, ...], terms: list[int], stable: int
) -> None:
    getattr(log := compacted(), method)(*arguments)
    assert ([log.term(index) for index in range(log.base, log.last + 1)], log.stable) == (terms, stable)
    assert log.bytes == sum(150 + len(each.data) for each in log.slice(log.base + 1, log.last))


@pytest.mark.parametrize(
    "misuse",
    [
        lambda log: log.slice(2, 3),
        lambda log: log.append([entry(4, 4)]),
        lambda log: log.append([entry(8, 4)]),
        lambda log: log.commit_to(7),
        lambda log: log.applied_to(4),
        lambda log: log.compact(4),
        lambda _: Log(0, 0, [entry(2, 1), entry(2, 1)], 0, 0),
        lambda _: Log(0, 0, [entry(1, 1), entry(3, 1)], 0, 0),
        lambda _: Log(0, 0, [], 1, 0),
    ],
)
def test_one_step_too_far(misuse: Callable[[Log], object]) -> None:
    with pytest.raises(LogInvariant):
        misuse(compacted())
