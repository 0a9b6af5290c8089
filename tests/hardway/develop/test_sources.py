"""Finding edits, the daemons that they concern, and code that does not import."""

from __future__ import annotations

import os
import py_compile
import re
from pathlib import Path

import pytest

from deploy import ROOT
from deploy.hosts import launch
from deploy.images.python import loaded_files
from deploy.plan.units import Unit
from deploy.system import importcheck, sources
from hardway.develop.restart import wait_for_save
from hardway.probes import placement

FILES = {
    "daemon/__init__.py": "",
    "daemon/__main__.py": "from daemon.app import main\nraise SystemExit(main())\n",
    "daemon/app.py": "from shared import (\n    used as other,\n)\ndef main():\n    from . import late\n",
    "daemon/late.py": "",
    "daemon/draft.py": "",
    "daemon/page/index.html": "",
    "shared/__init__.py": "",
    "shared/used.py": "VALUE = 1 / 1\n",
    "shared/unused.py": "",
}


@pytest.fixture
def root(tmp_path: Path) -> Path:
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def test_only_another_content_is_a_change(root: Path) -> None:
    before = sources.take_snapshot(root)
    (root / "daemon/app.py").write_text(FILES["daemon/app.py"])
    for of_an_editor in (".#app.py", ".app.py.swp", "app.py~"):
        (root / "daemon" / of_an_editor).touch()
    (root / "daemon/late.py").write_text("edited = True\n")
    (root / "shared/unused.py").rename(root / "shared/renamed.py")
    changed = sources.changed_files(before, sources.take_snapshot(root, before))
    assert changed == ["daemon/late.py", "shared/renamed.py", "shared/unused.py"]


def test_a_daemon_uses_what_it_imports_and_its_data(root: Path) -> None:
    used = sources.ImportGraph(root).used_by("daemon", FILES)
    assert FILES.keys() - used == {"daemon/draft.py", "shared/unused.py"}


@pytest.mark.slow
@pytest.mark.parametrize("package", ["scheduler", "apiserver", "kubelet", "controllers", "etcdlite"])
def test_the_graph_has_every_file_that_python_loads(package: str) -> None:
    loaded = set(loaded_files([f"{package}.app"], ROOT))
    ours = [name for name in sources.take_snapshot() if ROOT / name in loaded]
    assert f"{package}/app.py" in ours
    assert sources.ImportGraph().used_by(package, ours) == ours


@pytest.mark.parametrize("name", placement.IN_ADDONS)
def test_the_graph_has_the_code_that_the_pod_of_an_addon_runs(name: str) -> None:
    manifest = (ROOT / "deploy/addons" / f"{placement.IN_ADDONS[name].addon}.yaml").read_text()
    (module,) = set(re.findall(r"python3, -m, ([\w.]+)", manifest))
    path = module.replace(".", "/")
    files = [f"{path}.py"]
    if (ROOT / path).is_dir():
        starter = f"{path}/__main__.py"
        (imported,) = re.findall(r"from ([\w.]+) import main", (ROOT / starter).read_text())
        files = [starter, imported.replace(".", "/") + ".py"]
    assert sources.ImportGraph().used_by(placement.package_in_pod(name), files) == files


@pytest.mark.parametrize("name", ["broken", "__main__"])
def test_a_daemon_may_be_one_module(root: Path, name: str) -> None:
    importcheck.check("shared.used", [], root)
    (root / f"shared/{name}.py").write_text("VALUE = 1 / 0\n")
    with pytest.raises(importcheck.BrokenCode, match="ZeroDivisionError"):
        importcheck.check(f"shared.{name}", [], root)


@pytest.mark.parametrize(
    ("name", "text", "error"),
    [
        ("daemon/app.py", "\ndef main(:\n", "SyntaxError"),
        ("daemon/__main__.py", "\n  indented\n", "IndentationError"),
        ("daemon/late.py", "\nimport absent\n", "ModuleNotFoundError"),
        ("shared/used.py", "import json\njson.loads('{')\n", "JSONDecodeError"),
        ("shared/used.py", "\nraise SystemExit(0)\n", "SystemExit"),
    ],
)
def test_broken_code_is_shown_with_file_and_line(root: Path, name: str, text: str, error: str) -> None:
    (root / name).write_text(text)
    with pytest.raises(importcheck.BrokenCode, match=rf'(?s){name}", line 2.*{error}'):
        importcheck.check("daemon", [name], root)


def test_the_second_of_two_quick_saves_counts(root: Path) -> None:
    """Both have the same size and the same second, so Python alone would take the bytecode of the first."""
    file = root / "shared/used.py"
    os.utime(file, (1000.1, 1000.1))
    os.utime(str(py_compile.compile(str(file))), (1000.2, 1000.2))
    (root / "daemon/draft.py").write_text("nothing imports this")
    importcheck.check("daemon", list(FILES), root)
    file.write_text("VALUE = 1 / 0\n")
    os.utime(file, (1000.3, 1000.3))
    with pytest.raises(importcheck.BrokenCode, match="ZeroDivisionError"):
        importcheck.check("daemon", list(FILES), root)


def test_a_watch_ignores_other_files_and_waits_for_the_last_save(root: Path) -> None:
    saves = ["shared/unused.py", "", "daemon/late.py", "shared/used.py", ""]

    def save_next(seconds: float) -> None:
        if name := saves.pop(0):
            (root / name).write_text("edited = True\n")

    _, files = wait_for_save("daemon", root, sources.take_snapshot(root), save_next)
    assert files == ["daemon/late.py", "shared/used.py"]


def test_a_unit_is_a_fork_only_while_the_sources_are_those_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    original = {"daemon/app.py": sources.Version((1, 1), checksum=1)}
    edited = {"daemon/app.py": sources.Version((2, 1), checksum=2)}
    put_back = {"daemon/app.py": sources.Version((3, 1), checksum=1)}
    on_disk = iter([edited, put_back])
    monkeypatch.setattr(sources, "at_import", lambda: original)
    monkeypatch.setattr(sources, "take_snapshot", lambda earlier: next(on_disk))
    units = [Unit(name="one", package="daemon")]
    code = launch.CodeVersions()
    code.note_start("one")
    for is_fork in (False, True):
        code.read_disk()
        assert code.to_json(units, ["one"])["changed"] == {"one": ["daemon/app.py"]}
        code.note_start("one")
        assert code.to_json(units, ["one"])["changed"] == {"one": []}
        assert code.is_in_memory("one") is is_fork


@pytest.mark.parametrize(
    ("command", "package"),
    [("python -m scheduler --v=2", "scheduler"), ("python -m http.server", None), ("python -m", None)],
)
def test_a_service_of_the_labs_runs_our_sources_too(command: str, package: str | None) -> None:
    unit = launch.as_package(Unit(name="one", program="/usr/bin/env", arguments=tuple(command.split())))
    assert (unit and unit.package) == package
