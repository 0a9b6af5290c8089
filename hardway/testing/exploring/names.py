"""Learns which parts of object names are random, by comparing fault-free runs. Does no I/O.

A word is stable if it appears in some name in every run. For example, `web-3fa9c1` and `web-77aa01` give the
template `web-<random>`. This covers suffixes that the operator generates and hashes of random values.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence

from hardway.testing.exploring.patterns import RANDOM, SHORTEST_RANDOM

Name = tuple[str, str]
"""An object's kind and name."""
WORD = re.compile(r"<\w+>|[A-Za-z0-9]+")
RANDOM_PART = re.compile(rf"(\b\d+[-.])*{RANDOM}([-.]?({RANDOM}|\*|\d+\b))*")
"""Matches a random word together with any adjacent numbers.

In a name like `backup-18-31-05`, two runs share the minute only by chance.
"""


class RandomNames:
    def __init__(self, runs: Sequence[set[Name]]) -> None:
        self._stable = set.intersection(*runs) if runs else set()
        words = [{word for _, name in run for word in WORD.findall(name)} for run in runs]
        self._stable_words = set.intersection(*words) if runs else set()

        def mask(word: re.Match[str]) -> str:
            return word[0] if word[0] in self._stable_words else RANDOM

        varying = [each for run in runs for each in run - self._stable]
        templates = {(kind, RANDOM_PART.sub(RANDOM, WORD.sub(mask, name))) for kind, name in varying}
        # Try the longest template first, because `web-<random>` would also match names of the form
        # `web-data-<random>`.
        self.templates = sorted(templates, key=lambda each: (-len(each[1]), each))

    def masker(self, names: Iterable[Name]) -> Callable[[str], str]:
        """Return a function that masks the random parts of these names in any text, such as a label value."""
        replacements: dict[str, str] = {}
        for kind, name in sorted(set(names) - self._stable):
            replacements |= self._replacements(kind, name)
        if not replacements:
            return lambda text: text
        choices = "|".join(map(re.escape, sorted(replacements, key=len, reverse=True)))
        whole_words = re.compile(f"(?<![A-Za-z0-9])({choices})(?![A-Za-z0-9])")
        return lambda text: whole_words.sub(lambda found: replacements[found[0]], text)

    def _replacements(self, kind: str, name: str) -> dict[str, str]:
        for template in (template for of_kind, template in self.templates if of_kind == kind):
            if match := re.fullmatch("([^/]+)".join(map(re.escape, template.split(RANDOM))), name):
                words = set(WORD.findall(" ".join(match.groups()))) - self._stable_words
                found = {word: RANDOM for word in words if len(word) >= SHORTEST_RANDOM}
                # The namespace and the name may also appear separately.
                return found | dict(zip(name.split("/"), template.split("/"), strict=True))
        return {}
