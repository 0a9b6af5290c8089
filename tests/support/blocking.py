"""Notices product code that blocks an event loop.

It looks at calls, not at the clock, so a busy machine cannot set it off. Tests themselves may block.
"""

from __future__ import annotations

import asyncio
import functools
import gc
import socket
import subprocess
import sys
import sysconfig
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import Any

import pytest

ROOT = f"{Path(__file__).resolve().parents[2]}/"
NOT_PRODUCT = (f"{ROOT}tests/", f"{ROOT}bench/")
STANDARD_LIBRARY = sysconfig.get_path("stdlib")  # that of the pinned Python is inside the checkout


def _always(*_: Any, **__: Any) -> bool:
    return True


def _socket_waits(sock: socket.socket, *arguments: Any, **__: Any) -> bool:
    """Sockets to the kernel respond at once, and a datagram socket connects without a packet."""
    return sock.gettimeout() != 0 and sock.family != socket.AF_NETLINK and sock.type == socket.SOCK_STREAM


def _asks_dns(host: Any, port: Any, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> bool:
    return bool(host) and not flags & socket.AI_NUMERICHOST


WAITS: tuple[tuple[Any, str, Callable[..., bool]], ...] = (
    (time, "sleep", lambda seconds: seconds > 0),
    (subprocess.Popen, "communicate", _always),
    (subprocess.Popen, "wait", lambda process, *_, **__: process.poll() is None),
    (threading.Thread, "join", lambda thread, *_, **__: thread.is_alive()),
    (socket, "getaddrinfo", _asks_dns),
    *((socket.socket, name, _socket_waits) for name in ("accept", "connect", "recv", "recv_into")),
)
"""Functions that can wait, each with the test whether a call does."""


def _caller(frame: FrameType | None) -> str | None:
    """The place in the product that made a call, if the nearest code of ours is product."""
    while frame is not None:
        file = frame.f_code.co_filename
        # asyncio itself joins its threads when it closes a loop.
        if file.startswith(NOT_PRODUCT) or frame.f_code is asyncio.Runner.close.__code__:
            return None
        if file.startswith(ROOT) and "/site-packages/" not in file and not file.startswith(STANDARD_LIBRARY):
            return f"{file.removeprefix(ROOT)}:{frame.f_lineno}"
        frame = frame.f_back
    return None


_collecting: set[int] = set()
"""Threads in a garbage collection. Its finalizers run below any line, and are not that line's calls."""


def _note_collection(phase: str, _: object) -> None:
    (_collecting.add if phase == "start" else _collecting.discard)(threading.get_ident())


gc.callbacks.append(_note_collection)


def watch(patch: pytest.MonkeyPatch, found: list[str]) -> None:
    """From now on, each blocking call of the product on an event loop adds a line to `found`."""

    def watched(name: str, original: Callable[..., Any], waits: Callable[..., bool]) -> Callable[..., Any]:
        @functools.wraps(original)
        def call(*arguments: Any, **options: Any) -> Any:
            on_loop = asyncio._get_running_loop() is not None and threading.get_ident() not in _collecting
            if on_loop and waits(*arguments, **options) and (place := _caller(sys._getframe(1))):
                found.append(f"{place} calls {name}")
            return original(*arguments, **options)

        return call

    for owner, name, waits in WAITS:
        patch.setattr(owner, name, watched(name, getattr(owner, name), waits))
