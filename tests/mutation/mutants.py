"""Finds the mutants of a file, draws a sample, and puts a mutant into the running program."""

from __future__ import annotations

import ast
import hashlib
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from types import CodeType, FunctionType

from cosmic_ray.ast import ast_nodes, get_ast
from cosmic_ray.mutating import mutate_code

from tests.mutation.operators import OPERATORS

LOG_CALL = re.compile(r"_?log(ger)?\.\w+", re.IGNORECASE)


@dataclass(frozen=True)
class Mutant:
    path: str
    source: str
    function: str
    body: range  # the indexes of the function's lines, without its signature
    operator: str
    occurrence: int
    line: int
    original: str

    @property
    def name(self) -> str:
        return f"{self.path}:{self.function}:{self.operator}:{self.occurrence}"

    @property
    def folder(self) -> str:
        """The package and its subpackage, such as `deploy/backup`."""
        return "/".join(self.path.split("/")[:-1][:2])

    def mutated(self) -> str:
        """The text of the whole file. Each line keeps its number."""
        lines, body = self.source.splitlines(keepends=True), slice(self.body.start, self.body.stop)
        lines[body] = [mutate_code("".join(lines[body]), OPERATORS[self.operator], self.occurrence)]
        return "".join(lines)

    def change(self) -> str:
        if self.operator.startswith("Drop"):
            return f"without `{self.original}`"
        return f"`{self.mutated().splitlines()[self.line - 1].strip()}` had `{self.original}`"


def find(path: str, source: str) -> Iterator[Mutant]:
    """The mutants in the bodies of functions, except in logs and assertions."""
    lines = source.splitlines(keepends=True)
    for name, function in _functions(ast.parse(source)):
        body = range(function.body[0].lineno - 1, function.end_lineno)
        nodes = list(ast_nodes(get_ast("".join(lines[body.start : body.stop]))))
        spared = [range(node.lineno, node.end_lineno + 1) for node in ast.walk(function) if _is_spared(node)]
        for kind, operator in OPERATORS.items():
            spans = (span for node in nodes for span in operator.mutation_positions(node))
            for occurrence, ((first, left), (last, right)) in enumerate(spans):
                line = body.start + first
                *above, end = lines[line - 1 : body.start + last]
                original = " ".join("".join([*above, end[:right]])[left:].split())
                if not any(line in each for each in spared):
                    yield Mutant(path, source, name, body, kind, occurrence, line, original)


def _functions(parent: ast.Module | ast.ClassDef, prefix: str = "") -> Iterator[tuple[str, ast.AST]]:
    for node in parent.body:
        if isinstance(node, ast.ClassDef):
            yield from _functions(node, f"{prefix}{node.name}.")
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield prefix + node.name, node


def _is_spared(node: ast.AST) -> bool:
    if isinstance(node, ast.If):
        return all(map(_is_spared, node.body + node.orelse))
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
        return bool(LOG_CALL.fullmatch(ast.unparse(node.value.func)))
    return isinstance(node, ast.Assert)


def digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]


def draw(mutants: Iterable[Mutant], seed: int, count: int) -> list[Mutant]:
    """A uniform sample; all mutants for a count of 0. An edit of one function changes little of a sample."""
    return sorted(mutants, key=lambda mutant: digest(seed, mutant.name))[: count or None]


def report(sample: Sequence[Mutant], survivors: Collection[Mutant]) -> list[str]:
    """A table of the killed mutants in each folder, and in the whole sample."""
    folders = {name: [each for each in sample if each.folder == name] for name in {m.folder for m in sample}}
    lines = []
    for name, tried in [*sorted(folders.items()), ("total", list(sample))] if sample else ():
        killed = sum(each not in survivors for each in tried)
        lines.append(f"{name:<28}{killed:>4} of {len(tried):>4} killed{100 * killed // len(tried):>5} %")
    return lines


def codes(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from codes(constant)


def replacements(mutant: Mutant, functions: Iterable[FunctionType]) -> dict[FunctionType, CodeType]:
    """The new code for the live functions of the file. So the mutant reaches whoever has imported them."""
    found = {}
    for function in functions:
        old = function.__code__
        if old.co_qualname.partition(".<locals>")[0] == mutant.function:
            module = compile(mutant.mutated(), old.co_filename, "exec", dont_inherit=True)
            found.update((function, new) for new in codes(module) if _place(new) == _place(old))
    return found


def _place(code: CodeType) -> tuple[object, ...]:
    return code.co_qualname, code.co_firstlineno, code.co_freevars
