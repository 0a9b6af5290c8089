"""The apiserver gives the responses of kube-apiserver to the requests in `responses/`."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.apiserver import exchanges
from tests.apiserver.harness import Harness, run

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("table", sorted(exchanges.TABLES.glob("*.jsonl")), ids=lambda table: table.stem)
def test_responses(table: Path) -> None:
    async def test(api: Harness) -> None:
        found = []
        for at, case in enumerate(cases):
            got = await exchanges.Exchange(api, case, f"case-{at}").response()
            found += [f"{case['id']}: {text}" for text in exchanges.compare(case["response"], got)]
        assert not found, "\n".join(found)

    cases = exchanges.read(table)
    assert len({case["id"] for case in cases}) == len(cases)
    run(test)
