"""Channels of grpcio to Unix sockets."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
from collections.abc import Iterator

import grpc.aio

OPTIONS = (
    # A daemon behind a Unix socket is back soon after a restart, and a new attempt costs nothing.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.use_local_subchannel_pool", 1),  # a new channel does not inherit the back-off of an old one
    ("grpc.default_authority", "localhost"),
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_receive_message_length", 16 << 20),
)


@functools.cache
def _keep_running() -> None:
    """Otherwise the last channel stops grpcio's thread when it closes, and the event loop waits for that."""
    logging.getLogger("grpc").setLevel(logging.INFO)  # below, it has a line for each call
    grpc.aio.init_grpc_aio()


def connect(endpoint: str) -> grpc.aio.Channel:
    """A channel to a Unix socket: a path, or `unix:///path`. The first call opens it."""
    _keep_running()
    return grpc.aio.insecure_channel(f"unix://{endpoint.removeprefix('unix://')}", options=OPTIONS)


@contextlib.contextmanager
def keeping_cancellation() -> Iterator[None]:
    """Raise CancelledError if the task was cancelled during the calls in this block.

    If a call ends at that moment, grpcio reports only its end. A loop that calls again would never stop.
    """
    task = asyncio.current_task()
    assert task is not None
    before = task.cancelling()
    try:
        yield
    finally:
        if task.cancelling() > before:
            raise asyncio.CancelledError
