"""Grades the RBAC exercise. Each helper is checked separately, because other API server code calls it."""

from __future__ import annotations

from collections.abc import Iterator

from apiserver.auth import rbac
from apiserver.auth.authorize import Attributes
from apiserver.auth.rbacindex import Index
from apiserver.auth.rules import Rule
from apiserver.request.user import User
from hardway.labs.exercises.cases import Case, case, combinations, expect, require, sequences

ANN = User("ann", ("dev", "ops"))
# Maps each entry that a rule can have to the test requests that it matches.
RESOURCES = {
    "pods": ["pods"],
    "pods/log": ["pods/log"],
    "*/scale": ["pods/scale", "jobs/scale"],
    "pods/*": [],
    "*/*": [],
    "pod*": [],
    "*": ["pods", "pod", "scale", "pods/log", "jobs/log", "pods/scale", "jobs/scale"],
}
PATHS = {
    "/logs": ["/logs"],
    "/logs/*": ["/logs/", "/logs/a/b"],
    "/logs*": ["/logs", "/logs/", "/logs/a/b", "/logsink"],
    "/l?gs": [],
    "/l.gs": [],
    "/*/logs/": [],
    "*/logs/": [],
    "*": ["/logs", "/logs/", "/logs/a/b", "/logsink", "/a/logs/"],
}
GET_PODS = Rule(("get",), ("",), ("pods",))
HALVES = [Rule(("get",), ("",), ("secrets",)), Rule(("list",), ("",), ("pods",))]
ROLES = {"reader": [*HALVES, GET_PODS], "halves": HALVES}


def check_resource(resources: list[str], wanted: str) -> None:
    """A rule lists `resources`, and a request is for `wanted`, a resource or a resource/subresource."""
    resource, _, subresource = wanted.partition("/")
    found = rbac.resource_matches(Rule(resources=tuple(resources)), resource, subresource)
    covered = any(wanted in RESOURCES[entry] for entry in resources)
    expect("subresources" if subresource else "resources", "resource_matches", bool(found), covered)


def check_name(names: list[str], name: str | None) -> None:
    """A rule lists `names`, and a request is for the object called `name`."""
    found = rbac.name_matches(Rule(names=tuple(names)), name)
    expect("names", "name_matches", bool(found), name in names if names else True)


def check_path(paths: list[str], path: str) -> None:
    """A rule lists `paths`, and a request is for the non-resource URL `path`."""
    found = rbac.path_matches(Rule(paths=tuple(paths)), path)
    expect("paths", "path_matches", bool(found), any(path in PATHS[entry] for entry in paths))


def check_rule(policy_rule: Rule, request: dict[str, str], allowed: bool) -> None:
    """`rule_allows` is called with this rule and a request that has these fields."""
    found = rbac.rule_allows(policy_rule, Attributes(ANN, **request))
    expect("whole-rule", "rule_allows", bool(found), allowed)


def check_scope(resource: str, namespace: str) -> None:
    """`scope_of` is called with this request. An empty `resource` means a non-resource URL."""
    found = rbac.scope_of(Attributes(ANN, "get", resource=resource, namespace=namespace))
    expect("scope", "scope_of", found, namespace if resource else "")


def check_bindings(bindings: list[tuple[str, str, str]], namespace: str) -> None:
    """User ann, who is in the groups dev and ops, sends a `get` request for pods in `namespace`.
    Each binding is (namespace, subject, role). The role `reader` allows the request.
    The role `halves` only allows getting secrets and listing pods, and the role `gone` does not exist.
    """
    index = Index()
    for name, rules in ROLES.items():
        index.add("ClusterRole", "", name, {"rules": [rule.as_dict() for rule in rules]})
    for number, (scope, subject, role) in enumerate(bindings):
        kind, name = subject.split()
        body = {"subjects": [{"kind": kind, "name": name}], "roleRef": {"kind": "ClusterRole", "name": role}}
        index.add("RoleBinding" if scope else "ClusterRoleBinding", scope, str(number), body)

    grants = list(rbac.grants_for(index, ANN, namespace))
    for number, (scope, subject, _) in enumerate(bindings):
        is_hers = subject in ("User ann", "Group dev", "Group ops")
        in_scope = scope in ("", namespace)
        count = sum(grant.binding == str(number) for grant in grants)
        rule = "scope" if subject == "User ann" or not in_scope else "subjects"
        expect(rule, f"the number of grants from {bindings[number]}", count, int(is_hers and in_scope))

    match = rbac.find_match(index, Attributes(ANN, "get", resource="pods", namespace=namespace))
    right = [rbac.Match(grant, GET_PODS) for grant in grants if grant.role_name == "reader"]
    if right:
        require("any-rule", isinstance(match, rbac.Match) and match in right, f"find_match returned {match}")
    else:
        expect("deny-by-default", "find_match", match, None)


def plain_cases() -> Iterator[Case]:
    yield from combinations(check_resource, resources=[["pods"], ["*"]], wanted=["pods", "pod"])
    yield from combinations(check_name, names=[[], ["web"]], name=["web", "db"])
    yield from combinations(check_path, paths=[["/logs"], ["*"]], path=["/logs", "/a/logs/"])
    request = {"verb": "get", "resource": "pods"}
    for change in ({}, {"verb": "list"}, {"group": "apps"}, {"resource": "secrets"}):
        yield case(check_rule, policy_rule=GET_PODS, request=request | change, allowed=not change)
    yield from combinations(check_scope, resource=["pods"], namespace=["", "shop"])
    bindings = [(scope, user, "reader") for scope in ("", "shop") for user in ("User ann", "User bob")]
    yield from combinations(check_bindings, bindings=sequences(bindings, 1), namespace=["shop"])


def edge_cases() -> Iterator[Case]:
    yield from combinations(check_resource, resources=sequences(list(RESOURCES), 2), wanted=RESOURCES["*"])
    yield from combinations(check_name, names=sequences(["web", "*", ""], 2), name=["web", "we", "", None])
    yield from combinations(check_path, paths=sequences(list(PATHS), 2), path=PATHS["*"])
    pod = {"verb": "get", "resource": "pods", "name": "web", "path": "/api/v1/pods/web"}
    metrics = {"verb": "get", "path": "/metrics"}
    all_resources, all_paths = Rule(("*",), ("*",), ("*",)), Rule(("get",), paths=("*",))
    for rule, request, allowed in (
        (all_resources, pod, True),
        (all_resources, metrics, False),
        (all_paths, pod, False),
        (all_paths, metrics, True),
        (all_paths._replace(names=("web",)), metrics, True),
        (all_paths._replace(paths=("/logs",)), metrics, False),
        (all_paths._replace(paths=("/logs",)), metrics | {"path": "/logs"}, True),
        (Rule(("list", "get"), ("", "apps"), ("pods",)), pod | {"group": "apps"}, True),
        (Rule(("list", "*"), ("apps", "*"), ("pods",)), pod, True),
        (GET_PODS._replace(resources=("pods/log",)), pod | {"subresource": "log"}, True),
        (GET_PODS._replace(verbs=()), pod, False),
        (all_paths, metrics | {"verb": "post"}, False),
        (GET_PODS, pod | {"subresource": "exec"}, False),
        (GET_PODS._replace(names=("web",)), pod, True),
        (GET_PODS._replace(names=("db",)), pod, False),
        (GET_PODS._replace(groups=()), pod, False),
    ):
        yield case(check_rule, policy_rule=rule, request=request, allowed=allowed)
    yield case(check_scope, resource="", namespace="shop")
    subjects = ("User ann", "Group dev", "Group ops", "Group ann", "User dev")
    bindings = [(scope, subject, "reader") for scope in ("", "shop") for subject in subjects]
    bindings += [("", "User ann", "gone"), ("", "User ann", "halves")]
    yield from combinations(check_bindings, bindings=sequences(bindings, 2), namespace=["", "shop", "bank"])
