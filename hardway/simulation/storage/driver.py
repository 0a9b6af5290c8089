"""The simulated CSI driver. Its calls take time and can fail, and each is checked against the CSI rules.

    driver = SimulatedDriver({"worker-0": "east", "worker-1": "west"}, attach_seconds=3)
    driver.choose_failure = lambda call: Failure.LOST_RESPONSE if call.method == "NodeStageVolume" else None
    node = csi_pb2_grpc.NodeStub(driver.channel("worker-0"))
    ...
    assert driver.violations == []

The driver needs only an event loop. A call takes effect halfway through its duration, so a caller that dies
or times out cannot know the result.
"""

from __future__ import annotations

import asyncio
import enum
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NamedTuple

from grpc import StatusCode

from hardway.simulation.storage.disks import Call, Rule, judge
from hardway.simulation.storage.objects import NODE_LABEL
from hardway.simulation.storage.services import REMEMBERED, Services, rpc_error

ATTACH = "ControllerPublishVolume"
DETACH = "ControllerUnpublishVolume"


class Failure(enum.Enum):
    """The ways in which a CSI call can fail. Each value is the gRPC status that the caller receives."""

    ERROR = StatusCode.INTERNAL
    """The call has no effect, and the status tells the caller so."""
    LOST_REQUEST = StatusCode.UNAVAILABLE
    """The call has no effect, but the caller cannot tell."""
    LOST_RESPONSE = StatusCode.DEADLINE_EXCEEDED
    """The call succeeds, but the caller cannot tell."""


class Judgement(NamedTuple):
    """The result of checking one CSI call against one rule. `problem` is empty if the call obeys the rule."""

    rule: Rule
    call: Call
    problem: str
    is_excused: bool

    def __str__(self) -> str:
        where = f" for {self.call.node}" if self.call.node else ""
        return f"the disk {self.call.handle} got {self.call.method}{where}, although {self.problem}"


class SimulatedDriver(Services):
    """A simulated CSI driver whose calls take time, can fail, and are checked against the CSI rules.

    Attaching and detaching each take `attach_seconds`, except for local disks, where they are ordinary calls.
    """

    def __init__(
        self, zones: Mapping[str, str], *, attach_seconds: float = 0.0, call_seconds: float = 0.0
    ) -> None:
        super().__init__(zones)
        self.attach_seconds = attach_seconds
        self.call_seconds = call_seconds
        self.calls: deque[Call] = deque(maxlen=REMEMBERED)
        self.violations: list[str] = []
        self.choose_failure: Callable[[Call], Failure | None] = lambda call: None
        self.on_call: Callable[[Call], None] = lambda call: None
        self.on_judgement: Callable[[Judgement], None] = lambda judgement: None

    def channel(self, node: str = "") -> Channel:
        """Return a gRPC channel to the Node service on `node`, or by default to the Controller service."""
        return Channel(self, node)

    def excuse_detach(self, handle: str, node: str) -> None:
        """Allow a forced detach, because Kubernetes has legitimately stopped waiting for an unmount."""
        if handle in self.disks:
            self.disks[handle].given_up.add(node)

    def note_restore(self) -> None:
        """Bring back the deleted disks and stop checking all existing disks, because etcd was restored.

        An administrator would also have to bring back the disks that the restored objects refer to.
        """
        self.disks |= self.deleted
        self.deleted.clear()
        for disk in self.disks.values():
            disk.is_unknown = True

    async def call(self, node: str, method: str, request: Any) -> Any:
        """Send a CSI request and return its response after the simulated delay.

        Raises AioRpcError if the call fails.
        """
        call = make_call(node, method, request)
        half = self._seconds_for(call) / 2
        await asyncio.sleep(half)
        response = self.respond(call)
        await asyncio.sleep(half)
        return response

    def respond(self, call: Call) -> Any:
        """Handle a CSI call immediately. Raises AioRpcError if the call fails.

        A call that breaks a rule is recorded as a violation even if it then fails.
        """
        serve = getattr(self, call.method, None)
        if serve is None:
            raise rpc_error(StatusCode.UNIMPLEMENTED, f"{call.method} is not supported")
        self.calls.append(call)
        self.on_call(call)
        problems = self._judge(call)
        # A cloud provider cannot see the mounts inside a machine, so it never refuses a detach.
        if problems and call.method != DETACH:
            raise rpc_error(StatusCode.FAILED_PRECONDITION, f"{call.handle}: {problems[0]}")
        failure = self.choose_failure(call)
        if failure is None:
            return serve(call)
        if failure is Failure.LOST_RESPONSE:
            serve(call)
        raise rpc_error(failure.value, f"{call.method} failed because of an injected fault")

    def _judge(self, call: Call) -> list[str]:
        disk = self.disks.get(call.handle)
        if disk is None:
            return []
        is_excused = disk.is_unknown or (call.node in disk.given_up and call.method != ATTACH)
        judgements = [Judgement(rule, call, problem, is_excused) for rule, problem in judge(call, disk)]
        for judgement in judgements:
            self.on_judgement(judgement)
            if judgement.problem and not is_excused and len(self.violations) < REMEMBERED:
                self.violations.append(str(judgement))
        return [judgement.problem for judgement in judgements if judgement.problem and not disk.is_unknown]

    def _seconds_for(self, call: Call) -> float:
        disk = self.disks.get(call.handle)
        is_remote = disk is not None and NODE_LABEL not in disk.topology
        return self.attach_seconds if is_remote and call.method in (ATTACH, DETACH) else self.call_seconds


def make_call(node: str, method: str, request: Any) -> Call:
    """Build a `Call` from a gRPC request that `node` received.

    A `node_id` in a Controller request takes precedence.
    """
    handle = request.name if method == "CreateVolume" else getattr(request, "volume_id", "")
    return Call(method, getattr(request, "node_id", node), handle, request)


class Channel:
    """The subset of `grpc.aio.Channel` that the generated stubs use, connected to the simulated driver."""

    def __init__(self, driver: SimulatedDriver, node: str) -> None:
        self._driver = driver
        self._node = node

    def unary_unary(self, path: str, **_: object) -> Callable[..., Awaitable[Any]]:
        method = path.rpartition("/")[2]

        async def call(request: object, timeout: float | None = None) -> Any:
            try:
                async with asyncio.timeout(timeout):
                    return await self._driver.call(self._node, method, request)
            except TimeoutError:
                raise rpc_error(StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded") from None

        return call

    async def close(self) -> None:
        """Do nothing, because the channel has no real connection."""
