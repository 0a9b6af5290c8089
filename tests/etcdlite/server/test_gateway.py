"""The JSON gateway and the health checks on the client port, over plain HTTP/1.1, with etcdlite and the real
etcd.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import re
import socket
import ssl
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import httpx
import pytest

from etcdlite.client import EtcdClient
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import gateway
from etcdlite.server.gateway import PATHS, _types
from etcdlite.version import SERVER_VERSION
from tests.etcdlite.server import members
from tests.etcdlite.server.certificates import make_pki, server_flags
from tests.etcdlite.server.members import running
from tests.support.needs import require
from tests.support.polling import poll

pytestmark = pytest.mark.medium

SECONDS = 30.0


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Client:
    """A client of one member. It checks the status of every response."""

    def __init__(self, url: str) -> None:
        self.http = httpx.Client(base_url=url, timeout=SECONDS, verify=False)  # plain HTTP: load no CAs

    def __call__(self, path: str, status: int = 200, **body: Any) -> dict[str, Any]:
        response = self.http.post(f"/v3/{path}", json=body)
        assert response.status_code == status, response.text
        found: dict[str, Any] = response.json()
        return found

    def put(self, key: str, value: str, **more: Any) -> dict[str, Any]:
        return self("kv/put", key=b64(key), value=b64(value), **more)


@pytest.fixture
def client(store: str) -> Iterator[Client]:
    one = Client(store)
    with one.http:
        yield one


def test_the_older_prefix_and_a_large_response(client: Client) -> None:
    value = "v" * 1_000_000
    client.put("large", value)
    found = client.http.post("/v3beta/kv/range", json={"key": b64("large")}).json()
    assert found["kvs"][0]["value"] == b64(value)


def test_debug_variables_and_counts_of_probes_and_clients(client: Client) -> None:
    client.put("k", "v")
    raft = client.http.get("/debug/vars").json()["raft.status"]
    assert (raft["raftState"], raft["lead"]) == ("StateLeader", raft["id"])
    client.http.get("/health")
    for version in ("3.9", 'a"b'):
        client.http.post(
            "/v3/kv/range", json={"key": "aw=="}, headers={"Grpc-Metadata-client-api-version": version}
        )
    page = client.http.get("/metrics").text
    assert 'etcd_server_client_requests_total{client_api_version="3.9",type="unary"} 1\n' in page
    assert 'a"b' not in page
    assert re.search(r"^etcd_server_health_success [1-9]", page, re.MULTILINE)


def test_what_is_put_is_read(client: Client) -> None:
    first = client.put("g/a", "1")
    revision = int(first["header"]["revision"])
    assert isinstance(first["header"]["revision"], str), "64-bit numbers are strings"
    client.put("g/b", "2")
    found = client("kv/range", key=b64("g/"), range_end=b64("g0"), sort_order="DESCEND", sort_target="KEY")
    assert found["count"] == "2"
    assert [kv["key"] for kv in found["kvs"]] == [b64("g/b"), b64("g/a")]
    assert found["kvs"][1] == {
        "key": b64("g/a"),
        "value": b64("1"),
        "create_revision": str(revision),
        "mod_revision": str(revision),
        "version": "1",
    }
    old = client.put("g/a", "3", prev_kv=True)
    assert old["prev_kv"]["value"] == b64("1")
    gone = client("kv/deleterange", key=b64("g/"), range_end=b64("g0"))
    assert gone["deleted"] == "2"
    assert "kvs" not in client("kv/range", key=b64("g/"), range_end=b64("g0")), "what is empty is left out"


def test_a_transaction(client: Client) -> None:
    client.put("t/a", "1")
    swap = {
        "compare": [{"target": "VALUE", "key": b64("t/a"), "value": b64("1")}],
        "success": [{"requestPut": {"key": b64("t/a"), "value": b64("2")}}],
        "failure": [{"request_range": {"key": b64("t/a")}}],
    }
    assert client("kv/txn", **swap)["succeeded"] is True
    lost = client("kv/txn", **swap)
    assert "succeeded" not in lost
    assert lost["responses"][0]["response_range"]["kvs"][0]["value"] == b64("2")


def test_refusals(client: Client) -> None:
    compacted = int(client.put("r/a", "1")["header"]["revision"])
    client.put("r/a", "2")
    client("kv/compaction", revision=compacted + 1)
    refused = client("kv/range", 400, key=b64("r/a"), revision=compacted)
    assert refused["code"] == 11 and "required revision has been compacted" in refused["message"]
    assert client("kv/put", 400)["code"] == 3, "no key"
    assert client("lease/revoke", 404, ID="12345")["message"] == "etcdserver: requested lease not found"
    assert client.http.post("/v3/kv/range", content=b'{"key": ').status_code == 400
    assert client.http.post("/v3/kv/range", content=b'{"key": 7}').status_code == 400
    assert client.http.post("/v3/kv/range", content=b"[]").status_code == 400
    assert client.http.post("/v3/kv/nothing", json={}).status_code == 404


@pytest.mark.parametrize(
    ("value", "at"), [("***", 0), ("YmFy*A==", 4), ("YmFyYg", 4), ("Ym-y", 2), ("YmFyYg=", 7), ("YmFy==", 4)]
)
def test_what_is_no_base64_is_not_stored(client: Client, value: str, at: int) -> None:
    client.put("g/b64", "kept")
    refused = client("kv/put", 400, key=b64("g/b64"), value=value)
    assert (refused["message"], refused["code"]) == (f"illegal base64 data at input byte {at}", 3)
    put = {"request_put": {"key": b64("g/b64"), "value": value}}
    assert client("kv/txn", 400, success=[put])["code"] == 3
    assert client("kv/range", key=b64("g/b64"))["kvs"][0]["value"] == b64("kept")


def test_unknown_fields_are_ignored_and_an_empty_body_is_an_empty_message(client: Client) -> None:
    client.put("u/a", "1", from_the_future=True)
    assert client.http.post("/v3/cluster/member/list").json()["members"][0]["name"] == "m0"


def test_a_lease(client: Client) -> None:
    lease = client("lease/grant", TTL="60")["ID"]
    client.put("l/a", "1", lease=lease)
    assert client("lease/timetolive", ID=lease, keys=True)["keys"] == [b64("l/a")]
    response = client.http.post("/v3/lease/keepalive", json={"ID": lease})
    assert [json.loads(line)["result"]["TTL"] for line in response.text.splitlines()] == ["60"]
    client("kv/lease/revoke", ID=lease)
    assert "kvs" not in client("kv/range", key=b64("l/a"))


def test_a_watch_is_a_line_for_each_response(client: Client) -> None:
    create = {"create_request": {"key": b64("w/"), "range_end": b64("w0"), "prev_kv": True}}
    with client.http.stream("POST", "/v3/watch", json=create) as response:
        lines = response.iter_lines()
        created = json.loads(next(lines))["result"]
        assert created["created"] is True and "events" not in created
        client.put("w/a", "1")
        client("kv/deleterange", key=b64("w/a"))
        [put] = json.loads(next(lines))["result"]["events"]
        [delete] = json.loads(next(lines))["result"]["events"]
    assert put["kv"]["value"] == b64("1") and "type" not in put, "PUT is the enumeration's zero"
    assert delete["type"] == "DELETE" and delete["prev_kv"]["value"] == b64("1")


@pytest.mark.slow
def test_a_watcher_that_does_not_read_holds_nobody_up_and_misses_nothing(tmp_path: Path) -> None:
    with running("etcdlite", tmp_path) as one, Client(one.client_url).http:
        client, count = Client(one.client_url), 400
        create = {"create_request": {"key": b64("s/a")}}
        with client.http.stream("POST", "/v3/watch", json=create) as response:
            lines = response.iter_lines()
            next(lines)
            for number in range(count):
                client.put("s/a", f"{number:04}" + "x" * 20_000)
            values: list[str] = []
            while len(values) < count:
                events = json.loads(next(lines))["result"]["events"]
                values += [base64.b64decode(event["kv"]["value"])[:4].decode() for event in events]
        assert values == [f"{number:04}" for number in range(count)]
        client.http.close()


def test_a_lock_is_not_waited_for_by_who_has_left(client: Client) -> None:
    held = client("lock/lock", name=b64("door"))["key"]

    def until_in_line(count: str) -> None:
        request = {"key": b64("door/"), "range_end": b64("door0"), "count_only": True}
        poll(lambda: client("kv/range", **request)["count"] == count, SECONDS, what=f"{count} in line")

    with contextlib.closing(HTTPConnection(client.http.base_url.netloc.decode(), timeout=0.5)) as leaver:
        leaver.request("POST", "/v3/lock/lock", json.dumps({"name": b64("door")}))
        until_in_line("2")
        with pytest.raises(TimeoutError):
            leaver.getresponse()
    until_in_line("1")
    client("lock/unlock", key=held)


@pytest.mark.parametrize("kind", members.KINDS)
def test_a_token_names_the_user(tmp_path: Path, kind: str) -> None:
    require(*members.NEEDS[kind])
    with running(kind, tmp_path) as one, Client(one.client_url).http as http:
        client = Client(one.client_url)
        client("auth/user/add", name="root", password="secret")
        client("auth/role/add", name="root")
        client("auth/user/grant", user="root", role="root")
        client("auth/enable")
        refused = client("kv/range", 400, key=b64("a"))
        assert "user name is empty" in refused["message"]
        token = client("auth/authenticate", name="root", password="secret")["token"]
        http.headers["Authorization"] = token
        assert http.post("/v3/kv/range", json={"key": b64("a")}).status_code == 200
        client.http.close()


def test_probes_are_served_on_the_client_port(client: Client) -> None:
    assert client.http.get("/health").json()["health"] == "true"
    assert client.http.get("/version").json().keys() - {"storage"} == {"etcdserver", "etcdcluster"}
    assert "etcd_server_has_leader 1" in client.http.get("/metrics").text
    assert client.http.get("/nowhere").status_code == 404
    assert client.http.post("/health").status_code == 405


@pytest.mark.parametrize("store", ["etcdlite"], indirect=True)
def test_the_versions_and_the_refusal_of_a_downgrade(client: Client) -> None:
    versions = client.http.get("/version").json()
    assert versions == {"etcdserver": SERVER_VERSION, "etcdcluster": "3.7.0", "storage": "3.7.0"}
    status = client("maintenance/status")
    assert (status["version"], status["storageVersion"], status["downgradeInfo"]) == (
        SERVER_VERSION,
        "3.7.0",
        {},
    )
    refusal = "etcdlite: Maintenance/Downgrade is not supported"
    response = client("maintenance/downgrade", 501, action="VALIDATE", version="3.6")
    assert response == {"code": 12, "message": refusal, "error": refusal}


@pytest.mark.parametrize("store", ["etcdlite"], indirect=True)  # the distribution's is older
def test_a_probe_says_ok_and_on_demand_what_it_has_checked(client: Client) -> None:
    for path in ("/livez", "/readyz", "/readyz/data_corruption", "/readyz?exclude=linearizable_read"):
        response = client.http.get(path)
        assert (response.status_code, response.text) == (200, "ok\n")
    checks = ("data_corruption", "serializable_read", "linearizable_read", "non_learner")
    checked = [f"[+]{name} ok" for name in checks]
    assert client.http.get("/readyz?verbose").text.split("\n") == [*checked, "ok", ""]
    assert client.http.get("/livez?verbose").text == "[+]serializable_read ok\nok\n"
    assert client.http.get("/livez/linearizable_read").status_code == 404
    assert client.http.get("/readyz/linearizable_read/x").status_code == 404
    members = client("cluster/member/list")["members"]
    alarm = {"memberID": members[0]["ID"], "alarm": "CORRUPT"}
    client("maintenance/alarm", action="ACTIVATE", **alarm)
    try:
        response = client.http.get("/readyz")
        assert response.status_code == 503
        assert response.text.startswith(
            "[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok"
        )
        page = client.http.get("/metrics").text
        assert 'etcd_server_healthcheck{name="data_corruption",type="readyz"} 0\n' in page
        assert (
            'etcd_server_healthchecks_total{name="data_corruption",status="error",type="readyz"} 1\n' in page
        )
        assert f'alarms{{alarm_type="CORRUPT",server_id="{int(alarm["memberID"]):x}"}} 1\n' in page
        assert client.http.get("/livez").status_code == 200
        assert client.http.get("/readyz?exclude=data_corruption").status_code == 200
    finally:
        client("maintenance/alarm", action="DEACTIVATE", **alarm)


def test_both_protocols_on_one_port_with_mutual_tls(tmp_path: Path) -> None:
    pki = make_pki(tmp_path)
    flags = [*server_flags(pki), "--client-cert-auth"]
    with running("etcdlite", tmp_path, extra=flags, scheme="https") as one:
        context = ssl.create_default_context(cafile=str(pki / "ca.pem"))
        context.load_cert_chain(pki / "client.pem", pki / "client-key.pem")
        host, port = one.client_url.removeprefix("https://").split(":")
        for offered, chosen in ((["h2", "http/1.1"], "http/1.1"), (["h2"], "h2")):  # curl; clients of gRPC
            context.set_alpn_protocols(offered)
            with (
                socket.create_connection((host, int(port)), SECONDS) as plain,
                context.wrap_socket(plain, server_hostname=host) as secured,
            ):
                assert secured.selected_alpn_protocol() == chosen
        with httpx.Client(base_url=one.client_url, verify=context, timeout=SECONDS) as http:
            assert http.post("/v3/kv/put", json={"key": b64("k"), "value": b64("v")}).status_code == 200

        async def read() -> bytes:
            pair = {"cert": pki / "client.pem", "key": pki / "client-key.pem"}
            async with EtcdClient([one.client_url], ca=pki / "ca.pem", **pair) as grpc:
                return bytes((await grpc.range(b"k")).kvs[0].value)

        assert asyncio.run(read()) == b"v"


def test_every_path_leads_to_a_method_there_is() -> None:
    for method in PATHS.values():
        assert len(_types(method)) == 2


@pytest.mark.parametrize("piece", [1, 40, 500])
def test_a_response_is_the_same_if_it_is_decoded_in_pieces(
    monkeypatch: pytest.MonkeyPatch, piece: int
) -> None:
    kvs = [{"key": b"k", "value": b"v" * size, "lease": -1} for size in (0, 30, 300, 3000)]
    read = {"response_range": {"kvs": kvs, "more": True, "count": 1 << 40}}
    operations = [read, {"response_put": {}}, {"response_txn": {"responses": [read]}}]
    encoded = rpc.TxnResponse(header={"revision": 7}, responses=operations).SerializeToString()
    whole = asyncio.run(gateway.encode(encoded, rpc.TxnResponse))
    monkeypatch.setattr(gateway, "LARGE_BYTES", piece)
    assert asyncio.run(gateway.encode(encoded, rpc.TxnResponse)) == whole


def test_no_decoded_piece_of_a_large_response_is_large(monkeypatch: pytest.MonkeyPatch) -> None:
    """One call of the decoder holds the interpreter's lock, and so stops Raft."""
    kvs = [{"key": b"k", "value": bytes(100)}] * 50
    encoded = rpc.TxnResponse(responses=[{"response_range": {"kvs": kvs}}]).SerializeToString()
    sizes: list[int] = []

    def copy_for_the_decoder(piece: memoryview) -> bytes:
        sizes.append(len(piece))
        return piece.tobytes()

    monkeypatch.setattr(gateway, "LARGE_BYTES", 500)
    monkeypatch.setattr(gateway, "bytes", copy_for_the_decoder, raising=False)
    response = json.loads(asyncio.run(gateway.encode(encoded, rpc.TxnResponse)))
    assert len(response["responses"][0]["response_range"]["kvs"]) == len(kvs)
    assert max(sizes) <= 500
