"""The handshake of the API server, as `openssl s_client` sees it."""

from __future__ import annotations

import asyncio
import re
import subprocess
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec

from apiserver import options, tls
from componentbase.health import Health
from componentbase.http.server import serve
from componentbase.listening import listen
from pki.ca import Authority
from tests.support.ports import free_port

KEY = ec.generate_private_key(ec.SECP256R1())


def write_authorities(file: Path, *names: str) -> Path:
    file.write_bytes(b"".join(Authority.create(name, KEY).pem for name in names))
    return file


def named_authorities(folder: Path, *flags: str) -> list[str]:
    """The CAs that a server with these flags names to its client. The handshake must succeed."""
    context = tls.serving_context(options.parse([f"--cert-dir={folder}", *flags]))
    port = free_port()

    def connect() -> str:
        command = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}"]
        return subprocess.run(command, input="", capture_output=True, text=True, check=True).stdout

    async def main() -> str:
        async with asyncio.TaskGroup() as tasks:
            listener = tasks.create_task(serve(Health(), sock=listen("127.0.0.1", port), ssl_context=context))
            output = await asyncio.to_thread(connect)
            listener.cancel()
        return output

    return re.findall(r"^CN ?= ?(.+)$", asyncio.run(main()), re.MULTILINE)


def test_the_handshake_names_each_client_ca_once(tmp_path: Path) -> None:
    clients = write_authorities(tmp_path / "clients", "people", "nodes")
    proxies = write_authorities(tmp_path / "proxies", "front-proxy", "people")
    flags = f"--client-ca-file={clients}", f"--requestheader-client-ca-file={proxies}"
    assert named_authorities(tmp_path, *flags) == ["people", "nodes", "front-proxy"]


def test_no_ca_is_named_if_the_names_do_not_fit_into_the_handshake(tmp_path: Path) -> None:
    clients = write_authorities(tmp_path / "clients", *(f"{number:064}" for number in range(830)))
    assert named_authorities(tmp_path, f"--client-ca-file={clients}") == []
