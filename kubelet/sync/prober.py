"""Runs one probe (HTTP, TCP, gRPC or a command), and decides if it has succeeded.

Lifecycle hooks have the same handlers (`as_hook`).
"""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from apimachinery.ipfamilies import host_port
from componentbase.flags import format_duration
from kubelet.cri.interface import Runtime, RuntimeFailure, TimedOut
from kubelet.sync import httpget

HEALTH = ("UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN")
"""The statuses of a gRPC health service, by number."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a handler. `ok` is None if the handler could not run, so nothing is known."""

    ok: bool | None
    detail: str = ""
    warning: str = ""
    """A doubt about a success."""
    timed_out: bool = False

    @property
    def refused(self) -> bool:
        """True if nothing listened, so the container has not noticed the attempt."""
        return self.ok is False and self.detail.endswith("connect: connection refused")


RunAction = Callable[[Runtime, Mapping[str, Any], str, str, Mapping[str, Any], float], Awaitable[Outcome]]
"""The type of `act`. Simulated nodes have their own."""


class NoPort(ValueError):
    """The container has no port of that name or number."""


def port_number(container: Mapping[str, Any], port: object) -> int:
    """The number of a port that is given by number or by name. Raises `NoPort`."""
    named = (int(p["containerPort"]) for p in container.get("ports", []) if p.get("name") == port)
    number = port if isinstance(port, int) else next(named, None)
    if number is None:
        raise NoPort(f'port "{port}" not found')
    if not 0 < number < 65536:
        raise NoPort(f"invalid port number: {number}")
    return number


def as_hook(action: Mapping[str, Any]) -> Mapping[str, Any]:
    """A handler for `act` that runs as a lifecycle hook. Then any HTTP response is a success."""
    return {"httpGet": {**action["httpGet"], "hook": True}} if "httpGet" in action else action


async def act(
    runtime: Runtime,
    container: Mapping[str, Any],
    container_id: str,
    pod_ip: str,
    action: Mapping[str, Any],
    timeout: float,
) -> Outcome:
    """Run one handler (exec, httpGet, tcpSocket, grpc, sleep). Never raises, except when cancelled.

    It has `timeout` seconds.
    """
    try:
        if "exec" in action:
            return await _command(runtime, container_id, action["exec"].get("command", []), timeout)
        if "sleep" in action:
            await asyncio.sleep(min(timeout, float(action["sleep"].get("seconds", 0))))
            return Outcome(True)
        if "httpGet" in action:
            return await _http(container, pod_ip, action["httpGet"], timeout)
        if "tcpSocket" in action:
            return await _tcp(container, pod_ip, action["tcpSocket"], timeout)
        if "grpc" in action:
            return await _grpc(pod_ip, action["grpc"], timeout)
    except (RuntimeFailure, NoPort) as error:
        return Outcome(None, str(error))
    except (OSError, ValueError, EOFError) as error:
        return Outcome(False, str(error) or type(error).__name__)
    return Outcome(False, f"handler {sorted(action)} is not supported")


async def _command(runtime: Runtime, container_id: str, command: list[str], timeout: float) -> Outcome:
    try:
        result = await runtime.exec_sync(container_id, list(command), timeout)
    except TimedOut:
        text = f'command timed out: "{" ".join(command)}" timed out after {format_duration(timeout)}'
        return Outcome(False, text, timed_out=True)
    output = (result.stdout + result.stderr)[: httpget.MAX_BODY].decode("utf-8", "replace")
    return Outcome(result.exit_code == 0, output or f"command exited with {result.exit_code}")


async def _tcp(
    container: Mapping[str, Any], pod_ip: str, action: Mapping[str, Any], timeout: float
) -> Outcome:
    host, port = action.get("host") or pod_ip, port_number(container, action["port"])
    try:
        async with asyncio.timeout(timeout):
            _, writer = await asyncio.open_connection(host, port)
    except TimeoutError:
        return Outcome(False, f"dial tcp {host_port(host, port)}: i/o timeout", timed_out=True)
    except OSError as error:
        return Outcome(False, _not_connected(error, host_port(host, port)))
    writer.close()
    return Outcome(True)


def _not_connected(error: OSError, authority: str) -> str:
    """The text for a failed connection, in the words of Go, which users search for."""
    why = os.strerror(error.errno).lower() if error.errno else str(error)
    return f"dial tcp {authority}: connect: {why}"


async def _http(
    container: Mapping[str, Any], pod_ip: str, action: Mapping[str, Any], timeout: float
) -> Outcome:
    port = port_number(container, action["port"])
    request = httpget.request(action, action.get("host") or pod_ip, port)
    try:
        async with asyncio.timeout(timeout):
            response = await httpget.get(request)
    except TimeoutError:
        why = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
        return Outcome(False, f'Get "{request.url}": {why}', timed_out=True)
    except ConnectionResetError:
        why = "read: connection reset by peer"
    except EOFError:
        why = "EOF"
    except ssl.SSLError as error:
        why = f"tls: {error.reason or error}"
    except OSError as error:
        why = _not_connected(error, request.authority)
    else:
        if action.get("hook"):
            return Outcome(True)
        doubt = (
            f"Probe terminated redirects, Response body: {response.body}" if response.code // 100 == 3 else ""
        )
        return Outcome(
            200 <= response.code < 400, f"HTTP probe failed with statuscode: {response.code}", doubt
        )
    return Outcome(False, f'Get "{request.url}": {why}')


async def _grpc(pod_ip: str, action: Mapping[str, Any], timeout: float) -> Outcome:
    """Call the gRPC health service (grpc.health.v1). Its request has the encoding of a BytesValue."""
    import grpc.aio
    from google.protobuf.wrappers_pb2 import BytesValue

    from componentbase import grpcio

    service = str(action.get("service") or "").encode()
    request = BytesValue(value=service).SerializeToString()
    address, within = host_port(pod_ip, int(action["port"])), format_duration(timeout)
    async with grpc.aio.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        deadline = asyncio.get_running_loop().time() + timeout
        try:
            async with asyncio.timeout_at(deadline):
                await channel.channel_ready()
            check: Any = channel.unary_unary("/grpc.health.v1.Health/Check")
            with grpcio.keeping_cancellation():
                response: bytes = await check(request, timeout=deadline - asyncio.get_running_loop().time())
        except TimeoutError:
            text = f'failed to connect service "{address}" within {within}: context deadline exceeded'
            return Outcome(False, f"timeout: {text}", timed_out=True)
        except grpc.aio.AioRpcError as error:
            code = error.code().name
            text = _not_checked(code, error.details() or "", within)
            return Outcome(False, text, timed_out=code == "DEADLINE_EXCEEDED")
    health = HEALTH[response[1]] if len(response) == 2 and response[1] < len(HEALTH) else HEALTH[0]
    return Outcome(health == "SERVING", f'service unhealthy (responded with "{health}")')


def _not_checked(code: str, details: str, within: str) -> str:
    """The text for a gRPC health check without a response."""
    if code == "UNIMPLEMENTED":
        protocol = "the grpc health protocol (grpc.health.v1.Health)"
        return f"error: this server does not implement {protocol}: {details}"
    if code == "DEADLINE_EXCEEDED":
        return f"timeout: health rpc did not complete within {within}"
    return f"error: health rpc probe failed: {details}"
