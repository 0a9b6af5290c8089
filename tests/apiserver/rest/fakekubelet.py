"""An API server with a Node whose kubelet is a fake."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from componentbase import tlsutil
from componentbase.http.server import serve
from componentbase.listening import listen
from pki.layout import generate
from tests.apiserver.devserver import names
from tests.apiserver.harness import DEFAULT_ACCOUNT, PODS, Harness, harness, pod
from tests.support.ports import free_port

HEAD = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n"
REFUSALS = {"missing": (404, "no such container"), "waiting": (400, "it is waiting to start")}
SEEN: list[tuple[str, bytes]] = []


async def kubelet(scope: dict[str, Any], receive: Any, send: Any) -> None:
    """A kubelet that responds to log requests with their query, and echoes on upgraded connections."""
    assert tlsutil.identity(scope["extensions"]["tls"]["peer_cert_der"]).common_name
    SEEN.append((scope["path"], scope["query_string"]))
    if scope["path"].startswith("/exec/"):
        stream = await scope["extensions"]["hardway.upgrade"](HEAD)
        while data := await stream.read():
            await stream.write(b"<" + data + b">")
        stream.close()
        return
    status, text = REFUSALS.get(scope["path"].rpartition("/")[2], (200, "line\n"))
    await send(
        {
            "type": "http.response.start",
            "status": status,
            "headers": [(b"content-type", b"text/plain")],
        }
    )
    await send({"type": "http.response.body", "body": text.encode()})


async def with_node(
    directory: Path, test: Callable[[Harness, int], Awaitable[None]], *more: str, authority: str = "ca"
) -> None:
    """Run a kubelet, and an apiserver that has its Node object. Both listen."""
    inventory = generate(directory, names(1, "n1"))
    path = inventory.path
    context = tlsutil.server_context(
        path("n1/kubelet.pem"), path("n1/kubelet-key.pem"), path("ca.pem"), require_client=True
    )
    flags = (
        f"--kubelet-certificate-authority={path(authority + '.pem')}",
        f"--kubelet-client-certificate={path('apiserver-kubelet-client.pem')}",
        f"--kubelet-client-key={path('apiserver-kubelet-client-key.pem')}",
    )
    kubelet_port, api_port = free_port(), free_port()
    async with harness(*flags, *more) as api, asyncio.TaskGroup() as tasks:
        listeners = [
            tasks.create_task(serve(kubelet, sock=listen("127.0.0.1", kubelet_port), ssl_context=context)),
            tasks.create_task(serve(api.server.app, sock=listen("127.0.0.1", api_port))),
        ]
        await _cluster(api, kubelet_port)
        await test(api, api_port)
        for listener in listeners:
            listener.cancel()


async def _cluster(api: Harness, port: int) -> None:
    await api.ok("POST", "/api/v1/namespaces/default/serviceaccounts", DEFAULT_ACCOUNT)
    node = {"metadata": {"name": "n1"}}
    made = await api.ok("POST", "/api/v1/nodes", node)
    status = {
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
    }
    await api.ok("PUT", "/api/v1/nodes/n1/status", {**made, "status": status})
    await api.ok("POST", PODS, pod("p", node="n1"))
    await api.ok("POST", PODS, pod("free"))
