"""Changing the log level of a running daemon (upstream: apiserver/pkg/server/routes/flags.go).

The server that mounts these paths decides who may call them.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from componentbase import log
from componentbase.health import respond

PATH = "/debug/flags/v"
ETCD_PATH = "/config/local/log"  # of etcd 3.4; later versions have no way
ETCD_LEVELS = {
    "CRITICAL": logging.CRITICAL,
    "ERROR": logging.ERROR,
    "WARNING": logging.WARNING,
    "NOTICE": logging.INFO,
    "INFO": logging.INFO,
    "DEBUG": logging.DEBUG,
    "TRACE": log.V5,
}
MAX_DIGITS = 9
MAX_BODY = 256
BODY_TIMEOUT = 10.0

Receive = Callable[[], Awaitable[Mapping[str, Any]]]
Send = Callable[[Any], Awaitable[None]]
Setter = Callable[[str, bytes], tuple[int, str]]
"""Takes the method and the body of a request. Returns the status and the text of the response."""


def set_verbosity(method: str, body: bytes) -> tuple[int, str]:
    if method != "PUT":
        return 406, "unsupported http method\n"
    digits = body.strip()
    if not digits.isdigit() or len(digits) > MAX_DIGITS:
        return 400, "failed to set klog.logging.verbosity: the body must be a number, such as 4\n"
    log.set_verbosity(int(digits))
    return 200, f"successfully set klog.logging.verbosity to {int(digits)}\n"


def set_etcd_level(method: str, body: bytes) -> tuple[int, str]:
    if method != "PUT":
        return 405, "Method Not Allowed\n"
    try:
        fields = json.loads(body.upper())  # Go ignores the case of the key and of the level
        level = ETCD_LEVELS[fields["LEVEL"]]
    except ValueError, KeyError, TypeError:
        return 400, 'Invalid log level: the body must be like {"Level":"DEBUG"}\n'
    logging.getLogger().setLevel(level)
    return 204, ""


async def serve(
    scope: Mapping[str, Any], receive: Receive, send: Send, setter: Setter = set_verbosity
) -> None:
    """Answer one request of ASGI."""
    status, text = setter(scope["method"], await _short_body(receive))
    await respond(send, status, text.encode(), head=scope["method"] == "HEAD")


async def _short_body(receive: Receive) -> bytes:
    """The body of the request. One that is too long or too slow counts as empty."""
    body = b""
    try:
        async with asyncio.timeout(BODY_TIMEOUT):
            while True:
                message = await receive()
                body += bytes(message.get("body", b""))
                if len(body) > MAX_BODY:
                    return b""
                if not message.get("more_body"):
                    return body
    except TimeoutError:
        return b""
