"""The log in memory: all entries since the last compaction, and one index for each stage they pass.

Invariants (checked by the simulation after every step):

    base <= applied <= handed <= committed <= last        base <= stable <= last        handed <= stable

* `base` is the last compacted entry. Its term is kept, since the first append after it is checked against it.
* `last` is the last entry, or `base` if there is none.
* `bytes` is the approximate memory of the entries.
* `stable` is the last entry on this member's disk. Only stable entries are handed to the state machine, so
  the state machine on disk is never ahead of the log on disk.
* `handed` is the last entry handed to the state machine, `applied` the last one that it has applied.
* Only entries above `committed` are ever replaced (State Machine Safety, Figure 3.2).
"""

from __future__ import annotations

from etcdlite.raft.types import Entry, EntryKind, Index, Term

_ENTRY_BYTES = 150  # memory of an entry besides its data


def _size(entries: list[Entry]) -> int:
    size = 0
    for entry in entries:
        size += len(entry.data) + _ENTRY_BYTES
    return size


class LogInvariant(AssertionError):
    """The caller or a peer asked for something that Raft rules out. The member must stop."""


class Log:
    """The log that the module describes."""

    __slots__ = ("_entries", "applied", "base", "base_term", "bytes", "committed", "handed", "last", "stable")

    def __init__(self, base: Index, base_term: Term, entries: list[Entry], committed: Index, applied: Index):
        if entries and (entries[0].index != base + 1 or entries[-1].index != base + len(entries)):
            raise LogInvariant(f"entries do not follow index {base}")
        self.base, self.base_term = base, base_term
        self._entries = entries
        self.bytes = _size(entries)
        self.committed = max(committed, applied)
        self.applied = self.handed = applied
        self.stable = self.last = Index(base + len(entries))
        if not base <= applied <= self.committed <= self.last:
            raise LogInvariant(f"base {base}, applied {applied}, committed {committed}, last {self.last}")

    @property
    def last_term(self) -> Term:
        """Term of the last entry."""
        return self._entries[-1].term if self._entries else self.base_term

    def term(self, index: Index) -> Term | None:
        """Term of the entry at `index`; None if it is compacted or does not exist."""
        position = index - self.base
        if position == 0:
            return self.base_term
        return self._entries[position - 1].term if 0 < position <= len(self._entries) else None

    def slice(self, low: Index, high: Index, max_bytes: int | None = None) -> list[Entry]:
        """Entries `low` to `high` inclusive; with `max_bytes`, as many as fit, but at least one."""
        if low <= self.base:
            raise LogInvariant(f"entry {low} is compacted (base {self.base})")
        found = self._entries[low - self.base - 1 : high - self.base]
        if max_bytes is None or len(found) < 2:
            return found
        size = 0
        for count, entry in enumerate(found):
            size += len(entry.data)
            if count and size > max_bytes:
                return found[:count]
        return found

    def is_up_to_date(self, index: Index, term: Term) -> bool:
        """True if a candidate whose log ends with (`index`, `term`) may lead this member (3.6.1)."""
        return (term, index) >= (self.last_term, self.last)

    def append(self, entries: list[Entry]) -> None:
        """Append `entries`. The first one's index says where; existing entries from there on are dropped."""
        first, last = entries[0].index, self.last
        if first <= self.committed:
            raise LogInvariant(f"entry {first} would replace a committed one (committed {self.committed})")
        if first > last + 1:
            raise LogInvariant(f"entry {first} would leave a hole after {last}")
        if first <= last:
            self.bytes -= _size(self._entries[first - self.base - 1 :])
            del self._entries[first - self.base - 1 :]
            self.stable = min(self.stable, Index(first - 1))
        self._entries.extend(entries)
        self.last = entries[-1].index
        self.bytes += _size(entries)

    def maybe_append(self, prev_index: Index, prev_term: Term, entries: list[Entry]) -> Index | None:
        """Steps 2 to 4 of AppendEntries (Figure 3.1). Returns the last new index, or None if refused."""
        if self.term(prev_index) != prev_term:
            return None
        for position, entry in enumerate(entries):
            if self.term(entry.index) != entry.term:
                self.append(entries[position:] if position else entries)
                break
        return Index(prev_index + len(entries))

    def agreement_hint(self, index: Index, term: Term) -> tuple[Index, Term]:
        """The last entry at or below `index` whose term is at most `term`: the logs may agree up to there."""
        index = min(index, self.last)
        while index > self.base:
            found = self._entries[index - self.base - 1].term
            if found <= term:
                return index, found
            index = Index(index - 1)
        return index, self.base_term if index == self.base else Term(0)

    def commit_to(self, index: Index) -> bool:
        """Raise `committed`; it never falls. True if it rose."""
        if index <= self.committed:
            return False
        if index > self.last:
            raise LogInvariant(f"commit {index} is beyond the last entry {self.last}: was the log truncated?")
        self.committed = index
        return True

    def unstable(self) -> list[Entry]:
        """Entries not yet on disk."""
        return self._entries[self.stable - self.base :]

    def stable_to(self, index: Index, term: Term) -> None:
        """Record that entries up to (`index`, `term`) are on disk. Replaced entries do not count."""
        if index > self.stable and self.term(index) == term:
            self.stable = index

    def next_committed(self, max_bytes: int) -> list[Entry]:
        """Entries to apply now. Each is returned once."""
        high = min(self.committed, self.stable)
        if high <= self.handed:
            return []
        found = self.slice(Index(self.handed + 1), high, max_bytes)
        self.handed = found[-1].index
        return found

    def applied_to(self, index: Index) -> None:
        """Record that the state machine has applied everything up to `index`."""
        if not self.applied <= index <= self.handed:
            raise LogInvariant(f"applied {index} is not within {self.applied} to {self.handed}")
        self.applied = index

    def bounded(self, index: Index, max_bytes: int) -> Index:
        """The lowest index, from `index` on, above which the entries take at most `max_bytes`."""
        size = self.bytes - _size(self._entries[: max(index - self.base, 0)])
        while size > max_bytes and index < self.last:
            index = Index(index + 1)
            size -= len(self._entries[index - self.base - 1].data) + _ENTRY_BYTES
        return index

    def first_of_last_term(self) -> Index:
        """Index of the first entry that has the last entry's term; `base` if that entry is compacted."""
        index, term = self.last, self.last_term
        while index > self.base and self.term(Index(index - 1)) == term:
            index = Index(index - 1)
        return index

    def has_conf_change(self, low: Index, high: Index) -> bool:
        """True if a membership change lies in `low` to `high` inclusive."""
        low = max(low, Index(self.base + 1))
        return any(e.kind is EntryKind.CONF_CHANGE for e in self.slice(low, high)) if low <= high else False

    def compact(self, index: Index) -> None:
        """Forget entries up to `index`, which must be applied."""
        if index > self.applied:
            raise LogInvariant(f"cannot compact to {index}, only {self.applied} is applied")
        if index > self.base:
            term = self._entries[index - self.base - 1].term
            self.bytes -= _size(self._entries[: index - self.base])
            del self._entries[: index - self.base]
            self.base, self.base_term = index, term

    def restore(self, index: Index, term: Term) -> None:
        """Replace the whole log by a snapshot."""
        self._entries, self.bytes = [], 0
        self.base, self.base_term = index, term
        self.committed = self.applied = self.handed = self.stable = self.last = index
