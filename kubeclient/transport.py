"""Address and credentials for the apiserver, from a kubeconfig or from the pod's service account."""

from __future__ import annotations

import os
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from apimachinery.userfiles.text import decoded
from componentbase import tlsutil
from kubeclient.http1.message import Transport
from kubeclient.http1.pool import LIMIT, Pool
from kubeclient.tls import tls_context
from kubeclient.watches import SharedWatches

if TYPE_CHECKING:
    from pki import kubeconfig

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
TOKEN_REFRESH = 60.0
"""Seconds after which a token file is read again.

The kubelet replaces the token long before it expires.
"""


class NotInCluster(Exception):
    """The process does not run in a pod, or the pod has no service account token."""


class TokenFile:
    """A bearer token from a file that is read again at intervals."""

    def __init__(self, path: Path, monotonic: Callable[[], float], token: str = "") -> None:
        self._path = path
        self._monotonic = monotonic
        self._token = token
        self._read_at = float("-inf")

    def __call__(self) -> str:
        """The token. While the file is missing or empty, it is the last one. Raises OSError without any."""
        now = self._monotonic()
        if now - self._read_at >= TOKEN_REFRESH:
            try:
                self._token = self._read() or self._token
            except OSError:
                if not self._token:
                    raise
            self._read_at = now
        return self._token

    def note_refusal(self) -> None:
        """The server has returned 401, so the next call reads the file."""
        self._read_at = float("-inf")

    def _read(self) -> str:
        token = decoded(self._path.read_bytes()).strip()
        if not token.isascii() or not token.isprintable():
            raise OSError(f"{self._path}: a token must be one line of ASCII characters")
        return token


@dataclass(frozen=True, slots=True)
class Target:
    """The address of the apiserver, and the credentials."""

    server: str
    context: ssl.SSLContext | None = None
    token: Callable[[], str] | None = None
    proxy: str = field(default="", repr=False)  # its URL may have a password
    http2_context: Callable[[], ssl.SSLContext] | None = field(default=None, repr=False, compare=False)


def load(path: str | Path, master: str = "") -> Target:
    """The target of `--kubeconfig` and `--master`, or without both that of the pod.

    Raises the errors of both ways.
    """
    if not path and not master:
        return in_cluster(time.monotonic, SERVICE_ACCOUNT)
    return target_of(_configured(path, master))


def load_anonymous(path: str | Path, master: str = "") -> Target:
    """The server that `load` finds, without any credentials."""
    if not path and not master:
        return replace(load(path), token=None)
    return target_of(_configured(path, master).anonymous())


def load_ca(path: str | Path, master: str = "") -> bytes | None:
    """The CA of the server that `load` finds."""
    if not path and not master:
        return (SERVICE_ACCOUNT / "ca.crt").read_bytes()
    return _configured(path, master).ca_pem


def _configured(path: str | Path, master: str) -> kubeconfig.Kubeconfig:
    from pki import kubeconfig  # a daemon in a pod has no kubeconfig, and YAML takes 20 ms to import

    """The kubeconfig, with `master` as its server. Without a kubeconfig, the client is anonymous."""
    if not master:
        return kubeconfig.load(path)
    # As in client-go, an address without a scheme means plain HTTP, and that gets no credentials.
    server = master.rstrip("/") if "://" in master else f"http://{master.rstrip('/')}"
    config = kubeconfig.load(path, server=server) if path else kubeconfig.Kubeconfig(server)
    return config if server.startswith("https://") else config.anonymous()


def from_kubeconfig(path: str | Path) -> Target:
    """The current context of a kubeconfig. Raises pki.kubeconfig.KubeconfigError, OSError, ssl.SSLError."""
    return target_of(_configured(path, ""))


def target_of(config: kubeconfig.Kubeconfig) -> Target:
    """The server of a kubeconfig, and the way to it. Raises OSError, ssl.SSLError."""
    context = following_files(config) if config.server.startswith("https://") else None
    http2 = partial(following_files, config, http2=True) if context else None
    return Target(config.server, context, token_source(config), config.proxy, http2)


def token_source(config: kubeconfig.Kubeconfig) -> Callable[[], str] | None:
    """A function that returns the kubeconfig's bearer token; None if it has none.

    As in client-go, a token file is read again. An embedded token is not.
    """
    token = config.token or ""
    if config.token_file:
        return TokenFile(config.token_file, time.monotonic, token)
    return (lambda: token) if token else None


def following_files(config: kubeconfig.Kubeconfig, *, http2: bool = False) -> ssl.SSLContext:
    """A TLS context that follows the files of a kubeconfig.

    As in client-go, the files of the CA, the certificate and its key are read again when they change.
    """

    def build() -> ssl.SSLContext:
        current = replace(
            config,
            ca_pem=config.ca_file.read_bytes() if config.ca_file else config.ca_pem,
            cert_pem=config.cert_file.read_bytes() if config.cert_file else config.cert_pem,
            key_pem=config.key_file.read_bytes() if config.key_file else config.key_pem,
        )
        return tls_context(current, http2=http2)

    files = [file for file in (config.ca_file, config.cert_file, config.key_file) if file]
    return tlsutil.ReloadingContext(build, *files) if files else build()


def in_cluster(
    monotonic: Callable[[], float], folder: Path = SERVICE_ACCOUNT, environ: dict[str, str] | None = None
) -> Target:
    """The target from the pod's own service account: API address, cluster CA and token.

    Raises NotInCluster.
    """
    env = os.environ if environ is None else environ
    host, port = env.get("KUBERNETES_SERVICE_HOST"), env.get("KUBERNETES_SERVICE_PORT")
    if not host or not port:
        raise NotInCluster("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be set")
    token = TokenFile(folder / "token", monotonic)
    try:
        token()
        context = _trusting(folder / "ca.crt")
    except OSError as error:
        raise NotInCluster(f"no usable service account in {folder}: {error}") from error
    authority = f"[{host}]" if ":" in host else host
    http2 = partial(_trusting, folder / "ca.crt", http2=True)
    return Target(f"https://{authority}:{port}", context, token, http2_context=http2)


def _trusting(ca: Path, *, http2: bool = False) -> ssl.SSLContext:
    return tlsutil.ReloadingContext(lambda: tlsutil.client_context(ca, http2=http2), ca)


def open_transport(target: Target, limit: int = LIMIT) -> Transport:
    """A pool of connections to the target's server, opened when needed. Raises ValueError for a bad URL."""
    pool = Pool(target.server, target.context, limit=limit, proxy=target.proxy)
    return SharedWatches(pool, target.http2_context) if target.http2_context else pool
