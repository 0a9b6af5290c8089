"""The import of images into containerd, with a `ctr` that only notes its commands."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from deploy.bringup.imagegoals import Building, ImageImport
from deploy.images import nodes
from deploy.images.standard import Archive
from deploy.system.background import Background
from deploy.topology import TOPOLOGIES, load

WORKER = load(TOPOLOGIES / "lab.yaml").by_role("worker")[0]
Run = Callable[..., tuple[ImageImport, list[str]]]


class Built(Background):
    """The building of an archive that is finished, or not."""

    def lacking(self) -> str | None:
        return self.error


@pytest.fixture
def importing(monkeypatch: pytest.MonkeyPatch) -> Run:
    """Makes an import with the exit codes of its `ctr` commands, and the list of those that were given."""

    def make(*codes: int, lacking: str | None = None) -> tuple[ImageImport, list[str]]:
        given: list[str] = []
        left: Iterator[int] = iter(codes)

        def ctr(control: object, *arguments: str, **_: object) -> Any:
            given.append(arguments[1])
            code = next(left)
            return SimpleNamespace(returncode=code, poll=lambda: code, communicate=lambda **_: ("", None))

        monkeypatch.setattr(nodes, "ctr", ctr)
        archive = Archive(("docker.io/library/x:1",), Path("x.tar"))
        building = Building("x", Built("x", lambda: None, error=lacking), archive)
        run: Any = SimpleNamespace(control=lambda host: None)
        return ImageImport(run, WORKER, building), given

    return make


def test_an_import_runs_once(importing: Run) -> None:
    goal, given = importing(0, 0)
    assert goal() == "importing x.tar"
    assert goal() is None and goal.done
    assert given == ["list", "import"]


def test_an_import_that_fails_is_repeated(importing: Run) -> None:
    goal, given = importing(0, 1, 0, 0)
    assert goal() == "importing x.tar"
    assert goal() == "ctr import failed (1): "
    assert goal() == "importing x.tar"
    assert goal() is None
    assert given == ["list", "import", "list", "import"]


def test_nothing_begins_before_the_archive_is_built(importing: Run) -> None:
    goal, given = importing(lacking="it is not finished")
    assert goal() == "it is not finished"
    assert given == []


def test_a_command_runs_even_if_the_socket_never_comes(tmp_path: Path) -> None:
    command = nodes.after_socket(str(tmp_path / "absent"), ["echo", "two  words"], tries=1)
    assert subprocess.check_output(command, timeout=30) == b"two  words\n"
