"""Evaluates the expressions of admission policies and match conditions, and provides their variables."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from apimachinery.objects import Object
from apiserver.admission.webhookrules import review
from apiserver.auth.authorize import Attributes, Union
from apiserver.registry.call import Call
from apiserver.request.user import service_account
from componentbase.cel import libraries
from componentbase.cel.expressions import Scope, compiled
from componentbase.cel.runtime import LIMIT, Failed, Unusable
from componentbase.cel.types import DYN
from componentbase.cel.values import parse_timestamp

BUDGET = 10 * LIMIT  # the cost limit for all expressions of a policy in one call
MATCH_BUDGET = BUDGET // 4  # that for the match conditions of one webhook
_TIMES = ("creationTimestamp", "deletionTimestamp")


class OutOfBudget(Failed):
    """Expressions have together cost more than they may. The results of the earlier ones do not count."""


class Budget:
    """The cost that expressions may still have. It may be a part of another budget."""

    def __init__(self, left: int, whole: Budget | None = None) -> None:
        self._left = left
        self._whole = whole

    @property
    def spent(self) -> bool:
        """True if the costs have exceeded the budget. To use all of it is allowed."""
        return self._left < 0 or (self._whole is not None and self._whole.spent)

    def check(self) -> None:
        if self.spent:
            raise OutOfBudget(
                "validation failed due to running out of cost budget, no further validation rules will be run"
            )

    def spend(self, cost: int) -> None:
        self._left -= cost
        if self._whole is not None:
            self._whole.spend(cost)


class Variables(dict[str, Any]):
    """The variables of a policy, by name. Each is evaluated when it is first used."""

    def __init__(self, facts: Facts) -> None:
        super().__init__()
        self._facts = facts
        self.expressions: dict[str, tuple[str, Scope]] = {}

    def __contains__(self, name: object) -> bool:
        return name in self.expressions

    def __missing__(self, name: str) -> Any:
        """Raises Failed if the variable's expression fails."""
        text, scope = self.expressions[name]
        try:
            self[name] = self._facts.evaluate(text, scope)
        except Failed as error:
            raise Failed(f'composited variable "{name}" fails to evaluate: {error}') from None
        return self[name]


class Facts:
    """The values that expressions can use for one call, and their cost budget."""

    def __init__(
        self,
        call: Call,
        authorizer: Union,
        namespace: Object | None = None,
        budget: Budget | None = None,
    ) -> None:
        self._call = call
        self._authorizer = authorizer
        self._budget = budget or Budget(BUDGET)
        request = review(call, "")["request"]
        self.values: dict[str, Any] = {
            "object": seen(call.obj),
            "oldObject": seen(call.old),
            "request": {
                name: value for name, value in request.items() if name not in ("object", "oldObject", "uid")
            },
            "authorizer": {**libraries.AUTHORIZER, "requestResource": self._resource()},
            "namespaceObject": seen(namespace),
            "variables": {},
            "params": None,
        }

    def _resource(self) -> Mapping[str, str]:
        call = self._call
        return {
            **libraries.AUTHORIZER,
            "group": call.kind.group,
            "resource": call.kind.resource,
            "subresource": call.subresource,
            "namespace": call.namespace,
            "name": call.name,
        }

    def evaluate(self, text: str, scope: Scope) -> Any:
        """The value of an expression. Raises Failed if it does not compile or fails."""
        self._budget.check()
        try:
            program = compiled(text, scope)
        except Unusable as error:
            raise Failed(str(error)) from None
        try:
            with libraries.deciding(self._decide):
                found, cost = program.run(self.values)
            self._budget.spend(cost)
        finally:
            self._budget.check()  # also after a failure, whose cause may be a variable that has used it up
        return found

    def with_params(self, params: Object | None) -> None:
        self.values["params"] = seen(params)

    def set_variables(self, given: Sequence[Mapping[str, Any]], scope: Scope) -> Scope:
        """Set the policy's variables and return the scope that includes them.
        They are evaluated when first used.
        """
        found = Variables(self)
        for variable in given:
            name, text = variable["name"], variable["expression"]
            found.expressions[name] = text, scope
            try:
                scope = scope.having(name, compiled(text, scope).returns)
            except Unusable:
                scope = scope.having(name, DYN)
        self.values["variables"] = found
        return scope

    def _decide(self, check: Mapping[str, str]) -> tuple[bool, str]:
        user = self._call.user
        if account := check.get("serviceAccount"):
            namespace, _, name = account.partition(":")
            user = service_account(namespace, name)
        decision, reason = self._authorizer.authorize(
            Attributes(
                user,
                check["verb"],
                check.get("group", ""),
                check.get("resource", ""),
                check.get("namespace", ""),
                check.get("name", ""),
                check.get("subresource", ""),
                check.get("path", ""),
                "*",
                check.get("fieldSelector", ""),
                check.get("labelSelector", ""),
            )
        )
        return decision.value == "allow", reason


def seen(obj: Object | None) -> Object | None:
    """An object as expressions see it: times in the metadata have the type timestamp.
    `namespace` is a reserved word in CEL, so the field also has its escaped name.
    """
    if obj is None:
        return None
    fields = dict(obj.get("metadata") or {})
    for name in _TIMES:
        if isinstance(fields.get(name), str):
            fields[name] = parse_timestamp(fields[name])
    if "namespace" in fields:
        fields["__namespace__"] = fields["namespace"]
    return {**obj, "metadata": fields}


def met(conditions: Iterable[Mapping[str, Any]], facts: Facts, scope: Scope) -> bool:
    """True if all match conditions are true. A false condition decides, even if others fail.
    Without a false one, all errors are raised together as Failed.
    """
    wrong: list[str] = []
    for condition in conditions:
        try:
            if facts.evaluate(condition["expression"], scope) is not True:
                return False
        except Failed as error:
            wrong.append(f"expression '{condition['expression']}' resulted in error: {error}")
    if wrong:
        raise Failed(wrong[0] if len(wrong) == 1 else f"[{', '.join(wrong)}]")
    return True
