"""Sets up an operator's ServiceAccount and RBAC rules, and derives the rules that its requests need."""

from __future__ import annotations

import copy
import json
import re
from collections import defaultdict
from collections.abc import Iterable
from typing import Any, NamedTuple

from apimachinery.objects import Object
from hardway.testing import manifests
from hardway.testing.basenamespace import BaseNamespace
from hardway.testing.faults.rules import VERBS, Request

KINDS = ("ServiceAccount", "Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding")
PUBLIC = re.compile(r"/(api|apis|openapi|version|healthz|livez|readyz)(/|$)")
"""Matches the non-resource paths that every account is allowed to read."""
OWN_REVIEWS = ("selfsubjectreviews", "selfsubjectaccessreviews", "selfsubjectrulesreviews")
REFUSED = re.compile(r'cannot (?P<verb>\w+) (resource|path) "')
TOKEN_SECONDS = 24 * 3600


class Refused(UserWarning):
    """Warns that RBAC denied some of an operator's requests, although the test passed."""


class Need(NamedTuple):
    """A required permission: one verb on one resource, or on a non-resource URL that starts with a slash."""

    everywhere: bool
    group: str
    resource: str
    verb: str


def install(namespace: BaseNamespace, account: str, rbac: Any) -> str:
    """Apply the ServiceAccounts, roles and bindings in `rbac` for one test, and return the account's name."""
    found = [each for each in manifests.read(rbac or []) if each["kind"] in KINDS]
    if rbac and not found:
        raise ValueError(f"the rbac manifests contain none of these kinds: {', '.join(KINDS)}")
    account, objects = adapted(found, account, namespace.name)
    for obj in objects:
        namespace.apply_for_test(obj)
    return account


def adapted(objects: list[Object], account: str, namespace: str) -> tuple[str, list[Object]]:
    """Adapt RBAC objects to a test's namespace, and return the ServiceAccount name and the adapted objects.

    Namespaced objects move to the namespace, and cluster-scoped objects get its name as a suffix. If there
    are no bindings, all roles are bound to the account. Raises ValueError if the account is ambiguous or an
    object has no name.
    """
    objects = copy.deepcopy(objects)
    subjects = [subject for each in objects for subject in each.get("subjects") or []]
    subjects = [each for each in subjects if each.get("kind") == "ServiceAccount"]
    declared = {_name(each) for each in objects if each["kind"] == "ServiceAccount"}
    names = declared or {each.get("name", "") for each in subjects} or {"operator"}
    if not account and len(names) > 1:
        raise ValueError(
            "the rbac manifests define several accounts; select one with the account argument: "
            f"{', '.join(sorted(names))}"
        )
    account = account or names.pop()
    if not any(each["kind"].endswith("Binding") for each in objects):
        objects += [_binding(each, account, namespace) for each in objects if each["kind"].endswith("Role")]
    if account not in declared:
        objects.append({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": account}})
    for subject in subjects:
        subject["namespace"] = namespace
    own = {_name(each) for each in objects if each["kind"] == "ClusterRole"}
    for each in objects:
        role = each.get("roleRef") or {}
        if role.get("kind") == "ClusterRole" and role.get("name") in own:
            role["name"] += f"-{namespace}"
        if each["kind"].startswith("Cluster"):
            each["metadata"]["name"] = f"{_name(each)}-{namespace}"
        each["metadata"].pop("namespace", None)
    return account, objects


def _name(obj: Object) -> str:
    if not (name := obj.setdefault("metadata", {}).get("name")):
        raise ValueError(f"a {obj['kind']} in the rbac manifests has no name")
    return str(name)


def _binding(role: Object, account: str, namespace: str) -> Object:
    return {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": f"{role['kind']}Binding",
        "metadata": {"name": _name(role)},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": role["kind"], "name": _name(role)},
        "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": namespace}],
    }


def token(namespace: BaseNamespace, account: str) -> str:
    path = f"/api/v1/namespaces/{namespace.name}/serviceaccounts/{account}/token"
    issued = namespace.cluster.fixture_api.create(path, {"spec": {"expirationSeconds": TOKEN_SECONDS}})
    return str(issued["status"]["token"])


def _need(request: Request, verb: str, namespace: str) -> Need:
    resource = f"{request.resource}/{request.subresource}".rstrip("/")
    return Need(request.namespace != namespace, request.group, resource or request.path, verb)


def needs(requests: Iterable[Request], namespace: str) -> set[Need]:
    """Return the permissions that these requests need, including requests that were denied."""
    found = set()
    for each in requests:
        if each.resource in OWN_REVIEWS or (not each.resource and PUBLIC.match(each.path)):
            continue
        found.add(_need(each, each.verb, namespace))
        # An update or apply that creates the object also needs the `create` verb, and so does a connection
        # upgrade.
        if each.status == 201 or (
            each.status == 101 and each.subresource in ("exec", "attach", "portforward")
        ):
            found.add(_need(each, "create", namespace))
    return found | _refused(requests, namespace)


def _refused(requests: Iterable[Request], namespace: str) -> set[Need]:
    messages = [(each, REFUSED.search(each.message)) for each in requests if each.status == 403]
    return {_need(each, match["verb"], namespace) for each, match in messages if match}


def missing(requests: Iterable[Request], namespace: str) -> list[str]:
    """Return the RBAC rules that would have allowed the denied requests, each prefixed with its role kind."""
    return [
        f"{kind}: {rule}" for kind, rules in _rules(_refused(requests, namespace)).items() for rule in rules
    ]


def roles(needed: set[Need], name: str) -> str:
    """Return YAML for the Role and ClusterRole that grant exactly these permissions."""
    head = "apiVersion: rbac.authorization.k8s.io/v1\nkind: {}\nmetadata: {{name: {}}}\nrules:\n"
    return "---\n".join(
        head.format(kind, json.dumps(name)) + "".join(f"- {rule}\n" for rule in rules)
        for kind, rules in _rules(needed).items()
    )


def _rules(needed: set[Need]) -> dict[str, list[str]]:
    """Return the RBAC rules for these permissions, keyed by role kind. The Role omits cluster-wide grants."""
    verbs: dict[tuple[bool, str, str], list[str]] = defaultdict(list)
    for need in sorted(needed, key=lambda need: (need[:3], (*VERBS, need.verb).index(need.verb), need.verb)):
        if need.everywhere or need._replace(everywhere=True) not in needed:
            verbs[need[:3]].append(need.verb)
    found = defaultdict(list)
    for (everywhere, group, resource), allowed in verbs.items():
        what = f"apiGroups: {json.dumps([group])}, resources" if resource[0] != "/" else "nonResourceURLs"
        rule = f"{{{what}: {json.dumps([resource])}, verbs: {json.dumps(allowed)}}}"
        found["ClusterRole" if everywhere else "Role"].append(rule)
    return found
