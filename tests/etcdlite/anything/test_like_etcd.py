"""Random requests for keys and leases get the same responses as from the real etcd.

HARDWAY_LONG=1 sends 100,000 requests.
"""

from __future__ import annotations

import os
import random
from pathlib import Path
from typing import Any

import pytest

from etcdlite.pb import rpc_pb2 as rpc
from tests.etcdlite.anything.messages import Messages
from tests.etcdlite.server import members
from tests.etcdlite.server.store import Store, Streamed

COUNT = 100_000 if os.environ.get("HARDWAY_LONG") else 1500
KINDS = (
    rpc.PutRequest,
    rpc.RangeRequest,
    rpc.DeleteRangeRequest,
    rpc.TxnRequest,
    rpc.TxnRequest,
    rpc.LeaseGrantRequest,
    rpc.LeaseRevokeRequest,
    rpc.CompactionRequest,
)
WEIGHTS = (8, 8, 2, 8, 8, 2, 1, 0.3)


@pytest.mark.needs("etcd")
@pytest.mark.timeout(3600)
@pytest.mark.slow
def test_any_request_has_the_response_of_the_real_etcd(tmp_path: Path) -> None:
    rng = random.Random(1)
    for kind in members.KINDS:
        (tmp_path / kind).mkdir()
    with (
        members.running("etcdlite", tmp_path / "etcdlite") as ours,
        members.running("etcd", tmp_path / "etcd") as real,
        Store(ours.client_url) as one,
        Store(real.client_url) as other,
    ):
        messages = Messages(
            rng,
            closed=("sort_order", "sort_target"),  # 3.4 takes unknown ones, 3.5 refuses
            unset=("keys_only",) if other.version < (3, 7) else (),  # before, such keys had their lease
        )
        responded = 0
        for number in range(COUNT):
            request = _request(messages, rng)
            wanted = other.outcome(request)
            assert one.outcome(request) == wanted, (number, type(request).__name__, request)
            responded += not isinstance(wanted, tuple)
        assert responded > COUNT / 3


def _request(messages: Messages, rng: random.Random) -> Any:
    request = messages.fill(rng.choices(KINDS, WEIGHTS)[0]())
    if isinstance(request, rpc.CompactionRequest):
        request.revision = request.revision or 1  # etcd takes 0 once, and compacts nothing
    if isinstance(request, rpc.LeaseGrantRequest):  # no id of the member's choice, and no end during the test
        request.ID = rng.choice((1, 2, 3, 5, 9, -1, 1 << 62))
        request.TTL = rng.choice((5000, 1 << 33, 9_000_000_001, 1 << 62))
    if isinstance(request, rpc.RangeRequest) and rng.random() < 0.4:
        request.sort_order, request.sort_target = rng.choice(("NONE", "ASCEND")), "KEY"
        request.min_mod_revision = request.max_mod_revision = 0
        request.min_create_revision = request.max_create_revision = 0
        return Streamed(request)
    return request
