"""A replaced kubeconfig is loaded. An invalid one is ignored."""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path
from typing import Any

import pytest
import yaml

from kubeclient.reload import replaced
from tests.kubeclient.loops import on_loop


def kubeconfig(server: str, field: str = "") -> str:
    """The `field` names the file `named`."""
    named = {field: "named"} if field == "certificate-authority" else {}
    user = {field: "named"} if field and not named else {}
    return yaml.safe_dump(
        {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "c", "cluster": {"server": server, **named}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "users": [{"name": "u", "user": user}],
            "current-context": "c",
        }
    )


class Script:
    """A clock. Its n-th sleep writes the n-th content to the file, or deletes it."""

    def __init__(self, path: Path, contents: list[str | None]) -> None:
        self._path = path
        self._contents = contents
        self.sleeps = 0

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(0)
        content = self._contents[self.sleeps]
        self.sleeps += 1
        if content is None:
            self._path.unlink()
        else:
            self._path.write_text(content)


def test_until_another_usable_one_is_there(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "kubeconfig"
    first, second = kubeconfig("https://10.0.0.1:6443"), kubeconfig("https://10.0.0.2:6443")
    path.write_text(first)
    clock: Any = Script(path, [first, None, first, "not: [a kubeconfig", "not: [a kubeconfig", second])

    async def test() -> None:
        async with asyncio.timeout(5):
            await replaced(path, clock)

    with caplog.at_level(logging.ERROR):
        on_loop(test)
    assert clock.sleeps == 6
    assert len([each for each in caplog.records if "not used" in each.message]) == 1


@pytest.mark.parametrize("field", ["certificate-authority", "client-certificate", "client-key", "tokenFile"])
def test_a_file_that_it_names_counts_as_well(tmp_path: Path, field: str) -> None:
    path, named = tmp_path / "kubeconfig", tmp_path / "named"
    path.write_text(kubeconfig("https://10.0.0.1:6443", field))
    named.write_text("one")
    clock: Any = Script(named, ["one", "one", None, "one", "two"])

    async def test() -> None:
        async with asyncio.timeout(5):
            await replaced(path, clock)

    on_loop(test)
    assert clock.sleeps == 5
