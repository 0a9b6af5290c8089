from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.ingress.running import Served, running
from tests.support.needs import require


@pytest.fixture(scope="module")
def served() -> Iterator[Served]:
    require("haproxy")
    with running() as found:
        yield found
