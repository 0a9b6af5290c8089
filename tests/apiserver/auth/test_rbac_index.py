"""The index of roles and bindings follows their changes. The cost depends only on the number of changes."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any, cast

import orjson
import pytest

from apimachinery.scheme import Scheme
from apiserver.auth.authorize import Attributes, Decision
from apiserver.auth.rbacauthorizer import RBAC, RESOURCES
from apiserver.auth.rbacindex import Subject
from apiserver.request.user import User
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import Entry, ResourceCache

USERS = [{"kind": "User", "name": name} for name in "ab"]
USERS += [{"kind": "Group", "name": "a"}, {"kind": "ServiceAccount", "name": "a"}]


class Caches:
    """The part of the scheme and the cacher that the authorizer uses.

    Each resource name stands for its kind.
    """

    def __init__(self) -> None:
        self.all = {resource: ResourceCache(capacity=8) for resource in RESOURCES}
        self.revision = 0

    def resource(self, group: str, version: str, resource: str) -> str:
        return resource

    def of(self, kind: str) -> ResourceCache:
        return self.all[kind]

    def rbac(self) -> RBAC:
        return RBAC(cast(Cacher, self), cast(Scheme, self))

    def put(self, resource: str, name: str, obj: dict[str, Any] | None) -> None:
        """Store an object, or delete it."""
        self.revision += 1
        namespace = "" if resource.startswith("cluster") else "default"
        key = f"{namespace}/{name}" if namespace else name
        data = orjson.dumps({**(obj or {}), "metadata": {"name": name, "namespace": namespace}})
        entry = Entry(key, namespace, name, self.revision, b"", data, {}, {})
        self.all[resource].apply(key, self.revision, entry if obj is not None else None)


def some_object(dice: random.Random, resource: str) -> dict[str, Any] | None:
    if dice.random() < 0.3:
        return None
    if resource.endswith("bindings"):
        role = {"kind": dice.choice(["Role", "ClusterRole"]), "name": dice.choice("xyz")}
        return {"roleRef": role, "subjects": dice.choices(USERS, k=dice.randrange(4))}
    return {"rules": [{"verbs": [dice.choice(["get", "list"])], "apiGroups": [""], "resources": ["pods"]}]}


@pytest.mark.parametrize("seed", range(20))
def test_it_is_what_a_new_index_would_be(seed: int) -> None:
    dice, caches = random.Random(seed), Caches()
    rbac = caches.rbac()
    for _ in range(100):
        for _ in range(dice.choice([1, 1, 1, 40])):  # 40 are more than the window has
            resource = dice.choice(RESOURCES)
            caches.put(resource, dice.choice("xyz"), some_object(dice, resource))
        if dice.random() < 0.05:
            cache = caches.of(dice.choice(RESOURCES))
            cache.reset(dict(cache.entries), caches.revision)
        found, fresh = rbac.index, caches.rbac().index
        assert (found.roles, found.grants) == (fresh.roles, fresh.grants)


def test_a_change_reads_only_what_has_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    caches = Caches()
    for number in range(100):
        caches.put("rolebindings", f"b{number}", {"roleRef": {}, "subjects": USERS})
    rbac = caches.rbac()
    assert len(rbac.index.grants_to(Subject("User", "a"), "default")) == 100
    read: list[str] = []
    decoded = Entry.decoded

    def noting(entry: Entry) -> dict[str, Any]:
        read.append(entry.name)
        return decoded(entry)

    monkeypatch.setattr(Entry, "decoded", noting)
    caches.put("rolebindings", "b7", {"roleRef": {}, "subjects": USERS[1:]})
    assert len(rbac.index.grants_to(Subject("User", "a"), "default")) == 99
    assert set(read) == {"b7"}


def test_an_object_that_cannot_be_read_leaves_no_half_index(monkeypatch: pytest.MonkeyPatch) -> None:
    caches = Caches()
    rbac = caches.rbac()
    caches.put("rolebindings", "x", {"roleRef": {}, "subjects": USERS})
    assert rbac.index.grants
    caches.put("rolebindings", "x", None)
    with monkeypatch.context() as patch:
        patch.setattr(Entry, "decoded", lambda entry: orjson.loads(b"{"))
        with pytest.raises(orjson.JSONDecodeError):
            _ = rbac.index
    assert rbac.index.grants == {}


GET_POD = Attributes(User("c", ("a",)), "get", "", "pods", "default", "web")


def allowing(**rule: list[str]) -> tuple[Caches, RBAC]:
    """An authorizer that has just allowed GET_POD."""
    caches = Caches()
    caches.put(
        "roles", "x", {"rules": [{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], **rule}]}
    )
    caches.put("rolebindings", "x", {"roleRef": {"kind": "Role", "name": "x"}, "subjects": USERS})
    rbac = caches.rbac()
    assert rbac.authorize(GET_POD)[0] is Decision.ALLOW
    return caches, rbac


@pytest.mark.parametrize(
    "other",
    [
        {"user": User("c")},
        {"verb": "delete"},
        {"group": "apps"},
        {"resource": "secrets"},
        {"subresource": "exec"},
        {"namespace": "other"},
        {"resource": "", "path": "/metrics"},
    ],
)
def test_a_remembered_permission_allows_nothing_else(other: dict[str, Any]) -> None:
    _, rbac = allowing()
    assert rbac.authorize(replace(GET_POD, **other))[0] is Decision.NO_OPINION


def test_a_permission_for_one_name_is_not_remembered_for_others() -> None:
    _, rbac = allowing(resourceNames=["web"])
    assert rbac.authorize(replace(GET_POD, name="db"))[0] is Decision.NO_OPINION


@pytest.mark.parametrize("resource", ["roles", "rolebindings"])
@pytest.mark.parametrize("listed_again", [False, True])
def test_a_permission_is_revoked_at_once_with_its_role_or_binding(resource: str, listed_again: bool) -> None:
    caches, rbac = allowing()
    if listed_again:
        caches.of(resource).reset({}, caches.revision)
    else:
        caches.put(resource, "x", None)
    assert rbac.authorize(GET_POD)[0] is Decision.NO_OPINION


def test_a_binding_names_accounts_and_holds_only_for_resources_of_its_namespace() -> None:
    rbac = (caches := Caches()).rbac()
    caches.put(
        "roles",
        "r",
        {"rules": [{key: ["*"] for key in ("verbs", "apiGroups", "resources", "nonResourceURLs")}]},
    )
    caches.put(
        "rolebindings",
        "b",
        {"roleRef": {"kind": "Role", "name": "r"}, "subjects": [USERS[3], USERS[3] | {"namespace": "far"}]},
    )
    for home in ("default", "far"):
        wanted = Attributes(User(f"system:serviceaccount:{home}:a"), "get", "", "pods", "default")
        assert rbac.authorize(wanted)[1].endswith(f'to ServiceAccount "a/{home}"')
        for other in (replace(wanted, namespace="a"), replace(wanted, resource="", path="/")):
            assert rbac.authorize(other) == (Decision.NO_OPINION, "")


def test_an_allowed_path_is_not_remembered_for_other_paths() -> None:
    rbac = (caches := Caches()).rbac()
    caches.put("clusterroles", "r", {"rules": [{"verbs": ["get"], "nonResourceURLs": ["/a"]}]})
    caches.put(
        "clusterrolebindings", "b", {"roleRef": {"kind": "ClusterRole", "name": "r"}, "subjects": USERS}
    )
    found = [rbac.authorize(Attributes(User("a"), "get", path=path)) for path in ("/a", "/b")]
    assert found == [
        (Decision.ALLOW, 'RBAC: allowed by ClusterRoleBinding "b" of ClusterRole "r" to User "a"'),
        (Decision.NO_OPINION, ""),
    ]


def test_several_missing_roles_are_listed_in_brackets() -> None:
    rbac = (caches := Caches()).rbac()
    for name in "xy":
        caches.put(
            "clusterrolebindings", name, {"roleRef": {"kind": "ClusterRole", "name": name}, "subjects": USERS}
        )
    text = 'clusterrole.rbac.authorization.k8s.io "{}" not found'.format
    assert rbac.authorize(Attributes(User("a"), "get", path="/"))[1] == f"RBAC: [{text('x')}, {text('y')}]"
