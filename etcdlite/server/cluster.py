"""Services Cluster and Maintenance."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import closing
from urllib.parse import urlsplit

import google_crc32c

from etcdlite.auth.passwords import SCRYPT
from etcdlite.consensus import membership
from etcdlite.consensus.errors import ConsensusError
from etcdlite.consensus.membership import ChangeKind, MemberChange
from etcdlite.pb import internal_pb2
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import errors, validate
from etcdlite.server.context import Member
from etcdlite.server.corrupt import hash_data
from etcdlite.snapshot import file as snapshot_file
from etcdlite.version import CLUSTER_VERSION, SERVER_VERSION

log = logging.getLogger(__name__)


class Cluster:
    """The service etcdserverpb.Cluster."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._requests = member.requests

    async def member_list(self, request: rpc.MemberListRequest) -> bytes:
        """List all members."""
        if request.linearizable:
            await self._requests.confirm()
        members = _members(self._requests.consensus.status().members)
        header = self._member.response_header()
        return rpc.MemberListResponse(header=header, members=members).SerializeToString()

    async def add(self, request: rpc.MemberAddRequest) -> bytes:
        """Add a voter or a learner."""
        urls = _checked(request.peerURLs)
        id = membership.member_id(urls, self._member.settings.cluster_token, time.time_ns())
        kind = ChangeKind.ADD_LEARNER if request.isLearner else ChangeKind.ADD_VOTER
        self._may_add(is_learner=request.isLearner)
        added = membership.Member(id, "", urls, (), request.isLearner)
        members = await self._change(MemberChange(kind, added))
        header = self._member.response_header()
        return rpc.MemberAddResponse(
            header=header, member=_member(added), members=members
        ).SerializeToString()

    async def remove(self, request: rpc.MemberRemoveRequest) -> bytes:
        """Remove a member."""
        self._may_remove(request.ID)
        members = await self._change(MemberChange(ChangeKind.REMOVE, membership.Member(request.ID)))
        header = self._member.response_header()
        return rpc.MemberRemoveResponse(header=header, members=members).SerializeToString()

    async def update(self, request: rpc.MemberUpdateRequest) -> bytes:
        """Change a member's peer URLs."""
        await self._requests.confirm()  # the member may just have been added through another one
        known = self._requests.consensus.status().members.get(request.ID)
        if known is None:
            raise errors.MemberNotFound
        changed = membership.Member(
            known.id, known.name, _checked(request.peerURLs), known.client_urls, known.is_learner
        )
        members = await self._change(MemberChange(ChangeKind.UPDATE, changed, membership.Fields.PEER_URLS))
        header = self._member.response_header()
        return rpc.MemberUpdateResponse(header=header, members=members).SerializeToString()

    async def promote(self, request: rpc.MemberPromoteRequest) -> bytes:
        """Make a learner a voter."""
        members = await self._change(MemberChange(ChangeKind.PROMOTE, membership.Member(request.ID)))
        header = self._member.response_header()
        return rpc.MemberPromoteResponse(header=header, members=members).SerializeToString()

    def _may_add(self, *, is_learner: bool) -> None:
        """Refuse to add a member if that could cost the cluster its majority.

        Raises TooManyLearners, NotEnoughStartedMembers, Unhealthy.
        """
        settings, consensus = self._member.settings, self._requests.consensus
        members = consensus.status().members.values()
        if is_learner and sum(each.is_learner for each in members) >= settings.max_learners:
            raise errors.TooManyLearners
        if not settings.strict_reconfig_check:
            return
        voters = [each for each in members if not each.is_learner]
        started, after = sum(bool(each.name) for each in voters), len(voters) + 1
        # A cluster of one may grow to two, although the second member cannot have started yet.
        if not is_learner and started < after // 2 + 1 and (started, after) != (1, 2):
            raise errors.NotEnoughStartedMembers
        connected = {each.id for each in voters} & consensus.reachable()
        if len(voters) > 1 and len(connected) < after // 2 + 1:
            raise errors.Unhealthy

    def _may_remove(self, id: int) -> None:
        """Refuse a removal that could cost the majority. Raises NotEnoughStartedMembers, Unhealthy."""
        consensus = self._requests.consensus
        members = consensus.status().members
        gone = members.get(id)
        if gone is None or gone.is_learner or not self._member.settings.strict_reconfig_check:
            return
        rest = [each for each in members.values() if not each.is_learner and each.id != id]
        if not rest or sum(bool(each.name) for each in rest) < len(rest) // 2 + 1:
            raise errors.NotEnoughStartedMembers
        reachable = consensus.reachable()
        if id in reachable and sum(each.id in reachable for each in rest) < len(rest) // 2 + 1:
            raise errors.Unhealthy  # removing a member that is down loses nothing

    async def _change(self, change: MemberChange) -> list[rpc.Member]:
        try:
            timeout = self._member.settings.request_timeout
            return _members(await self._requests.consensus.propose_conf_change(change, timeout=timeout))
        except ConsensusError as error:
            raise errors.from_consensus(error) from error


def _checked(urls: Sequence[str]) -> tuple[str, ...]:
    """Check peer URLs, and return them sorted. Raises MemberBadURLs if one cannot be dialled."""
    if not urls or not all(map(_is_peer_url, urls)):
        raise errors.MemberBadURLs
    return tuple(sorted(urls))


def _is_peer_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return (
            parts.scheme in ("http", "https")
            and bool(parts.hostname and parts.port)
            and parts.path in ("", "/")
        )
    except ValueError:  # an invalid port, or half an IPv6 address
        return False


def _member(member: membership.Member) -> rpc.Member:
    return rpc.Member(
        ID=member.id,
        name=member.name,
        peerURLs=member.peer_urls,
        clientURLs=member.client_urls,
        isLearner=member.is_learner,
    )


def _members(members: Mapping[int, membership.Member]) -> list[rpc.Member]:
    return [_member(members[id]) for id in sorted(members)]


class Maintenance:
    """The service etcdserverpb.Maintenance."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._state_machine = member.state_machine
        self._requests = member.requests

    async def alarm(self, request: rpc.AlarmRequest) -> bytes:
        """Show, raise or clear alarms."""
        validate.check_alarm(request)
        if request.action == rpc.AlarmRequest.GET:
            raised = [
                each for each in sorted(self._state_machine.alarms) if request.alarm in (rpc.NONE, each[1])
            ]
            alarms = [rpc.AlarmMember(memberID=m, alarm=rpc.AlarmType.Name(a)) for m, a in raised]
            response = rpc.AlarmResponse(alarms=alarms)
        else:
            applied = await self._requests.submit(internal_pb2.InternalRaftRequest(alarm=request))
            response = rpc.AlarmResponse.FromString(applied.body)
        response.header.CopyFrom(self._member.response_header())
        return response.SerializeToString()

    async def status(self, request: rpc.StatusRequest) -> bytes:
        """Status of this member, given without asking others."""
        status = self._requests.consensus.status()
        problems = [] if status.leader_id else [errors.NoLeader.text]
        problems += [errors.DiskFull.text] if status.disk_full else []
        problems += [
            f"memberID:{member} alarm:{rpc.AlarmType.Name(alarm)} "
            for member, alarm in sorted(self._state_machine.alarms)
        ]
        return rpc.StatusResponse(
            header=self._member.response_header(),
            version=SERVER_VERSION,
            storageVersion=CLUSTER_VERSION,
            downgradeInfo=rpc.DowngradeInfo(enabled=False),
            dbSize=self._state_machine.backend.size(),
            dbSizeInUse=self._state_machine.backend.size_in_use(),
            dbSizeQuota=self._member.settings.quota_backend_bytes,
            leader=status.leader_id,
            raftIndex=status.commit_index,
            raftTerm=status.term,
            raftAppliedIndex=status.applied_index,
            errors=problems,
            isLearner=status.is_learner,
        ).SerializeToString()

    async def defragment(self, request: rpc.DefragmentRequest) -> bytes:
        """Remove free pages from the database file."""
        await self._state_machine.defragment()
        return rpc.DefragmentResponse(header=self._member.response_header()).SerializeToString()

    async def hash(self, request: rpc.HashRequest) -> bytes:
        """Hash of all keys and values at the current revision."""
        found = await hash_data(self._state_machine, 0)
        # The revision counts too. So an empty store has no hash of 0, which clients take for a missing one.
        digest = google_crc32c.extend(found.digest, found.revision.to_bytes(8, "big"))
        return rpc.HashResponse(header=self._member.response_header(), hash=digest).SerializeToString()

    async def hash_kv(self, request: rpc.HashKVRequest) -> bytes:
        """Hash of all changes between the compacted revision and `revision` (0: the current one).

        It is equal on all members that have applied that revision and have the same compacted revision.
        """
        found = await hash_data(self._state_machine, request.revision)
        return rpc.HashKVResponse(
            header=self._member.response_header(),
            hash=found.digest,
            compact_revision=found.compacted or -1,  # etcd's value for "never"
            hash_revision=found.revision,
        ).SerializeToString()

    async def snapshot(self, request: rpc.SnapshotRequest) -> AsyncIterator[bytes]:
        """Send the whole database at this moment in etcd's format, then its SHA-256."""
        async with self._state_machine.saving():
            await self._state_machine.flush()
            self._warn_of_scrypt()
            _, chunks = self._state_machine.backend.stream(snapshot_file.encode)
            remaining: int | None = None
            with closing(chunks):
                while (blob := await asyncio.to_thread(next, chunks, None)) is not None:
                    if not blob:
                        continue
                    if remaining is None:
                        remaining = snapshot_file.database_bytes(blob)
                        log.info("sending database snapshot to client", extra={"total-bytes": remaining})
                    remaining = max(0, remaining - len(blob))
                    yield rpc.SnapshotResponse(
                        header=self._member.response_header(),
                        remaining_bytes=remaining,
                        blob=blob,
                        version=CLUSTER_VERSION,
                    ).SerializeToString()

    def _warn_of_scrypt(self) -> None:
        for name, user in self._state_machine.auth.users.items():
            if user.password.startswith(SCRYPT.encode()):
                log.warning(
                    "the real etcd cannot check this password until it is set again", extra={"user": name}
                )

    async def move_leader(self, request: rpc.MoveLeaderRequest) -> bytes:
        """Hand leadership over. Only the leader accepts this."""
        consensus = self._requests.consensus
        status = consensus.status()
        if not status.is_leader:
            raise errors.NotLeader
        target = status.members.get(request.targetID)
        if target is None or target.is_learner:
            raise errors.BadLeaderTransferee
        try:
            await consensus.transfer_leadership(
                request.targetID, timeout=self._member.settings.request_timeout
            )
        except ConsensusError as error:
            raise errors.from_consensus(error) from error
        return rpc.MoveLeaderResponse(header=self._member.response_header()).SerializeToString()
