"""The variables of the user's shell that reach a host."""

from __future__ import annotations

from deploy import ROOT
from deploy.hosts import environment


def test_only_the_listed_variables_are_inherited() -> None:
    kept = {"PATH": "/bin", "HARDWAY_OUTSIDE": "none", "PYTHONPATH": "/sources", "SSL_CERT_FILE": "/ca.pem"}
    proxies = {"https_proxy": "http://proxy.test", "NO_PROXY": ".test"}
    others = dict.fromkeys(("TMPDIR", "XDG_RUNTIME_DIR", "ETCD_NAME", "NOTIFY_SOCKET", "LC_ALL", "LANG"), "x")
    shell = kept | proxies | others
    assert environment.for_host(shell, with_proxies=False) == kept | {"LANG": "C.UTF-8"}
    assert environment.for_host(shell, with_proxies=True) == kept | proxies | {"LANG": "C.UTF-8"}


def test_the_manual_lists_them() -> None:
    page = (ROOT / "docs/install.md").read_text()
    assert [name for name in environment.INHERITED if f"`{name}`" not in page] == []
