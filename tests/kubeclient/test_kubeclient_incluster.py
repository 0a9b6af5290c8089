"""Without a kubeconfig, the scheduler and the managers use the service account of their pod."""

from __future__ import annotations

from pathlib import Path

import pytest

from controllers.flags import declare_flags
from kubeclient import transport
from kubeclient.manager import process
from scheduler import app
from scheduler.pluginargs import ConfigError


@pytest.fixture(autouse=True)
def _pod(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "1")
    monkeypatch.setattr(transport, "SERVICE_ACCOUNT", tmp_path)
    monkeypatch.setattr(transport, "_trusting", lambda ca: None)


def test_a_pod_needs_no_kubeconfig(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("secret")
    (tmp_path / "ca.crt").write_text("the CA")
    app.configuration(app.declare_flags().parse([]))
    process.check_flags(declare_flags().parse([]))
    own, anonymous = transport.load(""), transport.load_anonymous("")
    assert own.token is not None and own.token() == "secret"
    assert (anonymous.server, anonymous.token) == ("https://127.0.0.1:1", None)
    assert transport.load_ca("") == b"the CA"


def test_a_pod_without_a_token_is_told_so() -> None:
    with pytest.raises(ConfigError, match="no usable service account"):
        app.configuration(app.declare_flags().parse([]))
    with pytest.raises(process.BadFlags, match="no usable service account"):
        process.check_flags(declare_flags().parse([]))
