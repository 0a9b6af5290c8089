"""Compares the literal keys in the source with the fields of the schema, without any types.

Many dicts are no API objects, so a key need not be a field. One that is none is reported for two reasons:

- It is nearly a field: `hostNetwrk`, `podIp`, `node_name`.
- The word is nowhere else in the product, although it is looked up, or stands among fields in a literal.

`others.toml` lists the keys that are right all the same.
"""

from __future__ import annotations

import ast
import re
import tomllib
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

from apimachinery.schema import table

OTHERS = Path(__file__).with_name("others.toml")
_WORD = re.compile(r"\w+")
_QUOTED_WORD = re.compile(r"""["']([A-Za-z]\w+)(?=["'])""")
_CAMEL_CASE = re.compile(r"[a-z]+[A-Z]\w*")


class Finding(NamedTuple):
    path: str
    line: int
    key: str
    similar_field: str  # "" if there is none

    def __str__(self) -> str:
        hint = f'did you mean "{self.similar_field}"?' if self.similar_field else "nothing else has this key"
        return f'{self.path}:{self.line}: no API type has the field "{self.key}": {hint}'


class Fields:
    """The names of all fields of all built-in types."""

    def __init__(self) -> None:
        self.names = frozenset(name for definition in table.load().values() for name in definition.fields)
        # Two words are one slip apart if they become equal when each loses at most one letter.
        self._by_variant: dict[str, set[str]] = {}
        for name in self.names:
            for variant in _variants(name):
                self._by_variant.setdefault(variant, set()).add(name)

    def find_similar(self, key: str) -> str:
        """A field from which one slip leads to `key`; "" if there is none."""
        candidates = {name for variant in _variants(key) for name in self._by_variant.get(variant, ())}
        return min((name for name in candidates if _is_slip(key, name)), default="")


def _variants(word: str) -> set[str]:
    word = word.lower()
    return {word} | {word[:at] + word[at + 1 :] for at in range(len(word))}


def _is_slip(key: str, field: str) -> bool:
    """Among short words, another letter gives another word (`node`, `mode`). A swap does not."""
    if key[0].isupper():
        return False  # kinds, reasons and headers are often a field with a capital
    if len(key) != len(field):
        return True
    return len(field) > 5 or sorted(key.lower()) == sorted(field.lower())


def read_product(root: Path) -> dict[str, str]:
    """The text of each file that mypy checks, by its path below `root`. Generated files are left out."""
    packages = tomllib.loads((root / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["mypy"][
        "packages"
    ]
    paths = sorted(path for package in packages for path in (root / package).rglob("*.py"))
    return {
        str(path.relative_to(root)): path.read_text(encoding="utf-8")
        for path in paths
        if "_pb2" not in path.name
    }


def read_others() -> dict[str, list[str]]:
    """The keys that are no API fields, by the start of the paths in which they may be used."""
    return {
        prefix: keys.split() for prefix, keys in tomllib.loads(OTHERS.read_text(encoding="utf-8")).items()
    }


def check(sources: Mapping[str, str], others: Mapping[str, Collection[str]]) -> list[Finding]:
    fields = Fields()
    occurrences = Counter(_WORD.findall("\n".join(sources.values())))
    findings: set[Finding] = set()
    for path, text in sources.items():
        allowed = {key for prefix, keys in others.items() if path.startswith(prefix) for key in keys}
        unknown = set(_QUOTED_WORD.findall(text)) - fields.names - allowed
        similar = {word: field for word in unknown if (field := fields.find_similar(word))}
        unique = {word for word in unknown if occurrences[word] == 1 and word[0].islower()}
        if not similar and not unique:
            continue  # parsing is what takes time
        # Whatever is done with such a word, it is meant as a field.
        wrong_anywhere = {word for word in similar if word in unique or _CAMEL_CASE.fullmatch(word)}
        wrong_as_key = unique | similar.keys()
        for node in ast.walk(ast.parse(text, path)):
            if isinstance(node, ast.Constant):
                wrong = [node] if node.value in wrong_anywhere else []
            elif isinstance(node, (ast.Subscript, ast.Compare, ast.Call)):
                wrong = [key for key in accessed_keys(node) if key.value in wrong_as_key]
            elif isinstance(node, (ast.Dict, ast.For, ast.comprehension)):
                # Without several fields beside it, a key that is nowhere else may be of any format.
                suspects = wrong_as_key if len(listed_keys(node)) > 2 else similar
                wrong = [key for key in _keys_among_fields(node, fields.names) if key.value in suspects]
            else:
                continue
            findings.update(Finding(path, key.lineno, key.value, similar.get(key.value, "")) for key in wrong)
    return sorted(findings)


def accessed_keys(node: ast.AST) -> list[ast.Constant]:
    """The keys that an expression looks up, sets or removes."""
    match node:
        case ast.Subscript(slice=key) | ast.Compare(left=key, ops=[ast.In() | ast.NotIn()]):
            return _strings([key])
        case ast.Call(func=ast.Attribute(attr="get" | "pop" | "setdefault"), args=[key, *_]):
            return _strings([key])
        case ast.Call(func=ast.Attribute(attr="dig") | ast.Name(id="dig"), args=[_, *path]):
            return _strings(path)
    return []


def listed_keys(node: ast.AST) -> list[ast.Constant]:
    """The keys of a dict literal, or the words that a loop takes one by one."""
    match node:
        case ast.Dict(keys=keys):
            return _strings(keys)
        case ast.For(iter=ast.Tuple(elts=words)) | ast.comprehension(iter=ast.Tuple(elts=words)):
            return _strings(words)
    return []


def _keys_among_fields(node: ast.AST, fields: Collection[str]) -> list[ast.Constant]:
    """The one listed key that is no field. If there are several, this is no API object."""
    strangers = [key for key in listed_keys(node) if key.value not in fields]
    return strangers if len(strangers) == 1 else []


def _strings(nodes: Iterable[ast.expr | None]) -> list[ast.Constant]:
    return [node for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)]
