"""The RBAC authorizer: it applies the decision of `rbac` to the roles and bindings in the watch cache.

No task updates the index. The first request after a change does, so the index is never older than the cache.
"""

from __future__ import annotations

from apimachinery.field import quote
from apimachinery.scheme import Scheme
from apiserver.auth import rbac
from apiserver.auth.authorize import Attributes, Decision
from apiserver.auth.rbacindex import Index
from apiserver.auth.rules import Rule
from apiserver.request.user import User
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import Follower

GROUP, VERSION = "rbac.authorization.k8s.io", "v1"
RESOURCES = ("clusterroles", "roles", "clusterrolebindings", "rolebindings")
KINDS = ("ClusterRole", "Role", "ClusterRoleBinding", "RoleBinding")
REMEMBERED = 4096  # allowed requests
LONGEST_KEY = 1024  # characters; clients choose the names in it

CacheKey = tuple[object, ...]


class RBAC:
    """Allows a request, or has no opinion. It never denies, so a later authorizer may still allow it."""

    def __init__(self, cacher: Cacher, scheme: Scheme) -> None:
        self._followers: dict[str, Follower] = {}
        for kind, resource in zip(KINDS, RESOURCES, strict=True):
            if (served := scheme.resource(GROUP, VERSION, resource)) is not None:
                self._followers[kind] = Follower(cacher.of(served))
        self._index: Index | None = None
        # Controllers repeat the same request for many objects. A change of any role or binding clears it.
        self._allowed: dict[CacheKey, str] = {}
        for follower in self._followers.values():
            follower.cache.on_change(self._allowed.clear)

    def authorize(self, wanted: Attributes) -> tuple[Decision, str]:
        key = _cache_key(wanted)
        if reason := self._allowed.get(key):
            return Decision.ALLOW, reason
        index = self.index
        match = rbac.find_match(index, wanted)
        if match is None:
            return Decision.NO_OPINION, _describe_missing_roles(index, wanted)
        reason = f"RBAC: allowed by {match.grant}"
        # The key has no path and no object's name. So it cannot stand for a rule that depends on them.
        if wanted.is_resource and not match.rule.names:
            self._remember(key, reason)
        return Decision.ALLOW, reason

    def rules_for(self, user: User, namespace: str) -> list[Rule]:
        """All that a user may do in a namespace, as `kubectl auth can-i --list` shows it."""
        index = self.index
        rules: list[Rule] = []
        for grant in rbac.grants_for(index, user, namespace):
            rules += index.rules_of_grant(grant) or ()
        return rules

    def _remember(self, key: CacheKey, reason: str) -> None:
        if len(repr(key)) > LONGEST_KEY:
            return
        if len(self._allowed) >= REMEMBERED:
            self._allowed.clear()
        self._allowed[key] = reason

    @property
    def index(self) -> Index:
        """The index, with every change that the watch cache has."""
        index = self._index
        if index is not None and not any(follower.is_behind for follower in self._followers.values()):
            return index
        self._index = None  # if a step fails, the next request must not find a half-changed index
        if index is None or not self._maybe_apply_changes(index):
            index = self._build_index()
        self._index = index
        return index

    def _maybe_apply_changes(self, index: Index) -> bool:
        """False if a cache no longer has all events since the last call."""
        for kind, follower in self._followers.items():
            events = follower.take_new_events()
            if events is None:
                return False
            for event in events:
                if (old := event.previous) is not None:
                    index.remove(kind, old.namespace, old.name, old.decoded())
                if (new := event.entry) is not None:
                    index.add(kind, new.namespace, new.name, new.decoded())
        return True

    def _build_index(self) -> Index:
        index = Index()
        for kind, follower in self._followers.items():
            follower.take_new_events()  # the scan includes them
            for entry in follower.cache.scan():
                index.add(kind, entry.namespace, entry.name, entry.decoded())
        return index


def _cache_key(wanted: Attributes) -> CacheKey:
    user = wanted.user
    return (
        user.name,
        user.groups,
        wanted.verb,
        wanted.group,
        wanted.resource,
        wanted.subresource,
        wanted.namespace,
    )


def _describe_missing_roles(index: Index, wanted: Attributes) -> str:
    """A misspelt `roleRef` is a common cause of a 403, so its message names such roles."""
    problems: dict[str, None] = {}  # a set that keeps its order
    for grant in rbac.grants_for(index, wanted.user, rbac.scope_of(wanted)):
        if index.rules_of_grant(grant) is None:
            problems[f"{grant.role_kind.lower()}.{GROUP} {quote(grant.role_name)} not found"] = None
    if not problems:
        return ""
    listed = ", ".join(problems)
    return f"RBAC: {listed}" if len(problems) == 1 else f"RBAC: [{listed}]"
