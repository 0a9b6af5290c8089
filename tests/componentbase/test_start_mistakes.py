"""A user's mistake stops a daemon with one line that names the flag or the file, and without a traceback."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pki import kubeconfig

pytestmark = pytest.mark.slow

ISSUERS = """
apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
jwt: [{issuer: {url: "https://[::1", audiences: [a]}, claimMappings: {username: {claim: a, prefix: ""}}}]
"""
KUBELET = "kubelet --fail-swap-on=false --node-ip=127.0.0.1 --root-dir=root --cert-dir=root"


def last_words(folder: Path, command: str, cluster: dict[str, Any], user: dict[str, Any]) -> str:
    document = kubeconfig.single("a", {"server": "https://127.0.0.1:1", **cluster}, "a", user)
    (folder / "config").write_bytes(kubeconfig.dump(document))
    (folder / "binary").write_bytes(b"\xff\xfe")
    (folder / "issuers").write_text(ISSUERS)
    argv = [sys.executable, "-m", *command.split()]
    done = subprocess.run(argv, cwd=folder, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode in (1, 2) and "Traceback" not in done.stderr, done.stderr
    return done.stderr


@pytest.mark.parametrize(
    ("cluster", "user", "field"),
    [
        ({"server": "https://:6443"}, {}, "server"),
        ({"server": "https://127.0.0.1:${PORT}"}, {}, "server"),
        ({"server": "https://127.0.0.1:1/\u00fc"}, {}, "server"),
        ({"tls-server-name": "..a"}, {}, "tls-server-name"),
        ({"certificate-authority-data": "YWJj"}, {}, "certificate-authority"),
        ({}, {"client-certificate-data": "YWJj", "client-key-data": "YWJj"}, "client-certificate"),
        ({}, {"token": "\u201ctoken\u201d"}, "token"),
    ],
)
def test_a_mistake_in_a_kubeconfig(
    tmp_path: Path, cluster: dict[str, Any], user: dict[str, Any], field: str
) -> None:
    line = last_words(tmp_path, "scheduler --kubeconfig=config --secure-port=0", cluster, user).splitlines()[
        -1
    ]
    assert " config:" in line and f"{field}: " in line


@pytest.mark.parametrize(
    ("command", "words"),
    [
        ("apiserver --etcd-servers=http://:2379", "--etcd-servers: "),
        ("apiserver --etcd-servers=http://[::1:2379", "--etcd-servers: "),
        ("apiserver --secure-port=64430000", '"--secure-port" flag: must be between 0 and 65535'),
        ("etcdlite --listen-client-urls=http://127.0.0.1:${PORT}", "--listen-client-urls: "),
        (
            "scheduler --kubeconfig=config --secure-port=0 --leader-elect-lease-duration=5s",
            "lease duration (5s)",
        ),
        ("controllers --kubeconfig=config --leader-elect-resource-name=a/b", "--leader-elect-resource-name"),
        ("controllers --kubeconfig=config --root-ca-file=binary", "--root-ca-file: binary"),
        ("clusterdns --forward=dns.example", '"--forward" flag'),
        ("clusterdns --domain=cluster..local", '"--domain" flag'),
        ("apiserver --authentication-config=issuers", "issuer.url is not a URL"),
        ("clusterdns --ready-listen=8181", '"--ready-listen" flag'),
        (f"{KUBELET} --container-runtime-endpoint=tcp://127.0.0.1:1", "container-runtime-endpoint"),
        (f"{KUBELET} --hostname-override=b\u00fcro", "--hostname-override"),
    ],
)
def test_a_mistake_in_a_flag(tmp_path: Path, command: str, words: str) -> None:
    assert words in last_words(tmp_path, command, {}, {})
