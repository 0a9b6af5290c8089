"""The faults that we plant: an off-by-one bound, min for max, any for all, a dropped condition or call.

Cosmic Ray's other operators, such as `!=` for `==`, fail nearly any test. They would flatter the score.
"""

from __future__ import annotations

from collections.abc import Iterator

import parso
from cosmic_ray.operators.operator import Example, Operator
from cosmic_ray.plugins import get_operator
from parso.tree import NodeOrLeaf

Spans = Iterator[tuple[tuple[int, int], tuple[int, int]]]
OPPOSITES = {"min": "max", "max": "min", "any": "all", "all": "any"}
EXITS = ("return", "raise", "continue", "break")


class OffByOne(get_operator("core/NumberReplacer")):
    """Changes only a number that is added, subtracted or compared."""

    def mutation_positions(self, node: NodeOrLeaf) -> Spans:
        if node.type == "number" and node.parent.type in ("arith_expr", "comparison"):
            yield from super().mutation_positions(node)

    @classmethod
    def examples(cls) -> list[Example]:
        return [Example("a[0] + 1", "a[0] + 2"), Example("a > 1", "a > 0", occurrence=1)]


class Opposite(Operator):
    """Swaps min and max, and any and all. It also changes numpy's methods."""

    def mutation_positions(self, node: NodeOrLeaf) -> Spans:
        if node.type == "name" and node.value in OPPOSITES and node.get_next_leaf() == "(":
            yield node.start_pos, node.end_pos

    def mutate(self, node: NodeOrLeaf, index: int) -> NodeOrLeaf:
        node.value = OPPOSITES[node.value]
        return node

    @classmethod
    def examples(cls) -> list[Example]:
        return [Example("min(a.max, b)", "max(a.max, b)"), Example("a.any()", "a.all()")]


class DropCondition(Operator):
    """The code acts as if its author had forgotten one condition."""

    def mutation_positions(self, node: NodeOrLeaf) -> Spans:
        if _neutral(node) is not None:
            yield node.start_pos, node.end_pos

    def mutate(self, node: NodeOrLeaf, index: int) -> NodeOrLeaf:
        code, value = node.get_code(include_prefix=False), _neutral(node)
        # The condition stays as dead code, since a live closure takes only code with the same free variables.
        skipped = f"(True or ({code}))" if value else f"(False and ({code}))"
        new = f"(({code}), {value})[1]" if ":=" in code else skipped
        return parso.parse(node.get_first_leaf().prefix + new)

    @classmethod
    def examples(cls) -> list[Example]:
        return [
            Example("a and b", "a and (True or (b))", occurrence=1),
            Example("(a or {}) or b", "(a or {}) or (False and (b))", occurrence=1),
            Example("if a or b:\n return\n", "if (False and (a)) or b:\n return\n"),
            Example("if a:\n return\n", "if (False and (a)):\n return\n"),
            Example("if a := b:\n c()\n", "if ((a := b), True)[1]:\n c()\n"),
            Example("[a for a in b if a]", "[a for a in b if (True or (a))]"),
            Example("a if b else c", "a if (True or (b)) else c"),
        ]


class DropCall(Operator):
    """The code acts as if its author had forgotten a call whose result is not used."""

    def mutation_positions(self, node: NodeOrLeaf) -> Spans:
        is_statement = node.parent is not None and node.parent.type in ("simple_stmt", "file_input")
        if is_statement and node.type == "atom_expr" and node.children[-1].get_first_leaf() == "(":
            yield node.start_pos, node.end_pos

    def mutate(self, node: NodeOrLeaf, index: int) -> NodeOrLeaf:
        return parso.parse(f"{node.get_first_leaf().prefix}False and {node.get_code(include_prefix=False)}")

    @classmethod
    def examples(cls) -> list[Example]:
        return [
            Example("a = b()\nc.d(e())\n", "a = b()\nFalse and c.d(e())\n"),
            Example("if a():\n await b()\n", "if a():\n False and await b()\n"),
        ]


def _neutral(node: NodeOrLeaf) -> bool | None:
    """The value with which a condition has no effect. None for a node that is no single condition."""
    parent = node.parent
    if parent is None or node.type in ("keyword", "operator", "and_test", "or_test"):
        return None
    if parent.type == "and_test":
        return True
    if parent.type == "or_test":
        return None if _is_literal(parent.children[-1]) else False
    if parent.type not in ("if_stmt", "comp_if", "test") or node.get_previous_sibling() not in ("if", "elif"):
        return None
    if parent.type != "if_stmt":
        return True
    body = node.get_next_sibling().get_next_sibling()
    return body.children[-1].get_first_leaf().value not in EXITS


def _is_literal(node: NodeOrLeaf) -> bool:
    """`labels or {}` gives a default, and tests no condition."""
    code = node.get_code(include_prefix=False)
    return node.type in ("number", "string") or code.startswith(("{", "[", "()", "None"))


OPERATORS: dict[str, Operator] = {
    **{
        pair: get_operator(f"core/ReplaceComparisonOperator_{pair}")()
        for pair in ("Lt_LtE", "LtE_Lt", "Gt_GtE", "GtE_Gt")
    },
    **{each.__name__: each() for each in (OffByOne, Opposite, DropCondition, DropCall)},
}
