"""The log names a bridge filter that is off."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from componentbase import virtualtime
from kubeproxy import bridgefilter
from kubeproxy.family import FAMILIES


@pytest.mark.parametrize("name", ["bridge-nf-call-iptables", "bridge-nf-call-ip6tables"])
def test_one_warning_each_time(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(bridgefilter, "SETTINGS", tmp_path)

    async def scenario() -> None:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(bridgefilter.watch(FAMILIES, 30))
            for value, warnings in [(1, 0), (0, 1), (1, 1), (0, 2)]:
                (tmp_path / name).write_text(f"{value}\n")
                await asyncio.sleep(71)
                assert caplog.text.count(f"net.bridge.{name} is 0") == warnings
            task.cancel()

    virtualtime.run(scenario())
