"""Each daemon checks the dates and the chain of a client's certificate for each request."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from apimachinery.errors import StatusError
from apiserver.auth.authenticate import Authenticator
from componentbase import clientcerts, tlsutil
from componentbase.clock import RealClock
from kubeclient.delegated import Delegated
from kubelet.config.file import KubeletConfig
from kubelet.server.auth import Guard
from kubelet.server.refusal import Refused

NO_CLIENT: Any = None


class Holder:
    """A key with its certificate. `pem` has those of its issuers too."""

    def __init__(
        self, name: str, issuer: Holder | None = None, *, hours: int = 9, is_ca: bool = True
    ) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.key_pem = self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        self.name = x509.Name.from_rfc4514_string(f"CN={name}")
        signer, now = issuer or self, datetime.now(UTC)
        dates = now - timedelta(minutes=5), now + timedelta(hours=hours)
        draft = x509.CertificateBuilder(signer.name, self.name, self.key.public_key(), 1, *dates)
        draft = draft.add_extension(x509.BasicConstraints(is_ca, None), critical=True)
        self.pem: bytes = draft.sign(signer.key, hashes.SHA256()).public_bytes(Encoding.PEM)
        self.pem += issuer.pem if issuer else b""


def connect(user: Holder, root: Holder, *, resume: bool = False) -> Any:
    """The certificate as a server that trusts `root` gets it."""
    listener = tlsutil.server_context(root.pem, root.key_pem, root.pem, report_unverified=not resume)
    caller = tlsutil.client_context(None, user.pem, user.key_pem, insecure=True)
    session = None
    for _ in range(2 if resume else 1):
        up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
        client, server = (
            caller.wrap_bio(down, up, session=session),
            listener.wrap_bio(up, down, server_side=True),
        )
        for step in (*[client.do_handshake, server.do_handshake] * 2, client.read):
            with contextlib.suppress(ssl.SSLWantReadError):
                step()
        session, peer = client.session, tlsutil.peer(server)
    assert server.session_reused == resume
    return peer["peer_cert_der"]


def at_api_server(der: bytes, ca: Path) -> str | None:
    with contextlib.suppress(StatusError):
        return Authenticator(ca.read_bytes()).authenticate(der, {}).name
    return None


def at_scheduler(der: bytes, ca: Path) -> str | None:
    delegated = Delegated(NO_CLIENT, time.monotonic, client_ca=ca.read_bytes())
    user = asyncio.run(delegated.authenticate({"headers": [], "extensions": {"tls": {"peer_cert_der": der}}}))
    return user.name if user else None


def at_kubelet(der: bytes, ca: Path) -> str | None:
    config = KubeletConfig(client_ca_file=str(ca), authorization_mode="AlwaysAllow", anonymous=True)
    with contextlib.suppress(Refused):
        return asyncio.run(Guard(NO_CLIENT, config, "n", RealClock()).check("GET", "/pods", "", der)).name
    return None


@pytest.mark.parametrize("user_of", [at_api_server, at_scheduler, at_kubelet])
@pytest.mark.parametrize("hours", [(1, 9, 9), (9, 1, 9), (9, 9, 1)])
def test_access_ends_with_any_certificate_of_the_chain(
    user_of: Callable[[bytes, Path], str | None],
    hours: tuple[int, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    root = Holder("root", hours=hours[0])
    der = connect(Holder("ann", Holder("middle", root, hours=hours[1]), hours=hours[2], is_ca=False), root)
    ca = tmp_path / "ca"
    ca.write_bytes(Holder("root").pem)  # the same name, with another key
    assert user_of(der, ca) is None
    ca.write_bytes(root.pem)
    assert user_of(der, ca) == "ann"
    for now in (time.time() + 7200, time.time() - 7200):
        monkeypatch.setattr(clientcerts, "time", SimpleNamespace(time=lambda now=now: now))
        assert user_of(der, ca) is None


def test_a_user_is_no_intermediate_ca() -> None:
    root = Holder("root")
    assert connect(Holder("admin", Holder("ann", root, is_ca=False), is_ca=False), root) is None


def test_a_resumed_session_keeps_its_chain() -> None:
    root = Holder("root")
    der = connect(Holder("ann", Holder("middle", root), is_ca=False), root, resume=True)
    assert clientcerts.flaw(der, root.pem) == ""
