"""An entry of the cache is made once for its inputs, and an unfinished one is never used."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import run
from tests.released import cache

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _own_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache, "FOLDER", tmp_path)


def files(inputs: str, name: str) -> list[str]:
    return [each.name for each in cache.entry("a", inputs, lambda folder: (folder / name).touch()).iterdir()]


def test_only_other_inputs_make_it_again() -> None:
    assert [files("1", "first"), files("1", "second"), files("2", "third")] == [["first"]] * 2 + [["third"]]


def test_an_interrupted_entry_is_removed(tmp_path: Path) -> None:
    def interrupt(folder: Path) -> None:
        (folder / "half").touch()
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        cache.entry("a", "1", interrupt)
    assert not (tmp_path / "a").exists()


def test_the_entry_of_a_killed_run_is_made_again() -> None:
    files("1", "first")
    script = f"cache.FOLDER = Path({str(cache.FOLDER)!r}); cache.entry('a', '2', lambda _: os._exit(9))"
    imports = "import os; from pathlib import Path; from tests.released import cache"
    run([sys.executable, "-c", f"{imports}; {script}"], code=9)
    assert files("1", "second") == ["second"]
