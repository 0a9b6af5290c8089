from __future__ import annotations

from pathlib import Path

import pytest

from tests.apiserver.command.server import ApiServer


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ApiServer:
    """A server without sockets and etcd, so that its time passes at once."""
    made = ApiServer(tmp_path)
    made.replace_etcd(monkeypatch)
    made.replace_sockets(monkeypatch)
    return made


@pytest.fixture
def listening(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ApiServer:
    """A server with sockets, but without etcd."""
    made = ApiServer(tmp_path)
    made.replace_etcd(monkeypatch)
    return made
