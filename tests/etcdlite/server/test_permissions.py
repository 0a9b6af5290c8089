"""Who may call each RPC while authentication is on, by gRPC and by the JSON gateway."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import httpx
import pytest
from google.protobuf import json_format
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from deploy.system import packages
from etcdlite.auth import errors, rules
from etcdlite.pb import rpc_pb2, v3election_pb2, v3lock_pb2
from etcdlite.server.gateway import PATHS
from tests.etcdlite.server import members

METHODS = {
    method.name: method
    for module in (rpc_pb2, v3election_pb2, v3lock_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
USERS = ("nobody", "plain", "root")
REFUSALS = ("user name is empty", "permission denied")
OWN, FOREIGN = b"own/key", b"foreign/key"
OWN_LEASE, FOREIGN_LEASE, UNKNOWN = 1, 2, 99


def calls_with_keys(key: bytes, lease: int) -> list[tuple[str, dict[str, Any]]]:
    leader = {"name": key, "key": key, "rev": UNKNOWN}
    nested = {"request_txn": {"success": [{"request_put": {"key": OWN + b"2", "lease": lease}}]}}
    return [
        ("Range", {"key": key}),
        ("RangeStream", {"key": key}),
        ("Put", {"key": key, "lease": lease}),
        ("DeleteRange", {"key": key + b"-absent"}),
        ("Txn", {"success": [{"request_range": {"key": key}}]}),
        ("Txn", {"success": [nested]}),
        ("Watch", {"create_request": {"key": key}}),
        ("LeaseKeepAlive", {"ID": lease}),
        ("LeaseTimeToLive", {"ID": lease, "keys": True}),
        ("Campaign", {"name": key, "lease": lease}),
        ("Proclaim", {"leader": leader}),
        ("Leader", {"name": key}),
        ("Observe", {"name": key}),
        ("Resign", {"leader": leader}),
        ("Lock", {"name": key + b"-lock", "lease": lease}),
        ("Unlock", {"key": key + b"-absent"}),
    ]


# The calls by the least user who may make them. They run in this order.
CALLS: dict[str, list[tuple[str, dict[str, Any]]]] = {
    "nobody": [("Authenticate", {"name": "plain", "password": "secret"}), ("Txn", {}), ("AuthStatus", {})],
    "plain": [
        *calls_with_keys(OWN, OWN_LEASE),
        ("LeaseGrant", {"TTL": 600}),
        ("LeaseRevoke", {"ID": UNKNOWN}),
        ("LeaseKeepAlive", {"ID": UNKNOWN}),
        ("LeaseTimeToLive", {"ID": FOREIGN_LEASE}),
        ("MemberList", {}),
        ("Alarm", {"action": "GET"}),
        ("Status", {}),
        ("UserGet", {"name": "plain"}),
        ("RoleGet", {"role": "plain"}),
    ],
    "root": [
        *calls_with_keys(FOREIGN, FOREIGN_LEASE),
        ("Compact", {"revision": 1}),
        ("LeaseLeases", {}),
        ("LeaseRevoke", {"ID": FOREIGN_LEASE}),
        ("Alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": UNKNOWN}),
        ("Alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE", "memberID": UNKNOWN}),
        *((name, {}) for name in ("Defragment", "Hash", "HashKV", "Snapshot", "MoveLeader", "Downgrade")),
        ("MemberAdd", {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}),
        ("MemberUpdate", {"ID": UNKNOWN, "peerURLs": ["http://127.0.0.1:2"]}),
        ("MemberPromote", {"ID": UNKNOWN}),
        ("MemberRemove", {"ID": UNKNOWN}),
        ("UserAdd", {"name": "new", "password": "secret"}),
        ("UserGet", {"name": "new"}),
        ("UserChangePassword", {"name": "new", "password": "other"}),
        ("RoleAdd", {"name": "new"}),
        ("RoleGet", {"role": "new"}),
        ("RoleGrantPermission", {"name": "new", "perm": {"key": OWN}}),
        ("RoleRevokePermission", {"role": "new", "key": OWN}),
        ("UserGrantRole", {"user": "new", "role": "new"}),
        ("UserRevokeRole", {"name": "new", "role": "new"}),
        ("RoleDelete", {"role": "new"}),
        ("UserDelete", {"name": "new"}),
        *((name, {}) for name in ("UserList", "RoleList", "AuthEnable", "AuthDisable")),
    ],
}


class Client:
    """Makes calls as one of the users. A call returns its first response in JSON, or else its error."""

    def __init__(self, url: str, protocol: str) -> None:
        self.url = url
        self.tokens = dict.fromkeys(USERS, "")
        self._send = self._by_grpc if protocol == "grpc" else self._by_gateway

    def __call__(self, user: str, name: str, /, **fields: Any) -> str:
        request = GetMessageClass(METHODS[name].input_type)(**fields)
        return self._send(name, request, self.tokens[user])

    def _by_grpc(self, name: str, request: Message, token: str) -> str:
        method = METHODS[name]
        metadata = [("token", token)] if token else []
        done = threading.Event()

        def requests() -> Iterator[bytes]:
            yield request.SerializeToString()
            if method.client_streaming:
                done.wait()

        with grpc.insecure_channel(self.url.removeprefix("http://")) as channel:
            call = channel.stream_stream(f"/{method.containing_service.full_name}/{name}")
            try:
                first = next(call(requests(), timeout=30, metadata=metadata), b"")
            except grpc.RpcError as error:
                return str(error.details())
            finally:
                done.set()
        return json_format.MessageToJson(GetMessageClass(method.output_type).FromString(first))

    def _by_gateway(self, name: str, request: Message, token: str) -> str:
        path = next(path for path, method in PATHS.items() if method.endswith(f"/{name}"))
        body = json_format.MessageToDict(request, preserving_proto_field_name=True)
        headers = {"Authorization": token} if token else {}
        with (
            httpx.Client(base_url=self.url, trust_env=False, verify=False, timeout=30) as client,
            client.stream("POST", f"/v3/{path}", json=body, headers=headers) as response,
        ):
            return next(response.iter_lines(), "")

    def is_older_than(self, *releases: tuple[int, int, int]) -> bool:
        """Return True for a real etcd that is older than the one of these releases that is on its branch."""
        metrics = httpx.get(f"{self.url}/metrics", trust_env=False).text
        version = packages.version_in(json.loads(self("root", "Status"))["version"])
        return "go_goroutines" in metrics and any(each[:2] <= version < each for each in releases)


@contextlib.contextmanager
def with_users(kind: str, folder: Path, protocol: str = "grpc") -> Iterator[Client]:
    """Run a member with authentication. The user `plain` may use the keys below `own/`."""
    with members.serving(kind, folder) as url:
        call = Client(url, protocol)
        for key, lease in ((OWN, OWN_LEASE), (FOREIGN, FOREIGN_LEASE)):
            call("nobody", "LeaseGrant", ID=lease, TTL=600)
            call("nobody", "Put", key=key, lease=lease)
        for name in ("plain", "root"):
            call("nobody", "UserAdd", name=name, password="secret")
            call("nobody", "RoleAdd", name=name)
            call("nobody", "UserGrantRole", user=name, role=name)
        permission = {"permType": "READWRITE", "key": b"own/", "range_end": b"own0"}
        call("nobody", "RoleGrantPermission", name="plain", perm=permission)
        call("nobody", "AuthEnable")
        for name in ("plain", "root"):
            response = call("nobody", "Authenticate", name=name, password="secret")
            call.tokens[name] = json.loads(response)["token"]
        yield call


BOTH = pytest.mark.parametrize(
    "kind",
    [
        pytest.param("etcdlite", marks=pytest.mark.medium),
        pytest.param("etcd", marks=[pytest.mark.slow, pytest.mark.needs("etcd>=3.5.30")]),
    ],
)


def is_refused(name: str, response: str) -> bool:
    # etcd hides the reason for which it ends this stream.
    is_hidden = name == "Observe" and "result" not in response and "kv" not in response
    return is_hidden or any(refusal in response for refusal in REFUSALS)


def test_each_rpc_has_a_rule_and_any_other_is_refused() -> None:
    assert {method.partition("/")[2] for method in rules.RULES} == set(METHODS)
    with pytest.raises(errors.PermissionDenied):
        rules.rule_of("KV/New", None)


def test_each_rpc_is_tried() -> None:
    assert {name for calls in CALLS.values() for name, _ in calls} == set(METHODS)


@BOTH
@pytest.mark.parametrize("protocol", ["grpc", "gateway"])
def test_each_call_needs_its_user(tmp_path: Path, kind: str, protocol: str) -> None:
    wrong = []
    with with_users(kind, tmp_path, protocol) as call:
        is_before_3_7 = members.version(call.url) < (3, 7)
        needs_root = {"Status": call.is_older_than((3, 5, 32), (3, 6, 12)), "AuthStatus": is_before_3_7}
        for least, calls in CALLS.items():
            for name, fields in calls:
                if name == "RangeStream" and (is_before_3_7 or protocol == "gateway"):
                    continue
                needed = "root" if needs_root.get(name) else least
                for user in USERS:
                    response = call(user, name, **fields)
                    if is_refused(name, response) != (USERS.index(user) < USERS.index(needed)):
                        wrong.append(f"{user} {name} {fields}: {response[:90]!r}")
    assert not wrong, "\n".join(wrong)


@BOTH
def test_only_a_new_password_or_a_deletion_ends_a_token(tmp_path: Path, kind: str) -> None:
    with with_users(kind, tmp_path) as call:
        call("root", "RoleAdd", name="more")
        call("root", "UserGrantRole", user="plain", role="more")
        call("root", "RoleDelete", role="more")
        assert "kvs" in call("plain", "Range", key=OWN)
        call("root", "UserRevokeRole", name="plain", role="plain")
        assert "permission denied" in call("plain", "Range", key=OWN)
        call("root", "UserChangePassword", name="plain", password="other")
        assert "invalid auth token" in call("plain", "Range", key=OWN)


@BOTH
def test_unusual_requests(tmp_path: Path, kind: str) -> None:
    with with_users(kind, tmp_path) as call:
        for key, end in ((b"z", b"c"), (b"c", b"c"), (b"", b"c")):
            response = call("root", "RoleGrantPermission", name="plain", perm={"key": key, "range_end": end})
            assert "invalid auth management" in response
        response = call("root", "Watch", create_request={"key": OWN, "start_revision": -1})
        assert "required revision has been compacted" in response
        call.tokens["plain"] = "Bearer " + call.tokens["plain"]
        assert ("kvs" in call("plain", "Range", key=OWN)) != call.is_older_than((3, 5, 32), (3, 6, 13))


@BOTH
def test_a_failed_login_is_logged_without_its_password(tmp_path: Path, kind: str) -> None:
    reasons = {"plain": "invalid user ID", "unknown": "invalid user ID", "certified": "no password user"}
    with with_users(kind, tmp_path) as call:
        call("root", "UserAdd", name="certified", options={"no_password": True})
        for name in reasons:
            call("nobody", "Authenticate", name=name, password="mistyped")
    log = (tmp_path / "m0.log").read_text()
    for name, reason in reasons.items():
        assert any(name in line and reason in line for line in log.splitlines())
    assert "mistyped" not in log
