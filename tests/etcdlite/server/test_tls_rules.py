"""Self-signed certificates, versions and suites of TLS, and rules for the other side's certificate.

The real etcd gives the same results.
"""

from __future__ import annotations

import datetime
import socket
import ssl
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from componentbase import tlsutil
from componentbase.http2.frames import PREFACE
from etcdlite.server.tls import CertificateRules
from pki import ca
from pki.clock import utc_now
from tests.etcdlite.server.certificates import make_pki, server_flags
from tests.etcdlite.server.members import member, running
from tests.support.ports import free_port

KINDS = ["etcdlite", pytest.param("etcd", marks=pytest.mark.needs("etcd>=3.5"))]
CERTIFICATE = {
    "serialNumber": "0A",
    "subject": ((("commonName", "peer"),),),
    "subjectAltName": (("DNS", "*.Etcd.test"), ("DNS", "a.test"), ("IP Address", "0:0:0:0:0:0:0:1")),
}


@pytest.mark.parametrize(
    ("rules", "objection"),
    [
        (CertificateRules(revoked=frozenset({11}), common_names=["other", "peer"]), ""),
        (CertificateRules(revoked=frozenset({10})), "revoked"),
        (CertificateRules(common_names=["Peer"]), "'peer' is not allowed"),
        (CertificateRules(hostnames=["b.test", "A.test."]), ""),
        (CertificateRules(hostnames=["m0.etcd.test"]), ""),
        (CertificateRules(hostnames=["::1"]), ""),
        (CertificateRules(hostnames=["a.m0.etcd.test", "etcd.test", "peer", "127.0.0.1"]), "not valid for"),
    ],
)
def test_rules(rules: CertificateRules, objection: str) -> None:
    found = rules.objection(CERTIFICATE)
    assert objection in found and bool(found) is bool(objection)


def test_without_a_certificate_no_name_is_allowed() -> None:
    assert CertificateRules(common_names=["a"]).objection({})
    assert CertificateRules(hostnames=["a"]).objection({})


def visit(url: str, context: ssl.SSLContext) -> tuple[str, bytes] | None:
    """The cipher suite and the member's certificate; None if the member hangs up without a word."""
    address = ("127.0.0.1", int(url.rpartition(":")[2]))
    with socket.create_connection(address, 60) as plain:
        try:
            with context.wrap_socket(plain, server_hostname="localhost") as secure:
                found = secure.cipher()[0], secure.getpeercert(binary_form=True)
                secure.sendall(PREFACE + bytes.fromhex("000000040000000000"))
                return found if secure.recv(1) else None
        except ssl.SSLError, ConnectionError:
            return None


def context_of(pki: Path, name: str) -> ssl.SSLContext:
    return tlsutil.client_context(pki / "ca.pem", pki / f"{name}.pem", pki / f"{name}-key.pem", http2=True)


def revoke(pki: Path, name: str) -> Path:
    now = utc_now()
    serial = ca.load_certificate(pki / f"{name}.pem").serial_number
    builder = x509.CertificateRevocationListBuilder(
        issuer_name=ca.load_certificate(pki / "ca.pem").subject,
        last_update=now,
        next_update=now + datetime.timedelta(days=1),
        revoked_certificates=[x509.RevokedCertificateBuilder(serial, now).build()],
    )
    crl = builder.sign(ca.load_key(pki / "ca-key.pem"), hashes.SHA256())
    (pki / "revoked.crl").write_bytes(crl.public_bytes(serialization.Encoding.DER))
    return pki / "revoked.crl"


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_a_revoked_client_and_other_suites_are_refused(kind: str, tmp_path: Path) -> None:
    pki = make_pki(tmp_path)
    flags = [
        *server_flags(pki),
        f"--client-crl-file={revoke(pki, 'client')}",
        "--tls-max-version=TLS1.2",
        "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    ]
    other_suite = context_of(pki, "server")
    other_suite.set_ciphers("ECDHE-ECDSA-AES256-GCM-SHA384")
    with running(kind, tmp_path, extra=flags, scheme="https") as one:
        assert visit(one.client_url, context_of(pki, "server"))[0] == "ECDHE-ECDSA-AES128-GCM-SHA256"
        assert visit(one.client_url, context_of(pki, "client")) is None
        assert visit(one.client_url, other_suite) is None


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("host", "is_served"), [("localhost", True), ("other.test", False)])
def test_a_client_needs_the_allowed_hostname(kind: str, host: str, is_served: bool, tmp_path: Path) -> None:
    pki = make_pki(tmp_path)
    flags = [*server_flags(pki), f"--client-cert-allowed-hostname={host}"]
    with running(kind, tmp_path, extra=flags, scheme="https") as one:
        assert bool(visit(one.client_url, context_of(pki, "client"))) is is_served


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_a_peer_needs_the_allowed_common_name(kind: str, tmp_path: Path) -> None:
    pki = make_pki(tmp_path)
    flags = [flag.replace("--", "--peer-", 1) for flag in server_flags(pki)]
    cluster = f"m0=https://127.0.0.1:{free_port()}"
    one = member(kind, tmp_path, cluster=cluster, extra=[*flags, "--peer-cert-allowed-cn=server"])
    one.start()
    try:
        one.wait_ready()
        visit(one.peer_url, context_of(pki, "server"))
        assert "certificate authentication failed" not in one.log.read_text()
        assert visit(one.peer_url, context_of(pki, "client")) is None
        one.wait_until(lambda: "client certificate authentication failed" in one.log.read_text())
    finally:
        one.kill()


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_members_with_self_signed_certificates_form_a_cluster(kind: str, tmp_path: Path) -> None:
    cluster = ",".join(f"{name}=https://127.0.0.1:{free_port()}" for name in ("m0", "m1"))
    flags = ["--auto-tls", "--peer-auto-tls", "--self-signed-cert-validity=3"]
    members = [
        member(kind, tmp_path, name, cluster=cluster, extra=flags, scheme="https") for name in ("m0", "m1")
    ]
    served = []
    for _ in range(2):
        try:
            for each in members:
                each.start()
            members[0].wait_ready()
            served.append(
                visit(members[0].client_url, tlsutil.client_context(None, insecure=True, http2=True))
            )
        finally:
            for each in members:
                each.kill()
    kept = ca.load_certificate(tmp_path / "m0/fixtures/client/cert.pem")
    assert [each[1] for each in served] == 2 * [kept.public_bytes(serialization.Encoding.DER)]
    assert (kept.not_valid_after_utc - kept.not_valid_before_utc).days == 3 * 365
    assert (tmp_path / "m0/fixtures/peer/key.pem").stat().st_mode & 0o077 == 0


@pytest.mark.slow
def test_a_revoked_client_is_refused_on_both_ports_if_http_has_its_own(tmp_path: Path) -> None:
    pki = make_pki(tmp_path)
    http_url = f"https://127.0.0.1:{free_port()}"
    flags = [f"--client-crl-file={revoke(pki, 'client')}", f"--listen-client-http-urls={http_url}"]
    with running("etcdlite", tmp_path, extra=[*server_flags(pki), *flags], scheme="https") as one:
        for url in (one.client_url, http_url):
            assert visit(url, context_of(pki, "server"))
            assert visit(url, context_of(pki, "client")) is None
