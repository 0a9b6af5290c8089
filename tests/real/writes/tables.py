"""Sends the rows of the validation tables in tests/apiserver/kinds to both servers.

Those tests hand each object to one of a few helpers. As a plugin of pytest, this module wraps the helpers and
records their arguments. So every new row is checked against Kubernetes, and the tables need not know.
"""

from __future__ import annotations

import inspect
import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from apimachinery.objects import Object, dig
from apiserver.kinds import flowcontrol
from tests.apiserver.kinds import helpers, writes
from tests.real.writes import edits
from tests.real.writes.pair import Pair
from tests.real.writes.server import Write

_HELPERS = {helpers: ("causes", "update_causes", "wrong", "wrong_update", "warned"), writes: ("write",)}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record-writes", type=Path, help="the file that gets one line for each write")


def pytest_configure(config: pytest.Config) -> None:
    for module, names in _HELPERS.items():
        for name in names:
            setattr(module, name, _recording(getattr(module, name), config.getoption("--record-writes")))


def _recording(helper: Callable[..., Any], output: Path) -> Callable[..., Any]:
    def record(*arguments: Any, **options: Any) -> Any:
        given = inspect.signature(helper).bind(*arguments, **options).arguments
        row = {
            "new": given.get("new") or given["obj"],
            "old": given.get("old"),
            "status": given.get("status"),
        }
        with output.open("a") as file:
            print(json.dumps(row), file=file)
        return helper(*arguments, **options)

    return record


def collect(folder: Path) -> list[Object]:
    output = folder / "rows.jsonl"
    options = ["-q", "-p", __name__, f"--record-writes={output}"]
    run = subprocess.run(
        [sys.executable, "-m", "pytest", *options, Path(helpers.__file__).parent],
        capture_output=True,
        text=True,
        check=False,
    )
    assert run.returncode == 0, run.stdout + run.stderr
    return [json.loads(line) for line in dict.fromkeys(output.read_text().splitlines())]


def play(pair: Pair, row: Object) -> None:
    new, old = row["new"], row["old"]
    if dig(new, "spec", "limited", "limitResponse", "queuing", "queues") == flowcontrol.MAX_QUEUES:
        return  # the real server would allocate every one of them
    if old is None:
        pair.create(new, causes=True)
    elif _store(pair, old):
        pair.change(
            Write("update", list(edits.between(old, new)), "status" if row["status"] else ""), causes=True
        )
    else:
        pair.counts["rows whose old object cannot be stored"] += 1


def _store(pair: Pair, obj: Object) -> bool:
    pair.create(obj)
    if pair.in_step and obj.get("status"):
        return (
            pair.change(Write("update", [edits.Edit(("status",), obj["status"])], "status")).ok
            and pair.in_step
        )
    return pair.in_step
