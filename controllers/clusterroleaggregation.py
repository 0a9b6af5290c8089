"""Cluster-role aggregation: roles with an `aggregationRule` hold the rules of all roles it selects."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.api import ClusterRole, PolicyRule
from controllers.runtime import Context, Controller, ignore_not_found
from kubeclient.resources import CLUSTERROLES

WORKERS = 5  # as in Kubernetes, no flag changes this


def compute_rules(role: ClusterRole, everyone: Iterable[ClusterRole]) -> list[PolicyRule]:
    """The rules of an aggregated role: those of the selected roles, each rule once.

    They are in the order of the selectors, and then of the roles' names. Its own rules are never included.
    """
    others = sorted((each for each in everyone if o.name(each) != o.name(role)), key=o.name)
    out: list[PolicyRule] = []
    for selector in (role.get("aggregationRule") or {}).get("clusterRoleSelectors") or ():
        matches = selectors.label_selector_from(selector).matches
        for other in others:
            for rule in other.get("rules") or () if matches(o.labels(other)) else ():
                if rule not in out:
                    out.append(rule)
    return out


class ClusterRoleAggregationController(Controller):
    """Writes the rules of aggregated roles.

    Any change of a role enqueues all of them, since there are only a few.
    """

    name: ClassVar[str] = "clusterrole-aggregation-controller"
    queue_name: ClassVar[str] = "ClusterRoleAggregator"
    account: ClassVar[str] = "clusterrole-aggregation-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=WORKERS)
        self.roles = self.watch(CLUSTERROLES, self._on_role)

    async def sync(self, key: str) -> float | None:
        role = self.roles.store.get(key)
        if role is None or not role.get("aggregationRule") or o.is_terminating(role):
            return None
        rules = compute_rules(role, self.roles.store.list())
        if rules != (role.get("rules") or []):
            await ignore_not_found(self.client.update(CLUSTERROLES, {**role, "rules": rules}))
        return None

    def _on_role(self, _: ClusterRole) -> None:
        for role in self.roles.store.list():
            if role.get("aggregationRule"):
                self.enqueue(role)
