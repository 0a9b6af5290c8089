"""The variables and rules for expressions in admission policies and webhooks (KEP-3488, KEP-3716)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from apimachinery import field, meta
from apimachinery.errors import Cause
from apimachinery.memo import remembered
from componentbase.cel import libraries, literals, types
from componentbase.cel.runtime import Environment, Program, Unusable, environment_of
from componentbase.cel.types import BOOL, DYN, INT, STRING, TIMESTAMP, Type, list_of, map_of

MAX_CONDITIONS = 64
COMPILED = 4096  # the number of compiled expressions in the cache


def _object(type_name: str, /, **fields: Type) -> Type:
    return Type("object", f"kubernetes.{type_name}", fields=fields)


_MANY, _TEXTS = list_of(STRING), map_of(STRING, STRING)
_KIND = _object("GroupVersionKind", group=STRING, version=STRING, kind=STRING)
_RESOURCE = _object("GroupVersionResource", group=STRING, version=STRING, resource=STRING)
_USER = _object("UserInfo", username=STRING, uid=STRING, groups=_MANY, extra=map_of(STRING, _MANY))
_REQUEST = _object(
    "AdmissionRequest",
    kind=_KIND,
    resource=_RESOURCE,
    subResource=STRING,
    requestKind=_KIND,
    requestResource=_RESOURCE,
    requestSubResource=STRING,
    name=STRING,
    namespace=STRING,
    operation=STRING,
    userInfo=_USER,
    dryRun=BOOL,
    options=DYN,
)
_CONDITION = _object(
    "NamespaceCondition",
    status=STRING,
    type=STRING,
    lastTransitionTime=TIMESTAMP,
    message=STRING,
    reason=STRING,
)
_METADATA = _object(
    "NamespaceMetadata",
    **dict.fromkeys(("name", "generateName", "namespace", "UID", "resourceVersion"), STRING),
    labels=_TEXTS,
    annotations=_TEXTS,
    creationTimestamp=TIMESTAMP,
    deletionTimestamp=TIMESTAMP,
    deletionGracePeriodSeconds=INT,
    generation=INT,
    finalizers=_MANY,
)
_NAMESPACE = _object(
    "Namespace",
    metadata=_METADATA,
    spec=_object("NamespaceSpec", finalizers=_MANY),
    status=_object("NamespaceStatus", conditions=list_of(_CONDITION), phase=STRING),
)
_NAMES: Mapping[str, Type] = {
    "object": DYN,
    "oldObject": DYN,
    "request": _REQUEST,
    "namespaceObject": _NAMESPACE,
    "authorizer": libraries.AUTHORIZERS,
    "authorizer.requestResource": libraries.RESOURCES,
}

ANNOTATION = (STRING, types.NULL)
# The result type of a mutation's expression by its patchType (KEP-3962).
MUTATION: Mapping[str, Type] = {
    "ApplyConfiguration": literals.MADE[literals.OBJECT],
    "JSONPatch": list_of(literals.MADE[literals.PATCH]),
}


@dataclass(frozen=True, slots=True)
class Scope:
    """The names that an expression can use. `variables` are those of the policy, with their types."""

    params: bool = False
    variables: tuple[tuple[str, Type], ...] | None = None
    patches: bool = False  # True: expressions can create objects and JSON patches
    authorizer: bool = True

    def having(self, name: str, kind: Type) -> Scope:
        """A copy of the scope with one more variable."""
        return replace(self, variables=(*(self.variables or ()), (name, kind)))


CONDITION = Scope()


def policy_scope(spec: Mapping[str, Any], *, patches: bool = False) -> Scope:
    """The scope of a policy's expressions, except for match conditions. It has no variables yet."""
    return Scope(bool(spec.get("paramKind")), (), patches)


def typed_environment(obj: Type, params: Type | None, variables: Mapping[str, Type]) -> Environment:
    """The names in a policy's expressions, with the types of one kind. None means no parameters."""
    names = {**_NAMES, "object": obj, "oldObject": obj, "variables": _object("variables", **variables)}
    return environment_of(names if params is None else {**names, "params": params})


@remembered(COMPILED)
def compiled(text: str, scope: Scope) -> Program:
    """Compile an expression. Raises Unusable."""
    names = {name: kind for name, kind in _NAMES.items() if scope.authorizer or not name.startswith("auth")}
    if scope.params:
        names["params"] = DYN
    if scope.variables is not None:
        names["variables"] = _object("variables", **dict(scope.variables))
    return Program(text, environment_of(names, patches=scope.patches))


def compiles(text: str, path: str, scope: Scope, returns: Sequence[Type] = (BOOL,)) -> Iterator[Cause]:
    """The reasons why an expression cannot be used. An empty `returns` allows any result type."""
    if not text.strip():
        yield field.required(path, "expression is not specified")
        return
    try:
        found = compiled(text, scope).returns
    except Unusable as error:
        yield field.invalid(path, text, str(error))
        return
    if returns and found not in returns:
        wanted = str(returns[0]) if len(returns) == 1 else f"one of [{' '.join(map(str, returns))}]"
        yield field.invalid(path, text, f"must evaluate to {wanted} but got {found}")


def match_conditions(given: Sequence[Mapping[str, Any]], path: str, scope: Scope) -> Iterator[Cause]:
    """The problems with a list of `matchConditions`."""
    if len(given) > MAX_CONDITIONS:
        yield field.too_many(path, len(given), MAX_CONDITIONS)
    seen: set[str] = set()
    for at, condition in enumerate(given):
        name = condition.get("name", "")
        if not name:
            yield field.required(f"{path}[{at}].name")
        for problem in meta.qualified_name(name) if name else ():
            yield field.invalid(f"{path}[{at}].name", name, problem)
        if name in seen:
            yield field.duplicate(f"{path}[{at}].name", name)
        seen.add(name)
        yield from compiles(condition.get("expression", ""), f"{path}[{at}].expression", scope)
