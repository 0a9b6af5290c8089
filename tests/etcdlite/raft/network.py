"""Raft cores without a network. Messages and time move only if the test says so."""

from __future__ import annotations

from collections.abc import Callable

from etcdlite.raft import messages as m
from etcdlite.raft.node import RawNode, Ready
from etcdlite.raft.state import RaftConfig, ReadState
from etcdlite.raft.types import ConfState, Entry, EntryKind, HardState, Index, NodeId, Role, Term


def entry(index: int, term: int, data: bytes = b"x") -> Entry:
    """A normal entry."""
    return Entry(Term(term), Index(index), EntryKind.NORMAL, data)


def conf(*voters: int, learners: tuple[int, ...] = ()) -> ConfState:
    """A configuration with these voters and learners."""
    return ConfState(frozenset(map(NodeId, voters)), frozenset(map(NodeId, learners)))


def node(
    number: int,
    members: ConfState,
    log: list[Entry] | None = None,
    *,
    term: int = 0,
    vote: int = 0,
    pre_vote: bool = True,
    max_inflight: int = 256,
) -> RawNode:
    """A core whose random timeout is exactly the election timeout, ten ticks."""
    config = RaftConfig(
        id=NodeId(number),
        random=lambda n: 0,
        pre_vote=pre_vote,
        max_inflight=max_inflight,
        max_append_bytes=100,
    )
    return RawNode(config, hard_state=HardState(Term(term), NodeId(vote)), entries=log, conf=members)


def settle(core: RawNode, *, disk: bool = True) -> list[m.Message]:
    """Do everything that the core requests, and return its messages."""
    sent: list[m.Message] = []
    while ready := core.ready():
        sent += ready.messages
        if ready.write is not None and disk:
            core.report_persisted(ready.write)
        if ready.committed:
            core.report_applied(ready.committed[-1].index)
    return sent


class Cluster:
    """Cores 1 to n. `lose` selects messages to drop. Finished reads and committed data are recorded."""

    def __init__(self, cores: list[RawNode]) -> None:
        self.cores = {core.raft.id: core for core in cores}
        self.lose: Callable[[m.Message], bool] = lambda message: False
        self.applied: dict[NodeId, list[bytes]] = {node: [] for node in self.cores}
        self.reads: dict[NodeId, list[ReadState]] = {node: [] for node in self.cores}

    def core(self, number: int) -> RawNode:
        """The core with this number."""
        return self.cores[NodeId(number)]

    def run(self) -> None:
        """Deliver messages until there are none."""
        while messages := [x for core in self.cores.values() for x in self._turn(core)]:
            for message in messages:
                if message.to in self.cores and not self.lose(message):
                    self.cores[message.to].step(message)

    def _turn(self, core: RawNode) -> list[m.Message]:
        sent: list[m.Message] = []
        while ready := core.ready():
            sent += ready.messages
            self._take(core, ready)
        return sent

    def _take(self, core: RawNode, ready: Ready) -> None:
        if ready.write is not None:
            core.report_persisted(ready.write)
        self.reads[core.raft.id] += ready.reads
        self.applied[core.raft.id] += [e.data for e in ready.committed if e.data]
        if ready.committed:
            core.report_applied(ready.committed[-1].index)

    def elect(self, number: int) -> RawNode:
        """Make `number` the leader."""
        self.core(number).campaign()
        self.run()
        assert self.core(number).raft.role is Role.LEADER
        return self.core(number)

    def role(self, number: int) -> Role:
        """The role of `number`."""
        return self.core(number).raft.role

    def tick(self, *numbers: int, times: int = 1) -> None:
        """Let time pass for some of the cores."""
        for _ in range(times):
            for number in numbers:
                self.core(number).tick()
            self.run()


def trio() -> Cluster:
    """A cluster of three voters with empty logs."""
    members = conf(1, 2, 3)
    return Cluster([node(n, members) for n in (1, 2, 3)])
