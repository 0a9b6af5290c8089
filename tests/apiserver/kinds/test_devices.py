"""The kinds of dynamic resource allocation, through the whole server."""

from __future__ import annotations

from tests.apiserver.harness import Harness, run
from tests.apiserver.kinds.devicesteps import STEPS


def test_writes_of_slices_and_claims() -> None:
    async def body(api: Harness) -> None:
        for step in STEPS:
            headers = {"content-type": "application/merge-patch+json"} if step.method == "PATCH" else {}
            response = await api.call(step.method, step.path, step.body, headers=headers)
            step.check(response.status_code, response.json())

    run(body)
