"""The recipes of docs/configure.md that change the API server, each with a check that it still works."""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import jwt
import yaml
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.e2e.cluster import run

ISSUER = "https://127.0.0.1:9443"  # on the controller's own loopback
# The identity provider is a service of the owner's. So it needs a program, a unit and files on the host.
PROVIDER = """
import http.server, os, ssl
os.chdir("/var/lib/issuer")
server = http.server.ThreadingHTTPServer(("127.0.0.1", 9443), http.server.SimpleHTTPRequestHandler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("/etc/kubernetes/oidc-ca.pem", "/etc/issuer.key")
server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""
UNIT = """
[Service]
ExecStart=/usr/bin/env python /usr/local/bin/issuer.py
[Install]
WantedBy=multi-user.target
"""
MORE_NAMES = """
cd /etc/kubernetes/pki
names=$(openssl x509 -in apiserver.pem -noout -ext subjectAltName | tail -n 1 | sed "s/IP Address/IP/g")
openssl req -new -key apiserver-key.pem -subj /CN=kube-apiserver -addext "subjectAltName=$names,DNS:$name" |
    openssl x509 -req -copy_extensions copy -CA ca.pem -CAkey ca-key.pem -days 365 -out more-names.pem
"""


@dataclass(frozen=True)
class Recipe:
    """A script for the controller, flags for its API server, and a check that gets the state folder."""

    script: str
    flags: dict[str, str]
    works: Callable[[Path], bool]


def _logs_in(token: str, user: str) -> Callable[[Path], bool]:
    def works(state: Path) -> bool:
        server = yaml.safe_load((state / "pki/admin.kubeconfig").read_text())["clusters"][0]["cluster"][
            "server"
        ]
        options = [
            "--kubeconfig=/dev/null",
            f"--server={server}",
            f"--certificate-authority={state}/pki/ca.pem",
        ]
        return user in run(["kubectl", *options, f"--token={token}", "auth", "whoami"])

    return works


def _writes(files: dict[str, str]) -> str:
    lines = (
        f"printf %s {shlex.quote(text)} | install -D -m 600 /dev/stdin {path}" for path, text in files.items()
    )
    return "\n".join(lines)


def token_file(word: str) -> Recipe:
    path = "/etc/kubernetes/tokens.csv"
    return Recipe(
        _writes({path: f"{word},tester,1000\n"}), {"token-auth-file": path}, _logs_in(word, "tester")
    )


def oidc(word: str) -> Recipe:
    key, user = rsa.generate_private_key(65537, 2048), f"{word}@example.org"
    discovery = {"issuer": ISSUER, "jwks_uri": f"{ISSUER}/keys"}
    public = json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(key.public_key()))
    files = {
        "/var/lib/issuer/.well-known/openid-configuration": json.dumps(discovery),
        "/var/lib/issuer/keys": json.dumps({"keys": [public]}),
        "/usr/local/bin/issuer.py": PROVIDER,
        "/etc/systemd/system/issuer.service": UNIT,
    }
    script = f"""{_writes(files)}
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=issuer \
            -addext subjectAltName=IP:127.0.0.1 -keyout /etc/issuer.key -out /etc/kubernetes/oidc-ca.pem
        systemctl enable issuer
    """
    flags = {
        "oidc-issuer-url": ISSUER,
        "oidc-client-id": "kubernetes",
        "oidc-username-claim": "email",
        "oidc-ca-file": "/etc/kubernetes/oidc-ca.pem",
    }
    claims = {"iss": ISSUER, "aud": "kubernetes", "sub": word, "email": user, "exp": int(time.time()) + 86400}
    return Recipe(script, flags, _logs_in(jwt.encode(claims, jwt.Key.load(key, "RS256")), user))


def second_certificate(word: str) -> Recipe:
    name = f"{word}.example.org"

    def works(state: Path) -> bool:
        options = [f"--kubeconfig={state}/pki/admin.kubeconfig", f"--tls-server-name={name}"]
        return run(["kubectl", *options, "get", "--raw", "/readyz"]) == "ok"

    return Recipe(f"name={name}{MORE_NAMES}", {"tls-cert-file": "/etc/kubernetes/pki/more-names.pem"}, works)


ALL = (token_file, oidc, second_certificate)
