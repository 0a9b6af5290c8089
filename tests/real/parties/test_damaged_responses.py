"""No damaged response harms the API server, or lets in a request that the real one refuses."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.real import servers
from tests.real.parties import client, replies
from tests.real.parties.server import Case, PartyServer
from tests.support.seeds import sample

pytestmark = [pytest.mark.minutes(2), pytest.mark.needs("kube-apiserver"), pytest.mark.timeout(600)]

AT_ONCE = 12
# The number of damaged responses of each party, of which a run takes a fifth.
# A configuration can have only 64 issuers.
DECIDING = {
    "mutating": 80,
    "patch": 50,
    "validating": 60,
    "refusing": 80,
    "conversion": 80,
    "token": 80,
    "allowing": 50,
    "denying": 50,
    "image": 50,
    "audit": 20,
    "issuer": 20,
    "keys": 40,
    "claims": 80,
}
EXTENSION_SERVERS = {"resources": 40, "aggregated": 40, "index": 10, "openapi": 50}


def damaged_cases(counts: Mapping[str, int]) -> list[Case]:
    return [
        Case(party, seed)
        for party, count in counts.items()
        for seed in sample(range(1, count + 1), count // 5)
    ]


def let_in(start: Callable[..., Any], directory: Path, counts: Mapping[str, int]) -> dict[Case, str]:
    """Run all cases on a new server. Returns the damages that have let their request in."""
    valid = [Case(party, 0) for party in counts]
    damaged = damaged_cases(counts)
    directory.mkdir()
    with (
        PartyServer(directory, replies.respond).running() as parties,
        start(directory / "server", *client.flags(directory, parties, valid + damaged)) as server,
        contextlib.closing(client.Client(server, parties)) as api,
        ThreadPoolExecutor(AT_ONCE) as pool,
    ):
        api.register_webhooks()
        for case in valid:
            assert api.is_let_in(case) == (case.party not in ("refusing", "denying")), case
        results = dict(zip(damaged, pool.map(api.is_let_in, damaged), strict=True))
        assert api.http.get("/readyz").is_success
    assert "Traceback" not in (directory / "server" / "apiserver.log").read_text()
    assert parties.damages.keys() == set(damaged)
    return {case: parties.damages[case] for case in damaged if results[case]}


def test_no_request_gets_in_that_the_real_server_refuses(tmp_path: Path) -> None:
    ours = let_in(servers.ours, tmp_path / "ours", DECIDING)
    real = let_in(servers.real, tmp_path / "real", DECIDING)
    assert [ours[case] for case in ours if case not in real] == []
    # Only claims are read more strictly here: Go takes a null name or group for an empty one.
    assert [real[case] for case in real if case not in ours and case.party != "claims"] == []


def test_an_extension_server_harms_only_its_own_group(tmp_path: Path) -> None:
    assert list(let_in(servers.ours, tmp_path / "ours", EXTENSION_SERVERS)) == damaged_cases(
        EXTENSION_SERVERS
    )
