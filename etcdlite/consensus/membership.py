"""Members of the cluster, their addresses, and the 64-bit ids derived from them."""

from __future__ import annotations

import enum
import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from etcdlite.consensus.errors import BadChange, ConfigurationError
from etcdlite.raft.types import ConfState, NodeId


@dataclass(frozen=True, slots=True)
class Member:
    """A member as `MemberList` shows it. `name` and `client_urls` are empty until it has published them."""

    id: int
    name: str = ""
    peer_urls: tuple[str, ...] = ()
    client_urls: tuple[str, ...] = ()
    is_learner: bool = False


class ChangeKind(enum.IntEnum):
    """Kinds of membership change. One at a time (thesis 4.1), except UPDATE, which changes no quorum."""

    ADD_VOTER = 0
    ADD_LEARNER = 1
    PROMOTE = 2
    REMOVE = 3
    UPDATE = 4


class Fields(enum.IntEnum):
    """What an UPDATE sets. The operator and the member may each propose one at the same time."""

    ALL = 0
    PEER_URLS = 1  # by `member update`
    ATTRIBUTES = 2  # name and client URLs, by the member's start


@dataclass(frozen=True, slots=True)
class MemberChange:
    """A change of one member; REMOVE and PROMOTE read only `member.id`."""

    kind: ChangeKind
    member: Member
    fields: Fields = Fields.ALL

    def updated(self, old: Member) -> Member:
        """A member after this UPDATE."""
        if self.fields is Fields.PEER_URLS:
            return replace(old, peer_urls=self.member.peer_urls)
        if self.fields is Fields.ATTRIBUTES:
            return replace(old, name=self.member.name, client_urls=self.member.client_urls)
        return replace(self.member, is_learner=old.is_learner)


def _hash64(parts: Iterable[str]) -> int:
    digest = hashlib.sha1("\n".join(parts).encode(), usedforsecurity=False).digest()
    return int.from_bytes(digest[:8], "big") or 1  # 0 means "nobody" throughout Raft


def member_id(peer_urls: Sequence[str], token: str, added_at: int | None = None) -> NodeId:
    """Id of a member. `added_at` (nanoseconds) gives a new id to a member that is added again."""
    parts = [*sorted(peer_urls), token]
    return NodeId(_hash64(parts if added_at is None else [*parts, str(added_at)]))


def member_id_in_etcd(peer_urls: Sequence[str], token: str) -> int:
    """The id that the real etcd and its tools give to one of the first members."""
    return _hash64(["".join(sorted(peer_urls)) + token])


def parse_cluster(text: str) -> dict[str, list[str]]:
    """The members of `a=http://1,b=http://2,a=http://3` with their URLs. Raises ConfigurationError."""
    members: dict[str, list[str]] = {}
    for part in text.split(","):
        name, equals, url = part.strip().partition("=")
        if not equals or not name or not url:
            raise ConfigurationError(f"--initial-cluster: {part!r} is not name=URL")
        members.setdefault(name, []).append(url)
    return members


def check_own_urls(cluster: Mapping[str, Sequence[str]], name: str, peer_urls: Sequence[str]) -> None:
    """Require both flags to give a member the same peer URLs. Raises ConfigurationError."""
    if name not in cluster:
        raise ConfigurationError(f"couldn't find local name {name!r} in the initial cluster configuration")
    if sorted(cluster[name]) != sorted(peer_urls):
        raise ConfigurationError(
            f"--initial-cluster has {name}={','.join(cluster[name])} but missing from "
            f"--initial-advertise-peer-urls={','.join(peer_urls)}"
        )


def cluster_id(initial_cluster: Mapping[str, Sequence[str]], token: str) -> int:
    """Id of a cluster: a function of the ids of its first members."""
    return _hash64(
        [token, *(str(i) for i in sorted(member_id(urls, token) for urls in initial_cluster.values()))]
    )


@dataclass(frozen=True, slots=True)
class Membership:
    """The members after some log index. Immutable: a change returns a new one."""

    members: Mapping[int, Member]
    removed: frozenset[int] = frozenset()

    @staticmethod
    def initial(initial_cluster: Mapping[str, Sequence[str]], token: str) -> Membership:
        """The members that a new cluster starts with, all voters."""
        found: dict[int, Member] = {}
        for name, urls in initial_cluster.items():
            member = Member(member_id(urls, token), name, tuple(sorted(urls)))
            found[member.id] = member
        return Membership({i: found[i] for i in sorted(found)})

    def conf_state(self) -> ConfState:
        """Voters and learners, which is all that Raft itself knows."""
        members = self.members.values()
        return ConfState(
            voters=frozenset(NodeId(m.id) for m in members if not m.is_learner),
            learners=frozenset(NodeId(m.id) for m in members if m.is_learner),
        )

    def with_change(self, change: MemberChange) -> Membership:
        """The members after `change`, which must have passed `check` before it was proposed."""
        members, old = dict(self.members), self.members.get(change.member.id)
        match change.kind:
            case ChangeKind.REMOVE:
                members.pop(change.member.id, None)
                return Membership(members, self.removed | {change.member.id})
            case ChangeKind.PROMOTE:
                if old is not None:
                    members[old.id] = replace(old, is_learner=False)
            case ChangeKind.UPDATE:
                if old is not None:
                    members[old.id] = change.updated(old)
            case ChangeKind.ADD_VOTER | ChangeKind.ADD_LEARNER:
                members[change.member.id] = replace(
                    change.member, is_learner=change.kind is ChangeKind.ADD_LEARNER
                )
        return Membership(members, self.removed)

    def shows(self, change: MemberChange) -> bool:
        """True if `change` has been made, even if the member has published other changes since."""
        member = self.members.get(change.member.id)
        match change.kind:
            case ChangeKind.REMOVE:
                return member is None
            case ChangeKind.UPDATE:
                return member is not None and member.peer_urls == change.member.peer_urls
            case ChangeKind.ADD_LEARNER:
                return member is not None
        return member is not None and not member.is_learner

    def check(self, change: MemberChange) -> None:
        """Refuse a change that is not valid now, in etcd's words. Raises BadChange."""
        member, known = change.member, change.member.id in self.members
        if change.kind in (ChangeKind.ADD_VOTER, ChangeKind.ADD_LEARNER):
            if known or member.id in self.removed:
                raise BadChange("member ID already exist")
            self._check_urls(member)
            return
        if not known:
            raise BadChange("member not found")
        old = self.members[member.id]
        if change.kind is ChangeKind.PROMOTE and not old.is_learner:
            raise BadChange("can only promote a learner member")
        if change.kind is ChangeKind.UPDATE:
            self._check_urls(change.updated(old))
        if change.kind is ChangeKind.REMOVE and self.conf_state().voters == {member.id}:
            raise BadChange("re-configuration failed: the last voter cannot be removed")

    def _check_urls(self, member: Member) -> None:
        for other in self.members.values():
            if other.id != member.id and set(other.peer_urls) & set(member.peer_urls):
                raise BadChange("peerURL exists")
