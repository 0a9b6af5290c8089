"""The RBAC authorizer. It indexes the roles and bindings in the watch cache by subject.

When a request needs the index, the changes since the last request are applied to it. Permissions for all
objects of a resource are remembered until any role or binding changes.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from apimachinery.scheme import Scheme
from apiserver.auth.authorize import Attributes, Decision
from apiserver.auth.rules import Rule, rules_of
from apiserver.request.user import SERVICE_ACCOUNT_PREFIX, User
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import Entry, Event, Follower

GROUP, VERSION = "rbac.authorization.k8s.io", "v1"
RESOURCES = ("clusterroles", "roles", "clusterrolebindings", "rolebindings")
ROLE_KINDS = ("ClusterRole", "Role")  # of the first resources; the others are bindings
REMEMBERED = 4096  # permissions
LONGEST_KEY = 1024  # characters; clients choose the names in it


class Grant(NamedTuple):
    """A binding of one subject. The namespace "" is the whole cluster."""

    namespace: str
    binding: str
    role_kind: str
    role_name: str


class Index:
    """All roles and bindings at one moment. The grants of a subject are in the order of their bindings."""

    def __init__(self) -> None:
        self.roles: dict[tuple[str, str, str], list[Rule]] = {}
        self.grants: dict[str, list[Grant]] = {}

    def put_role(self, kind: str, entry: Entry) -> None:
        self.roles[(kind, entry.namespace, entry.name)] = rules_of(entry.decoded())

    def drop_role(self, kind: str, entry: Entry) -> None:
        del self.roles[(kind, entry.namespace, entry.name)]

    def put_binding(self, entry: Entry) -> None:
        for subject, grant in _grants(entry):
            insort(self.grants.setdefault(subject, []), grant)

    def drop_binding(self, entry: Entry) -> None:
        for subject, grant in _grants(entry):
            held = self.grants[subject]
            del held[bisect_left(held, grant)]
            if not held:
                del self.grants[subject]

    def rules(self, user: User, namespace: str) -> Iterator[tuple[Grant, Rule]]:
        """All rules that apply to the user in a namespace. "" gives only cluster-wide ones."""
        for key in (f"User:{user.name}", *(f"Group:{group}" for group in user.groups)):
            for grant in self.grants.get(key, ()):
                if grant.namespace and grant.namespace != namespace:
                    continue
                scope = "" if grant.role_kind == "ClusterRole" else grant.namespace
                for rule in self.roles.get((grant.role_kind, scope, grant.role_name), ()):
                    yield grant, rule


def _grants(entry: Entry) -> Iterator[tuple[str, Grant]]:
    """The subjects of a binding, each with its grant."""
    binding = entry.decoded()
    role = binding.get("roleRef") or {}
    grant = Grant(entry.namespace, entry.name, role.get("kind", ""), role.get("name", ""))
    for subject in binding.get("subjects") or ():
        yield subject_key(subject, entry.namespace), grant


def subject_key(subject: Mapping[str, Any], binding_namespace: str) -> str:
    kind, name = subject.get("kind"), subject.get("name", "")
    if kind == "ServiceAccount":
        return f"User:{SERVICE_ACCOUNT_PREFIX}{subject.get('namespace') or binding_namespace}:{name}"
    return f"{kind}:{name}"


class RBAC:
    """Allows a request if a role bound to the user allows it. It never denies."""

    def __init__(self, cacher: Cacher, scheme: Scheme) -> None:
        kinds = [scheme.resource(GROUP, VERSION, resource) for resource in RESOURCES]
        self._followers = [Follower(cacher.of(kind)) for kind in kinds if kind is not None]
        self._index = Index()
        self._whole = False  # false while the index changes, so that an error does not leave a part
        self._allowed: dict[tuple[object, ...], tuple[Decision, str]] = {}
        for follower in self._followers:
            follower.cache.on_change(self._allowed.clear)

    @property
    def index(self) -> Index:
        """The current index."""
        if not self._whole or any(follower.behind for follower in self._followers):
            self._catch_up()
        return self._index

    def _catch_up(self) -> None:
        news = [follower.news() for follower in self._followers]
        whole, self._whole = self._whole, False
        if None in news or not whole:
            self._build()
        else:
            for at, events in enumerate(news):
                for event in events or ():
                    self._change(at, event)
        self._whole = True

    def _build(self) -> None:
        self._index = Index()
        for at, follower in enumerate(self._followers):
            for entry in follower.cache.scan():
                self._put(at, entry)

    def _change(self, at: int, event: Event) -> None:
        if event.previous is not None:
            self._drop(at, event.previous)
        if event.entry is not None:
            self._put(at, event.entry)

    def _put(self, at: int, entry: Entry) -> None:
        if at < len(ROLE_KINDS):
            self._index.put_role(ROLE_KINDS[at], entry)
        else:
            self._index.put_binding(entry)

    def _drop(self, at: int, entry: Entry) -> None:
        if at < len(ROLE_KINDS):
            self._index.drop_role(ROLE_KINDS[at], entry)
        else:
            self._index.drop_binding(entry)

    def authorize(self, wanted: Attributes) -> tuple[Decision, str]:
        user, namespace = wanted.user, wanted.namespace if wanted.resource else ""
        key = (
            user.name,
            user.groups,
            wanted.verb,
            wanted.group,
            wanted.resource,
            wanted.subresource,
            namespace,
        )
        if (known := self._allowed.get(key)) is not None:
            return known
        for grant, rule in self.index.rules(user, namespace):
            if rule.allows(wanted):
                why = f'RBAC: allowed by binding "{grant.binding}" of {grant.role_kind} "{grant.role_name}"'
                if wanted.resource and not rule.names and len(repr(key)) <= LONGEST_KEY:
                    if len(self._allowed) >= REMEMBERED:
                        self._allowed.clear()
                    self._allowed[key] = Decision.ALLOW, why
                return Decision.ALLOW, why
        return Decision.NO_OPINION, ""

    def rules_for(self, user: User, namespace: str) -> list[Rule]:
        return [rule for _, rule in self.index.rules(user, namespace)]

    def role_rules(self, kind: str, namespace: str, name: str) -> list[Rule] | None:
        """The rules of one role; None if it does not exist."""
        return self.index.roles.get((kind, "" if kind == "ClusterRole" else namespace, name))
