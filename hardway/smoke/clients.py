"""The API clients that the smoke test uses: kubectl, or curl with the certificates from a kubeconfig."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol, Self
from urllib.parse import quote, urlencode

from apimachinery.objects import Object
from deploy.system import scratch
from pki.kubeconfig import load

TIMEOUT = 60.0


class Failed(Exception):
    """Raised when a command or a check fails. The message is the command's output or the reason."""


def run(argv: Sequence[str], *, stdin: str = "", timeout: float = TIMEOUT) -> str:
    """Run a program and return its output. Raises Failed if it times out or exits with an error."""
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    environment["KUBERC"] = "off"  # a kuberc file could override --server
    try:
        done = subprocess.run(
            argv, env=environment, input=stdin, capture_output=True, text=True, timeout=timeout, check=False
        )
    except subprocess.TimeoutExpired:
        raise Failed(f"{argv[0]}: timed out after {timeout:g}s") from None
    return output_of(argv, done)


def output_of(argv: Sequence[str], done: subprocess.CompletedProcess[str]) -> str:
    """Return the standard output of a finished program. Raises Failed if its exit code is not 0."""
    if done.returncode != 0:
        raise Failed((done.stderr or done.stdout).strip() or f"{argv[0]} exited with {done.returncode}")
    return done.stdout


class Client(Protocol):
    """The API operations that the smoke checks need from a client."""

    name: str

    def create(self, path: str, manifest: Object) -> None: ...

    def get(self, path: str) -> Object: ...

    def delete(self, path: str) -> None: ...

    def logs(self, namespace: str, pod: str) -> str: ...

    def execute(self, namespace: str, pod: str, argv: Sequence[str]) -> str: ...


class Curl:
    """An API client that runs curl with a client certificate."""

    name = "curl"

    def __init__(self, kubeconfig: Path, *, server: str = "") -> None:
        config = load(kubeconfig)
        self._server = server or config.server
        self._folder = contextlib.ExitStack()
        home = self._folder.enter_context(scratch.folder())
        self._tls: list[str] = []
        parts = {"cacert": config.ca_pem, "cert": config.cert_pem, "key": config.key_pem}
        for option, pem in parts.items():
            if pem:
                (home / option).touch(mode=0o600)
                (home / option).write_bytes(pem)
                self._tls += [f"--{option}", str(home / option)]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._folder.close()

    def request(self, method: str, path: str, body: Object | None = None) -> tuple[int, str]:
        """Send a request to the API server, and return the status code and the body."""
        argv = ["curl", "--disable"]  # --disable makes curl ignore ~/.curlrc
        argv += ["--silent", "--show-error", "--max-time", "45", "--request", method, *self._tls]
        argv += ["--write-out", "\n%{http_code}", self._server + path]
        if body is not None:
            argv += ["--header", "Content-Type: application/json", "--data-binary", "@-"]
        text, _, code = run(argv, stdin=json.dumps(body) if body is not None else "").rpartition("\n")
        return int(code), text

    def _must(self, method: str, path: str, body: Object | None = None) -> str:
        code, text = self.request(method, path, body)
        if code >= 400:
            raise Failed(f"{method} {path}: {code} {text[:300]}")
        return text

    def create(self, path: str, manifest: Object) -> None:
        self._must("POST", path, manifest)

    def get(self, path: str) -> Object:
        found: Object = json.loads(self._must("GET", path))
        return found

    def delete(self, path: str) -> None:
        self._must("DELETE", path)

    def logs(self, namespace: str, pod: str) -> str:
        return self._must("GET", f"/api/v1/namespaces/{namespace}/pods/{pod}/log")

    def execute(self, namespace: str, pod: str, argv: Sequence[str]) -> str:
        """Run a command in a pod and return its output.

        This calls the kubelet's `run` endpoint through the node proxy, because `exec` needs WebSockets, which
        curl does not support.
        """
        found = self.get(f"/api/v1/namespaces/{namespace}/pods/{pod}")
        node, container = found["spec"]["nodeName"], found["spec"]["containers"][0]["name"]
        query = urlencode({"command": argv}, doseq=True, quote_via=quote)
        return self._must("POST", f"/api/v1/nodes/{node}/proxy/run/{namespace}/{pod}/{container}?{query}")


class Kubectl:
    """An API client that runs the standard kubectl binary."""

    name = "kubectl"

    def __init__(self, kubeconfig: Path) -> None:
        self._argv = ["kubectl", "--kubeconfig", str(kubeconfig), "--request-timeout=45s"]

    def create(self, path: str, manifest: Object) -> None:
        run([*self._argv, "create", "-f", "-"], stdin=json.dumps(manifest))

    def get(self, path: str) -> Object:
        found: Object = json.loads(run([*self._argv, "get", "--raw", path]))
        return found

    def delete(self, path: str) -> None:
        run([*self._argv, "delete", "--raw", path])

    def logs(self, namespace: str, pod: str) -> str:
        return run([*self._argv, "logs", "-n", namespace, pod])

    def execute(self, namespace: str, pod: str, argv: Sequence[str]) -> str:
        return run([*self._argv, "exec", "-n", namespace, pod, "--", *argv])


def has_kubectl() -> bool:
    return shutil.which("kubectl") is not None
