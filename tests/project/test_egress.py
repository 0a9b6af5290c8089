"""The guard lets only loopback pass. No packet is sent: a list takes the place of the kernel."""

from __future__ import annotations

import socket

import pytest

from tests.support import egress


def test_only_loopback_reaches_the_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    passed: list[tuple[str, int]] = []
    refused: list[str] = []
    monkeypatch.setattr(socket.socket, "connect", lambda _, address: passed.append(address))
    monkeypatch.setattr(egress, "_namespace_of", lambda _: b"machine")
    egress.watch(monkeypatch, refused)
    with socket.socket() as sock:
        sock.connect(("127.9.7.30", 6443))
        with pytest.raises(OSError, match="machine's network"):
            sock.connect(("192.0.2.30", 6443))
    assert (passed, refused) == ([("127.9.7.30", 6443)], ["192.0.2.30:6443"])


def test_an_old_kernel_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(egress, "SO_NETNS_COOKIE", 9999)  # no kernel knows this option
    assert "needs Linux 5.14" in egress.warning()
    monkeypatch.setattr(egress, "_namespace_of", lambda _: b"machine")
    assert egress.warning() == ""
