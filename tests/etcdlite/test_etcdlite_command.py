"""Each flag of etcdlite has its effect. See `tests/support/wholedaemon`."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import faulthandler
import json
import logging
import ssl
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import h2.connection
import h2.events
import httpx
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from componentbase import tlsutil
from etcdlite import app
from etcdlite.client import EtcdClient, op_put
from etcdlite.client.errors import Compacted, RequestFailed
from etcdlite.server import compactor
from pki import ca
from tests.support.polling import poll_async
from tests.support.ports import free_port
from tests.support.wholedaemon import clients, shared
from tests.support.wholedaemon.daemon import Daemon, untested

pytestmark = pytest.mark.medium
PEER, SERVER, ROOT = "controller-0/etcd-peer", "controller-0/etcd-server", "etcd-client"
ELSEWHERE = {
    "server/test_auth.py": "client-cert-auth",
    "server/test_flags.py": "auth-token-ttl follower-rest lease-reads snapshot-count "
    "snapshot-catchup-entries experimental-snapshot-catchup-entries",
    "server/test_http_flags.py": "enable-grpc-gateway host-whitelist listen-client-http-urls",
}


class Member(Daemon):
    """Both ports use `scheme`."""

    def __init__(self, folder: Path, scheme: str = "http") -> None:
        super().__init__(app.main, folder)
        self.port, self.peer_port = free_port(), free_port()
        self.url, self.peer_url = (f"{scheme}://127.0.0.1:{port}" for port in (self.port, self.peer_port))
        self.flags += [f"--data-dir={folder}/data", f"--listen-client-urls={self.url}"]
        self.flags += [
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
        ]

    async def ready(self) -> None:
        await clients.until_listening(self.port)

    @contextlib.asynccontextmanager
    async def client(self) -> AsyncIterator[EtcdClient]:
        await self.ready()
        async with EtcdClient([self.url], timeout=60) as client:
            yield client

    async def post(self, path: str, **body: Any) -> Any:
        """Call the JSON gateway."""
        return (await clients.request(f"{self.url}/v3/{path}", "POST", json=body)).json()

    async def until_logged(self, text: str) -> None:
        await poll_async(lambda: text in self.log)


@pytest.fixture(autouse=True)
def _keep_the_fault_handler(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(faulthandler, "enable", lambda: None)  # it would keep the log file of one test


@pytest.fixture
def member(tmp_path: Path) -> Member:
    return Member(tmp_path)


@pytest.fixture
def secure(tmp_path: Path) -> Member:
    return Member(tmp_path, "https")


# -- the cluster ---------------------------------------------------------------------------------------------


def test_the_identity_the_ports_and_the_folders(member: Member, tmp_path: Path) -> None:
    peers, metrics = free_port(), free_port()

    async def scenario() -> None:
        (found,) = (await member.post("cluster/member/list"))["members"]
        assert (found["name"], found["clientURLs"]) == ("one", ["http://etcd.test:1"])
        assert found["peerURLs"] == [member.peer_url] and await clients.is_listening(peers)
        assert await clients.status_of(f"http://127.0.0.1:{metrics}/health") == 200
        assert await clients.status_of(f"{member.url}/v2/keys") == 200

    urls = (
        f"--listen-peer-urls=http://127.0.0.1:{peers}",
        f"--listen-metrics-urls=http://127.0.0.1:{metrics}",
    )
    flags = ("--name=one", "--advertise-client-urls=http://etcd.test:1", "--enable-v2=true")
    member.run(scenario, *urls, *flags, f"--wal-dir={tmp_path}/wal", real_time=True)
    assert (tmp_path / "data/member/db").exists() and any((tmp_path / "wal").glob("*.wal"))


def test_the_token_makes_the_id_of_the_cluster(member: Member, tmp_path: Path) -> None:
    ids = []

    async def scenario() -> None:
        ids.append((await member.post("cluster/member/list"))["header"]["cluster_id"])

    for number, token in enumerate(("mine", "mine", "other")):
        flags = (f"--initial-cluster-token={token}", f"--data-dir={tmp_path}/{number}")
        member.run(scenario, *flags, real_time=True)
    assert ids[0] == ids[1] != ids[2]


def test_learners_are_limited_and_a_new_cluster_forgets_them(member: Member) -> None:
    async def add_learners() -> None:
        for _ in range(3):
            await member.post(
                "cluster/member/add", peerURLs=[f"http://127.0.0.1:{free_port()}"], isLearner=True
            )
        assert len((await member.post("cluster/member/list"))["members"]) == 1 + 2

    async def is_alone() -> None:
        assert len((await member.post("cluster/member/list"))["members"]) == 1

    member.run(add_learners, "--max-learners=2", real_time=True)
    member.run(is_alone, "--force-new-cluster=true", real_time=True)


@pytest.mark.parametrize("is_strict", [True, False])
def test_a_third_member_is_refused_before_the_second_has_started(is_strict: bool, member: Member) -> None:
    async def scenario() -> None:
        for _ in range(2):
            response = await member.post("cluster/member/add", peerURLs=[f"http://127.0.0.1:{free_port()}"])
        # Without the check it fails too, but later, because the cluster has lost its majority.
        assert ("not enough started members" in response["message"]) == is_strict

    member.run(scenario, f"--strict-reconfig-check={str(is_strict).lower()}")


def with_another(member: Member) -> str:
    """The flag for a cluster whose second member never starts."""
    return f"--initial-cluster=default={member.peer_url},other=http://127.0.0.1:{free_port()}"


@pytest.mark.parametrize(("pre_vote", "role"), [("true", "pre-candidate"), ("false", "candidate")])
def test_a_member_without_a_leader_campaigns_after_each_timeout(
    pre_vote: str, role: str, member: Member
) -> None:
    async def scenario() -> None:
        await poll_async(lambda: member.log.count(f"became {role} at") >= 6, 5)

    timers = ("--heartbeat-interval=10", "--election-timeout=100")
    member.run(scenario, with_another(member), f"--pre-vote={pre_vote}", *timers)


def test_a_member_cannot_join_a_cluster_that_does_not_respond(member: Member) -> None:
    assert member.exit_status(with_another(member), "--initial-cluster-state=existing") == 1


def test_the_first_members_must_include_this_one(member: Member) -> None:
    assert member.exit_status(f"--initial-cluster=default=http://127.0.0.1:{free_port()}") == 1
    assert "--initial-advertise-peer-urls" in member.log


def test_a_file_replaces_the_flags(member: Member) -> None:
    settings = dict(flag[2:].split("=") for flag in member.flags)

    async def scenario() -> None:
        assert (await member.post("cluster/member/list"))["members"][0]["name"] == "from-file"

    file = member.files.write("etcd.yaml", settings | {"name": "from-file"})
    member.run(scenario, f"--config-file={file}", real_time=True)


# -- requests ------------------------------------------------------------------------------------------------


def test_the_limits(member: Member) -> None:
    async def scenario() -> None:
        assert await clients.max_streams(member.port, tls=False) == 107
        async with member.client() as client:
            assert (await client.lease_grant(1)).TTL == 3  # one and a half election timeouts
            with pytest.raises(RequestFailed, match="too many operations"):
                await client.txn([], [op_put(b"%d" % number, b"") for number in range(4)])
            with pytest.raises(RequestFailed, match="request is too large"):
                await client.put(b"large", bytes(100_001))
            with pytest.raises(RequestFailed, match="database space exceeded"):
                for _ in range(50):
                    await client.put(b"key", bytes(90_000))

    limits = ("--max-txn-ops=3", "--max-request-bytes=100000", "--quota-backend-bytes=1000000")
    member.run(scenario, *limits, "--max-concurrent-streams=107", "--election-timeout=2000", real_time=True)


def test_old_revisions_are_compacted(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compactor.Revisions, "interval", 0.05)

    async def scenario() -> None:
        async with member.client() as client:
            for _ in range(9):
                await client.put(b"key", b"")
            await member.until_logged("compacted automatically revision=6")
            assert (await client.range(b"key", revision=6)).kvs
            with pytest.raises(Compacted):
                await client.range(b"key", revision=5)

    member.run(scenario, "--auto-compaction-mode=revision", "--auto-compaction-retention=4", real_time=True)


@pytest.mark.parametrize(
    "flag", ["--watch-progress-notify-interval=50ms", "--experimental-watch-progress-notify-interval=50ms"]
)
def test_an_idle_watch_is_told_of_progress(flag: str, member: Member) -> None:
    async def scenario() -> None:
        async with member.client() as client, client.watch(b"key", progress_notify=True) as watch:
            await client.put(b"other", b"")
            assert not (await anext(watch)).events

    member.run(scenario, flag, real_time=True)


@pytest.mark.parametrize(
    "flag",
    [
        "--initial-corrupt-check=true",
        "--experimental-initial-corrupt-check=true",
        "--feature-gates=InitialCorruptCheck=true",
        "--corrupt-check-time=50ms",
        "--experimental-corrupt-check-time=50ms",
    ],
)
def test_members_compare_their_data(flag: str, member: Member) -> None:
    member.run(lambda: member.until_logged("1 members compared data"), flag, "--debug=true", real_time=True)


@contextlib.asynccontextmanager
async def watching(member: Member) -> AsyncIterator[tuple[h2.connection.H2Connection, Any, Any]]:
    """A connection of HTTP/2 with an open call. It sends only what the test tells it to."""
    await member.ready()
    reader, writer = await asyncio.open_connection("127.0.0.1", member.port)
    connection = h2.connection.H2Connection()
    connection.initiate_connection()
    headers = {
        ":method": "POST",
        ":scheme": "http",
        ":authority": "etcd",
        ":path": "/etcdserverpb.Watch/Watch",
    }
    connection.send_headers(1, [*headers.items(), ("content-type", "application/grpc"), ("te", "trailers")])
    writer.write(connection.data_to_send())
    try:
        yield connection, reader, writer
    finally:
        writer.transport.abort()


def test_a_silent_client_is_pinged_and_then_dropped(member: Member) -> None:
    async def scenario() -> None:
        async with watching(member) as (connection, reader, _):
            connection.receive_data(await reader.read(1 << 16))  # the member has begun to serve
            began, pinged = time.monotonic(), []
            with contextlib.suppress(ConnectionResetError):
                while data := await reader.read(1 << 16):
                    events = connection.receive_data(data)
                    pinged += [
                        time.monotonic() for each in events if isinstance(each, h2.events.PingReceived)
                    ]
            # The member looks at its connections once a second.
            assert round(pinged[-1] - began) in (2, 3) and round(time.monotonic() - pinged[-1]) in (1, 2)

    member.run(scenario, "--grpc-keepalive-interval=2s", "--grpc-keepalive-timeout=1s")


async def is_ping_answered(connection: h2.connection.H2Connection, reader: Any, writer: Any) -> bool:
    connection.ping(bytes(8))
    writer.write(connection.data_to_send())
    while data := await reader.read(1 << 16):
        kinds = set(map(type, connection.receive_data(data)))
        if kinds & {h2.events.PingAckReceived, h2.events.ConnectionTerminated}:
            return h2.events.ConnectionTerminated not in kinds
    return False


@pytest.mark.parametrize(("pause", "is_dropped"), [(0.1, True), (0.3, False)])
def test_a_client_that_pings_too_often_is_dropped(pause: float, is_dropped: bool, member: Member) -> None:
    async def scenario() -> None:
        async with watching(member) as (connection, reader, writer):
            responses = 0
            while responses < 6 and await is_ping_answered(connection, reader, writer):
                responses += 1
                await asyncio.sleep(pause)
            assert (responses < 6) == is_dropped

    member.run(scenario, "--grpc-keepalive-min-time=200ms")


# -- logs and traces -----------------------------------------------------------------------------------------


def test_the_log(member: Member) -> None:
    file = member.files.write("logs/etcd.log", "x" * (1 << 20))

    async def scenario() -> None:
        logging.getLogger("test").warning("a warning")

    flags = ("--enable-log-rotation=true", '--log-rotation-config-json={"maxsize": 1}')
    member.run(scenario, f"--log-outputs={file}", "--log-format=json", "--log-level=warn", *flags)
    for handler in logging.getLogger().handlers:
        handler.close()
    records = [json.loads(line) for line in file.read_text().splitlines()]
    assert "a warning" in [each["msg"] for each in records] and {each["level"] for each in records} == {
        "warn"
    }
    assert len(list(file.parent.iterdir())) == 2


@pytest.mark.parametrize(
    "flags",
    [
        """--enable-distributed-tracing=true --distributed-tracing-address=ADDRESS
        --distributed-tracing-sampling-rate=1000000 --distributed-tracing-service-name=service
        --distributed-tracing-instance-id=instance""",
        """--experimental-enable-distributed-tracing=true --experimental-distributed-tracing-address=ADDRESS
        --experimental-distributed-tracing-sampling-rate=1000000
        --experimental-distributed-tracing-service-name=service
        --experimental-distributed-tracing-instance-id=instance""",
    ],
    ids=["3.6", "3.5"],
)
def test_traces(flags: str, member: Member) -> None:
    (attributes,) = shared.spans_of(member, *flags.split())
    assert (attributes["service.name"], attributes["service.instance.id"]) == ("service", "instance")


# -- TLS -----------------------------------------------------------------------------------------------------


def revocation_of(member: Member, stem: str) -> Path:
    now, (authority, key) = datetime.datetime.now(datetime.UTC), member.files.pair("etcd-ca")
    revoked = x509.RevokedCertificateBuilder(ca.load_certificate(member.files.pem(stem)).serial_number, now)
    issuer, until = ca.load_certificate(authority).subject, now + datetime.timedelta(days=1)
    draft = x509.CertificateRevocationListBuilder(issuer, now, until, [], [revoked.build()])
    signed = draft.sign(ca.load_key(key), hashes.SHA256())
    return member.files.write("revoked.crl", signed.public_bytes(serialization.Encoding.PEM).decode())


async def accepted_by(url: str, member: Member, *stems: str) -> list[str]:
    """Those of these certificates with which a port reads a request. The peers' port speaks no HTTP."""
    accepted = []
    for stem in stems:
        complaints, response = member.log.count("sent nonsense"), None
        with contextlib.suppress(httpx.TransportError, ssl.SSLError):
            response = await clients.request(f"{url}/version", pair=member.files.pair(stem))
        if response or member.log.count("sent nonsense") > complaints:
            accepted.append(stem)
    return accepted


def certificates(member: Member) -> list[str]:
    files = member.files
    (certificate, key), (peer, peer_key) = files.pair("apiserver"), files.pair(PEER)
    return [
        *(f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={files.pem('etcd-ca')}"),
        *(f"--peer-cert-file={peer}", f"--peer-key-file={peer_key}"),
        f"--peer-trusted-ca-file={files.pem('etcd-ca')}",
    ]


@pytest.mark.parametrize(
    ("flag", "for_clients", "for_peers"),
    [
        ("--client-crl-file=CRL", [ROOT], [PEER, ROOT]),
        ("--client-cert-allowed-hostname=controller-0", [PEER], [PEER, ROOT]),
        ("--peer-crl-file=CRL", [PEER, ROOT], [ROOT]),
        ("--peer-cert-allowed-cn=root", [PEER, ROOT], [ROOT]),
        ("--peer-cert-allowed-hostname=controller-0", [PEER, ROOT], [PEER]),
    ],
)
def test_whose_certificates_each_port_accepts(
    flag: str, for_clients: list[str], for_peers: list[str], secure: Member
) -> None:
    async def scenario() -> None:
        for url, expected in ((secure.url, for_clients), (secure.peer_url, for_peers)):
            assert await accepted_by(url, secure, PEER, ROOT, "admin") == expected

    flag = flag.replace("CRL", str(revocation_of(secure, PEER)))
    secure.run(scenario, *certificates(secure), flag, real_time=True)


def test_the_certificates_and_the_suites_of_both_ports(secure: Member) -> None:
    async def scenario() -> None:
        for port, stem in ((secure.port, "apiserver"), (secure.peer_port, PEER)):
            found = await clients.handshake(port, pair=secure.files.pair(ROOT))
            assert found and found[:2] == (clients.der(secure.files.pem(stem)), shared.SUITE_IN_OPENSSL)

    protocol = (f"--cipher-suites={shared.SUITE}", "--tls-max-version=TLS1.2")
    secure.run(scenario, *certificates(secure), *protocol, real_time=True)


def test_self_signed_certificates(secure: Member) -> None:
    async def scenario() -> None:
        for port in (secure.port, secure.peer_port):
            assert not await clients.handshake(port, only=ssl.TLSVersion.TLSv1_2)
            found = await clients.handshake(port)
            assert found
            certificate = x509.load_der_x509_certificate(found.certificate)
            assert (certificate.not_valid_after_utc - certificate.not_valid_before_utc).days == 3 * 365

    flags = ("--auto-tls=true", "--peer-auto-tls=true", "--self-signed-cert-validity=3")
    secure.run(scenario, *flags, "--tls-min-version=TLS1.3", real_time=True)


def test_a_member_shows_its_client_certificate_to_peers(secure: Member) -> None:
    port, files, names = free_port(), secure.files, []

    def accept(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        names.append(tlsutil.identity(writer.get_extra_info("ssl_object").getpeercert(True)).common_name)
        writer.transport.abort()

    async def scenario() -> None:
        context = tlsutil.server_context(*files.pair(SERVER), files.pem("etcd-ca"))
        async with await asyncio.start_server(accept, "127.0.0.1", port, ssl=context):
            await poll_async(lambda: names)

    pair = (f"--peer-client-cert-file={files.pem(ROOT)}", f"--peer-client-key-file={files.pair(ROOT)[1]}")
    cluster = f"--initial-cluster=default={secure.peer_url},other=https://127.0.0.1:{port}"
    secure.run(scenario, *certificates(secure), *pair, cluster, real_time=True)
    assert set(names) == {"root"}


def test_the_authentication_of_peers_needs_a_ca(secure: Member) -> None:
    """With a CA, peers always need a certificate, as in etcd. So the flag only insists on the CA."""
    assert secure.exit_status("--auto-tls", "--peer-auto-tls", "--peer-client-cert-auth=true") == 1
    assert "--peer-client-cert-auth needs --peer-trusted-ca-file" in secure.log


def test_every_flag_has_a_test() -> None:
    assert not untested(app.declare_flags(), __file__, elsewhere=ELSEWHERE)
