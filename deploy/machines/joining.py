"""A daemon on every controller that lets new workers join the cluster.

A machine with a bootstrap token downloads Python, images and its files from this daemon, but no keys. Its
kubelet then requests its certificates from the API, and `approval` decides whether to approve the serving
certificate.
"""

from __future__ import annotations

import argparse
import functools
import ipaddress
import json
import logging
import platform
import ssl
import sys
import tarfile
import threading
import time
import urllib.parse
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import IO, Any, cast

from apimachinery import atomicfile
from componentbase import log
from deploy.access.api import Api, APIError, Unreachable
from deploy.machines import approval, facts, joined, scripts
from deploy.machines.installer import machine
from deploy.machines.package import Package
from deploy.topology import Host
from deploy.topology.fields import HOST_NAME

logger = logging.getLogger(__name__)
GROUP = "system:bootstrappers:hardway"
REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
INTERVAL = 2.0
MAX_REQUEST_BYTES = 1 << 20  # the largest accepted request body
DELAY = 60.0  # the maximum number of seconds that a machine's facts may take to arrive


class Refused(Exception):
    """A worker is not allowed to join. The message gives the reason."""


def environment(folder: Path) -> Path:
    """Return an archive of this host's Python environment, creating it when a worker first needs it."""
    digest = (machine.HOME / "current").readlink().name
    archive = folder / digest
    if not archive.exists():
        folder.mkdir(parents=True, exist_ok=True)
        with (
            atomicfile.replacing(archive) as file,
            tarfile.open(fileobj=file, mode="w:gz", compresslevel=1) as tar,
        ):
            tar.add(machine.HOME / digest, arcname=".")
        for other in folder.iterdir():
            if other != archive:
                other.unlink()
    return archive


@dataclass(frozen=True)
class JoinServer:
    """Decides which workers may join, and builds their packages from the worker template in `text`."""

    text: str
    api: Callable[[], Api]

    def programs(self) -> list[str]:
        """Return the programs that a joining worker must have installed."""
        worker = joined.fill(self.text, "x", "x", "x")
        return list(facts.programs(Host("x", "worker", "x"), worker.units))

    def package(self, name: str, address: str, token: str, found: dict[str, Any]) -> Package:
        """Validate a join request and build the worker's package. `found` is from `install.py facts`.

        Raises Refused, Unreachable, APIError or OSError.
        """
        host = Host(name, "worker", address)
        self._check_token(token)
        self._check_place(host)
        worker, now = joined.fill(self.text, name, address, token), time.time()
        here: dict[str, Any] = {"machine": platform.machine(), "libc": json.loads(self.text)["libc"]}
        here |= {"ca": worker.files[machine.CA][0].decode(), "before": now - DELAY, "after": now}
        if wrong := list(facts.problems(host, worker.units, found, here)):
            raise Refused("; ".join(wrong))
        images = machine.read(machine.INSTALLED, {})["images"]
        return Package(
            host=host,
            units=worker.units,
            files=worker.files,
            images={machine.IMAGES / archive: tuple(references) for archive, references in images.items()},
            environment=environment(machine.KEPT / "environment"),
        )

    def _check_token(self, token: str) -> None:
        review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}}
        user = (self.api().request("POST", REVIEWS, review).get("status") or {}).get("user") or {}
        if GROUP not in (user.get("groups") or ()):
            raise Refused(
                "the token is wrong or has expired; create a new one with `token create` on the workstation"
            )

    def _check_place(self, host: Host) -> None:
        """Raise Refused if the worker's name or address is invalid, or belongs to another host."""
        document = json.loads(self.text)
        if not HOST_NAME.fullmatch(host.name):
            raise Refused(
                f"{host.name!r} is not a valid node name; append a name of at most 52 lower-case letters, "
                "digits and `-` to the command"
            )
        if ipaddress.ip_address(host.address) not in ipaddress.ip_network(document["network"]):
            raise Refused(f"{host.address} is not in the machines' subnet {document['network']}")
        nodes = approval.addresses(self.api().get("/api/v1/nodes")["items"])
        taken = {address: name for name, found in nodes.items() for address in found}
        if taken.get(host.address) == host.name:
            return
        for text in (host.name, host.address):
            if text in document["reserved"] or text in nodes or text in taken:
                raise Refused(
                    f"another host already has the {'name' if text == host.name else 'address'} {text}"
                )


class Chunks:
    """Writes HTTP chunked encoding (RFC 9112, 7.1), so that the client can detect a truncated response."""

    def __init__(self, write: Callable[[bytes], object]) -> None:
        self._write = write

    def write(self, data: bytes) -> int:
        """Send one chunk."""
        if data:
            self._write(b"%x\r\n%b\r\n" % (len(data), data))
        return len(data)


class Handler(BaseHTTPRequestHandler):
    """Handles HTTP requests from joining workers. The server passes the `connection` arguments."""

    protocol_version = "HTTP/1.1"
    timeout = 60

    def __init__(self, joiner: JoinServer, ca: Path, *connection: Any) -> None:
        self.joiner = joiner
        self.texts: dict[str, Callable[[], bytes]] = {
            "/ca.pem": ca.read_bytes,
            "/join.py": lambda: scripts.inlined(scripts.JOIN),
            "/install.py": lambda: scripts.inlined(scripts.INSTALL),
            "/programs": lambda: json.dumps(joiner.programs()).encode(),
        }
        super().__init__(*connection)

    def do_GET(self) -> None:
        text = self.texts.get(self.path)
        self.respond(*((200, text()) if text else (404, b"there is no such file")))

    def do_POST(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        name, address = dict(urllib.parse.parse_qsl(url.query)).get("name", ""), self.client_address[0]
        try:
            found = self.facts()
            token = self.headers.get("Authorization", "").removeprefix("Bearer ")
            package = self.joiner.package(name, address, token, found)
        except (Refused, Unreachable, APIError, OSError, LookupError, TypeError, ValueError) as error:
            logger.warning("%s at %s may not join: %s", name, address, error)
            self.respond(403, str(error).encode())
            return
        logger.info("%s at %s is joining", name, address)
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        package.write(cast(IO[bytes], Chunks(self.wfile.write)), present=found["blobs"])
        self.wfile.write(b"0\r\n\r\n")

    def facts(self) -> dict[str, Any]:
        """Parse the joining machine's facts from the request body. Raises Refused or ValueError."""
        size = int(self.headers.get("Content-Length", "0"))
        if not 0 < size < MAX_REQUEST_BYTES:
            raise Refused("the request does not describe the machine")
        found: dict[str, Any] = json.loads(self.rfile.read(size))
        return found

    def respond(self, code: int, text: bytes) -> None:
        """Send a complete response with this status code and body."""
        self.send_response(code)
        self.send_header("Content-Length", str(len(text)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, format: str, *args: object) -> None:
        """Suppress the default access log. `do_POST` logs join requests itself."""


def serve(
    address: tuple[str, int], pair: tuple[Path, Path], made: Callable[..., BaseHTTPRequestHandler]
) -> ThreadingHTTPServer:
    """Start the HTTPS server for joining workers.

    Each TLS handshake runs in its own thread, so a slow client does not block the others.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*pair)
    server = ThreadingHTTPServer(address, made)
    server.daemon_threads = True
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, name="server", daemon=True).start()
    return server


def main(argv: Sequence[str]) -> int:
    """Serve joining workers and approve their serving certificates until the process is stopped."""
    parser = argparse.ArgumentParser(prog="joining", description=__doc__)
    parser.add_argument(
        "--kubeconfig", type=Path, required=True, help="kubeconfig of a user that may approve certificates"
    )
    parser.add_argument("--bind-address", required=True)
    parser.add_argument("--secure-port", type=int, required=True)
    for name in ("worker-template", "client-ca-file", "tls-cert-file", "tls-private-key-file"):
        parser.add_argument(f"--{name}", type=Path, required=True)
    values = parser.parse_args(argv)
    log.setup("joining", 0)
    joiner = JoinServer(values.worker_template.read_text(), lambda: Api.from_kubeconfig(values.kubeconfig))
    pair = (values.tls_cert_file, values.tls_private_key_file)
    serve(
        (values.bind_address, values.secure_port),
        pair,
        functools.partial(Handler, joiner, values.client_ca_file),
    )
    api, problem, reserved = joiner.api(), "", json.loads(joiner.text)["reserved"]
    while True:
        before, problem = problem, ""
        try:
            for name in approval.approve(api, reserved):
                logger.info("approved the server certificate of %s", name)
        except (Unreachable, APIError) as error:
            problem = str(error)
        if problem != before:
            logger.warning("%s", problem or "the API responds again")
        time.sleep(INTERVAL)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
