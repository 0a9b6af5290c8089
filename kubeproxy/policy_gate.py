"""Holds a new pod's containers back until the rules of NetworkPolicies know its address.

    the pod                                        waits
    a policy isolates it                           until the rules have it
    a policy names it as a peer, or the rules      the same, but at most MAX_COURTESY. It would only lose its
    drop the packets of its address                first packets
    any other                                      not at all

`componentbase/policygate.py` has the protocol. Without any policy nobody listens, so pods do not depend on
this process.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable, Collection
from typing import NamedTuple

from componentbase import policygate
from componentbase.log import Limited
from componentbase.policygate import NewPod
from componentbase.tasks import Background
from kubeproxy import policy

_warnings = Limited(logging.getLogger(__name__))

MAX_COURTESY = 2.0  # seconds
MAX_FIRST_SYNC = 10.0  # seconds that a pod waits for an agent that has just started


class InForce(NamedTuple):
    """What the rules in the kernel know: the node's pods as (namespace, name, address)."""

    pods: Collection[tuple[str, str, str]]
    drops_unknown_sources: bool
    of_deleted_pods: Collection[str]  # addresses, whose packets are dropped


class Gate:
    """Answers the kubelet. `role_of` says what the policies in the cache make of a pod."""

    def __init__(self, node: str, role_of: Callable[[NewPod], policy.Role], tasks: Background) -> None:
        self._node = node
        self._role_of = role_of
        self._tasks = tasks
        self._listener: socket.socket | None = None
        self._in_force: InForce | None = None
        self._failures = 0
        self._cannot_program = False
        self._news = asyncio.Event()
        self.is_asked = asyncio.Event()
        """A pod waits for the first sync. The kubelet has reached the API, so the agent should try too."""

    def open(self) -> None:
        if self._listener is not None:
            return
        try:
            self._listener = policygate.listen(self._node)
        except OSError as error:
            _warnings.warning(f"new pods cannot wait for the rules of their NetworkPolicies: {error}")
            return
        asyncio.get_running_loop().add_reader(self._listener, self._accept)

    def close(self) -> None:
        """Take no more questions. Those that have been asked are still answered."""
        if self._listener is not None:
            asyncio.get_running_loop().remove_reader(self._listener)
            self._accept()
            self._listener.close()
            self._listener = None

    def report_rules(self, in_force: InForce) -> None:
        self._in_force = in_force
        self._announce()

    def report_failure(self, *, of_kernel: bool) -> None:
        """The agent cannot read the API, or cannot write rules. One that never could holds no pod back."""
        self._failures += 1
        self._cannot_program = of_kernel
        self._announce()

    def _announce(self) -> None:
        self._news.set()
        self._news = asyncio.Event()

    def _accept(self) -> None:
        assert self._listener is not None
        with contextlib.suppress(OSError):  # no further connection waits
            while True:
                connection, _ = self._listener.accept()
                connection.setblocking(False)
                self._tasks.spawn("question", policygate.answer(connection, self._wait))

    async def _wait(self, pod: NewPod) -> None:
        await self._wait_for_first_sync()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_COURTESY):
                while self._holds_back(pod, only_if_isolated=False):
                    await self._news.wait()
        while self._holds_back(pod, only_if_isolated=True):
            await self._news.wait()

    async def _wait_for_first_sync(self) -> None:
        failures = self._failures
        self.is_asked.set()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_FIRST_SYNC):
                while self._in_force is None and self._failures == failures and not self._cannot_program:
                    await self._news.wait()

    def _holds_back(self, pod: NewPod, *, only_if_isolated: bool) -> bool:
        if self._in_force is None or (pod.namespace, pod.name, pod.ip) in self._in_force.pods:
            return False
        role = self._role_of(pod)
        if only_if_isolated:
            return role is policy.Role.ISOLATED
        is_dropped = self._in_force.drops_unknown_sources or pod.ip in self._in_force.of_deleted_pods
        return role is not policy.Role.NONE or is_dropped
