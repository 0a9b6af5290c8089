"""Requests that RBAC decides: the rules of roles, the escalation check, and the bootstrap policy."""

from __future__ import annotations

import itertools

from apimachinery.objects import Object
from apiserver.auth.rules import rules_of
from tests.real.access.client import Client, User, bind, rule, wait_for

GROUP = "rbac.authorization.k8s.io"
RBAC = f"/apis/{GROUP}/v1"
RULES = [
    rule("get", "", "pods"),
    rule("*", "apps", "*"),
    rule("get,list", "*", "*/scale,pods/log"),
    rule("get,list", "", "pods,pods/*", ["a"]),
    rule("get", "", "pods", [""]),
    {"verbs": ["get"], "nonResourceURLs": ["/a", "/b/*", "/c*"]},
    {"verbs": ["*"], "nonResourceURLs": ["*"]},
]


def rules(api: Client) -> None:
    """Each form of a rule, of a subject and of a binding, with the reason of the decision."""
    api.namespace("rbac")
    users = []
    for at, (each, namespace) in enumerate(itertools.product(RULES, ("", "rbac"))):
        subject, user = [
            ({"kind": "User", "name": f"u{at}"}, User(f"u{at}")),
            ({"kind": "Group", "name": f"g{at}"}, User("member", (f"g{at}",))),
            (
                {"kind": "ServiceAccount", "name": f"s{at}", "namespace": "rbac"},
                User(f"system:serviceaccount:rbac:s{at}"),
            ),
        ][at % 3]
        if not namespace or "resources" in each:
            bind(api, f"rule-{at}", subject, each, namespace=namespace)
            users.append(user)
    for name, kind, role in (
        ("lost", "Role", "x"),
        ("lost-too", "ClusterRole", "x"),
        ("local", "ClusterRole", "rule-0"),
    ):
        reference = {"apiGroup": GROUP, "kind": kind, "name": role}
        subjects = [{"kind": "ServiceAccount", "name": name}]
        api.create(f"{RBAC}/namespaces/rbac/rolebindings", name, roleRef=reference, subjects=subjects)
        users.append(User(f"system:serviceaccount:rbac:{name}"))
    wait_for(
        lambda: api.allows(users[-1], verb="get", resource="pods", namespace="rbac"),
        lambda: api.allows(User("u9"), verb="get", resource="pods", namespace="rbac"),
        lambda: api.allows(User("u12"), verb="get", path="/"),
    )
    targets = [("", "pods", ""), ("", "pods", "log"), ("apps", "deployments", "scale"), ("", "", "")]
    for user, verb in itertools.product(users, ("get", "delete")):
        for (group, resource, subresource), name, namespace in itertools.product(
            targets, ("", "a"), ("", "rbac")
        ):
            wanted = {"verb": verb, "group": group, "resource": resource, "subresource": subresource}
            wanted |= {"name": name, "namespace": namespace}
            api.review(f"{user} {wanted}", user, wanted)
        for path in ("/a", "/a/b", "/b", "/b/c", "/cd"):
            api.review(f"{user} {verb} {path}", user, {"verb": verb, "path": path})
    for user, path in itertools.product(
        users[-3:], ("/api/v1/namespaces/rbac/pods/a/log", "/api/v1/nodes", "/x")
    ):
        api.check(f"{user} {path}", "GET", path, user=user)


def escalation(api: Client) -> None:
    """A user grants only permissions that they hold, unless they may `escalate` or `bind`."""
    api.namespace("granting")
    writes = rule("create,patch", GROUP, "roles,clusterroles,rolebindings,clusterrolebindings")
    extras = {
        "plain": [],
        "escalate": [rule("escalate", GROUP, "*")],
        "bind": [rule("bind", GROUP, "*", ["wish-1"])],
    }
    wishes = [
        *RULES,
        rule("get,list,watch", ",apps", "pods,secrets", ["a", "b"]),
        rule("list", "", "pods/log"),
    ]
    for at, wish in enumerate(wishes):
        api.create(f"{RBAC}/clusterroles", f"wish-{at}", rules=[wish])
    for name, extra in extras.items():
        bind(api, name, {"kind": "User", "name": name}, writes, RULES[0], RULES[2], RULES[5], *extra)
    wait_for(lambda: api.allows(User("bind"), verb="get", resource="pods"))
    for user, scope in itertools.product(map(User, extras), ("cluster", "namespaces/granting/")):
        roles, metadata = f"{RBAC}/{scope}roles", {"name": "new"}
        for wish in wishes:
            api.check(
                f"{user.name} {roles} {wish}", "POST", roles, {"metadata": metadata, "rules": [wish]}, user
            )
        for kind, role in [
            ("Role", "absent"),
            *(("ClusterRole", f"wish-{at}") for at in range(len(wishes) + 1)),
        ]:
            binding = {"metadata": metadata, "roleRef": {"apiGroup": GROUP, "kind": kind, "name": role}}
            api.check(
                f"{user.name} {scope} binds {role}", "POST", f"{RBAC}/{scope}rolebindings", binding, user
            )
    patches: list[Object] = [
        {"metadata": {"labels": {"a": "b"}}},
        {"metadata": {"finalizers": ["example.com/a"]}},
        {"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}},
    ]
    for user, patch, role in itertools.product(map(User, extras), patches, ("wish-0", "wish-1")):
        api.check(f"{user.name} {role} {patch}", "PATCH", f"{RBAC}/clusterroles/{role}", patch, user)


def bootstrap_policy(api: Client) -> None:
    """The verbs of each built-in role on each resource, and the built-in bindings."""
    for resource in ("clusterroles", "roles", "clusterrolebindings", "rolebindings"):
        found = api.ok("GET", f"{RBAC}/{resource}?labelSelector=kubernetes.io/bootstrapping")["items"]
        for item in found:
            name = f"{resource} {item['metadata'].get('namespace', '')}/{item['metadata']['name']}"
            subjects = sorted(sorted(each.items()) for each in item.get("subjects") or ())
            fields = {key: item.get(key) for key in ("roleRef", "aggregationRule")}
            api.record(name, {**fields, "labels": item["metadata"]["labels"], "subjects": subjects})
            verbs: dict[str, set[str]] = {}
            for each in () if "aggregationRule" in item else rules_of(item):  # a controller fills those
                combinations = itertools.product(each.resources, each.groups, each.names or ("",))
                objects = [f"{plural}.{group} {named}".strip() for plural, group, named in combinations]
                for target in (*objects, *each.paths):
                    verbs.setdefault(target, set()).update(each.verbs)
            for target, allowed in verbs.items():
                api.record(f"{name} {target}", {"verbs": " ".join(sorted(allowed))})
