"""The fault proxy: `python -m hardway.testing.faults.server`. It prints its URL, and exits when stdin closes.

The URL contains a secret, and anyone who knows it can add clients. Each client gets its own port, kubeconfig
and faults. docs/testing-reference.md lists the requests of the control API.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import hmac
import secrets
import sys
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import h11
import orjson
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery import yamldoc
from componentbase import tasks, tlsutil
from hardway.testing.controlplane.certificates import LOOPBACK
from hardway.testing.faults.peer import BROKEN, Peer
from hardway.testing.faults.relay import Relay, Upstream
from hardway.testing.faults.rules import Fault
from hardway.testing.faults.session import Session
from pki import kubeconfig
from pki.ca import Authority, certificate_pem, key_pem
from pki.profile import Profile

POLL_SECONDS = 20.0
Response = tuple[int, dict[str, Any]]


def _pair(authority: Authority, profile: Profile) -> tuple[bytes, bytes]:
    key = ec.generate_private_key(ec.SECP256R1())
    return certificate_pem(authority.issue(profile, key)), key_pem(key)


class Proxy:
    """The fault proxy server, which manages the proxied clients and serves the control API."""

    def __init__(self) -> None:
        self.url = ""
        self._secret = secrets.token_urlsafe(16)
        self._authority = Authority.create("hardway-faults", ec.generate_private_key(ec.SECP256R1()))
        self._credentials = _pair(self._authority, Profile(common_name="client"))
        self._tls = tlsutil.server_context(*_pair(self._authority, LOOPBACK), self._authority.pem)
        self._clients: dict[str, tuple[Session, asyncio.Server]] = {}

    async def run(self) -> None:
        server = await asyncio.start_server(self._serve_control, "127.0.0.1", 0)
        self.url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/{self._secret}"
        print(self.url, flush=True)
        owner = asyncio.StreamReader()
        await asyncio.get_running_loop().connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(owner), sys.stdin
        )
        await owner.read()

    async def _serve_control(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = Peer(h11.SERVER, reader, writer)
        with contextlib.suppress(*BROKEN), contextlib.closing(peer):
            while requested := await peer.request():
                body = await peer.body()
                try:
                    status, content = await self._route(
                        requested.method.decode(), requested.target.decode(), body
                    )
                except (ValueError, OSError) as error:
                    status, content = 400, {"message": str(error)}
                await peer.respond(status, orjson.dumps(content))

    async def _route(self, method: str, target: str, body: bytes) -> Response:
        url = urlsplit(target)
        secret, *path = url.path.strip("/").split("/")
        match method, path if hmac.compare_digest(secret.encode(), self._secret.encode()) else None:
            case "POST", ["clients"]:
                return 201, await self._add(body)
            case "GET", ["unmatched"]:
                return _result([name for each, _ in self._clients.values() for name in each.unmatched()])
            case "DELETE", ["clients", name] if name in self._clients:
                session, listener = self._clients[name]
                listener.close()
                session.close()
                return _result(session.unmatched())
            case _, ["clients", name, *rest] if name in self._clients and not self._clients[name][0].closed:
                if found := await _route_session(self._clients[name][0], method, rest, url.query, body):
                    return found
        return 404, {"message": f"the fault proxy does not serve {method} /{'/'.join(path)}"}

    async def _add(self, body: bytes) -> dict[str, Any]:
        """Add a proxied client with the permissions and default namespace of the kubeconfig in `body`."""
        try:
            given = yamldoc.load(body)
            # Path.cwd() would fail once the directory of the test that started the proxy is removed.
            upstreams = Upstream.both(kubeconfig.parse(given, Path()))
        except ValueError as error:
            raise ValueError(f"the body must be a kubeconfig: {error}") from None
        context = next(each for each in given["contexts"] if each["name"] == given["current-context"])
        session = Session()
        serve = functools.partial(_connected, session, upstreams)
        listener = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=self._tls)
        self._clients[name := str(len(self._clients))] = session, listener
        server = f"https://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        own = kubeconfig.build("hardway-faults", server, self._authority.pem, *self._credentials)
        own["contexts"][0]["context"]["namespace"] = context["context"].get("namespace") or "default"
        return {
            "url": f"{self.url}/clients/{name}",
            "server": server,
            "kubeconfig": orjson.dumps(own).decode(),
        }


async def _connected(
    session: Session,
    upstreams: tuple[Upstream, Upstream],
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    """Relay a new connection, using the kubeconfig's credentials only if the client sent a certificate."""
    known = bool(writer.get_extra_info("peercert"))
    await Relay(session, Peer(h11.SERVER, reader, writer), upstreams[known]).run()


async def _route_session(
    session: Session, method: str, path: list[str], query: str, body: bytes
) -> Response | None:
    match method, path:
        case "POST", ["faults"]:
            return 201, {"number": session.add(Fault.read(orjson.loads(body)))}
        case "GET", ["faults"]:
            listed = [dataclasses.asdict(each.fault) | {"matched": each.matched} for each in session.faults]
            return 200, {"faults": listed}
        case "DELETE", ["faults"]:
            session.lift(session.faults)
        case "DELETE", ["faults", number] if number.isdigit() and int(number) < len(session.faults):
            session.lift([session.faults[int(number)]])
        case "GET", ["requests"]:
            requests = session.requests(int(parse_qs(query).get("from", ["0"])[0]))
            watched = sorted({watch.request.target for watch in session.watches})
            return 200, {
                "requests": requests,
                "next": session.recorded,
                "busy": session.busy,
                "watched": watched,
            }
        case "GET", ["crash"]:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(POLL_SECONDS):
                    await session.until(lambda: session.crashed or session.closed)
            return 200, {"crashed": session.crashed}
        case "DELETE", ["crash"]:
            session.cut()
        case _:
            return None
    return 200, {}


def _result(unmatched: list[str]) -> Response:
    return (409, {"message": f"a fault never matched: {'; '.join(unmatched)}"}) if unmatched else (200, {})


if __name__ == "__main__":
    sys.exit(tasks.run(Proxy().run))
