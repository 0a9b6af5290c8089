"""Reads a user's YAML or JSON file into nodes, and names the line and the cause of a flaw.

Scalars mean what they mean to Kubernetes (`yamlvalues`). A key that appears twice is refused.
"""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import yaml

from apimachinery import yamlvalues
from apimachinery.userfiles.text import decoded
from apimachinery.yamlnodes import Invalid as Invalid
from apimachinery.yamlnodes import Node as Node

MAX_BYTES = 32 * 1024 * 1024
MAX_VALUES = 500_000  # in a file with one document; it takes minutes to read as many as fit into MAX_BYTES
NEAR = 50  # lines before a syntax error in which its cause is looked for
_CONTROL = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f\ufffe\uffff]")
_BREAK = re.compile("\r\n|[\n\r\x85\u2028\u2029]")
# Characters that editors and web pages bring along, and that are hard to see.
_STOWAWAYS = {
    "\t": "a tab",
    "\xa0": "a no-break space",
    "\u201c": "a curly quote",
    "\u2018": "a curly quote",
    "```": "a code fence of Markdown",
}


def below(where: str, key: str) -> str:
    """The path of a mapping's member."""
    return f"{where}.{key}" if where else key


def content_of(path: Path) -> bytes:
    """The bytes of a file, and one more than `documents` takes. Raises OSError."""
    with path.open("rb") as file:
        return file.read(MAX_BYTES + 1)


def documents(
    content: bytes,
    *,
    for_api: bool = False,
    repeated: list[Invalid] | None = None,
    max_values: float = math.inf,
) -> list[Node]:
    """The documents of a file that are not empty. Raises Invalid.

    Keys stay as they are written, except `for_api`: kubectl sends the key `on` as `true`, and `010` as `8`.
    With `repeated`, a key that appears twice is added to that list, and its last value counts.
    """
    if len(content) > MAX_BYTES:
        raise Invalid("", f"the file has more than {MAX_BYTES >> 20} MiB")
    text = decoded(content)
    if control := _CONTROL.search(text):
        line = len(_BREAK.findall(text, 0, control.start())) + 1
        raise Invalid("", f"not YAML: it has the control character {control[0]!r}", line)
    undecoded = yamlvalues.REPLACEMENT.encode() not in content
    try:
        found, duplicates = yamlvalues.build(
            text, for_api=for_api, undecoded=undecoded, max_values=max_values
        )
    except yaml.YAMLError as error:
        raise _not_yaml(error, text) from None
    flaws = [each.flaw for each in duplicates if each.flaw is not None]
    if repeated is not None:
        repeated += flaws
    elif flaws:
        raise flaws[0]
    return [node for node in found if node.value is not None]


def document(content: bytes, empty: Node | None = None, repeated: list[Invalid] | None = None) -> Node:
    """The only document of a file, or `empty` if it has none. Raises Invalid."""
    found = documents(content, repeated=repeated, max_values=MAX_VALUES) or ([] if empty is None else [empty])
    if not found:
        raise Invalid("", "the file is empty")
    if len(found) > 1:
        raise Invalid("", "a second document begins here; the file must have one", found[1].line)
    return found[0]


def _not_yaml(error: yaml.YAMLError, text: str) -> Invalid:
    if not isinstance(error, yaml.MarkedYAMLError) or error.problem_mark is None:
        return Invalid("", f"not YAML: {' '.join(str(error).split())}")
    lines = _BREAK.split(text.rstrip())
    line = min(error.problem_mark.line + 1, len(lines))
    problem = f"not YAML: {error.problem}"
    if error.context_mark is not None and error.context_mark.line + 1 < line:
        problem += f" ({error.context} of line {error.context_mark.line + 1})"
    # The parser may stumble only in the next line that has content.
    near = [at for at in range(line, max(line - NEAR, 0), -1) if lines[at - 1].partition("#")[0].strip(" ")][
        :2
    ]
    odd = (
        f"; line {at} has {name}" for at in near for sign, name in _STOWAWAYS.items() if sign in lines[at - 1]
    )
    problem += next(odd, "")
    return Invalid("", problem, line)


def located(error: Invalid, file: object, root: Node | None = None) -> str:
    """One line for a flaw, with the file and the line as far as they are known."""
    line = error.line or (root.line_of(error.where) if root is not None else 0)
    location = (
        ":".join(str(part) for part in (file, line) if part) if file else f"line {line}" if line else ""
    )
    message = f"{location}: {error}" if location else str(error)
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in message)


@contextlib.contextmanager
def reading(
    source: Path | Node,
    refusal: Callable[[str], Exception],
    empty: Node | None = None,
    repeated: list[Invalid] | None = None,
) -> Iterator[Node]:
    """The only document of a file, or a given one. Raises OSError.

    A flaw that the block finds in it leaves the block as `refusal`, with the file and the line.
    `repeated` works as in `documents`.
    """
    file, root = (source, None) if isinstance(source, Path) else ("", source)
    try:
        root = document(content_of(source), empty, repeated) if isinstance(source, Path) else source
        yield root
    except Invalid as error:
        raise refusal(located(error, file, root)) from None
