"""The proxies of two families are as well as the worse one."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

import pytest

from kubeproxy.metaproxy import MetaProxy
from kubeproxy.model import HealthCheck


@pytest.mark.parametrize(
    ("field", "good", "bad"),
    [("healthy", True, False), ("last_synced", 9, 1), ("lag", 0, 70), ("drifted", [], ["chain"])],
)
def test_the_worse_family_counts(field: str, good: Any, bad: Any) -> None:
    def of(*values: Any) -> Any:
        return getattr(MetaProxy([Mock(**{field: value}) for value in values]), field)

    assert (of(good, good), of(good, bad), of(bad, good)) == (good, bad, bad)


def test_health_checks_wait_for_both_families_and_count_a_pod_once() -> None:
    ipv4, ipv6 = Mock(on_synced=[]), Mock(on_synced=[])
    one, two = (HealthCheck("default", "web", count) for count in (1, 2))
    seen: list[object] = []
    MetaProxy([ipv4, ipv6]).on_synced.append(seen.append)
    ipv4.on_synced[0]({32000: two})
    ipv6.on_synced[0]({32000: one, 32001: one})
    assert seen == [{32000: two, 32001: one}]
