"""Counts what each rule has judged and excused. A rule without a judged case has proved nothing. Pure."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple


class Case(NamedTuple):
    """A rule applies to something. With an excuse, Kubernetes promises nothing about it."""

    excuse: str = ""


JUDGED = Case()


@dataclass
class Tally:
    """The cases of one run, or of a search, by the names of their rules."""

    judged: Counter[str] = field(default_factory=Counter)
    excused: Counter[str] = field(default_factory=Counter)
    judged_in_faults: Counter[str] = field(default_factory=Counter)
    excused_in_faults: Counter[str] = field(default_factory=Counter)

    def count(self, rule: str, case: Case, *, in_fault: bool) -> None:
        if case.excuse:
            self.excused[rule] += 1
            self.excused_in_faults[rule] += in_fault
        else:
            self.judged[rule] += 1
            self.judged_in_faults[rule] += in_fault

    def add(self, other: Tally) -> None:
        self.judged += other.judged
        self.excused += other.excused
        self.judged_in_faults += other.judged_in_faults
        self.excused_in_faults += other.excused_in_faults
