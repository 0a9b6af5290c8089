"""Expired client certificates: a new one is requested with bootstrap credentials.

Without these, the kubelet waits until the files are replaced.
"""

from __future__ import annotations

import asyncio
import base64
import logging
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from componentbase.clock import RealClock
from componentbase.http.server import serve
from componentbase.tasks import until_one_returns
from kubeclient.transport import Target
from kubelet import app
from kubelet.config.certificates import CertificateStore, signing_request, write_kubeconfig
from kubelet.config.credentials import Credentials, expiry_of
from pki.kubeconfig import load
from tests.kubeclient.loops import eventually
from tests.kubelet.api import KubeletApi
from tests.kubelet.signer import REQUESTS, sign_all, signed

NODE = "worker-0"


def pair(begin: datetime, days: int = 1) -> tuple[bytes, bytes]:
    key = ec.generate_private_key(ec.SECP256R1())
    made = signed(base64.b64decode(signing_request(key, NODE)["spec"]["request"]), begin, days)
    output_format = serialization.PrivateFormat.TraditionalOpenSSL
    return made, key.private_bytes(serialization.Encoding.PEM, output_format, serialization.NoEncryption())


def kubeconfig(path: Path, server: str, held: tuple[bytes, bytes] | None = None) -> Path:
    user: dict[str, Any] = {"token": "abcdef.0123456789abcdef"}
    if held is not None:
        names = ("client-certificate-data", "client-key-data")
        user = {name: base64.b64encode(content).decode() for name, content in zip(names, held, strict=True)}
    document = {
        "clusters": [{"name": "c", "cluster": {"server": server}}],
        "users": [{"name": "u", "user": user}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "c",
    }
    path.write_text(yaml.safe_dump(document))
    return path


def days_ago(days: float) -> datetime:
    return datetime.now(UTC) - timedelta(days=days)


class Wall(RealClock):
    """A clock that tests can set. Sleeping on it takes no time."""

    ahead = 0.0

    def now(self) -> float:
        return super().now() + self.ahead

    async def sleep(self, seconds: float) -> None:
        await super().sleep(0.01)


def test_when_a_kubeconfig_expires(tmp_path: Path) -> None:
    path, begin = tmp_path / "kubeconfig", days_ago(10).replace(microsecond=0)
    assert expiry_of(path) is None
    assert expiry_of(kubeconfig(path, "https://127.0.0.1:6443")) == float("inf")
    kubeconfig(path, "https://127.0.0.1:6443", pair(begin, 3))
    assert expiry_of(path) == (begin + timedelta(days=3)).timestamp()


async def bootstrapped(api: KubeletApi, tmp_path: Path, clock: Wall, port: int) -> Credentials:
    """Credentials from a TLS bootstrap, which are valid for a day and in use."""
    server = f"http://127.0.0.1:{port}"
    bootstrap = kubeconfig(tmp_path / "bootstrap", server)
    store = CertificateStore(tmp_path / "pki")
    made = Credentials(tmp_path / "kubeconfig", str(bootstrap), store, rotate=True)
    async with asyncio.TaskGroup() as group:
        group.create_task(made.had(NODE, clock))
        await asked(api, 1)
        await sign_all(api, days_ago(0.01))
    return made


async def asked(api: KubeletApi, times: int) -> None:
    await api.until(lambda: sum(path.startswith(REQUESTS) for path in api.objects) >= times)


def test_an_expired_certificate_is_requested_anew_with_the_bootstrap_credential(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """An expired certificate cannot authenticate its renewal, so the kubelet repeats the TLS bootstrap."""

    async def play() -> None:
        api, clock = KubeletApi(), Wall()
        listening: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        async with asyncio.timeout(30), asyncio.TaskGroup() as group:
            server = group.create_task(
                serve(api, port=0, on_listening=listening.set_result, shutdown_grace=0.1)
            )
            held = await bootstrapped(api, tmp_path, clock, await listening)
            first = load(held.kubeconfig)
            clock.ahead = 2 * 86_400.0
            await held.spent(NODE, clock)
            again = group.create_task(held.had(NODE, clock))
            await asked(api, 2)
            await sign_all(api, days_ago(-1.9))
            await again
            end = expiry_of(held.kubeconfig)
            assert end is not None and clock.now() < end
            assert load(held.kubeconfig) != first
            server.cancel()

    with caplog.at_level(logging.ERROR):
        asyncio.run(play())
    assert "has expired" in caplog.text


def test_a_kubeconfig_that_still_counts_is_not_bootstrapped_over(tmp_path: Path) -> None:
    path = kubeconfig(tmp_path / "kubeconfig", "https://127.0.0.1:1", pair(days_ago(0.5)))
    before = path.read_bytes()
    credentials = Credentials(path, str(tmp_path / "absent"), CertificateStore(tmp_path / "pki"))
    asyncio.run(credentials.had(NODE, RealClock()))
    assert path.read_bytes() == before


def test_a_ready_made_kubeconfig_is_taken_up_when_it_is_replaced(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = kubeconfig(tmp_path / "kubeconfig", "https://127.0.0.1:1", pair(days_ago(3)))
    credentials = Credentials(path, "", CertificateStore(tmp_path / "pki"))

    async def play() -> None:
        async with asyncio.timeout(10), asyncio.TaskGroup() as group:
            waiting = group.create_task(credentials.spent(NODE, Wall()))
            await eventually(lambda: "has expired" in caplog.text)
            assert not waiting.done()
            kubeconfig(path, "https://127.0.0.1:1", pair(days_ago(0.5)))
            await waiting

    with caplog.at_level(logging.ERROR):
        asyncio.run(play())
    assert "replace the kubeconfig" in caplog.text


def test_the_renewed_certificate_is_noticed_in_its_file(tmp_path: Path) -> None:
    store = CertificateStore(tmp_path / "pki")
    bootstrap = kubeconfig(tmp_path / "bootstrap", "https://127.0.0.1:1")
    for days in (0.6, 0.3):
        key = store.pending_key()
        request = base64.b64decode(signing_request(key, NODE)["spec"]["request"])
        store.store(signed(request, days_ago(days)), key, days_ago(days).timestamp())
        write_kubeconfig(bootstrap, tmp_path / "kubeconfig", store)
        end = expiry_of(tmp_path / "kubeconfig")
        held = x509.load_pem_x509_certificate(store.current.read_bytes())
        assert end == held.not_valid_after_utc.timestamp()
        assert (store.seconds_left(end - 60), store.seconds_left(end + 5)) == (60, -5)


def test_the_first_stops_the_others() -> None:
    ended: list[str] = []

    async def long() -> None:
        try:
            await asyncio.sleep(3600)
        finally:
            ended.append("long")

    asyncio.run(asyncio.wait_for(until_one_returns(long(), asyncio.sleep(0)), 5))
    assert ended == ["long"]


@pytest.mark.parametrize("bootstrap", ["", "/deleted/by/kubeadm"])
def test_a_certificate_is_renewed_without_a_bootstrap_kubeconfig(tmp_path: Path, bootstrap: str) -> None:
    async def play() -> None:
        api, clock = KubeletApi(), Wall()
        listening: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        async with asyncio.timeout(30), asyncio.TaskGroup() as group:
            server = group.create_task(
                serve(api, port=0, on_listening=listening.set_result, shutdown_grace=0.1)
            )
            given = kubeconfig(tmp_path / "kubeconfig", f"http://127.0.0.1:{await listening}")
            before, store = given.read_bytes(), CertificateStore(tmp_path / "pki")
            held = Credentials(given, bootstrap, store, rotate=True)
            await held.had(NODE, clock)
            assert held.in_use == given
            renewed = group.create_task(held.spent(NODE, clock))
            await asked(api, 1)
            await sign_all(api, days_ago(0.01))
            await renewed
            await held.had(NODE, clock)
            assert load(held.in_use).cert_pem == store.current.read_bytes()
            assert given.read_bytes() == before
            server.cancel()

    asyncio.run(play())


def test_the_agent_runs_without_credentials_until_its_certificate_is_issued(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    history: list[str] = []

    async def agent(_: object, target: Target) -> None:
        assert target.token is None
        history.append("with certificate" if store.current.exists() else "anonymous")
        try:
            await asyncio.Event().wait()
        finally:
            history.append("stopped")

    async def play() -> None:
        api = KubeletApi()
        listening: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        async with asyncio.timeout(30), asyncio.TaskGroup() as group:
            server = group.create_task(
                serve(api, port=0, on_listening=listening.set_result, shutdown_grace=0.1)
            )
            bootstrap = kubeconfig(tmp_path / "bootstrap", f"http://127.0.0.1:{await listening}")
            credentials = Credentials(tmp_path / "kubeconfig", str(bootstrap), store)
            kubelet = group.create_task(app.serve_for_ever(Mock(node_name=NODE), credentials))
            await asked(api, 1)
            await eventually(lambda: history == ["anonymous"])
            await sign_all(api, days_ago(0.01))
            await eventually(lambda: history == ["anonymous", "stopped", "with certificate"])
            kubelet.cancel()
            server.cancel()

    store = CertificateStore(tmp_path / "pki")
    monkeypatch.setattr(app, "serve", agent)
    monkeypatch.setattr(app, "QUICK_BOOTSTRAP", 0.0)
    asyncio.run(play())
