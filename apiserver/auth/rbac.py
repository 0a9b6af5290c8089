"""Decides whether RBAC allows a request. Pure.

    subject  <--  binding  -->  role  -->  rules

A rule lists verbs and what they may be used on. A role is a list of rules. A binding grants one role to some
subjects: users, groups and service accounts. A request is allowed if any rule of its user allows it.
No rule can forbid anything, so the order of the search changes only the reason that the audit log shows.

The binding, not the role, decides where the rules hold. A ClusterRoleBinding of the ClusterRole `view` lets
its subjects read in all namespaces. A RoleBinding of the same role lets them read only in its own.

`rbacindex` holds the roles and bindings, and `rbacauthorizer` keeps it current.
Upstream: `authorizer/rbac/rbac.go`, and `VisitRulesFor` in `registry/rbac/validation/rule.go`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from apiserver.auth.authorize import Attributes
from apiserver.auth.rbacindex import CLUSTER, Grant, Index, Subject
from apiserver.auth.rules import ALL, Rule
from apiserver.request.user import User


class Match(NamedTuple):
    """A rule that allows a request, and the grant by which the user has it."""

    grant: Grant
    rule: Rule


def find_match(index: Index, request: Attributes) -> Match | None:
    """The first rule that allows the request, or None."""
    for grant in grants_for(index, request.user, scope_of(request)):
        # A binding may name a role that does not exist. It then grants nothing.
        for rule in index.rules_of_grant(grant) or ():
            if rule_allows(rule, request):
                return Match(grant, rule)
    return None


def scope_of(request: Attributes) -> str:
    """The namespace whose RoleBindings count. Nodes, `/metrics` and a list across namespaces have none."""
    return request.namespace if request.is_resource else CLUSTER


def grants_for(index: Index, user: User, namespace: str) -> Iterator[Grant]:
    """The grants that hold for a user in a namespace. Those for the whole cluster come first."""
    subjects = [Subject("User", user.name)]
    subjects += [Subject("Group", group) for group in user.groups]
    scopes = [CLUSTER] if namespace == CLUSTER else [CLUSTER, namespace]
    for scope in scopes:
        for subject in subjects:
            yield from index.grants_to(subject, scope)


def rule_allows(rule: Rule, request: Attributes) -> bool:
    """True if one rule has all that the request needs. Parts of two rules never add up."""
    if not includes(rule.verbs, request.verb):
        return False
    if not request.is_resource:
        return path_matches(rule, request.path)
    return (
        includes(rule.groups, request.group)
        and resource_matches(rule, request.resource, request.subresource)
        and name_matches(rule, request.name)
    )


def includes(listed: tuple[str, ...], wanted: str) -> bool:
    """True if the list has the value, or the wildcard."""
    return wanted in listed or ALL in listed


def resource_matches(rule: Rule, resource: str, subresource: str) -> bool:
    """True if the rule covers this resource or subresource.

    A subresource is a resource of its own: the right to `pods` gives none to `pods/exec`.
    """
    if not subresource:
        return includes(rule.resources, resource)
    # `*/scale` is that subresource of every resource. There is no `pods/*`.
    return includes(rule.resources, f"{resource}/{subresource}") or f"{ALL}/{subresource}" in rule.resources


def name_matches(rule: Rule, name: str | None) -> bool:
    """True if the rule covers the object with this name.

    A rule without names is for all objects. One with names allows no request that lacks a name.
    """
    return not rule.names or name in rule.names


def path_matches(rule: Rule, path: str) -> bool:
    """True if one of the rule's patterns covers this URL path.

    A pattern is a whole path, or the start of one before a `*`.
    """
    for pattern in rule.paths:
        if pattern == path:
            return True
        if pattern.endswith(ALL) and path.startswith(pattern.removesuffix(ALL)):
            return True
    return False
