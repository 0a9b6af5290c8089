"""Finds known strings in text, however they have been quoted, escaped or shortened. No I/O.

Strings are compared as sequences of words, because quoting and escaping change only what is between the
words. The time is proportional to the length of the text, and does not depend on the number of strings.
"""

import json
import re
from collections.abc import Iterable, Iterator
from itertools import pairwise
from urllib.parse import quote

type Span = tuple[int, int]
type Tree = dict[bytes, Tree]  # maps a word to the words that can follow it

END = b""  # the key in a Tree that marks the end of a phrase
ENOUGH_WORDS = 6  # after this many words, the start of a phrase matches even if the rest is missing
EDGE = 8  # a token matches any word that has the same first or last 8 characters
TOKEN = re.compile(rb"(?=.*\d)(?=.*[A-Za-z]).{12,}|.{32,}")
ELLIPSIS = re.compile(rb"\.\.\.")
# The escape sequences of ASCII characters, which would otherwise become part of the next word.
ESCAPE = re.compile(rb"\\(?:[nrt]|u00[0-7][0-9a-fA-F]|x[0-7][0-9a-fA-F])|%[0-7][0-9A-Fa-f]")
SEPARATORS = bytes(code if code > 127 or chr(code).isalnum() else 32 for code in range(256))
WORD = re.compile(rb"[^ ]+")


def _only_words(text: bytes) -> bytes:
    """Replace everything between the words with spaces, so that each word keeps its position."""
    return ESCAPE.sub(lambda found: b" " * len(found[0]), text).translate(SEPARATORS)


def words_of(text: str) -> list[bytes]:
    return _only_words(text.encode(errors="replace")).split()


class Phrases:
    """An index of the strings to find."""

    def __init__(self, strings: Iterable[str]) -> None:
        self._tree: Tree = {}
        self._pairs: set[tuple[bytes, bytes]] = set()
        self._last_words: set[bytes] = set()
        self._heads: set[bytes] = set()
        self._tails: set[bytes] = set()
        for text in strings:
            for spelling in {text, json.dumps(text), quote(text, errors="replace")}:
                if words := words_of(spelling):
                    self._add(words)

    def _add(self, words: list[bytes]) -> None:
        node = self._tree
        for word in words:
            node = node.setdefault(word, {})
        node[END] = {}
        self._pairs.update(pairwise(words))
        self._last_words.add(words[-1])
        for token in filter(TOKEN.fullmatch, words):
            self._heads.add(token[:EDGE])
            self._tails.add(token[-EDGE:])

    def find(self, text: bytes) -> Iterator[Span]:
        """Yield the position of each word that belongs to one of the strings."""
        if not self._tree:
            return
        plain = _only_words(text)
        words = plain.split()
        tokens = {each for each in set(words) if each[:EDGE] in self._heads or each[-EDGE:] in self._tails}
        found = {index for index, word in enumerate(words) if word in tokens} if tokens else set()
        cuts = set(_words_before(plain, (each.start() for each in ELLIPSIS.finditer(text))))
        found.update(self._from_starts(words, cuts), self._from_cuts(words, cuts))
        if found:
            yield from (each.span() for index, each in enumerate(WORD.finditer(plain)) if index in found)

    def _from_starts(self, words: list[bytes], cuts: set[int]) -> Iterator[int]:
        """Yield the indexes of whole phrases, and of phrases whose end is missing."""
        done = 0
        for start in [index for index, word in enumerate(words) if word in self._tree]:
            node, index, end = self._tree, start, start
            # Inside a match, only a short overlap is followed, which keeps the time linear.
            limit = len(words) if start >= done else min(start + ENOUGH_WORDS, len(words))
            while index < limit and words[index] in node:
                node, index = node[words[index]], index + 1
                if END in node or index - start >= ENOUGH_WORDS or (index in cuts and index - start > 1):
                    end = index
            yield from range(start, end)
            done = max(done, end)

    def _from_cuts(self, words: list[bytes], cuts: set[int]) -> Iterator[int]:
        """Yield the indexes of the ends of phrases that follow an ellipsis."""
        for start, limit in pairwise([*sorted(cuts), len(words)]):
            end = start
            for index in range(start, limit):
                if index > start and (words[index - 1], words[index]) not in self._pairs:
                    break
                if words[index] in self._last_words and index > start:
                    end = index + 1
            yield from range(start, end)


def _words_before(plain: bytes, positions: Iterable[int]) -> Iterator[int]:
    """Yield the number of words before each position. The positions ascend, and are not inside words."""
    count = 0
    for start, end in pairwise([0, *positions]):
        count += len(plain[start:end].split())
        yield count
