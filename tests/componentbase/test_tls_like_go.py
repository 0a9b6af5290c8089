"""Clients and servers accept the certificates that Go accepts. The certificates are made by `openssl`."""

from __future__ import annotations

import logging
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import Mock

import pytest

from componentbase import log, peerverify, tlserrors, tlsutil
from tests.componentbase.handshakes import accepted

NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
# Name -> extensions, good for a server, good for a client.
USAGES = {
    "netscape-client": ("nsCertType=client extendedKeyUsage=serverAuth,clientAuth", True, True),
    "netscape-server": ("nsCertType=server", True, True),
    "only-client": ("nsCertType=server extendedKeyUsage=clientAuth", False, True),
    "only-server": ("nsCertType=client extendedKeyUsage=serverAuth", True, False),
    "any": ("extendedKeyUsage=anyExtendedKeyUsage", True, True),
    "mail": ("extendedKeyUsage=emailProtection", False, False),
}


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Two roots without a key usage, an intermediate CA, and leaves."""
    folder = tmp_path_factory.mktemp("openssl")

    def openssl(*words: str) -> None:
        subprocess.run(["openssl", *words], cwd=folder, check=True, capture_output=True)

    for name in ("root", "other"):
        openssl("req", "-x509", *NEW_KEY, "-keyout", f"{name}.key", "-subj", f"/CN={name}", "-out", name)
    for name, issuer, extension in (
        ("middle", "root", "basicConstraints=CA:true"),
        ("leaf", "root", "subjectAltName=DNS:hook.example"),
        ("sibling", "root", "subjectAltName=DNS:hook.example"),
        ("below", "middle", "subjectAltName=DNS:hook.example"),
        ("hook.example", "root", "extendedKeyUsage=serverAuth"),
        *((name, "root", f"{usage} subjectAltName=DNS:hook.example") for name, (usage, *_) in USAGES.items()),
    ):
        (folder / "extension").write_text(extension.replace(" ", "\n"))
        openssl("req", *NEW_KEY, "-keyout", f"{name}.key", "-subj", f"/CN={name}", "-out", "request")
        signer = ("-CA", issuer, "-CAkey", f"{issuer}.key", "-CAcreateserial")
        openssl("x509", "-req", "-in", "request", *signer, "-extfile", "extension", "-out", name)
    return folder


CHAINS = [
    ("root", "leaf", True),
    ("leaf", "leaf", True),  # as envtest does it
    ("middle", "below", True),
    ("root", "below", False),  # the intermediate CA is not sent
    ("other", "leaf", False),
    ("sibling", "leaf", False),
    ("middle", "leaf", False),
]


@pytest.mark.parametrize(("trusted", "presented", "right"), [*CHAINS, ("root", "hook.example", False)])
def test_servers_that_a_client_trusts(made: Path, trusted: str, presented: str, right: bool) -> None:
    server = tlsutil.server_context(made / presented, made / f"{presented}.key")
    assert accepted(tlsutil.client_context(made / trusted), server) == right


@pytest.mark.parametrize(("trusted", "presented", "right"), CHAINS)
def test_clients_that_a_server_trusts(made: Path, trusted: str, presented: str, right: bool) -> None:
    server = tlsutil.server_context(made / "leaf", made / "leaf.key", made / trusted, require_client=True)
    client = tlsutil.client_context(None, made / presented, made / f"{presented}.key", insecure=True)
    assert accepted(client, server) == right


@pytest.mark.parametrize(
    ("host", "name", "right"), [("127.0.0.1", "hook.example", True), ("hook.example", "another", False)]
)
def test_a_server_name_replaces_the_host(made: Path, host: str, name: str, right: bool) -> None:
    server = tlsutil.server_context(made / "leaf", made / "leaf.key")
    assert accepted(tlsutil.client_context(made / "root", server_name=name), server, host) == right


def test_a_bundle_may_have_other_text(made: Path) -> None:
    blocks = "".join((made / name).read_text() for name in ("other", "other.key", "root"))
    bundle = f"\ufeff# Prüfstelle\n{blocks}end".replace("\n", "\r\n").encode()
    server = tlsutil.server_context(made / "leaf", made / "leaf.key")
    assert accepted(tlsutil.client_context(bundle), server)
    with pytest.raises(ssl.SSLError, match="unable to parse bytes as PEM block"):
        tlsutil.client_context(b"no certificate")


@pytest.mark.parametrize("trusted", ["root", "other"])
@pytest.mark.parametrize("name", USAGES)
def test_only_the_extended_key_usage_counts(made: Path, name: str, trusted: str) -> None:
    pair, (_, for_server, for_client) = (made / name, made / f"{name}.key"), USAGES[name]
    client, server = tlsutil.client_context(made / trusted), tlsutil.server_context(*pair)
    assert accepted(client, server) == (for_server and trusted == "root")
    assert not accepted(client, server, "another.example")
    server = tlsutil.server_context(made / "leaf", made / "leaf.key", made / trusted, require_client=True)
    client = tlsutil.client_context(None, *pair, insecure=True)
    assert accepted(client, server) == (for_client and trusted == "root")


def test_a_refused_client_is_logged_at_a_limited_rate(
    made: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = [0.0]
    monkeypatch.setattr(tlserrors, "_log", log.Limited(logging.getLogger("tls"), lambda: now[0]))
    server = tlsutil.server_context(made / "leaf", made / "leaf.key", made / "other", require_client=True)
    client = tlsutil.client_context(None, made / "leaf", made / "leaf.key", insecure=True)
    for now[0] in (0.0, 9.9, 10.0):
        assert not accepted(client, server)
    assert caplog.text.count("x509: certificate signed by unknown authority") == 2
    for number in range(100):
        tlserrors.log_unverified(str(number))
    assert len(caplog.records) == 1 + log.Limited.TEXTS


def test_threads_give_openssl_the_same_callback(monkeypatch: pytest.MonkeyPatch) -> None:
    """A second one would be freed while OpenSSL has it. If threads make any, both do."""
    library, together = Mock(), threading.Barrier(2, timeout=30)
    install = library.X509_STORE_set_verify_cb
    monkeypatch.setattr(peerverify, "_openssl", lambda: library)
    monkeypatch.setattr(peerverify, "_address", lambda *_: 1)
    monkeypatch.setattr(peerverify, "_ErrorCallback", lambda _: together.wait())
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(peerverify.check_usage_as_go, [ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)] * 2))
    first, second = (call.args[1] for call in install.call_args_list)
    assert first is second


def test_an_error_in_a_callback_refuses_the_certificate(monkeypatch: pytest.MonkeyPatch) -> None:
    library = Mock()
    library.X509_verify_cert.side_effect = library.X509_STORE_CTX_get_error.side_effect = MemoryError
    monkeypatch.setattr(peerverify, "_openssl", lambda: library)
    callbacks = [peerverify.PeerVerifier(library).callback, *peerverify._USAGE_CALLBACKS.values()]
    assert [callback(0, 0) for callback in callbacks] == [0, 0, 0]
