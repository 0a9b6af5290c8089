"""Members that the tests of a module share, because a start takes half a second."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.etcdlite.server import members
from tests.support.needs import require


@pytest.fixture(scope="module", params=members.KINDS)
def store(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The client URL of a member. Tests run with etcdlite and with the real etcd."""
    require(*members.NEEDS[request.param])
    folder = tmp_path_factory.mktemp(request.param)
    with members.running(request.param, folder) as member:
        yield member.client_url


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, str]]:
    """The client URLs of an etcdlite member and of a real etcd member."""
    require("etcd")
    folder = tmp_path_factory.mktemp("both")
    (folder / "ours").mkdir()
    (folder / "real").mkdir()
    with (
        members.running("etcdlite", folder / "ours") as ours,
        members.running("etcd", folder / "real") as real,
    ):
        yield ours.client_url, real.client_url
