"""An election is logged in the same words by etcdlite and by etcd."""

from __future__ import annotations

import asyncio
import contextlib
import re
import signal
from pathlib import Path

import pytest

from etcdlite.client import EtcdClient
from etcdlite.client.errors import Unavailable
from tests.etcdlite.server import members
from tests.support.needs import require


async def wait_until_logged(cluster: list[members.MemberProcess], patterns: list[str]) -> None:
    missing = patterns
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(30):
            while missing:
                await asyncio.sleep(0.05)
                text = "".join([await asyncio.to_thread(member.log.read_text) for member in cluster])
                missing = [pattern for pattern in patterns if not re.search(pattern, text)]
    assert missing == []


async def find_leader(cluster: list[members.MemberProcess]) -> tuple[members.MemberProcess, str, int]:
    """The member that leads, its id as logs print it, and its term."""
    async with asyncio.timeout(30):
        while True:
            for member in cluster:
                async with EtcdClient([member.client_url], timeout=30) as client:
                    with contextlib.suppress(Unavailable):
                        status = await client.status()
                        if status.leader == status.header.member_id:
                            return member, f"{status.leader:x}", status.raftTerm
            await asyncio.sleep(0.05)


@pytest.mark.slow
@pytest.mark.parametrize("kind", members.KINDS)
def test_votes_terms_and_leaders_are_logged(tmp_path: Path, kind: str) -> None:
    async def test(cluster: list[members.MemberProcess]) -> None:
        leader, name, term = await find_leader(cluster)
        voter = r"\w+ \[logterm: \d+, index: \d+, vote: \w+\]"
        candidate = rf"{name} \[logterm: \d+, index: \d+\]"
        election = [
            f"{name} is starting a new election at term {term - 1}",
            f"{name} became pre-candidate at term {term - 1}",
            f"{voter} cast MsgPreVote for {candidate} at term ",
            rf"{name} received MsgPreVoteResp from \w+ at term {term - 1}",
            f"{name} became candidate at term {term}",
            rf"\w+ \[term: \d+\] received a MsgVote message with higher term from {name} \[term: {term}\]",
            rf"\w+ became follower at term {term}",
            f"{voter} cast MsgVote for {candidate} at term {term}",
            f"{name} received MsgVoteResp from {name} at term {term}",
            f"{name} became leader at term {term}",
            f"raft.node: {name} elected leader {name} at term {term}",
        ]
        await wait_until_logged(cluster, election)

        for member in cluster:
            if member is not leader:
                await asyncio.to_thread(member.stop, signal.SIGKILL)
        lost_quorum = [
            f"{name} stepped down to follower since quorum is not active",
            f"raft.node: {name} lost leader {name} at term {term}",
        ]
        await wait_until_logged([leader], lost_quorum)

    require(*members.NEEDS[kind])
    with members.running_cluster(tmp_path, kind=kind, extra=["--pre-vote=true"]) as cluster:
        asyncio.run(test(cluster))
