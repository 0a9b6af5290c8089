"""The commands of docs/etcd.md work as typed: today's, and those of a release on data that it wrote."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.released.version import TODAY, Version
from tests.released.walk import walk
from tests.support.needs import PROMISED, RELEASES
from tests.support.seeds import sample

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "etcdctl", "curl")]
OTHERS = sample((commit for commit in RELEASES if commit != PROMISED), 1)


def test_the_page_of_today(tmp_path: Path) -> None:
    walk(TODAY.etcd_page(), TODAY, tmp_path)


@pytest.mark.parametrize("release", [PROMISED, *OTHERS], indirect=True)
def test_the_page_the_etcd_data_and_the_snapshot_of_a_release(release: Version, tmp_path: Path) -> None:
    walk(release.etcd_page(), release, tmp_path)
