"""A seeded history for a member of either kind, and all that a client can read of it."""

from __future__ import annotations

import random
from typing import Any

import grpc

from etcdlite.pb import auth_pb2
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.pb import rpc_pb2_grpc as stubs

KEYS = [b"/key/%d" % number for number in range(20)] + [b"\xff\x00", "/ä".encode(), b"/long" * 300]
SIZES = (0, 1, 100, 100, 100, 4050, 20_000)
PASSWORD = "pässword"  # noqa: S105
EVERYTHING: dict[str, Any] = {"key": b"\0", "range_end": b"\0"}


class Session:
    """A client with the gRPC library of Google. It logs in as root if it must."""

    def __init__(self, url: str) -> None:
        self.channel = grpc.insecure_channel(
            url.removeprefix("http://"), [("grpc.max_receive_message_length", -1)]
        )
        self.metadata: list[tuple[str, str]] = []
        self.log_in()

    def close(self) -> None:
        self.channel.close()

    def call(self, method: str, request: Any) -> Any:
        service, name = method.split(".")
        stub = getattr(stubs, f"{service}Stub")(self.channel)
        return getattr(stub, name)(request, metadata=self.metadata, timeout=60, wait_for_ready=True)

    def log_in(self) -> None:
        try:
            response = self.call("Auth.Authenticate", rpc.AuthenticateRequest(name="root", password=PASSWORD))
            self.metadata = [("token", response.token)]
        except grpc.RpcError as error:
            assert "authentication is not enabled" in str(error)

    def revision(self) -> int:
        return int(self.call("KV.Range", rpc.RangeRequest(key=b"-")).header.revision)

    def write(self, chance: random.Random, steps: int) -> None:
        """Puts, deletes, transactions, and leases that stay or are revoked."""
        leases = [0, 0]
        for _ in range(steps):
            key, other = chance.sample(KEYS, 2)
            put = rpc.PutRequest(
                key=key, value=chance.randbytes(chance.choice(SIZES)), lease=chance.choice(leases)
            )
            delete = rpc.DeleteRangeRequest(key=other)
            match chance.randrange(10):
                case 0:
                    grant = rpc.LeaseGrantRequest(ID=chance.getrandbits(62), TTL=chance.randrange(3600, 9000))
                    leases.append(self.call("Lease.LeaseGrant", grant).ID)
                case 1 if len(leases) > 4:
                    self.call("Lease.LeaseRevoke", rpc.LeaseRevokeRequest(ID=leases.pop(2)))
                case 2:
                    self.call("KV.DeleteRange", rpc.DeleteRangeRequest(key=key, range_end=key + b"5"))
                case 3 | 4:
                    both = [rpc.RequestOp(request_put=put), rpc.RequestOp(request_delete_range=delete)]
                    self.call("KV.Txn", rpc.TxnRequest(success=both))
                case _:
                    self.call("KV.Put", put)

    def compact(self, revision: int) -> None:
        self.call("KV.Compact", rpc.CompactionRequest(revision=revision, physical=True))

    def add_user(self, name: str) -> None:
        """A user with a role of the same name. With root, authentication begins."""
        self.call("Auth.UserAdd", rpc.AuthUserAddRequest(name=name, password=PASSWORD))
        self.call("Auth.RoleAdd", rpc.AuthRoleAddRequest(name=name))
        permission = auth_pb2.Permission(permType="READWRITE", key=b"/a", range_end=name.encode())
        self.call("Auth.RoleGrantPermission", rpc.AuthRoleGrantPermissionRequest(name=name, perm=permission))
        self.call("Auth.UserGrantRole", rpc.AuthUserGrantRoleRequest(user=name, role=name))
        if name == "root":
            self.call("Auth.AuthEnable", rpc.AuthEnableRequest())
            self.log_in()

    def read(self) -> dict[str, object]:
        """The keys at every revision, the events since the oldest kept one, the leases, users and roles."""
        newest = self.revision()
        oldest = 1
        seen: dict[str, object] = {"authentication": bool(self.metadata)}
        for revision in range(1, newest + 1):
            try:
                response = self.call("KV.Range", rpc.RangeRequest(revision=revision, **EVERYTHING))
                seen[f"revision {revision}"] = [(kv.key, hash(kv.SerializeToString())) for kv in response.kvs]
            except grpc.RpcError as error:
                assert "has been compacted" in str(error)
                oldest = revision + 1
        seen["events"] = self._events(oldest + 1, newest) if oldest < newest else []
        for lease in self.call("Lease.LeaseLeases", rpc.LeaseLeasesRequest()).leases:
            state = self.call("Lease.LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease.ID, keys=True))
            seen[f"lease {lease.ID}"] = (state.grantedTTL, sorted(state.keys))
        for user in self.call("Auth.UserList", rpc.AuthUserListRequest()).users:
            seen[f"user {user}"] = list(self.call("Auth.UserGet", rpc.AuthUserGetRequest(name=user)).roles)
            if self.metadata:
                self.call("Auth.Authenticate", rpc.AuthenticateRequest(name=user, password=PASSWORD))
        for role in set(self.call("Auth.RoleList", rpc.AuthRoleListRequest()).roles) - {"root"}:
            seen[f"role {role}"] = list(self.call("Auth.RoleGet", rpc.AuthRoleGetRequest(role=role)).perm)
        return seen

    def _events(self, first: int, last: int) -> list[tuple[int, int]]:
        create = rpc.WatchCreateRequest(start_revision=first, prev_kv=True, **EVERYTHING)
        stream = self.call("Watch.Watch", iter([rpc.WatchRequest(create_request=create)]))
        events: list[tuple[int, int]] = []
        while not events or events[-1][0] < last:
            events += [
                (event.kv.mod_revision, hash(event.SerializeToString())) for event in next(stream).events
            ]
        stream.cancel()
        return events
