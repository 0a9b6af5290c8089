"""kubeconfigs are written and read back. Unsupported fields are refused by name."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

import pytest

from pki.kubeconfig import Kubeconfig, KubeconfigError, build, dump, load, parse, single

WRITTEN = build("lab", "https://10.0.0.1:6443", b"CA", b"CERT", b"KEY", user="admin")


def config(user: dict[str, Any], cluster: dict[str, Any] | None = None) -> dict[str, Any]:
    return {
        "current-context": "x",
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": "https://h:1/", **(cluster or {})}}],
        "users": [{"name": "u", "user": user}],
    }


def test_round_trip(tmp_path: Path) -> None:
    path = tmp_path / "config"
    path.write_bytes(dump(WRITTEN))
    assert load(path) == Kubeconfig("https://10.0.0.1:6443", b"CA", b"CERT", b"KEY")


def test_files_are_read_relative_to_the_kubeconfig(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_bytes(b"CA")
    (tmp_path / "token").write_text("secret\n")
    found = parse(config({"tokenFile": "token"}, {"certificate-authority": "ca.pem"}), tmp_path)
    assert (found.server, found.ca_pem, found.token) == ("https://h:1", b"CA", "secret")


def test_a_foreign_field_is_named_and_ignored(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "config"
    path.write_bytes(dump(config({}, {"colour": "red"})))
    assert load(path) == Kubeconfig("https://h:1")
    assert caplog.messages == [f"{path}:11: clusters[0].cluster.colour: unknown field, ignored"]


def test_data_wins_over_files(tmp_path: Path) -> None:
    data = base64.b64encode(b"inline").decode()
    user = {"client-certificate": "absent.pem", "client-certificate-data": data}
    assert parse(config(user), tmp_path).cert_pem == b"inline"


def test_repr_shows_no_secret() -> None:
    text = repr(Kubeconfig("https://h", b"CA", b"CERT", b"KEY", "token"))
    assert text == "Kubeconfig(server='https://h')"


@pytest.mark.parametrize(
    ("document", "message"),
    [
        ({}, "current-context: must be set"),
        ({"current-context": "x"}, "contexts: no entry named 'x'"),
        ({**config({}), "clusters": []}, "clusters: no entry named 'c'"),
        ({**config({}), "users": []}, "users: no entry named 'u'"),
        (config({}, {"server": ""}), "server: must be set"),
        (config({"exec": {"command": "aws"}}), r"users\[0\].user.exec: not supported"),
        (config({"username": "a", "password": "b"}), r"users\[0\].user.username: not supported"),
        (config({"client-key-data": "%%%"}), "client-key-data: not base64"),
    ],
)
def test_refusals(document: dict[str, Any], message: str, tmp_path: Path) -> None:
    with pytest.raises(KubeconfigError, match=message):
        parse(document, tmp_path)


@pytest.mark.parametrize(("text", "message"), [("[", "not YAML"), ("- a", "must be a mapping")])
def test_the_file_is_named(text: str, message: str, tmp_path: Path) -> None:
    path = tmp_path / "broken"
    path.write_text(text)
    with pytest.raises(KubeconfigError, match=f"broken:1: {message}"):
        load(path)


@pytest.mark.parametrize(
    "cluster",
    [
        {"server": "https://[::1"},
        {"server": "https://host:99999"},
        {"server": "https://host:port"},
        {"server": "https://a..b"},
        {"server": "https://a b"},
        {"server": "ftp://host"},
        {"server": "https://host", "proxy-url": "http://ann:secret@host:port"},
    ],
)
def test_a_bad_url_is_refused_with_its_field(tmp_path: Path, cluster: dict[str, str]) -> None:
    with pytest.raises(KubeconfigError, match=f"{[*cluster][-1]}: .*is not a URL") as raised:
        parse(single("a", cluster, "ann", {}), tmp_path)
    assert "secret" not in str(raised.value)
