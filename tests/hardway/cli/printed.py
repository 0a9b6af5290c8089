"""Collects the `hardway` commands in Hardway's sources, for the tests of printed commands."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

from deploy import ROOT

PACKAGES = sorted(
    file.parent for file in ROOT.glob("*/__init__.py") if file.parent.name not in ("bench", "docs", "tests")
)
LITERAL = re.compile(r"""(?<![\w/.=$-])hardway (?:[a-z{-][^`'"()<\n]*|$)""")
COMMENT = re.compile(r"(?m)(^|\s)(#|//) .*")
HELP_TEXTS = ("add_argument", "add_argument_group", "add_parser", "ArgumentParser")
OPERAND = "1"  # stands for any computed word, because it is both a name and a number


class Found(NamedTuple):
    file: str
    line: int
    words: tuple[str, ...]  # the text of a literal command, or the arguments of a call


def _files(*patterns: str) -> list[Path]:
    return [file for package in PACKAGES for pattern in patterns for file in sorted(package.rglob(pattern))]


@cache
def _modules() -> dict[str, ast.Module]:
    texts = {str(file.relative_to(ROOT)): file.read_text() for file in _files("*.py")}
    return {name: ast.parse(text) for name, text in texts.items() if re.search("hardway[ (]|kubectl", text)}


def _called(node: ast.AST) -> str:
    function = node.func if isinstance(node, ast.Call) else None
    return getattr(function, "id", "") or getattr(function, "attr", "")


def _text(node: ast.AST, unknown: str) -> str:
    if isinstance(node, ast.JoinedStr):
        return "".join(_text(part, unknown) for part in node.values)
    return str(node.value) if isinstance(node, ast.Constant) else unknown


def _messages(node: ast.AST) -> Iterator[tuple[int, str]]:
    """Yield the strings below a node, except docstrings, help texts and regular expressions."""
    is_docstring = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    if is_docstring or _called(node) in (*HELP_TEXTS, "compile", "sub"):
        return
    if isinstance(node, ast.List | ast.Tuple) and node.elts and _text(node.elts[0], "") == "hardway":
        yield node.lineno, " ".join(_text(word, "{}") for word in node.elts)
    elif isinstance(node, ast.JoinedStr) or (
        isinstance(node, ast.Constant) and isinstance(node.value, str | bytes)
    ):
        yield node.lineno, _text(node, "{}")
    for child in ast.iter_child_nodes(node):
        if not (isinstance(node, ast.JoinedStr) and isinstance(child, ast.Constant)):
            yield from _messages(child)


def literals() -> Iterator[Found]:
    """Yield the commands that are written out in messages, pages and manifests."""
    texts = [(file, *each) for file, module in _modules().items() for each in _messages(module)]
    for file in _files("*.js", "*.html", "[0-9][0-9]-*.yaml"):
        lines = enumerate(file.read_text().splitlines(), 1)
        texts += [(str(file.relative_to(ROOT)), number, COMMENT.sub("", line)) for number, line in lines]
    for name, line, text in texts:
        yield from (Found(name, line, (each.strip(),)) for each in LITERAL.findall(text))


@cache
def calls() -> list[Found]:
    """Return the calls of `advice.hardway` that have a fixed command and no `on`."""
    found = []
    for file, module in _modules().items():
        for node in ast.walk(module):
            is_call = isinstance(node, ast.Call) and _called(node) == "hardway" and not node.keywords
            if is_call and node.args and isinstance(node.args[0], ast.Constant):
                found.append(Found(file, node.lineno, tuple(_text(each, OPERAND) for each in node.args)))
    return found


def _at_import(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes that are evaluated when a module is imported."""
    yield node
    is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)
    for child in [node.args] if is_function else ast.iter_child_nodes(node):
        yield from _at_import(child)


def built_at_import() -> Iterator[str]:
    """Yield the places that build a command before any cluster can have been selected."""
    for file, module in _modules().items():
        found = (node for node in _at_import(module) if _called(node) in ("hardway", "kubectl", "filled"))
        yield from (f"{file}:{node.lineno}" for node in found)
