"""`hardway bare up` warns of a nearly full disk."""

from __future__ import annotations

import pytest

from deploy.bare.up import disk_warning


@pytest.mark.parametrize(("free", "shown"), [(0, 0), (149, 14), (159, 15)])
def test_a_nearly_full_disk_gets_a_warning(free: int, shown: int) -> None:
    assert f"only {shown} % of the disk" in disk_warning(free, 1000)


@pytest.mark.parametrize(("free", "total"), [(160, 1000), (1000, 1000), (0, 0)])
def test_a_disk_with_room_or_without_a_size_gets_none(free: int, total: int) -> None:
    assert not disk_warning(free, total)
