"""The servers of a simulated internet: `python -m tests.internet FOLDER`, in a namespace of its own.

198.51.100.53, .54   DNS; the second has other addresses, and says that the registry is Docker Hub
198.51.100.80:80     web site www.example.org, which returns the client's address
198.51.100.5:443     registry.example.org, with TLS and a password; the image is `web:1`
169.254.10.1:80      a link-local server, which pods must not reach
"""

from __future__ import annotations

import http.server
import os
import socketserver
import ssl
import subprocess
import sys
import threading
from pathlib import Path

from dnslib import QTYPE, RCODE, RR, A, DNSRecord

from tests.e2e.registry import Registry, image
from tests.world import LINK_LOCAL

WEB, REGISTRY = "198.51.100.80", "198.51.100.5"
HUB = "registry-1.docker.io"
WEB_SERVER = ("/bin/busybox", "httpd", "-f", "-p", "8080", "-h", "/etc")
NAMES = {
    "198.51.100.53": {"www.example.org": WEB, "registry.example.org": REGISTRY},
    "198.51.100.54": {"moved.example.org": WEB, HUB: REGISTRY},
}


class Dns(socketserver.BaseRequestHandler):
    """Answers A queries from the table of the address that received the query."""

    def handle(self) -> None:
        data, sock = self.request
        query = DNSRecord.parse(data)
        name = str(query.q.qname).rstrip(".").lower()
        table = NAMES[self.server.server_address[0]]
        reply = query.reply()
        if name not in table:
            reply.header.rcode = RCODE.NXDOMAIN
        elif query.q.qtype == QTYPE.A:
            reply.add_answer(RR(name, QTYPE.A, rdata=A(table[name]), ttl=1))
        sock.sendto(reply.pack(), self.client_address)


class Site(http.server.BaseHTTPRequestHandler):
    """Returns the client's address."""

    def do_GET(self) -> None:
        text = f"hello {self.client_address[0]}\n".encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing."""


def authority(folder: Path) -> None:
    """A self-signed certificate for the registry."""
    names = f"subjectAltName=DNS:registry.example.org,DNS:{HUB}"
    subject = ["-subj", "/CN=registry.example.org", "-addext", names]
    files = ["-keyout", str(folder / "key.pem"), "-out", str(folder / "ca.pem")]
    kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"]
    subprocess.run(["openssl", "req", "-x509", *kind, *files, *subject], check=True, capture_output=True)


def main(folder: Path) -> None:
    """Serve until killed."""
    Registry.manifest, Registry.held = image("/bin/busybox", WEB_SERVER)
    registry = http.server.ThreadingHTTPServer((REGISTRY, 443), Registry)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "ca.pem", folder / "key.pem")
    registry.socket = context.wrap_socket(registry.socket, server_side=True)
    servers: list[socketserver.BaseServer] = [
        registry,
        *(http.server.ThreadingHTTPServer((address, 80), Site) for address in (WEB, LINK_LOCAL)),
        *(socketserver.ThreadingUDPServer((address, 53), Dns) for address in NAMES),
    ]
    threads = [threading.Thread(target=server.serve_forever) for server in servers]
    for thread in threads:
        thread.start()
    os.write(1, b"ready\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
