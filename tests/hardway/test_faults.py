"""The fault proxy, as a client sees it."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import http.client
import json
import random
import ssl
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import h11
import pytest
from websockets.sync.client import connect

from apiserver.request import protobuf
from componentbase import tlsutil
from hardway.testing import ApiError, Died, Namespace, Unmatched, eventually
from hardway.testing.cluster import Cluster
from hardway.testing.faults import bodies
from hardway.testing.faults.control import Proxy
from hardway.testing.faults.relay import Upstream
from hardway.testing.faults.rules import Fault, Request
from pki import kubeconfig
from tests.hardway import threadproxy
from tests.hardway.caller import Caller, config_map

pytestmark = [pytest.mark.medium, pytest.mark.fork_group("fixture-hardway")]


@pytest.fixture(scope="module", autouse=True)
def _proxy_in_a_thread(hardway_cluster: Cluster) -> Iterator[None]:
    with threadproxy.used_by(hardway_cluster):
        yield


@pytest.fixture
def caller(hardway: Namespace) -> Iterator[Caller]:
    with contextlib.ExitStack() as stack:
        yield Caller(hardway.client(), stack)


def names(namespace: Namespace) -> list[str]:
    return [each["metadata"]["name"] for each in namespace.list("v1", "ConfigMap")]


@pytest.mark.parametrize(
    ("status", "reason"), [(409, "AlreadyExists"), (429, "TooManyRequests"), (500, "InternalError")]
)
def test_refusals_are_counted_and_write_nothing(
    hardway: Namespace, caller: Caller, status: int, reason: str
) -> None:
    caller.faults.answer(status, "create", "configmaps", skip=1, times=2)
    hardway.create(config_map("other"))
    responses = [caller.create(name) for name in "abcd"]
    assert [each.status for each in responses] == [201, status, status, 201]
    assert json.load(responses[1])["reason"] == reason
    assert responses[1].getheader("Retry-After") == ("1" if status == 429 else None)
    assert names(hardway) == ["a", "d", "other"]
    assert [each.name for each in caller.client.writes()] == ["a", "d"]


def test_a_response_is_lost_only_after_a_write(hardway: Namespace, caller: Caller) -> None:
    hardway.create(config_map("a"))
    caller.faults.lose("create")
    assert caller.create("a").status == 409
    with pytest.raises(ConnectionError):
        caller.create("b")
    assert names(hardway) == ["a", "b"]
    assert str(caller.client.requests()[-1]) == "201 create configmaps b  <- lose"


def test_one_connection_carries_many_requests_and_each_is_recorded(caller: Caller) -> None:
    connection = http.client.HTTPSConnection(caller.client.url[8:], context=caller.tls, timeout=60)
    generated = json.dumps({"metadata": {"generateName": "a-"}})
    caller.faults.answer(500, "delete")
    with contextlib.closing(connection):
        for method, path, body, status in (
            ("POST", "", generated, 201),
            ("POST", "", json.dumps(config_map("b")), 201),
            ("DELETE", "/b", None, 500),
            ("GET", "/none", None, 404),
            ("GET", "", None, 200),
            ("PUT", "/b", "{", 400),
            ("DELETE", "/b", '{"dryRun": ["All"]}', 200),
            ("DELETE", "?labelSelector=none", None, 200),
        ):
            headers = {"content-type": "application/json", "accept-encoding": "gzip"}
            connection.request(method, caller.maps + path, body, headers | {"expect": "100-continue"})
            response = connection.getresponse()
            assert response.status == status and json.load(response)["kind"]
    made, *others = requests = caller.client.requests()
    assert made.generated and made.name.startswith("a-") and not any(each.generated for each in others)
    assert [bool(each.message) for each in requests] == [False, False, True, True, False, True, False, False]
    assert [each.name for each in caller.client.writes()] == [made.name, "b", ""]
    later = caller.client.activity(7)
    assert (later.requests, later.next, later.busy) == (requests[7:], 8, False)


def test_a_watch_is_forgotten_when_its_client_leaves(caller: Caller) -> None:
    with contextlib.ExitStack() as stack:
        Caller(caller.client, stack).watch()
        eventually(lambda: caller.client.activity().watched == ["configmaps"])
    eventually(lambda: not caller.client.activity().watched)
    eventually(lambda: not caller.client.namespace.trace.open_watches())


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({"server": "http://127.0.0.1:1"}, "must be an https URL"),
        ({"server": "https://:1"}, "must be an https URL"),
        ({"server": "https://127.0.0.1:0"}, "must be an https URL"),
        ({"proxy": "http://127.0.0.1:1"}, "does not support proxy-url"),
    ],
)
def test_a_server_that_the_proxy_cannot_use_is_named(
    hardway_cluster: Cluster, changes: dict[str, str], said: str
) -> None:
    with pytest.raises(ValueError, match=said):
        Upstream.both(dataclasses.replace(kubeconfig.load(hardway_cluster.kubeconfig), **changes))


@pytest.mark.parametrize(
    ("method", "token", "own", "added"),
    [
        ("GET", None, [], {}),
        ("POST", "ours", [], {b"content-length": b"0", b"authorization": b"Bearer ours"}),
        ("GET", "ours", [("authorization", "theirs")], {b"authorization": b"theirs"}),
    ],
)
def test_a_clients_own_credentials_are_passed_on(
    method: str, token: str | None, own: list[tuple[str, str]], added: dict[bytes, bytes]
) -> None:
    upstream = Upstream("https://api/below", ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), token)
    head = upstream.head(h11.Request(method=method, target="/a", headers=[("host", "proxy"), *own]), b"")
    assert (head.target, dict(head.headers)) == (b"/below/a", {b"host": b"api"} | added)


def test_a_delayed_request_is_overtaken(hardway: Namespace, caller: Caller) -> None:
    with ThreadPoolExecutor() as pool:
        with caller.faults.delay(600, "create", name="a") as delay:
            late = pool.submit(caller.create, "a")
            delay.wait()
            assert caller.create("b").status == 201
            assert names(hardway) == ["b"]
        assert late.result().status == 201


def test_a_held_watch_catches_up_in_order(hardway: Namespace, caller: Caller) -> None:
    watch = caller.watch()
    with caller.faults.hold("configmaps") as hold:
        for name in "ab":
            hardway.create(config_map(name))
        hold.wait()
        assert caller.client.activity().busy
    assert [json.loads(watch.readline())["object"]["metadata"]["name"] for _ in "ab"] == ["a", "b"]


def test_held_events_are_lost_if_the_watch_expires(hardway: Namespace, caller: Caller) -> None:
    watch = caller.watch()
    hold = caller.faults.hold("configmaps", after="create")
    caller.create("a")
    hold.wait()
    caller.faults.expire_watch("configmaps")
    (event,) = map(json.loads, watch.read().splitlines())
    assert (event["type"], event["object"]["code"]) == ("ERROR", 410)


def test_the_open_watch_and_the_next_one_are_closed(caller: Caller) -> None:
    watch = caller.watch()
    caller.faults.end_watch("configmaps", times=2)
    assert watch.read() == caller.watch().read() == b""
    third = caller.watch()
    caller.create("a")
    assert json.loads(third.readline())["type"] == "ADDED"


def test_a_restart_closes_connections_and_drops_the_history(hardway: Namespace, caller: Caller) -> None:
    version = hardway.create(config_map("a"))["metadata"]["resourceVersion"]
    watch = caller.watch(version)
    with caller.faults.restart_api(600):
        with pytest.raises(http.client.IncompleteRead):
            watch.read()
        with pytest.raises((ConnectionError, ssl.SSLError)):
            caller.create("b")
        assert names(hardway) == ["a"]
    assert json.load(caller.watch(version))["object"]["code"] == 410


def test_protobuf_is_understood(caller: Caller) -> None:
    watch = caller.watch(accept=protobuf.MEDIA_TYPE)
    media_types = {"content_type": protobuf.MEDIA_TYPE, "accept": protobuf.MEDIA_TYPE}
    body = protobuf.write({**config_map(""), "metadata": {"generateName": "a-"}})
    made = protobuf.read(caller.send("POST", caller.maps, body, **media_types).read())
    assert [each.name for each in caller.client.writes()] == [made["metadata"]["name"]]
    assert b"ADDED" in watch.read(int.from_bytes(watch.read(4)))
    caller.faults.expire_watch()
    assert watch.read() == bodies.Frames(protobuf.MEDIA_TYPE.encode()).expired()


def test_an_upgrade_passes(caller: Caller) -> None:
    key = base64.b64encode(bytes(16)).decode()
    upgrade = {"connection": "Upgrade", "upgrade": "websocket", "sec_websocket_version": "13"}
    caller.create("a")
    response = caller.watch(**upgrade, sec_websocket_key=key)
    assert response.status == 101
    assert b'"ADDED"' in response.fp.read(40)


@pytest.mark.parametrize(("accept", "kind"), [("application/json", str), (protobuf.MEDIA_TYPE, bytes)])
def test_faults_hit_a_watch_over_websocket(caller: Caller, accept: str, kind: type) -> None:
    url = f"{caller.client.url.replace('https', 'wss')}{caller.maps}?watch=true"
    with connect(url, ssl=caller.tls, additional_headers={"accept": accept}, proxy=None) as watch:
        with caller.faults.hold("configmaps") as held:
            caller.create("a")
            held.wait()
            assert watch.ping().wait(60), "the connection lives while its events are held"
            with pytest.raises(TimeoutError):
                watch.recv(timeout=0)
        added = watch.recv(60)
        caller.faults.expire_watch()
        [expired] = watch  # then it closes without an error
    assert type(added) is type(expired) is kind
    assert "ADDED" in repr(added) and "too old resource version" in repr(expired)


@pytest.mark.filterwarnings("ignore:RBAC has refused")
def test_only_the_kubeconfig_has_its_permissions(caller: Caller) -> None:
    caller.tls = tlsutil.client_context(kubeconfig.load(caller.client.kubeconfig).ca_pem)
    assert caller.create("a").status == 403


@pytest.mark.parametrize(
    ("method", "path", "body", "said"),
    [
        ("POST", "{url}/clients", b"[]", "must be a kubeconfig"),
        ("POST", "{url}/clients", b"a: b", "current-context"),
        ("POST", "{url}x/clients", b"", "does not serve POST /clients"),
        ("POST", "{url}/clients/none/faults", b"", "does not serve POST"),
    ],
)
def test_a_bad_direction_is_named(hardway: Namespace, method: str, path: str, body: bytes, said: str) -> None:
    proxy = hardway.cluster.proxy
    with pytest.raises(ApiError, match=said):
        proxy.call(method, path.format(url=proxy.url), body)


def test_the_proxy_outlives_the_working_directory_of_the_test_that_started_it(
    hardway: Namespace, tmp_path: Path
) -> None:
    (folder := tmp_path / "removed").mkdir()
    with contextlib.chdir(folder):
        proxy = Proxy()
    with contextlib.closing(proxy):
        folder.rmdir()
        client = proxy.call("POST", f"{proxy.url}/clients", json.dumps(hardway.config("")).encode())
        assert proxy.call("GET", f"{client['url']}/faults") == {"faults": []}


def test_a_fault_that_never_matched_fails(hardway: Namespace) -> None:
    with pytest.raises(Unmatched, match="never matched: lose on create secrets"), hardway.client() as client:
        client.faults.lose("create", "secrets")
    with pytest.raises(ValueError, match="only an operator"):
        client.faults.crash()
    hardway.stop()


CREATOR = """\
import os, sys, time
from pathlib import Path
from componentbase import tlsutil
from pki import kubeconfig
from urllib.request import Request, urlopen
config = kubeconfig.load(os.environ["KUBECONFIG"])
tls = tlsutil.client_context(config.ca_pem, config.cert_pem, config.key_pem)
url = f"{config.server}/api/v1/namespaces/{sys.argv[1]}/configmaps"
body = b'{"metadata": {"generateName": "a-"}}'
urlopen(Request(url, body, {"content-type": "application/json"}), context=tls)
print("responded")
time.sleep(600)
"""


def test_a_crash_comes_between_write_and_response(hardway: Namespace) -> None:
    operator = hardway.operator([sys.executable, "-c", CREATOR, "{namespace}"])
    operator.faults.crash("create")
    with operator:
        eventually(lambda: "responded" in operator.log)
    assert (operator.starts, len(names(hardway)), operator.log) == (2, 2, "responded\n")


@pytest.mark.parametrize(
    ("command", "said"), [("sh -c 'echo oh no; exit 3'", "(?s)status 3.*oh no"), ("./none", "(?s)127.*none")]
)
def test_a_dead_operator_fails_a_wait(hardway: Namespace, command: str, said: str) -> None:
    with pytest.raises(Died, match=said), hardway.operator(command):
        eventually(bool)


def test_the_children_of_an_operator_exit_with_it(hardway: Namespace) -> None:
    with hardway.operator("sh -c '(trap \"\" TERM; exec sleep 600) & echo $!; wait'") as operator:
        status = Path(f"/proc/{int(eventually(lambda: operator.log))}/status")

    def is_gone() -> bool:
        try:
            return "zombie" in status.read_text()
        except OSError:
            return True

    eventually(is_gone)


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ({"do": "break"}, "do is 'break'"),
        ({"do": "lose", "verb": "post"}, "verb is 'post'"),
        ({"do": "lose", "resource": "ConfigMap"}, "plural in lower case"),
        ({"do": "lose", "resource": 1}, "must be strings"),
        ({"do": "lose", "count": 1}, "unknown field 'count'"),
        ({"do": "lose", "times": 0}, "times"),
        ({"do": "lose", "skip": "1"}, "skip"),
        ({"do": "lose", "status": 500}, "does not accept a status"),
        ({"do": "answer", "status": 200}, "400 to 599"),
        ({"do": "delay"}, "seconds"),
        ({"do": "delay", "seconds": float("nan")}, "seconds"),
        ({"do": "expire", "verb": "list"}, "only for watches"),
        ([], "is an object"),
    ],
)
def test_a_bad_fault_is_named(given: Any, said: str) -> None:
    with pytest.raises(ValueError, match=said):
        Fault.read(given)


@pytest.mark.parametrize(
    ("resource", "matched"),
    [
        ("", ["", "status"]),
        ("deployments", [""]),
        ("deployments.apps", [""]),
        ("deployments.other", []),
        ("deployments/status", ["status"]),
        ("deployments.apps/*", ["", "status"]),
    ],
)
def test_a_subresource_must_be_named(resource: str, matched: list[str]) -> None:
    fault = Fault("lose", "write", resource)
    requests = [Request("update", "", "apps", "deployments", each) for each in ("", "status")]
    assert [each.subresource for each in requests if fault.matches(each)] == matched


@pytest.mark.parametrize("media_type", [b"application/json", protobuf.WATCH_MEDIA_TYPE.encode()])
def test_a_watch_is_cut_only_between_events(media_type: bytes) -> None:
    chance, frames = random.Random(1), bodies.Frames(media_type)
    event = frames.expired()
    rest, passed = event * 50, b""
    while rest:
        size = chance.randint(1, 3 * len(event)) if chance.random() < 0.5 else 1
        passed, rest = passed + frames.whole(rest[:size]), rest[size:]
        assert len(passed) == (50 * len(event) - len(rest)) // len(event) * len(event)
