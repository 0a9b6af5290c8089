"""CoreDNS' `rewrite`: another name or type is resolved. Names in the response may be changed back. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, NamedTuple


class Replacement(NamedTuple):
    """`kind` is exact, prefix, suffix, substring or regex. The kind `zone` is a suffix of whole labels."""

    kind: str
    old: str
    new: str
    search: Callable[[str], Any] | None = None  # of the compiled expression

    def apply(self, name: str) -> str | None:
        """The new name, or None if this does not match."""
        if self.search:
            return _with_groups(self.new, self.search(name))
        match self.kind:
            case "exact" if name == self.old:
                return self.new
            case "prefix" if name.startswith(self.old):
                return self.new + name.removeprefix(self.old)
            case "suffix" if name.endswith(self.old):
                return name.removesuffix(self.old) + self.new
            case "zone" if f".{name}".endswith(f".{self.old}"):
                return name.removesuffix(self.old) + self.new
            case "substring" if self.old in name:
                return name.replace(self.old, self.new)
        return None


def _with_groups(template: str, matched: Any) -> str | None:
    if matched is None:
        return None
    groups = {
        f"{{{number}}}": text or "" for number, text in enumerate((matched.group(0), *matched.groups()))
    }
    return re.sub(r"\{[0-9]+\}", lambda place: groups.get(place[0], place[0]), template)


@dataclass
class Answers:
    """The replacements in the `names` of records, and in the names that are their `values`."""

    names: list[Replacement] = field(default_factory=list)
    values: list[Replacement] = field(default_factory=list)


@dataclass
class NameRule:
    """With `auto`, the response gets the reverse of the question's change.

    With `stop`, no later rule applies.
    """

    question: Replacement
    stop: bool = True
    auto: bool = False
    answers: Answers = field(default_factory=Answers)


@dataclass
class TypeRule:
    old: str
    new: str
    stop: bool = True


Rule = NameRule | TypeRule


def rewrite(name: str, kind: str, rules: Iterable[Rule]) -> tuple[str, str, Answers] | None:
    """The name and type to resolve, and the changes for the response. None if no rule matches."""
    answers = None
    for rule in rules:
        if isinstance(rule, TypeRule) and rule.old == kind:
            answers = answers or Answers()
            kind = rule.new
        elif isinstance(rule, NameRule) and (new := rule.question.apply(name)) is not None:
            answers = answers or Answers()
            # The last change of the question is the first to be undone.
            back = _way_back(rule, name, new)
            answers.names[:0] = back + rule.answers.names
            answers.values[:0] = back + rule.answers.values
            name = new
        else:
            continue
        if rule.stop:
            break
    return None if answers is None else (name, kind, answers)


def _way_back(rule: NameRule, name: str, new: str) -> list[Replacement]:
    question = rule.question
    if rule.auto and question.kind == "suffix":
        return [Replacement("suffix", question.new, question.old)]
    if rule.auto or question.kind == "exact":
        return [Replacement("zone", new, name)]
    return []


def apply_all(replacements: Iterable[Replacement], name: str) -> str:
    for replacement in replacements:
        name = replacement.apply(name) or name
    return name
