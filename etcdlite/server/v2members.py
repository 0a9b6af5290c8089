"""Members of the cluster in the v2 API: the same list and the same changes as in v3."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, Final

from etcdlite.auth import errors as auth
from etcdlite.consensus.membership import Member as ClusterMember
from etcdlite.mvcc.errors import StoreError
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import errors
from etcdlite.server.cluster import Cluster
from etcdlite.server.context import Member

_STATUS: Final[dict[type[StoreError], int]] = {
    auth.UserEmpty: 401,
    auth.PermissionDenied: 401,
    errors.MemberExists: 409,
    errors.PeerURLExists: 409,
    errors.MemberBadURLs: 400,
    errors.MemberNotFound: 404,
}


class Refused(Exception):
    """A refusal with the status of its response."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status, self.text = status, text


class Members:
    """The resource `/v2/members`."""

    def __init__(self, member: Member) -> None:
        self._member, self._cluster = member, Cluster(member)

    async def serve(self, method: str, rest: str, kind: str, body: bytes) -> tuple[int, object]:
        """Status and body of the response. `rest` is the path after `/v2/members/`. Raises Refused."""
        known = self._member.requests.consensus.status().members
        if method == "GET":
            return 200, self._read(rest, known.values())
        try:
            self._member.check_admin()  # these calls do not pass the rules of the RPCs
            if method == "POST" and not rest:
                added = await self._cluster.add(rpc.MemberAddRequest(peerURLs=_peer_urls(kind, body)))
                id = rpc.MemberAddResponse.FromString(added).member.ID
                return 201, _to_json(self._member.requests.consensus.status().members[id])
            if method not in ("PUT", "DELETE") or not rest:
                raise Refused(405, "Method Not Allowed")
            id = _id(rest)
            if id not in known:
                raise Refused(404, f"No such member: {rest}")
            if method == "PUT":
                await self._cluster.update(rpc.MemberUpdateRequest(ID=id, peerURLs=_peer_urls(kind, body)))
            else:
                await self._cluster.remove(rpc.MemberRemoveRequest(ID=id))
        except StoreError as error:
            raise Refused(_STATUS.get(type(error), 500), error.text) from error
        return 204, None

    def _read(self, rest: str, members: Iterable[ClusterMember]) -> object:
        if not rest:
            return {"members": [_to_json(each) for each in sorted(members, key=lambda member: member.id)]}
        if rest != "leader":
            raise Refused(404, "Not found")
        leader = self._member.requests.consensus.status().leader_id
        for each in members:
            if each.id == leader:
                return _to_json(each)
        raise Refused(503, "During election")


def _to_json(member: ClusterMember) -> dict[str, Any]:
    return {
        "id": f"{member.id:x}",
        "name": member.name,
        "peerURLs": list(member.peer_urls),
        "clientURLs": list(member.client_urls),
    }


def _id(text: str) -> int:
    try:
        return int(text, 16)
    except ValueError:
        raise Refused(404, f"No such member: {text}") from None


def _peer_urls(kind: str, body: bytes) -> list[str]:
    """The URLs of a body like `{"peerURLs": ["http://10.0.0.1:2380"]}`. Raises Refused."""
    kind = kind.partition(";")[0].strip().lower()
    if kind != "application/json":
        raise Refused(415, f"Bad Content-Type {kind}, accept application/json")
    try:
        urls = json.loads(body)["peerURLs"]
    except ValueError, KeyError, TypeError, RecursionError:
        raise Refused(400, 'the body has no "peerURLs"') from None
    if not isinstance(urls, list) or not all(isinstance(url, str) for url in urls):
        raise Refused(400, '"peerURLs" is not a list of URLs')
    return urls
