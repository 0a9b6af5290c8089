"""Tests can run against a cluster that is already running. What its kubeconfig lacks is named."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest
import yaml

from hardway.testing import NotAvailable, start
from hardway.testing.controlplane.existing import Existing
from tests.support.ports import free_port

TEXT = """\
apiVersion: v1
kind: Config
current-context: a
contexts: [{{name: a, context: {{cluster: a, user: a}}}}]
clusters: [{{name: a, cluster: {{server: "https://127.0.0.1:{port}", certificate-authority: ca.pem}}}}]
users: [{{name: a, user: {{{user}}}}}]
"""


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("kind: [", "kubeconfig:1: not YAML"),
        (TEXT.format(port=1, user="token: t"), "kubeconfig needs .* a client certificate and its key"),
        (
            TEXT.format(port=1, user="exec: {command: c}"),
            r"kubeconfig:6: users\[0\].user.exec: not supported",
        ),
        (TEXT.format(port=1, user="client-certificate: no.pem"), r"no\.pem"),
    ],
)
def test_a_kubeconfig_that_cannot_be_used(tmp_path: Path, text: str, said: str) -> None:
    (tmp_path / "ca.pem").write_text("a certificate")
    (tmp_path / "kubeconfig").write_text(text)
    with pytest.raises(NotAvailable, match=said):
        Existing(tmp_path / "kubeconfig")


def test_a_server_that_does_not_respond(tmp_path: Path) -> None:
    from hardway.testing.controlplane import certificates

    address = f"https://127.0.0.1:{free_port()}"
    certificates.make(tmp_path / "pki", address)
    with pytest.raises(NotAvailable, match=f"{address} did not respond"):
        Existing(tmp_path / "pki" / "admin.kubeconfig")


@pytest.mark.slow
def test_no_field_of_a_kubeconfig_is_dropped(tmp_path: Path) -> None:
    with contextlib.closing(start()) as cluster:

        def existing(field: str, value: str) -> Existing:
            document = yaml.safe_load(cluster.kubeconfig.read_text())
            document["clusters"][0]["cluster"][field] = value
            (tmp_path / "kubeconfig").write_text(yaml.safe_dump(document))
            return Existing(tmp_path / "kubeconfig")

        existing("tls-server-name", "localhost").close()
        with pytest.raises(NotAvailable, match=r"not valid for 'another\.example'"):
            existing("tls-server-name", "another.example")
        with pytest.raises(NotAvailable, match="proxy-url: not supported"):
            existing("proxy-url", "http://127.0.0.1:1")
