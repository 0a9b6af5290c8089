"""The variables of the user's shell that reach a host, and the advice about `no_proxy`."""

from __future__ import annotations

import subprocess
import sys
from dataclasses import replace
from ipaddress import IPv4Network

import pytest

from deploy import ROOT, topology
from deploy.bringup import noproxy
from deploy.system import hostenvironment, namespaces

FIXED = {"LANG": "C.UTF-8", "TZ": "UTC"}
KEPT = {"PATH": "/bin", "HARDWAY_OUTSIDE": "none", "PYTHONPATH": "/sources", "SSL_CERT_FILE": "/ca.pem"}
OF_THE_MACHINE = (
    *("TMPDIR", "XDG_RUNTIME_DIR", "ETCD_NAME", "ETCDCTL_ENDPOINTS", "NOTIFY_SOCKET", "LC_ALL", "LANG"),
    *(
        "https_proxy",
        "NO_PROXY",
        "CONTAINERD_ADDRESS",
        "KUBECONFIG",
        "PYTHONWARNINGS",
        "AWS_SECRET_ACCESS_KEY",
    ),
    *("HARDWAY_CONDA_CHANNEL", "AWS_SECRET_ACCESS_KEY", "TZ"),
)
SHELL = KEPT | dict.fromkeys(OF_THE_MACHINE, "private") | {"TERM": "xterm"}
LAB = topology.load(ROOT / "deploy/topologies/lab.yaml")


def test_only_the_listed_variables_are_inherited() -> None:
    assert hostenvironment.for_host(SHELL) == KEPT | FIXED


def test_a_command_also_gets_the_terminal_and_the_tools_of_its_host() -> None:
    found = hostenvironment.for_command(SHELL)
    assert found == KEPT | FIXED | {
        "TERM": "xterm",
        "KUBECONFIG": hostenvironment.ADMIN,
        "PATH": found["PATH"],
    }
    assert found["PATH"].startswith("/run/hardway/bin:") and found["PATH"].endswith(":/bin")


def test_the_command_line_for_a_host_drops_the_callers_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONTAINERD_ADDRESS", "private")
    words = namespaces.inside(1, ["env"])
    printed = subprocess.check_output(words[words.index("--") + 1 :], text=True)
    assert "TZ=UTC\n" in printed and "private" not in printed


def test_a_forked_daemon_keeps_neither_the_zone_nor_the_variables_of_the_shell() -> None:
    program = (
        "import time; from deploy.system import hostenvironment; time.localtime(); hostenvironment.adopt();"
        "print(time.localtime(0).tm_gmtoff, b'private' in open('/proc/self/environ', 'rb').read())"
    )
    shell = {"TZ": "JST-9", "TOKEN": "private"}
    assert subprocess.check_output([sys.executable, "-c", program], env=shell, cwd=ROOT) == b"0 False\n"


def test_the_manual_lists_them() -> None:
    page = (ROOT / "docs/hosts.md").read_text()
    names = hostenvironment.INHERITED + hostenvironment.TERMINAL
    assert [name for name in names if f"`{name}`" not in page] == []


@pytest.mark.parametrize(
    ("variables", "value"),
    [
        ({}, "localhost,127.0.0.0/8"),
        ({"NO_PROXY": "localhost, 127.0.0.1,"}, "localhost,127.0.0.1,127.0.0.0/8"),
        ({"no_proxy": "localhost,127.0.0.0/8", "NO_PROXY": "fd00::/8"}, "localhost,127.0.0.0/8,fd00::/8"),
        ({"no_proxy": "*.corp,localhost"}, "'*.corp,localhost,127.0.0.0/8'"),
        ({"no_proxy": "localhost,127.0.0.1/8"}, ""),
        ({"NO_PROXY": "*"}, ""),
    ],
)
def test_the_value_that_no_proxy_needs(variables: dict[str, str], value: str) -> None:
    (found,) = noproxy.findings(LAB, {"https_proxy": "http://me:secret@proxy.test", **variables})
    assert found.fix == (value and f"export no_proxy={value} NO_PROXY={value}")
    assert found.ok == (not value) and "secret" not in found.text
    assert list(noproxy.findings(LAB, variables)) == []


def test_no_proxy_needs_the_addresses_beyond_loopback() -> None:
    network = replace(LAB.network, load_balancers=IPv4Network("198.51.100.0/24"))
    cluster = replace(LAB, outside=("192.0.2.7", 6443), network=network)
    (found,) = noproxy.findings(cluster, {"ALL_PROXY": "proxy.test", "no_proxy": "localhost,127.0.0.0/8"})
    assert "lacks 192.0.2.7,198.51.100.0/24," in found.text
