"""These tests start no cluster, so there is no gateway to wait for."""

import pytest

from deploy.bringup import crashloop


@pytest.fixture(autouse=True)
def _working_router(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(crashloop, "wait_for_router", lambda state: None)
