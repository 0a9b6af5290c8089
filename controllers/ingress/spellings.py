"""Extends the restriction of a path to requests that later rules take. Pure.

A pod may read `/ADMIN` or `/admin;x` as `/admin`. Such a request keeps the rule that it has, but must also
pass the restriction of `/admin`. So a restriction never publishes a path, and never replaces another one.

Example: `/admin` has a password, and `/` is open. The second of these rules is ours:

    /admin                           password, then the backend of /admin
    / and any spelling of /admin     password, then the backend of /
    /                                the backend of /
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from controllers.ingress import paths, regex
from controllers.ingress.model import Access, Backend, Choice, DirectResponse, Host, Match, Rule, Upstream

# Each restriction copies the later rules that it may concern. After so many, it refuses the other spellings
# outright, so that the rules do not grow with the square of the paths.
MAX_COPIES = 16
_REFUSAL = (Choice(Backend(DirectResponse(403, "this is another spelling of a restricted path"))),)


def pattern_of(match: Match, *, as_text_prefix: bool = False) -> str:
    """The expression for all spellings of a path. As a text prefix, `/admin` also covers `/admin.php`."""
    if match.pattern:
        return match.pattern.replace("(?i:", "(?is:")
    path = regex.escape(paths.decode(match.path).rstrip("/").encode("latin-1"))
    if as_text_prefix:
        return f"^(?i:{path})"
    end = r"/?(?:\x23|$)" if match.exact else r"(?:[/\x23]|$)"
    return f"^(?i:{path}{end})"


@dataclass
class _Restriction:
    rule: Rule  # its match is that of the spellings
    access: Access
    beginning: str
    copies: int = 0


class Spellings:
    """The restrictions that precede the next rule. Give it the rules of one frontend in their order."""

    def __init__(self) -> None:
        self._by_host: dict[Host, list[_Restriction]] = {}

    def restrict(self, rule: Rule, pattern: str) -> Iterator[Rule]:
        """Let the rule's restriction hold for all that fits the pattern. An error is a rule at once."""
        backend = rule.choices[0].backend
        spellings = rule._replace(match=Match(spelling=pattern, spelling_of=rule.match.path))
        if isinstance(backend.destination, DirectResponse):
            yield spellings
        elif backend.filters.access:
            restriction = _Restriction(spellings, backend.filters.access, _beginning(rule.match))
            self._by_host.setdefault(rule.host, []).append(restriction)

    def rules_before(self, rule: Rule) -> Iterator[Rule]:
        """The restricted copies of a rule, which must precede it."""
        if not any(isinstance(choice.backend.destination, Upstream) for choice in rule.choices):
            return
        own_access = rule.choices[0].backend.filters.access
        for restriction in self._find_overlapping(rule):
            if restriction.access == own_access:
                continue
            restriction.copies += 1
            spellings = restriction.rule
            if restriction.copies > MAX_COPIES:
                self._by_host[spellings.host].remove(restriction)
                yield spellings._replace(choices=_REFUSAL)
                continue
            both = rule.match._replace(
                spelling=spellings.match.spelling, spelling_of=spellings.match.spelling_of
            )
            # A backend can check only one restriction.
            choices = _REFUSAL if own_access else _with_access(rule.choices, restriction.access)
            yield spellings._replace(match=both, choices=choices)

    def _find_overlapping(self, rule: Rule) -> list[_Restriction]:
        """The restrictions that may share a request with the rule. One too many only costs a copy."""
        hosts = [rule.host]
        if rule.host.is_wild or not rule.host.name:
            hosts = [host for host in self._by_host if rule.host.matches(host.name)]
        beginning = _beginning(rule.match)
        return [
            restriction
            for host in hosts
            for restriction in self._by_host.get(host, ())
            if restriction.beginning.startswith(beginning) or beginning.startswith(restriction.beginning)
        ]


def _beginning(match: Match) -> str:
    """The text with which each spelling of the path begins, in lower case."""
    return re.split(r"[^a-z0-9/_-]", regex.literal_prefix(match.path).lower(), maxsplit=1)[0]


def _with_access(choices: tuple[Choice, ...], access: Access) -> tuple[Choice, ...]:
    return tuple(
        Choice(Backend(backend.destination, backend.filters._replace(access=access)), weight)
        for backend, weight in choices
    )
