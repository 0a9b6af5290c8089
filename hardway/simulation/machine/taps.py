"""Hooks that let the simulation observe the daemons' internals without changing their behaviour."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Protocol

from apiserver.request.message import STATE, Request
from apiserver.rest.chain import Measure
from etcdlite.client import EtcdClient
from etcdlite.mvcc.store import Changes, Store
from hardway.simulation.machine.patches import Patcher
from hardway.simulation.machine.processes import Machine
from kubeclient.http1 import message
from kubeclient.rest import RestClient

CANCELLED = 499  # the status recorded when a client cancels its request


class WritePath(Protocol):
    """Callbacks that trace a request from its client to etcd's store.

    Each one runs in the process that handles that step.
    """

    def on_send(self, request: message.Request) -> Callable[[int], None]:
        """Record that a client is sending a request, and return a callback for when it ends.

        The callback receives the response status, CANCELLED, or 0 after an error.
        """

    def on_receive(self, request: Request) -> None: ...
    def on_swap(self, key: bytes, expected: int, value: bytes | None) -> None: ...
    def on_apply(self, store: Store, changes: Changes) -> None: ...


def follow_writes(patcher: Patcher, path: WritePath) -> None:
    send, receive, swap, finish = RestClient._send, Measure.__call__, EtcdClient.swap, Store.finish

    async def report_and_send(client: RestClient, request: message.Request) -> message.Response:
        report_end, status = path.on_send(request), 0
        try:
            response = await send(client, request)
            status = response.status
            return response
        except asyncio.CancelledError:
            status = CANCELLED
            raise
        finally:
            report_end(status)

    def report_and_receive(step: Measure, scope: Any, *channels: Any) -> object:
        path.on_receive(scope[STATE])
        return receive(step, scope, *channels)

    def report_and_swap(client: EtcdClient, *write: Any, **options: Any) -> object:
        path.on_swap(*write)
        return swap(client, *write, **options)

    def finish_and_report(store: Store, changes: Changes) -> None:
        finish(store, changes)
        path.on_apply(store, changes)

    patcher.set(RestClient, "_send", report_and_send)
    patcher.set(Measure, "__call__", report_and_receive)
    patcher.set(EtcdClient, "swap", report_and_swap)
    patcher.set(Store, "finish", finish_and_report)


def list_instances(patcher: Patcher, machine: Machine, kind: Any) -> None:
    """List each instance of a class in its process's `state` for as long as its `run` method is running."""
    run = kind.run

    async def run_listed(instance: object) -> None:
        running = machine.current.state.setdefault(kind, [])
        running.append(instance)
        try:
            await run(instance)
        finally:
            running.remove(instance)

    patcher.set(kind, "run", run_listed)


def observe_results(patcher: Patcher, kind: type, name: str, report: Callable[..., None]) -> None:
    """Call `report(instance, result, *positional arguments)` after each call to a method of a class."""
    method = getattr(kind, name)

    def call_and_report(instance: object, *arguments: object, **options: object) -> object:
        result = method(instance, *arguments, **options)
        report(instance, result, *arguments)
        return result

    patcher.set(kind, name, call_and_report)
