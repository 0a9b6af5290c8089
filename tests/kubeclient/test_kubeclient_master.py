"""`--master` replaces the server of a kubeconfig, or stands in for one."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from componentbase.flags import FlagError, Flags
from controllers import flags as controllers
from kubeclient import transport
from kubeclient.manager import process
from kubeproxy import options as proxy
from scheduler import app as scheduler


def kubeconfig(tmp_path: Path, server: str) -> Path:
    document = {
        "clusters": [{"name": "c", "cluster": {"server": server, "insecure-skip-tls-verify": True}}],
        "users": [{"name": "u", "user": {"token": "secret"}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "x",
    }
    (tmp_path / "config").write_text(json.dumps(document))
    return tmp_path / "config"


@pytest.mark.parametrize("in_file", ["https://127.0.0.1:1", ""])
@pytest.mark.parametrize(
    ("master", "server", "has_credentials"),
    [
        ("https://localhost:6443/", "https://localhost:6443", True),
        ("http://localhost:8080", "http://localhost:8080", False),
        ("127.0.0.1:8080", "http://127.0.0.1:8080", False),
    ],
)
def test_the_credentials_stay_unless_the_new_server_has_no_tls(
    tmp_path: Path, in_file: str, master: str, server: str, has_credentials: bool
) -> None:
    file = kubeconfig(tmp_path, in_file)
    target, anonymous = transport.load(file, master), transport.load_anonymous(file, master)
    assert (target.server, target.token is not None) == (server, has_credentials)
    assert (anonymous.server, anonymous.token) == (server, None)


def test_it_needs_no_kubeconfig() -> None:
    argv = ["--master", "http://localhost:8080"]
    scheduler.configuration(scheduler.declare_flags().parse(argv))
    process.check_flags(controllers.declare_flags().parse(argv))
    assert transport.load("", argv[1]) == transport.Target(argv[1])
    assert transport.load_ca("", argv[1]) is None


@pytest.mark.parametrize("declare", [controllers.declare_flags, scheduler.declare_flags, proxy.declare_flags])
@pytest.mark.parametrize("master", ["ftp://host", "https://", "host:port", "https://[::1"])
def test_what_is_no_address_is_refused(declare: Callable[[], Flags], master: str) -> None:
    with pytest.raises(FlagError, match='for "--master" flag'):
        declare().parse_or_raise([f"--master={master}"])
