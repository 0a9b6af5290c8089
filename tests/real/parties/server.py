"""One HTTPS server that plays all parties.

Each request names its case somewhere, as in `case-token-17`: in its path, its body or its TLS server name.
So cases can run side by side. The number is the seed of the damage, and 0 stands for none.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re
import ssl
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from tests.apiserver.admission.webhooks import credentials
from tests.support.damage import FAULTS, damage

SLOW_SECONDS = 12  # beyond the timeout of an admission webhook
_CASE = re.compile(r"case-([a-z]+)-(\d+)")


@dataclass(frozen=True)
class Case:
    party: str
    seed: int

    def __str__(self) -> str:
        return f"case-{self.party}-{self.seed}"


@dataclass(frozen=True)
class Reply:
    valid: Any
    faults: Sequence[str] = FAULTS  # empty for a response that is not the subject of its case
    media_type: str = "application/json"


Respond = Callable[["PartyServer", Case, str, Any], Reply | None]


class PartyServer(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, directory: Path, respond: Respond) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        certificate, key, self.bundle = credentials(directory)
        self.authority = base64.b64decode(self.bundle).decode()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        context.sni_callback = lambda connection, name, _: setattr(connection, "requested_name", name)
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.url = f"https://127.0.0.1:{self.server_port}"
        self.respond = respond
        self.damages: dict[Case, str] = {}  # those that were really sent
        self._stopping = threading.Event()

    def encode(self, case: Case, reply: Reply) -> bytes:
        if not case.seed or not reply.faults:
            return json.dumps(reply.valid).encode()
        damaged = damage(reply.valid, str(case), reply.faults)
        self.damages[case] = damaged.description
        if damaged.slow:
            self._stopping.wait(SLOW_SECONDS)
        return damaged.body

    @contextlib.contextmanager
    def running(self) -> Iterator[PartyServer]:
        thread = threading.Thread(target=self.serve_forever)
        thread.start()
        try:
            yield self
        finally:
            self._stopping.set()
            self.shutdown()
            thread.join()
            self.server_close()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: PartyServer

    def handle(self) -> None:
        with contextlib.suppress(OSError):  # the client has given up
            super().handle()

    def do_GET(self) -> None:
        sent = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        named = _CASE.search(f"{self.path} {self.connection.requested_name} {sent}")
        case = Case(named[1], int(named[2])) if named else Case("", 0)
        reply = self.server.respond(self.server, case, self.path.partition("?")[0], json.loads(sent or "{}"))
        body = self.server.encode(case, reply) if reply else b""
        self.send_response(200 if reply else 404)
        self.send_header("Content-Type", reply.media_type if reply else "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, *_: object) -> None:
        pass
