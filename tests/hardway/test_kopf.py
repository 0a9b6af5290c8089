"""An operator of kopf runs with its own handlers, also with those of modules that were imported before."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from hardway.testing import Died, Namespace, eventually, waiting

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
HANDLER = "import kopf, k_calls\n{}\n@kopf.on.startup()\ndef start(**_):\n    k_calls.made.append({!r})\n"
FILES = {
    "k_calls.py": "made = []",
    "k_one.py": HANDLER.format("import k_pack.part", "one"),
    "k_early.py": HANDLER.format("", "early"),
    "k_shared.py": HANDLER.format("", "shared"),
    "k_pack/__init__.py": "from . import handlers",
    "k_pack/part.py": "",
    "k_pack/handlers.py": HANDLER.format("import k_shared", "pack"),
}


@pytest.fixture
def calls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """The handlers that have run. The user's test has imported k_early and k_shared by itself."""
    (tmp_path / "k_pack").mkdir()
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    kopf = importlib.import_module("kopf")
    before = kopf.get_default_registry()
    kopf.set_default_registry(kopf.OperatorRegistry())
    for name in ("k_early", "k_shared"):
        importlib.import_module(name)
    yield sys.modules["k_calls"].made
    kopf.set_default_registry(before)
    for name in [name for name in sys.modules if name.startswith("k_")]:
        del sys.modules[name]


def test_each_run_has_the_handlers_that_its_operator_imports(
    calls: list[str], hardway: Namespace, hardway_kopf: Callable[..., Any]
) -> None:
    kopf = sys.modules["kopf"]
    outside = kopf.get_default_registry()
    for arguments, expected in (("k_one.py", "one pack shared"),) * 2 + (("", "early shared"),):
        calls.clear()
        client, guards = hardway.client(), len(waiting.guards)
        with hardway_kopf(*arguments.split(), client=client):
            eventually(lambda client=client: client.activity().watched)
        assert sorted(calls) == expected.split()
        assert (kopf.get_default_registry(), len(waiting.guards)) == (outside, guards)
    with pytest.raises(Died, match=r"FileNotFoundError.*none\.py"), hardway_kopf("none.py"):
        pytest.fail("the block must not begin")
