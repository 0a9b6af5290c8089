"""The flags that decide who may read a daemon's secure port, and the server that follows them."""

from __future__ import annotations

import contextlib
import time
from pathlib import Path

from componentbase import secureport
from componentbase.clientcerts import AuthorityFile
from componentbase.flags import Flags, Values
from componentbase.health import Receive, Scope, Send
from kubeclient.delegated import HEALTH, App, Delegated, FrontProxy, Guarded
from kubeclient.rest import RestClient


def add_flags(flags: Flags, port: int) -> None:
    """The flags of the secure port, and of delegated authentication and authorization."""
    secureport.add_flags(flags, port)
    flags.string("authentication-kubeconfig", "", "Kubeconfig to check tokens with (default: the daemon's).")
    flags.string("authorization-kubeconfig", "", "Kubeconfig to authorize with (default: the daemon's).")
    flags.strings(
        "authorization-always-allow-paths",
        HEALTH,
        "Paths that anyone may read. A * at the end matches any rest.",
        check=_check_paths,
    )
    flags.string("client-ca-file", "", "CA of client certificates that may read /metrics.")
    flags.string("requestheader-client-ca-file", "", "CA of front proxies, which name the user in headers.")
    flags.strings("requestheader-allowed-names", [], "Common names of front proxies; empty: all.")
    flags.strings("requestheader-username-headers", ["X-Remote-User"], "Headers that name the user.")
    flags.strings("requestheader-group-headers", ["X-Remote-Group"], "Headers that name groups.")
    flags.strings("requestheader-extra-headers-prefix", ["X-Remote-Extra-"], "Prefixes of further headers.")


def _check_paths(paths: list[str]) -> None:
    for path in paths:
        if "*" in path.removesuffix("*"):
            raise ValueError(f'only trailing * allowed in "{path}"')


async def serve(app: App, values: Values, name: str, own: RestClient, client_ca: bytes | None = None) -> None:
    """Serve until cancelled. `own` is the daemon's client, `client_ca` the default of --client-ca-file."""
    users_file, proxies_file = values.client_ca_file, values.requestheader_client_ca_file
    default_ca = None if users_file else client_ca
    users = AuthorityFile(users_file, time.monotonic, default_ca or _read(users_file))
    proxies = AuthorityFile(proxies_file, time.monotonic, _read(proxies_file))
    async with contextlib.AsyncExitStack() as stack:

        async def client(kubeconfig: str) -> RestClient:
            if not kubeconfig:
                return own
            return await stack.enter_async_context(RestClient.from_kubeconfig(kubeconfig, user_agent=name))

        delegated = Delegated(
            await client(values.authentication_kubeconfig),
            time.monotonic,
            authorizer=await client(values.authorization_kubeconfig),
        )
        guarded = Guarded(app, delegated, values.authorization_always_allow_paths)

        async def with_current_authorities(scope: Scope, receive: Receive, send: Send) -> None:
            delegated.trust(await users.current() or b"", _front_proxy(values, await proxies.current()))
            await guarded(scope, receive, send)

        ca_files = [file for file in (users_file, proxies_file) if file]
        await secureport.run(with_current_authorities, values, name, default_ca, ca_files)


def _read(file: str) -> bytes:
    return Path(file).read_bytes() if file else b""


def _front_proxy(values: Values, authorities: bytes | None) -> FrontProxy | None:
    if not authorities:
        return None

    def lower(names: list[str]) -> tuple[str, ...]:
        return tuple(name.lower() for name in names)

    return FrontProxy(
        authorities,
        frozenset(values.requestheader_allowed_names),
        lower(values.requestheader_username_headers),
        lower(values.requestheader_group_headers),
        lower(values.requestheader_extra_headers_prefix),
    )
