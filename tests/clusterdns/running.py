"""What tests of the running DNS server share."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path
from typing import Any

import yaml
from dnslib import DNSRecord

SERVICES = "/api/v1/namespaces/default/services"


def kubeconfig(folder: Path, server: str) -> Path:
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "c", "cluster": {"server": server}}],
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "current-context": "c",
    }
    path = folder / "kubeconfig"
    path.write_text(yaml.safe_dump(document))
    return path


async def lookup(port: int, name: str, kind: str = "A") -> DNSRecord:
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.setblocking(False)
        sock.connect(("127.0.0.1", port))
        await loop.sock_sendall(sock, bytes(DNSRecord.question(name, kind).pack()))
        async with asyncio.timeout(5):
            return DNSRecord.parse(await loop.sock_recv(sock, 65535))


async def until(port: int, name: str, expected: list[str], kind: str = "A") -> None:
    messages: list[str] = []
    for _ in range(500):
        try:
            messages = [str(rr.rdata) for rr in (await lookup(port, name, kind)).rr]
        except ConnectionRefusedError:
            messages = ["nobody listens"]
        if messages == expected:
            return
        await asyncio.sleep(0.01)
    raise AssertionError(f"{name}: {messages}, not {expected}")


def service(name: str, ip: str) -> dict[str, Any]:
    ports = [{"name": "http", "port": 80, "protocol": "TCP"}]
    return {"metadata": {"name": name, "namespace": "default"}, "spec": {"clusterIP": ip, "ports": ports}}
