"""The RBAC authorizer. It indexes the roles and bindings in the watch cache by subject.

When a request needs the index, the changes since the last request are applied to it. Permissions for all
objects of a resource are remembered until any role or binding changes.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from apimachinery.field import quote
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
    subject: str  # as in messages

    def __str__(self) -> str:
        binding = f"RoleBinding {quote(f'{self.binding}/{self.namespace}')}"
        if not self.namespace:
            binding = f"ClusterRoleBinding {quote(self.binding)}"
        return f"{binding} of {self.role_kind} {quote(self.role_name)} to {self.subject}"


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

    def grants_of(self, user: User, namespace: str) -> Iterator[tuple[Grant, list[Rule] | None]]:
        """The grants of a user, each with the rules of its role, or None if the role does not exist.
        Cluster-wide grants come first, then those in the namespace.
        """
        keys = (f"User:{user.name}", *(f"Group:{group}" for group in user.groups))
        for scope in ("", namespace) if namespace else ("",):
            for key in keys:
                held = self.grants.get(key, [])
                for at in range(bisect_left(held, (scope,)), len(held)):
                    if (grant := held[at]).namespace != scope:
                        break
                    yield grant, self.role(grant.role_kind, scope, grant.role_name)

    def role(self, kind: str, namespace: str, name: str) -> list[Rule] | None:
        """The rules of one role; None if it does not exist."""
        return self.roles.get((kind, "" if kind == "ClusterRole" else namespace, name))


def _grants(entry: Entry) -> Iterator[tuple[str, Grant]]:
    """The subjects of a binding, each with its grant."""
    binding = entry.decoded()
    role = binding.get("roleRef") or {}
    for subject in binding.get("subjects") or ():
        name = subject.get("name", "")
        if subject.get("kind") == "ServiceAccount":
            name += f"/{subject.get('namespace') or entry.namespace}"
        described = f"{subject.get('kind')} {quote(name)}"
        grant = Grant(entry.namespace, entry.name, role.get("kind", ""), role.get("name", ""), described)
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
        if not self._whole or any(follower.is_behind for follower in self._followers):
            self._catch_up()
        return self._index

    def _catch_up(self) -> None:
        news = [follower.take_new_events() for follower in self._followers]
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
        grants = list(self.index.grants_of(user, namespace))
        for grant, rules in grants:
            if (rule := next((each for each in rules or () if each.allows(wanted)), None)) is not None:
                result = Decision.ALLOW, f"RBAC: allowed by {grant}"
                if wanted.resource and not rule.names and len(repr(key)) <= LONGEST_KEY:
                    if len(self._allowed) >= REMEMBERED:
                        self._allowed.clear()
                    self._allowed[key] = result
                return result
        return Decision.NO_OPINION, _missing_roles([grant for grant, rules in grants if rules is None])

    def rules_for(self, user: User, namespace: str) -> list[Rule]:
        return [rule for _, rules in self.index.grants_of(user, namespace) for rule in rules or ()]


def _missing_roles(grants: list[Grant]) -> str:
    """The reason that names the roles of these grants as missing; "" if there are none."""
    texts = dict.fromkeys(
        f"{each.role_kind.lower()}.{GROUP} {quote(each.role_name)} not found" for each in grants
    )
    listed = ", ".join(texts)
    return listed and (f"RBAC: {listed}" if len(texts) == 1 else f"RBAC: [{listed}]")
