"""The syntax of a Corefile: words, quotes, blocks, `{$VARIABLE}`, snippets and `import`.

It is that of Caddy 1, from which CoreDNS comes. Nothing here knows a plugin.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

MAX_SIZE = 64 * 1024  # characters of one file
MAX_DEPTH = 2  # a server has plugins, and they have options
MAX_IMPORTS = 100
MAX_DIRECTIVES = 50_000  # after all imports
_TOKEN = re.compile(r'(?P<newline>\n)|#[^\n]*|"(?P<quoted>(?:[^"\\]|\\.)*+)"|(?P<word>[^\s#]+)', re.DOTALL)
_VARIABLE = re.compile(r"\{\$([^{}]+)\}|\{%([^{}%]+)%\}")


class CorefileError(ValueError):
    """The Corefile is wrong, or asks for what this server cannot do."""


@dataclass
class Directive:
    """The words of one line, and the lines of its block."""

    file: str
    line: int
    words: list[str] = field(default_factory=list)
    block: list[Directive] = field(default_factory=list)

    def error(self, problem: str) -> CorefileError:
        place = f"{self.file}:{self.line}" if self.file else self.line
        return CorefileError(f"{place} - Error during parsing: {problem}")

    def refused(self) -> CorefileError:
        return self.error(f"'{' '.join(self.words)[:200]}' is not supported by clusterdns")


def read(path: str | Path) -> str:
    """Enough of a file to see if it is too long. Raises OSError."""
    with Path(path).open(encoding="utf-8", errors="replace") as file:
        return file.read(MAX_SIZE + 1)


def _words(text: str, file: str) -> Iterator[tuple[int, str | None]]:
    """Each word with its line. None is the end of a line."""
    line = 1
    for token in _TOKEN.finditer(text.removeprefix("\ufeff")):
        if token["newline"]:
            yield line, None
        elif token["word"] and token["word"].startswith('"'):
            raise Directive(file, line).error("Unexpected EOF: this quote is not closed")
        elif token.lastgroup:
            word = token["word"] or token["quoted"].replace('\\"', '"')
            yield line, _VARIABLE.sub(lambda name: os.environ.get(name[1] or name[2], ""), word)
        line += token[0].count("\n")


def parse(text: str, file: str = "") -> list[Directive]:
    """The outermost directives of one file. Raises CorefileError."""
    nested = [Directive(file, 1)]
    if len(text) > MAX_SIZE:
        raise nested[0].error(f"the file has more than {MAX_SIZE} characters")
    current: Directive | None = None
    for line, word in _words(text, file):
        if word is None:
            continues = current is not None and len(nested) == 1 and current.words[-1].endswith(",")
            current = current if continues else None
        elif word == "{" and nested[-1].block and len(nested) <= MAX_DEPTH:
            nested.append(nested[-1].block[-1])
            current = None
        elif word == "}" and len(nested) > 1:
            nested.pop()
            current = None
        elif word in ("{", "}"):
            raise Directive(file, line).error(f"Unexpected '{word}'")
        elif current is None:
            current = Directive(file, line, [word])
            nested[-1].block.append(current)
        else:
            current.words.append(word)
    if len(nested) > 1:
        raise nested[-1].error("Unexpected EOF: this block has no '}'")
    return nested[0].block


class Importer:
    """Replaces each `import` by a snippet or by files. `notes` are for the log."""

    def __init__(self) -> None:
        self.notes: list[str] = []
        self._snippets: dict[str, list[Directive]] = {}
        self._imports = 0
        self._directives = 0

    def expand(self, directives: list[Directive], depth: int = 0) -> list[Directive]:
        """Raises CorefileError."""
        expanded = []
        for directive in directives:
            self._directives += 1
            if self._directives > MAX_DIRECTIVES or depth > MAX_DEPTH:
                raise directive.error("the imports give too many lines, or blocks within options")
            match directive.words:
                case [name] if depth == 0 and name.startswith("(") and name.endswith(")"):
                    self._snippets[name[1:-1]] = directive.block
                case ["import", pattern] if pattern:
                    for imported in self._imported(directive, pattern):
                        self._imports += 1
                        if self._imports > MAX_IMPORTS:
                            raise directive.error(f"more than {MAX_IMPORTS} imports: is there a cycle?")
                        expanded += self.expand(imported, depth)
                case ["import", *_]:
                    raise directive.error("Import takes only one argument (glob pattern or file)")
                case _:
                    expanded.append(replace(directive, block=self.expand(directive.block, depth + 1)))
        return expanded

    def _imported(self, directive: Directive, pattern: str) -> Iterator[list[Directive]]:
        if pattern in self._snippets:
            yield self._snippets[pattern]
            return
        folder = Path(directive.file).parent
        try:
            names = sorted(glob.glob(pattern, root_dir=folder))  # noqa: PTH207 - the pattern may be absolute
            texts = {str(folder / name): read(folder / name) for name in names[: MAX_IMPORTS + 1]}
        except (OSError, ValueError) as error:
            raise directive.error(f"Could not import {pattern}: {error}") from None
        if not names and not re.search(r"[*?\[]", pattern):
            raise directive.error(f"File to import not found: {pattern}")
        if not names:
            self.notes.append(f"No files matching import glob pattern: {pattern}")
        for file, text in texts.items():
            yield parse(text, file)
