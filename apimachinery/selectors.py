"""Label and field selectors, for lists, watches and all `selector` fields.

The grammar is that of `k8s.io/apimachinery/pkg/labels` (equality-based and set-based requirements; a comma
means AND) and `pkg/fields`. The values are immutable. Matching never raises.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, NamedTuple

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.errors import Cause, StatusError, bad_request

IN, NOT_IN, EXISTS, NOT_EXISTS, GREATER, LESS = "in", "notin", "exists", "!", "gt", "lt"


class Requirement(NamedTuple):
    """One condition on a label. `operator` is a constant above; equality is `in` with one value."""

    key: str
    operator: str
    values: frozenset[str] = frozenset()

    def matches(self, labels: Mapping[str, str]) -> bool:
        value = labels.get(self.key)
        operator = self.operator
        if operator == IN:
            return value is not None and value in self.values
        if operator == NOT_IN:
            return value is None or value not in self.values
        if operator == EXISTS:
            return value is not None
        if operator == NOT_EXISTS:
            return value is None
        return self._compares(value)

    def _compares(self, value: str | None) -> bool:
        bound, found = parse_integer(next(iter(self.values))), parse_integer(value or "")
        if bound is None or found is None:
            return False
        return found > bound if self.operator == GREATER else found < bound

    def __str__(self) -> str:
        values = sorted(self.values)
        if self.operator == IN and len(values) == 1:
            return f"{self.key}={values[0]}"
        if self.operator == NOT_IN and len(values) == 1:
            return f"{self.key}!={values[0]}"
        if self.operator in (IN, NOT_IN):
            return f"{self.key} {self.operator} ({','.join(values)})"
        if self.operator == EXISTS:
            return self.key
        if self.operator == NOT_EXISTS:
            return f"!{self.key}"
        return f"{self.key}{'>' if self.operator == GREATER else '<'}{values[0]}"


@dataclass(frozen=True, slots=True)
class LabelSelector:
    """A selector for labels. All requirements must match.
    `nothing` is the selector for a nil `LabelSelector`.
    """

    requirements: tuple[Requirement, ...] = ()
    nothing: bool = False

    @property
    def is_empty(self) -> bool:
        """True if it selects everything."""
        return not self.requirements and not self.nothing

    def matches(self, labels: Mapping[str, str] | None) -> bool:
        if self.nothing:
            return False
        found = labels or {}
        return all(requirement.matches(found) for requirement in self.requirements)

    def __str__(self) -> str:
        return ",".join(str(requirement) for requirement in self.requirements)


EVERYTHING = LabelSelector()
NOTHING = LabelSelector(nothing=True)

_INTEGER = re.compile(r"[+-]?[0-9]+")
MAX_VALUE = 63  # the most characters of a label's value
_TOKEN = re.compile(r"\s*(?:(==|!=|[=!(),<>])|([^\s=!(),<>]+)|$)")
_MARKS = frozenset({"==", "!=", "=", "!", "(", ")", ",", "<", ">"})


def parse_integer(text: str) -> int | None:
    """The value of a label as a 64-bit integer; None if it is not one."""
    if len(text) > MAX_VALUE or not _INTEGER.fullmatch(text):
        return None
    number = int(text)
    return number if -(2**63) <= number < 2**63 else None


class _Parser:
    """A recursive descent parser for one label selector."""

    def __init__(self, text: str) -> None:
        self._tokens = list(_tokens(text))
        self._at = 0

    def parse(self) -> LabelSelector:
        if not self._tokens:
            return EVERYTHING
        found = [self._requirement()]
        while self._peek() == ",":
            self._next()
            found.append(self._requirement())
        if self._peek():
            raise self._error(f"found '{self._peek()}', expected: ',' or 'end of string'")
        return LabelSelector(tuple(sorted(found, key=lambda requirement: requirement.key)))

    def _peek(self) -> str:
        return self._tokens[self._at] if self._at < len(self._tokens) else ""

    def _next(self) -> str:
        token = self._peek()
        self._at += 1
        return token

    def _error(self, why: str) -> StatusError:
        return bad_request(f"unable to parse requirement: {why}")

    def _requirement(self) -> Requirement:
        negated = self._peek() == "!"
        if negated:
            self._next()
        key = self._next()
        if not key or key in _MARKS:
            raise self._error(f"found '{key}', expected: identifier" + ("" if negated else ", !"))
        self._check(meta.qualified_name(key), "key", key)
        if negated or self._peek() in ("", ","):
            return Requirement(key, NOT_EXISTS if negated else EXISTS)
        return self._comparison(key, self._next())

    def _comparison(self, key: str, operator: str) -> Requirement:
        if operator in ("in", "notin"):
            return Requirement(key, operator, frozenset(self._checked(key, self._set())))
        if operator in ("=", "=="):
            return Requirement(key, IN, frozenset(self._checked(key, [self._exact()])))
        if operator == "!=":
            return Requirement(key, NOT_IN, frozenset(self._checked(key, [self._exact()])))
        if operator in ("<", ">"):
            value = self._exact()
            if parse_integer(value) is None:
                why = "for 'Gt', 'Lt' operators, the value must be an integer"
                raise self._error(f"values[0][{key}]: Invalid value: {field.quote(value)}: {why}")
            return Requirement(key, GREATER if operator == ">" else LESS, frozenset({value}))
        raise self._error(f"found '{operator}', expected: in, notin, =, ==, !=, gt, lt")

    def _exact(self) -> str:
        token = self._peek()
        if token in ("", ","):
            return ""
        if token in _MARKS:
            raise self._error(f"found '{token}', expected: identifier")
        return self._next()

    def _set(self) -> list[str]:
        if (found := self._next()) != "(":
            raise self._error(f"found '{found}' expected: '('")
        values: list[str] = []
        while True:
            values.append(self._exact() if self._peek() != ")" else "")
            mark = self._next()
            if mark == ")":
                return values
            if mark != ",":
                raise self._error(f"found '{mark}', expected: ',' or ')'")

    def _checked(self, key: str, values: list[str]) -> list[str]:
        for at, value in enumerate(values):
            self._check(meta.label_value(value), f"values[{at}][{key}]", value)
        return values

    def _check(self, problems: Iterable[str], what: str, value: str) -> None:
        for problem in problems:
            raise self._error(f"{what}: Invalid value: {field.quote(value)}: {problem}")


def _tokens(text: str) -> Iterator[str]:
    at = 0
    while at < len(text):
        found = _TOKEN.match(text, at)
        if found is None or found.end() == at:
            return
        token = found.group(1) or found.group(2)
        if token:
            yield token
        at = found.end()


@lru_cache(16)  # several steps of a request need it
def parse_label_selector(text: str) -> LabelSelector:
    """Parse a selector such as `a=b,c!=d,e in (f,g),!h`. Raises BadRequest if it is not valid."""
    return _Parser(text).parse()


OPERATORS = {"In": IN, "NotIn": NOT_IN, "Exists": EXISTS, "DoesNotExist": NOT_EXISTS}


def label_selector_from(selector: Mapping[str, Any] | None) -> LabelSelector:
    """The selector for a `metav1.LabelSelector`. None selects nothing, an empty one everything.
    Raises BadRequest for an unknown operator.
    """
    if selector is None:
        return NOTHING
    found = [
        Requirement(key, IN, frozenset({value})) for key, value in (selector.get("matchLabels") or {}).items()
    ]
    for expression in selector.get("matchExpressions") or ():
        operator = OPERATORS.get(expression.get("operator", ""))
        if operator is None:
            raise bad_request(
                f"{field.quote(expression.get('operator', ''))} is not a valid label selector operator"
            )
        found.append(Requirement(expression["key"], operator, frozenset(expression.get("values") or ())))
    return LabelSelector(tuple(sorted(found, key=lambda requirement: requirement.key)))


def from_set(labels: Mapping[str, str]) -> LabelSelector:
    """The selector of a Service or ReplicationController: every label must be equal.
    Without labels, it selects everything.
    """
    return LabelSelector(
        tuple(Requirement(key, IN, frozenset({value})) for key, value in sorted(labels.items()))
    )


def format_label_selector(selector: Mapping[str, Any]) -> str:
    """A `metav1.LabelSelector` as tables show it: an expression keeps its `in`, even with one value."""
    texts = [(key, f"{key}={value}") for key, value in (selector.get("matchLabels") or {}).items()]
    for expression in selector.get("matchExpressions") or ():
        (each,) = label_selector_from({"matchExpressions": [expression]}).requirements
        values = ",".join(sorted(expression.get("values") or ()))  # a repeated value is shown again
        has_set = each.operator in (IN, NOT_IN)
        texts.append((each.key, f"{each.key} {each.operator} ({values})" if has_set else str(each)))
    return ",".join(text for _, text in sorted(texts, key=lambda pair: pair[0]))


def format_as_go(selector: Mapping[str, Any] | None) -> str:
    """A `metav1.LabelSelector` as Go prints the struct. Kubernetes has this text in conditions and events."""
    if selector is None:
        return "nil"
    labels = "".join(f"{key}: {value}," for key, value in sorted((selector.get("matchLabels") or {}).items()))
    expressions = "".join(
        f"LabelSelectorRequirement{{Key:{expression['key']},Operator:{expression['operator']},"
        f"Values:[{' '.join(expression.get('values') or ())}],}},"
        for expression in selector.get("matchExpressions") or ()
    )
    return (
        f"&LabelSelector{{MatchLabels:map[string]string{{{labels}}},"
        f"MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )


def validate_label_selector(selector: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """The rules for a `metav1.LabelSelector` field."""
    yield from meta.validate_labels(selector.get("matchLabels") or {}, f"{path}.matchLabels")
    for at, expression in enumerate(selector.get("matchExpressions") or ()):
        yield from validate_expression(expression, f"{path}.matchExpressions[{at}]")


def validate_operator(operator: str, values: Sequence[str], path: str) -> Iterator[Cause]:
    """The rules for the operators of label selectors, and for the number of values that each one takes."""
    if operator in ("In", "NotIn"):
        if not values:
            yield field.required(f"{path}.values", "must be specified when `operator` is 'In' or 'NotIn'")
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
            yield field.forbidden(f"{path}.values", detail)
    else:
        yield field.invalid(f"{path}.operator", operator, "not a valid selector operator")


def validate_expression(expression: Mapping[str, Any], path: str) -> Iterator[Cause]:
    values = expression.get("values") or ()
    yield from validate_operator(expression.get("operator", ""), values, path)
    for text in meta.qualified_name(expression.get("key", "")):
        yield field.invalid(f"{path}.key", expression.get("key", ""), text)
    for at, value in enumerate(values):
        for text in meta.label_value(value):
            yield field.invalid(f"{path}.values[{at}]", value, text)


# -- fields -------------------------------------------------------------------------------------------------


def scalar(value: Any) -> str:
    """The text of a selectable field's value: booleans as in Go, "" for None."""
    if value is None:
        return ""
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value)


class FieldRequirement(NamedTuple):
    """`field=value` or `field!=value`."""

    field: str
    operator: str  # "=" or "!="
    value: str

    def matches(self, fields: Mapping[str, str]) -> bool:
        return (fields.get(self.field, "") == self.value) is (self.operator == "=")


@dataclass(frozen=True, slots=True)
class FieldSelector:
    """A selector for fields. All requirements must match. The kind decides which fields exist."""

    requirements: tuple[FieldRequirement, ...] = ()

    @property
    def is_empty(self) -> bool:
        return not self.requirements

    def matches(self, fields: Mapping[str, str]) -> bool:
        return all(requirement.matches(fields) for requirement in self.requirements)

    def exact(self, name: str) -> str | None:
        """The value that the selector requires for a field; None if it requires none."""
        for item in self.requirements:
            if item.field == name and item.operator == "=":
                return item.value
        return None

    def __str__(self) -> str:
        return ",".join(f"{item.field}{item.operator}{_escape(item.value)}" for item in self.requirements)


def _escape(value: str) -> str:
    return re.sub(r"([\\,=])", r"\\\1", value)


_TERM_END = re.compile(r"(?<!\\),")
_TERM = re.compile(r"((?:[^\\=!]|\\.)*)(!=|==|=)(.*)", re.DOTALL)
_FIELD_VALUE = re.compile(r"(?:[^\\,=]|\\[\\,=])*")
_ESCAPE = re.compile(r"\\(.)")


def _unescape(value: str, whole: str) -> str:
    if not _FIELD_VALUE.fullmatch(value):
        raise bad_request(f"invalid field selector: {field.quote(value)} in {field.quote(whole)}")
    return _ESCAPE.sub(lambda escape: escape[1], value)


@lru_cache(16)  # several steps of a request need it
def parse_field_selector(text: str) -> FieldSelector:
    """Parse a selector such as `a.b=c,d!=e`, with backslashes as escapes.
    Raises BadRequest if it is not valid.
    """
    found: list[FieldRequirement] = []
    for term in _TERM_END.split(text):
        if not term:
            continue
        parts = _TERM.fullmatch(term)
        if parts is None:
            raise bad_request(f"invalid selector: '{text}'; can't understand '{term}'")
        operator = "!=" if parts.group(2) == "!=" else "="
        found.append(FieldRequirement(parts.group(1).strip(), operator, _unescape(parts.group(3), text)))
    return FieldSelector(tuple(found))


def isolates(policy: o.AnyObject, pod: o.AnyObject, direction: str) -> bool:
    """True if a NetworkPolicy selects a pod for `Ingress` or `Egress`."""
    if o.spec(pod).get("hostNetwork") or o.namespace(policy) != o.namespace(pod):
        return False
    selector = label_selector_from(o.spec(policy).get("podSelector") or {})
    return direction in o.spec(policy).get("policyTypes", ()) and selector.matches(o.labels(pod))


def selects_trust_bundle(source: o.AnyObject, bundle: o.AnyObject) -> bool:
    """True if a pod's `clusterTrustBundle` source selects a bundle. A signer's name needs a labelSelector."""
    if name := source.get("name"):
        return bool(name == o.name(bundle))
    has_signer = source.get("signerName") == o.spec(bundle).get("signerName")
    return has_signer and label_selector_from(source.get("labelSelector")).matches(o.labels(bundle))
