"""Parses an expression into a tree, following the grammar of the CEL specification. Pure.

Binary operators are parsed by precedence, so that nested brackets need few Python calls for each level.
"""

from __future__ import annotations

from collections.abc import Callable

from componentbase.cel import macros
from componentbase.cel.lexer import Token, Unreadable, number_value, text_value, tokens
from componentbase.cel.syntax import Call, Entry, Invalid, ListOf, Literal, Made, MapOf, Name, Node, Select

MAX_NESTING = 80  # nested brackets; this many fit safely on Python's stack
MAX_LENGTH = 100_000
_STRENGTH = {
    "||": 1,
    "&&": 2,
    **dict.fromkeys(("<", "<=", ">=", ">", "==", "!=", "in"), 3),
    **dict.fromkeys(("+", "-"), 4),
    **dict.fromkeys(("*", "/", "%"), 5),
}
_FUNCTIONS = {"in": "@in"}
_WORDS = {"true": True, "false": False, "null": None}
RESERVED = frozenset(
    (
        *("as", "break", "const", "continue", "else", "for", "function", "if", "import", "let", "loop"),
        *("package", "namespace", "return", "var", "void", "while"),
    )
)
KEYWORDS = RESERVED | {"in", *_WORDS}  # names that variables cannot have
_STARTS = (
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', "
    "NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}"
)


def parse(text: str, *, binds: bool = False) -> Node:
    """Parse an expression. Raises Invalid. `binds` enables `cel.bind(name, value, result)`."""
    if len(text) > MAX_LENGTH:
        why = f"expression code point size exceeds limit: size: {len(text)}, limit {MAX_LENGTH}"
        raise Invalid("", [(0, why)])
    try:
        parser = _Parser(tokens(text), binds=binds)
        found = parser.expression()
        parser.expect_end()
    except Unreadable as error:
        raise Invalid(text, [(error.at, error.problem)]) from None
    return found


class _Parser:
    def __init__(self, given: list[Token], *, binds: bool) -> None:
        self._tokens = given
        self._binds = binds
        self._at = 0
        self._depth = 0

    # -- tokens ---------------------------------------------------------------------------------------------

    def _peek(self) -> Token:
        return self._tokens[self._at]

    def _next(self) -> Token:
        token = self._tokens[self._at]
        self._at += 1
        return token

    def _takes(self, sign: str) -> bool:
        """True if the next token is this sign. Then it is consumed."""
        token = self._tokens[self._at]
        if token.kind == "sign" and token.text == sign:
            self._at += 1
            return True
        return False

    def _expect(self, sign: str) -> Token:
        token = self._peek()
        if not self._takes(sign):
            raise Unreadable(token.at, f"Syntax error: missing '{sign}' at '{token.text}'")
        return token

    def expect_end(self) -> None:
        token = self._peek()
        if token.kind != "end":
            why = f"Syntax error: extraneous input '{token.text}' expecting <EOF>"
            raise Unreadable(token.at, why)

    # -- operators ------------------------------------------------------------------------------------------

    def expression(self) -> Node:
        self._depth += 1
        if self._depth > MAX_NESTING:
            raise Unreadable(self._peek().at, f"expression recursion limit exceeded: {MAX_NESTING}")
        found = self._binary(1)
        token = self._peek()
        if self._takes("?"):
            first = self._binary(1)
            self._expect(":")
            found = Call(token.at, "_?_:_", [found, first, self.expression()])
        self._depth -= 1
        return found

    def _binary(self, least: int) -> Node:
        """Parse operators with at least this precedence."""
        left = self._unary()
        while True:
            token = self._peek()
            strength = _STRENGTH.get(token.text, 0) if token.kind in ("sign", "name") else 0
            if strength < least:
                return left
            if strength < 3:
                left = self._logical(left, token.text, strength)
                continue
            self._at += 1
            right = self._binary(strength + 1)
            left = Call(token.at, _FUNCTIONS.get(token.text, f"_{token.text}_"), [left, right])

    def _logical(self, first: Node, sign: str, strength: int) -> Node:
        """Parse a chain of `&&` or `||` into a balanced tree, because chains can be long."""
        terms, places = [first], []
        while self._peek().kind == "sign" and self._peek().text == sign:
            places.append(self._next().at)
            terms.append(self._binary(strength + 1))

        def tree(low: int, high: int) -> Node:
            if low == high:
                return terms[low]
            middle = (low + high) // 2
            both = [tree(low, middle), tree(middle + 1, high)]
            return Call(places[middle], f"_{sign}_", both)

        return tree(0, len(terms) - 1)

    def _unary(self) -> Node:
        token = self._peek()
        if token.kind != "sign" or token.text not in ("!", "-"):
            return self._member(self._primary())
        count = 0
        while self._takes(token.text):
            count += 1
        following = self._peek()
        if token.text == "-" and count == 1 and following.kind in ("number", "float"):
            self._at += 1
            return self._member(Literal(token.at, number_value(following, negative=True)))
        operand = self._member(self._primary()) if following.text not in ("!", "-") else self._unary()
        if count % 2 == 0:
            return operand
        return Call(token.at, "!_" if token.text == "!" else "-_", [operand])

    # -- members --------------------------------------------------------------------------------------------

    def _member(self, node: Node) -> Node:
        """Parse what follows a value: `.field`, `.call(...)` or `[index]`."""
        while True:
            token = self._peek()
            if self._takes("."):
                node = self._selected(node, token)
            elif self._takes("["):
                sign = "_[?_]" if self._takes("?") else "_[_]"
                node = Call(token.at, sign, [node, self.expression()])
                self._expect("]")
            else:
                return node

    def _selected(self, node: Node, dot: Token) -> Node:
        if self._takes("?"):
            return Call(dot.at, "_?._", [node, Literal(self._peek().at, self._field_name())])
        name = self._field_name()
        opening = self._peek()
        if not self._takes("("):
            return Select(dot.at, node, name)
        arguments = self._listed(")", self.expression)
        if self._binds and name == "bind" and isinstance(node, Name) and node.name == "cel":
            return macros.bound(arguments, opening.at)
        return macros.expanded(name, node, arguments, opening.at) or Call(opening.at, name, arguments, node)

    def _field_name(self) -> str:
        token = self._next()
        if token.kind == "quoted":
            return token.text[1:-1]
        if token.kind != "name" or token.text in (*_WORDS, "in"):
            raise Unreadable(token.at, f"Syntax error: no viable alternative at input '.{token.text}'")
        return token.text

    def _listed[T](self, closing: str, read: Callable[[], T]) -> list[T]:
        """Parse a comma-separated list up to `closing`. A trailing comma is allowed, except in calls."""
        found: list[T] = []
        while not self._takes(closing):
            if found:
                self._expect(",")
                if closing != ")" and self._takes(closing):
                    break
            found.append(read())
        return found

    # -- values ---------------------------------------------------------------------------------------------

    def _primary(self) -> Node:
        token = self._next()
        if token.kind == "text":
            return Literal(token.at, text_value(token))
        if token.kind in ("number", "float"):
            return Literal(token.at, number_value(token))
        if token.kind == "name" or token.text == ".":
            return self._named(token)
        if token.text == "(":
            found = self.expression()
            self._expect(")")
            return found
        if token.text == "[":
            return ListOf(token.at, self._listed("]", self._item))
        if token.text == "{":
            return MapOf(token.at, self._listed("}", self._entry))
        raise Unreadable(token.at, f"Syntax error: mismatched input '{token.text}' expecting {_STARTS}")

    def _named(self, token: Token) -> Node:
        name = self._next() if token.text == "." else token
        if name.kind != "name" or name.text == "in":
            raise Unreadable(name.at, f"Syntax error: mismatched input '{name.text}' expecting IDENTIFIER")
        if name.text in _WORDS:
            return Literal(name.at, _WORDS[name.text])
        if name.text in RESERVED:
            raise Unreadable(name.at, f"reserved identifier: {name.text}")
        opening = self._peek()
        if self._takes("("):
            arguments = self._listed(")", self.expression)
            return macros.expanded(name.text, None, arguments, opening.at) or Call(
                opening.at, name.text, arguments
            )
        return self._made(name) or Name(name.at, name.text)

    def _made(self, first: Token) -> Node | None:
        """Parse `Some.type{field: value}`. Returns None if there is something else."""
        name, at = first.text, self._at
        while self._tokens[at].text == "." and self._tokens[at + 1].kind == "name":
            name += f".{self._tokens[at + 1].text}"
            at += 2
        if self._tokens[at].text != "{" or self._tokens[at].kind != "sign":
            return None
        self._at = at + 1
        return Made(self._tokens[at].at, name, self._listed("}", self._field))

    def _item(self) -> Entry:
        optional = self._takes("?")
        value = self.expression()
        return Entry(value.at, None, value, optional)

    def _entry(self) -> Entry:
        optional = self._takes("?")
        key = self.expression()
        colon = self._expect(":")
        return Entry(colon.at, key, self.expression(), optional)

    def _field(self) -> Entry:
        optional = self._takes("?")
        name = self._field_name()
        colon = self._expect(":")
        return Entry(colon.at, name, self.expression(), optional)
