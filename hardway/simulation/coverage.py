"""Counts the rare situations that a run reaches, and lets a fault or user action wait until one occurs."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterable

from etcdlite.raft import messages as m
from etcdlite.raft.log import Log
from etcdlite.raft.node import RawNode
from etcdlite.raft.types import Role
from hardway.chaos.scenarios.schema import Moment
from hardway.simulation import detection
from hardway.simulation.changes import Change
from hardway.simulation.cluster import ApiRequest, LogEntry, SimulatedCluster
from hardway.simulation.commits import Restored
from hardway.simulation.judges.history import History
from hardway.simulation.machine import taps
from hardway.simulation.machine.patches import Patcher
from hardway.simulation.situations import Situation
from hardway.simulation.storage.disks import Call
from hardway.simulation.user.actions import Action

AIM_TIMEOUT = 12.0  # seconds; long enough for a slowly terminating pod to be replaced


class Coverage:
    def __init__(self, cluster: SimulatedCluster, history: History) -> None:
        self.reached: Counter[str] = Counter()
        self._cluster = cluster
        self._waiting: dict[str, asyncio.Event] = {}
        self._history = history
        self._aiming: dict[asyncio.Future[Action], Action] = {}
        self._member_ids: dict[str, int] = {}  # by host
        self._last_won: tuple[int, int] | None = None  # the member and the term

    def start_counting(self, patcher: Patcher) -> None:
        cluster = self._cluster
        cluster.observe(Change, self._on_commit)
        cluster.observe(Call, self._on_csi_call)
        cluster.observe(LogEntry, lambda entry: self._note(detection.in_log_message(str(entry.record.msg))))
        cluster.observe(Restored, lambda _: self._note([Situation.RESTORE]))
        cluster.observe(Restored, lambda _: self._member_ids.clear())
        cluster.observe(ApiRequest, self._on_request)
        taps.observe_results(patcher, RawNode, "step", self._on_message)
        taps.observe_results(patcher, Log, "_truncate_from", lambda *_: self._note([Situation.TRUNCATION]))

    async def wait_for(self, moment: Moment) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(moment.timeout):
                await self._waiting.setdefault(moment.situation, asyncio.Event()).wait()
        await asyncio.sleep(moment.delay)

    async def wait_for_target(self, action: Action) -> Action | None:
        """Wait for the situation that triggers an action, and return the action with its target filled in.

        Returns None if the situation does not occur before the timeout.
        """
        aimed: asyncio.Future[Action] = asyncio.get_running_loop().create_future()
        self._aiming[aimed] = action
        try:
            return await asyncio.wait_for(aimed, AIM_TIMEOUT)
        except TimeoutError:
            return None
        finally:
            del self._aiming[aimed]

    def _on_commit(self, change: Change) -> None:
        found = list(detection.in_change(change))
        self._note(found)
        for future, action in self._aiming.items():
            is_due = action.moment in found and not future.done()
            if is_due and (aimed := detection.aim(action, change.object, self._history)):
                future.set_result(aimed)

    def _on_csi_call(self, call: Call) -> None:
        if call.method in detection.BY_CSI_CALL:
            self._note([detection.BY_CSI_CALL[call.method]])

    def _note(self, found: Iterable[Situation]) -> None:
        for situation in found:
            self.reached[situation.value] += 1
            if situation in self._waiting:
                self._cluster.machine.call_as_user(self._waiting.pop(situation).set)

    def _on_request(self, request: ApiRequest) -> None:
        if situation := detection.BY_RESPONSE.get(
            (request.info.verb, request.info.subresource, request.code)
        ):
            self._note([situation])

    def _on_message(self, node: RawNode, _: None, message: m.Message) -> None:
        raft = node.raft
        host = self._cluster.machine.current.host.name
        if self._member_ids.get(host, raft.id) != raft.id:
            self._note([Situation.NEW_MEMBER])
        self._member_ids[host] = raft.id
        if isinstance(message, m.InstallSnapshot):
            self._note([Situation.SNAPSHOT])
        elif isinstance(message, m.VoteRequest) and raft.vote == message.sender:
            self._note([Situation.VOTE])
        elif isinstance(message, m.VoteReply) and raft.role is Role.LEADER:
            if self._last_won != (raft.id, raft.term):
                self._note([Situation.ELECTION])
            self._last_won = raft.id, raft.term
