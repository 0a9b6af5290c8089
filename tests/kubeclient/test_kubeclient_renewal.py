"""A client that stays open sends the credentials that its kubeconfig's files have now."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from componentbase import tlsutil
from kubeclient import transport
from kubeclient.http1.message import Request
from kubeclient.rest import RestClient
from tests.componentbase.conftest import Certificates
from tests.componentbase.conftest import certificates as certificates
from tests.componentbase.httpapp import respond, serving
from tests.kubeclient.loops import on_loop


def write_kubeconfig(folder: Path, port: int, ca: Path, user: dict[str, str]) -> Path:
    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(ca)}
    document = {
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": user}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "c",
    }
    (folder / "kubeconfig").write_text(json.dumps(document))
    return folder / "kubeconfig"


def test_a_refused_token_is_read_again_at_once(certificates: Certificates, tmp_path: Path) -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        await respond(send, 200 if (b"authorization", b"Bearer new") in scope["headers"] else 401, b"")

    async def test() -> None:
        async with serving(
            app, tlsutil.server_context(certificates.server.cert, certificates.server.key)
        ) as port:
            (tmp_path / "token").write_text("old")
            path = write_kubeconfig(tmp_path, port, certificates.ca, {"tokenFile": "token"})
            async with RestClient.from_kubeconfig(path) as client:
                for text, status in (("old", 401), ("", 401), ("a\nb", 401), ("\ufeffnew\r\n", 200)):
                    (tmp_path / "token").write_text(text)
                    assert (await client.raw("GET", "/")).status == status
            assert transport.load_anonymous(path).token is None

    on_loop(test)


@pytest.mark.parametrize("watch", [False, True])
def test_a_renewed_certificate_replaces_the_open_connections(
    certificates: Certificates, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, watch: bool
) -> None:
    monkeypatch.setattr(tlsutil, "RELOAD_SECONDS", 0.0)
    first, second = certificates.client, certificates.server
    (tmp_path / "cert").write_bytes(first.cert.read_bytes())
    (tmp_path / "key").write_bytes(first.key.read_bytes())

    async def app(scope: Any, receive: Any, send: Any) -> None:
        name = tlsutil.identity(scope["extensions"]["tls"]["peer_cert_der"]).common_name
        await respond(send, 200, f"{name} {scope['client'][1]}".encode())

    async def test() -> None:
        async def seen() -> list[bytes]:
            """The name in the certificate, and the client's port."""
            response = await sender.send(Request("GET", b"/", [(b"Host", b"localhost")], stream=watch))
            return (await response.read()).split()

        context = tlsutil.server_context(second.cert, second.key, certificates.ca, http2=True)
        async with serving(app, context) as port:
            user = {"client-certificate": "cert", "client-key": "key"}
            sender = transport.open_transport(
                transport.load(write_kubeconfig(tmp_path, port, certificates.ca, user))
            )
            before = await seen()
            assert before[0] == b"admin"
            (tmp_path / "cert").write_bytes(second.cert.read_bytes())
            assert await seen() == before, "a certificate without its key is not used"
            (tmp_path / "key").write_bytes(second.key.read_bytes())
            after = await seen()
            assert after[0] == b"server"
            assert await seen() == after
            await sender.aclose()

    on_loop(test)
