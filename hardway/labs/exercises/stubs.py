"""Replaces function bodies in Python source with stubs for the exercises, leaving other lines unchanged."""

from __future__ import annotations

import ast

Function = ast.FunctionDef | ast.AsyncFunctionDef


def find_function(source: bytes, name: str) -> Function:
    """Return the AST node for a name like `function` or `Class.method`. Raises LookupError or SyntaxError."""
    scope: ast.Module | ast.ClassDef | Function = ast.parse(source)
    for part in name.split("."):
        definitions = {node.name: node for node in scope.body if isinstance(node, ast.ClassDef | Function)}
        if part not in definitions:
            raise LookupError(f"it has no function {name}")
        scope = definitions[part]
    if not isinstance(scope, Function):
        raise LookupError(f"{name} is not a function")  # noqa: TRY004 - the name is wrong, not a type
    return scope


def lines_of(source: bytes, name: str) -> list[bytes]:
    """Return the source lines of the named function, without line endings."""
    function = find_function(source, name)
    return source.splitlines()[function.lineno - 1 : function.end_lineno]


def empty_function(source: bytes, name: str, lab: str) -> bytes:
    """Return the source with the named function's body replaced by `raise NotImplementedError`.

    The function keeps its signature and docstring.
    """
    function = find_function(source, name)
    lines = source.splitlines(keepends=True)
    first = function.body[0]
    if ast.get_docstring(function) is not None:
        kept = first.end_lineno or first.lineno
    else:
        kept = first.lineno - 1
        while lines[kept - 1].lstrip().startswith(b"#"):  # this comment is part of the solution
            kept -= 1
    line_end = "\r\n" if lines[kept - 1].endswith(b"\r\n") else "\n"
    stub = " " * first.col_offset + f'raise NotImplementedError("lab {lab}: write {name}"){line_end}'
    return b"".join([*lines[:kept], stub.encode(), *lines[function.end_lineno :]])
