"""The gRPC front: the handler of each method, the checks before it, and the mapping of errors to codes.

Handlers return encoded responses, which are sent as they are. A method of the API without a handler is
refused by name.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, asynccontextmanager
from typing import Any, Final

from google.protobuf.message import DecodeError

from componentbase.grpcwire.server import Caller, Method, ServerStream, Streaming, Unary
from componentbase.grpcwire.status import Code, RpcError
from etcdlite.auth import rules
from etcdlite.mvcc.errors import StoreError
from etcdlite.pb import health_pb2, rpc_pb2, v3election_pb2, v3lock_pb2
from etcdlite.server import errors
from etcdlite.server.auth import Auth
from etcdlite.server.cluster import Cluster, Maintenance
from etcdlite.server.concurrency import Election, Lock
from etcdlite.server.context import Credentials, Member, credentials
from etcdlite.server.kv import KV, Lease
from etcdlite.server.tls import TLSInfo
from etcdlite.server.watch import WatchService

UnaryMethod = Callable[[Any], Awaitable[bytes]]

_OVERHEAD_BYTES: Final = 512 * 1024  # etcd's grpcOverheadBytes
_REQUIRE_LEADER: Final = ("hasleader", "true")  # the metadata of clientv3.WithRequireLeader


_MODULES: Final = {"etcdserverpb": rpc_pb2, "v3electionpb": v3election_pb2, "v3lockpb": v3lock_pb2}


def _message(descriptor: Any) -> Any:
    return getattr(_MODULES[descriptor.file.package], descriptor.name)


class _Interceptor:
    """Runs before every call: stores its credentials, and refuses what this member cannot serve now."""

    def __init__(self, member: Member, *, trust_certificates: bool) -> None:
        self._member, self._trust_certificates = member, trust_certificates

    async def enter(self, method: str, request: Any, call: Caller) -> None:
        """Let a call in. Raises NotSupportedForLearner, and the errors of `Readiness` and `rules`."""
        self._member.readiness.check(require_leader=_REQUIRE_LEADER in call.metadata)
        rest = self._member.rest
        rest.called |= method != "Maintenance/Status"  # monitors ask for it all the time
        if rest.may_lag:
            await rest.catch_up()
        if self._member.is_learner and not _learners_too(method, request):
            raise errors.NotSupportedForLearner
        if self._member.state_machine.auth.enabled:
            credentials.set(self._credentials(call))
            await self._authorize(rules.rule_of(method, request))

    async def _authorize(self, rule: rules.Rule) -> None:
        """Check the caller against the rule of the method."""
        if rule in (rules.Rule.NOTHING, rules.Rule.KEYS):
            return
        member = self._member
        try:
            rules.check(member.state_machine.auth, member.caller(), rule)
        except StoreError:
            if not member.requests.consensus.status().leader_id:
                raise
            # The caller may just have got its token or role through another member.
            await member.requests.confirm()
            rules.check(member.state_machine.auth, member.caller(), rule)

    @asynccontextmanager
    async def stream(self, method: str, request: Any, call: Caller) -> AsyncIterator[None]:
        """Let a stream in for as long as the member can serve it. Raises RpcError for every refusal."""
        try:
            async with self._member.readiness.stream(require_leader=_REQUIRE_LEADER in call.metadata):
                await self.enter(method, request, call)
                yield
        except StoreError as error:
            raise _refusal(error) from None

    def _credentials(self, call: Caller) -> Credentials:
        metadata = dict(call.metadata)
        token = metadata.get("token") or metadata.get("authorization") or ""
        name = call.common_name if self._trust_certificates and not token else ""
        return Credentials(str(token).removeprefix("Bearer "), name)


def _learners_too(method: str, request: Any) -> bool:
    """True if a learner may serve the call.

    It may be behind, so it serves only status, snapshots and serializable reads.
    """
    if method == "KV/Range":
        return bool(request.serializable)
    return method in ("Maintenance/Status", "Maintenance/Snapshot")


def _refusal(error: StoreError) -> RpcError:
    return RpcError(errors.WIRE[type(error)], error.text)


def _decode(request_type: Any, message: bytes) -> Any:
    try:
        return request_type.FromString(message)
    except DecodeError as error:
        raise RpcError(Code.INTERNAL, f"grpc: error unmarshalling request: {error}") from None


def _unary(
    gate: _Interceptor, name: str, method: UnaryMethod, request_type: Any
) -> Callable[[bytes, Caller], Awaitable[bytes]]:
    async def handle(message: bytes, call: Caller) -> bytes:
        request = _decode(request_type, message)
        try:
            await gate.enter(name, request, call)
            return await method(request)
        except StoreError as error:
            raise _refusal(error) from None

    return handle


def _server_stream(
    gate: _Interceptor, name: str, method: Callable[[Any], AsyncIterator[bytes]], request_type: Any
) -> Streaming:
    async def handle(call: ServerStream) -> None:
        request = _decode(request_type, await call.read() or b"")
        async with gate.stream(name, request, call), aclosing(method(request)) as responses:  # type: ignore[type-var]
            async for response in responses:
                await call.write(response)

    return Streaming(handle)


def _streams(
    gate: _Interceptor,
    name: str,
    method: Callable[[AsyncIterator[Any], Callable[[bytes], Awaitable[None]]], Awaitable[None]],
    request_type: Any,
) -> Streaming:
    async def requests(call: ServerStream) -> AsyncIterator[Any]:
        while (message := await call.read()) is not None:
            yield _decode(request_type, message)

    async def handle(call: ServerStream) -> None:
        async with gate.stream(name, None, call):
            await method(requests(call), call.write)

    return Streaming(handle)


def _watch(gate: _Interceptor, service: WatchService) -> Streaming:
    async def handle(call: ServerStream) -> None:
        async with gate.stream("Watch/Watch", None, call):
            await service.watch(call)

    return Streaming(handle)


def _refused(name: str) -> UnaryMethod:
    async def refuse(_request: Any) -> bytes:
        raise errors.NotSupported(name)

    return refuse


def _unary_methods(member: Member) -> Mapping[str, UnaryMethod]:
    """Handlers of the methods with one request and one response, by `Service/Method`."""
    kv, lease, cluster = KV(member), Lease(member), Cluster(member)
    maintenance, auth = Maintenance(member), Auth(member)
    election, lock = Election(member), Lock(member)
    return {
        "KV/Range": kv.range,
        "KV/Put": kv.put,
        "KV/DeleteRange": kv.delete_range,
        "KV/Txn": kv.txn,
        "KV/Compact": kv.compact,
        "Lease/LeaseGrant": lease.grant,
        "Lease/LeaseRevoke": lease.revoke,
        "Lease/LeaseTimeToLive": lease.time_to_live,
        "Lease/LeaseLeases": lease.leases,
        "Cluster/MemberList": cluster.member_list,
        "Cluster/MemberAdd": cluster.add,
        "Cluster/MemberRemove": cluster.remove,
        "Cluster/MemberUpdate": cluster.update,
        "Cluster/MemberPromote": cluster.promote,
        "Maintenance/Alarm": maintenance.alarm,
        "Maintenance/Status": maintenance.status,
        "Maintenance/Defragment": maintenance.defragment,
        "Maintenance/Hash": maintenance.hash,
        "Maintenance/HashKV": maintenance.hash_kv,
        "Maintenance/MoveLeader": maintenance.move_leader,
        "Election/Campaign": election.campaign,
        "Election/Proclaim": election.proclaim,
        "Election/Leader": election.leader,
        "Election/Resign": election.resign,
        "Lock/Lock": lock.lock,
        "Lock/Unlock": lock.unlock,
        **_auth_methods(auth),
    }


def _auth_methods(auth: Auth) -> Mapping[str, UnaryMethod]:
    return {
        "Auth/AuthEnable": auth.enable,
        "Auth/AuthDisable": auth.disable,
        "Auth/AuthStatus": auth.status,
        "Auth/Authenticate": auth.authenticate,
        "Auth/UserAdd": auth.user_add,
        "Auth/UserGet": auth.user_get,
        "Auth/UserList": auth.user_list,
        "Auth/UserDelete": auth.user_delete,
        "Auth/UserChangePassword": auth.user_change_password,
        "Auth/UserGrantRole": auth.user_grant_role,
        "Auth/UserRevokeRole": auth.user_revoke_role,
        "Auth/RoleAdd": auth.role_add,
        "Auth/RoleGet": auth.role_get,
        "Auth/RoleList": auth.role_list,
        "Auth/RoleDelete": auth.role_delete,
        "Auth/RoleGrantPermission": auth.role_grant_permission,
        "Auth/RoleRevokePermission": auth.role_revoke_permission,
    }


def methods(member: Member, watch: WatchService, tls: TLSInfo | None) -> dict[str, Method]:
    """Handlers of all methods, by path. Methods of the API without a handler are refused by name."""
    gate = _Interceptor(member, trust_certificates=tls is not None and tls.names_users)
    unary = _unary_methods(member)
    found: dict[str, Method] = {}
    for module in _MODULES.values():
        for service in module.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                name = f"{service.name}/{method.name}"
                response = unary.get(name) or _refused(name)
                path = f"/{service.full_name}/{method.name}"
                request_type = _message(method.input_type)
                found[path] = Unary(_unary(gate, name, response, request_type))
    return found | {
        "/etcdserverpb.KV/RangeStream": _server_stream(
            gate, "KV/RangeStream", KV(member).range_stream, rpc_pb2.RangeRequest
        ),
        "/etcdserverpb.Watch/Watch": _watch(gate, watch),
        "/etcdserverpb.Lease/LeaseKeepAlive": _streams(
            gate, "Lease/LeaseKeepAlive", Lease(member).keep_alive, rpc_pb2.LeaseKeepAliveRequest
        ),
        "/etcdserverpb.Maintenance/Snapshot": _server_stream(
            gate, "Maintenance/Snapshot", Maintenance(member).snapshot, rpc_pb2.SnapshotRequest
        ),
        "/v3electionpb.Election/Observe": _server_stream(
            gate, "Election/Observe", Election(member).observe, v3election_pb2.LeaderRequest
        ),
        "/grpc.health.v1.Health/Check": _health(),
    }


def _health() -> Unary:
    """The health check: any member that responds is healthy.

    Restarting a member that has no leader would not help.
    """
    states = health_pb2.HealthCheckResponse.ServingStatus

    async def check(message: bytes, _call: Caller) -> bytes:
        request = _decode(health_pb2.HealthCheckRequest, message)
        if request.service not in ("", "etcdserverpb.Health"):
            raise RpcError(Code.NOT_FOUND, "unknown service")
        return health_pb2.HealthCheckResponse(status=states.SERVING).SerializeToString()

    return Unary(check)


def max_message(member: Member) -> int:
    """Size in bytes of the largest message that a client may send."""
    return member.settings.max_request_bytes + _OVERHEAD_BYTES
