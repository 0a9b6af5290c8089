"""Mutual TLS on the client port and between members: accepted and refused certificates."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import socket
import ssl
from pathlib import Path

import pytest

from componentbase import tlsutil
from componentbase.http2.frames import PREFACE
from componentbase.tasks import all_of
from etcdlite.client import EtcdClient, Unavailable
from etcdlite.client.endpoints import read_credentials
from etcdlite.consensus import transport
from etcdlite.pb import raft_pb2
from tests.e2e.cluster import eventually
from tests.etcdlite.server.certificates import make_pki, server_flags
from tests.etcdlite.server.members import member, running
from tests.support.launcher import Exited
from tests.support.ports import free_port

pytestmark = pytest.mark.medium


def client(url: str, pki: Path, name: str | None, timeout: float = 5.0) -> EtcdClient:
    cert, key = (pki / f"{name}.pem", pki / f"{name}-key.pem") if name else (None, None)
    return EtcdClient([url], ca=pki / "ca.pem", cert=cert, key=key, timeout=timeout)


async def put(each: EtcdClient) -> int:
    async with each:
        return (await each.put(b"k", b"v")).header.revision


async def refused(each: EtcdClient) -> None:
    with pytest.raises(Unavailable):
        await put(each)


@pytest.mark.parametrize("kind", ["etcdlite", "etcd"])
@pytest.mark.parametrize("more", [[], ["--client-cert-auth"]], ids=["trusted-ca-file", "client-cert-auth"])
def test_only_clients_of_the_ca(tmp_path: Path, kind: str, more: list[str]) -> None:
    pki = make_pki(tmp_path)
    flags = [*server_flags(pki), *more]
    with running(kind, tmp_path, extra=flags, scheme="https") as one:
        assert asyncio.run(put(client(one.client_url, pki, "client"))) == 2
        strangers = [client(one.client_url, pki, name, timeout=1.0) for name in (None, "stranger")]
        plain = EtcdClient([one.client_url.replace("https", "http")], timeout=1.0)
        asyncio.run(all_of(refused(each) for each in (*strangers, plain)))
        assert asyncio.run(put(client(one.client_url, pki, "client"))) == 3, "nothing else got in"


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["etcdlite", pytest.param("etcd", marks=pytest.mark.needs("etcd>=3.5"))])
def test_one_port_serves_http_and_https(tmp_path: Path, kind: str) -> None:
    """etcd 3.4.23 has a race at its start, after which its TLS server gets the plain connections too."""
    pki = make_pki(tmp_path)
    one = member(kind, tmp_path, extra=server_flags(pki), scheme="https")
    secure, plain = one.client_url, one.client_url.replace("https", "http")
    one.command = [each + f",{plain}" * each.startswith("--listen-client-urls=") for each in one.command]
    one.start()
    try:
        one.wait_ready()
        assert asyncio.run(put(client(secure, pki, "client", timeout=30))) == 2
        asyncio.run(refused(client(secure, pki, "stranger", timeout=1.0)))
        assert asyncio.run(put(EtcdClient([plain], timeout=30))) == 3
    finally:
        one.stop(signal.SIGTERM)
    assert "Traceback" not in one.log.read_text()


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["etcdlite", "etcd"])
def test_renewed_certificates_are_used_without_a_restart(tmp_path: Path, kind: str) -> None:
    pki = make_pki(tmp_path)
    context = read_credentials(pki / "ca.pem", pki / "stranger.pem", pki / "stranger-key.pem")
    assert context is not None
    context.set_alpn_protocols(["h2"])

    def served(port: int) -> tuple[bytes | None, str | None] | None:
        with (
            contextlib.suppress(OSError),
            socket.create_connection(("127.0.0.1", port), 30) as plain,
            context.wrap_socket(plain, server_hostname="localhost") as secure,
        ):
            secure.sendall(PREFACE)
            if secure.recv(1):  # only now is it known that the member accepts our certificate
                return secure.getpeercert(binary_form=True), secure.selected_alpn_protocol()
        return None

    with running(kind, tmp_path, extra=server_flags(pki), scheme="https") as one:
        port = int(one.client_url.rpartition(":")[2])
        assert served(port) is None
        (pki / "server.pem").unlink()
        make_pki(pki)
        for ending in (".pem", "-key.pem"):
            (pki / f"client{ending}").replace(pki / f"stranger{ending}")
        renewed = ssl.PEM_cert_to_DER_cert((pki / "server.pem").read_text())
        eventually("both sides have new certificates", lambda: served(port) == (renewed, "h2"))


def test_members_of_one_ca_form_a_cluster(tmp_path: Path) -> None:
    pki = make_pki(tmp_path)
    peer = [flag.replace("--", "--peer-", 1) for flag in server_flags(pki)]
    flags = [*server_flags(pki), *peer]
    names = ["m0", "m1", "m2"]
    cluster = ",".join(f"{name}=https://127.0.0.1:{free_port()}" for name in names)
    members = [
        member("etcdlite", tmp_path, name, cluster=cluster, extra=flags, scheme="https") for name in names
    ]
    try:
        for each in members:
            each.start()
        for each in members:
            each.wait_ready()
        revisions = [asyncio.run(put(client(each.client_url, pki, "client"))) for each in members]
        assert revisions == [2, 3, 4]
        known = tlsutil.client_context(pki / "ca.pem", pki / "client.pem", pki / "client-key.pem")
        question = raft_pb2.Hello(ask_members=True)
        assert asyncio.run(transport.query(members[0].peer_url, question, known)).membership.members
        with pytest.raises(OSError):
            unknown = tlsutil.client_context(pki / "ca.pem")
            asyncio.run(transport.query(members[0].peer_url, question, unknown))
    finally:
        for each in members:
            each.stop(9)


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (
            ["--client-cert-auth", "--cert-file=x", "--key-file=y"],
            "--client-cert-auth needs --trusted-ca-file",
        ),
        (["--cert-file=/nowhere/c.pem", "--key-file=/nowhere/k.pem"], "/nowhere/c.pem"),
        (["--cert-file=x"], "--cert-file and --key-file must be given together"),
        (["--listen-client-urls=https://127.0.0.1:1"], "https needs --cert-file and --key-file"),
        (["--initial-cluster=other=http://127.0.0.1:1"], "couldn't find local name 'm0'"),
        (["--election-timeout=200"], "should be at least as 5 times"),
        (["--listen-client-urls=unix:///x"], "is not http"),
        (["--discovery=http://x"], "--discovery is not supported"),
    ],
)
def test_flags_that_cannot_work_are_refused_by_name(tmp_path: Path, flags: list[str], message: str) -> None:
    one = member("etcdlite", tmp_path, extra=flags)
    one.start()
    with pytest.raises(Exited, match=message):
        one.wait_ready()
