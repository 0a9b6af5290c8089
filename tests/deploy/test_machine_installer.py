"""The installer of a machine changes it, takes a change back, and removes only what it has made."""

from __future__ import annotations

import ast
import io
import json
import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from deploy.machines import podnetwork, scripts
from kubeproxy import linklocal, nftables, policy

install: Any = ModuleType("install")  # the one file that a machine gets
exec(scripts.whole(scripts.INSTALL), vars(install))  # noqa: S102


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A machine for `install`, without systemd: a unit runs once it was started."""
    for name in ("HOME", "KEPT", "UNITS", "ETCD_DATA"):
        monkeypatch.setattr(install, name, tmp_path / name)
    for name in ("INSTALLED", "STARTED", "IMAGES", "BEFORE", "JOIN"):
        monkeypatch.setattr(install, name, tmp_path / "KEPT" / name)
    monkeypatch.setattr(install, "ENCRYPTION", str(tmp_path / "encryption"))
    running: set[str] = set()

    def run(*command: str) -> str:
        if command[0] == "cp":
            return subprocess.run(command, check=True, capture_output=True, text=True).stdout
        (running.add if command[1] == "restart" else running.discard)(command[-1])
        return ""

    monkeypatch.setattr(install, "run", run)
    monkeypatch.setattr(install, "attempt", lambda *command: None)
    monkeypatch.setattr(install, "active", lambda name: name in running)
    for name in ("listeners", "shims"):  # those of the real machine
        monkeypatch.setattr(install, name, dict)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    return tmp_path


def _folder(machine: Path, name: str, text: str) -> Path:
    """An unpacked package with one unit and one file."""
    files = {
        f"{machine}/UNITS/x.service": f"ExecStart=x --config={machine}/config",
        f"{machine}/config": text,
    }
    folder = machine / name
    for path, content in files.items():
        install.write(install.packed(folder, path), content.encode())
    (folder / "blobs").mkdir()
    with tarfile.open(folder / "blobs" / f"python-{name}", "w"):
        pass
    manifest = {
        "host": "a",
        "joins": False,
        "environment": f"python-{name}",
        "images": {},
        "files": dict.fromkeys(files, 0o600),
        "units": [{"name": "x", "python": True, "health": ""}],
    }
    (folder / "manifest.json").write_text(json.dumps(manifest))
    return folder


def test_a_change_that_does_not_work_can_be_undone(machine: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config = machine / "config"
    for _ in range(2):  # an equal package leaves nothing to undo
        assert install.install(_folder(machine, "old", "good"), 1)
        shutil.rmtree(machine / "old")
    with pytest.raises(SystemExit, match="nothing has changed"):
        install.undo(1)

    monkeypatch.setattr(install, "await_units", lambda units, timeout: "good" in config.read_text())
    for broken in ("new", "newer"):  # what never worked is not kept
        assert not install.install(_folder(machine, broken, "bad"), 1)
    assert (install.HOME / "current").readlink() == Path("python-newer")
    assert install.undo(1) and config.read_text() == "good"
    assert (install.HOME / "current").readlink() == Path("python-old")


def test_a_replaced_file_comes_back_and_foreign_ones_stay(machine: Path) -> None:
    config, notes = machine / "config", install.HOME / "checkout/notes"
    install.write(config, b"mine", 0o640)
    install.write(notes, b"mine")
    for name in ("old", "new", "newer"):
        assert install.install(_folder(machine, name, name), 1) and config.read_text() == name
    assert install.remove() == ["x"]
    assert (config.read_text(), config.stat().st_mode & 0o777) == ("mine", 0o640)
    assert list(install.HOME.iterdir()) == [notes.parent]
    assert not install.KEPT.exists() and not install.UNITS.exists()


@pytest.fixture
def key(machine: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file of a package counts as the encryption configuration, and the first one is installed."""
    monkeypatch.setattr(install, "ENCRYPTION", str(machine / "config"))
    assert install.install(_folder(machine, "old", "first"), 1)
    return machine / "config"


@pytest.mark.parametrize("released", [False, True])
def test_a_rotated_key_stays(
    machine: Path, key: Path, released: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    if released:
        manifest = install.read(install.INSTALLED)
        del manifest["key"]
        install.INSTALLED.write_text(json.dumps(manifest))
    key.write_text("rotated")
    assert install.install(_folder(machine, "new", "first"), 1) and key.read_text() == "rotated"
    assert f"keeps its edited {key}" in capsys.readouterr().out
    assert install.install(machine / "new", 1)  # an equal package does not cost the way back
    assert install.undo(1) and (install.HOME / "current").readlink() == Path("python-old")
    assert install.install(machine / "new", 1) and key.read_text() == "rotated"


def test_a_key_that_we_wrote_follows_the_package(machine: Path, key: Path) -> None:
    assert install.install(_folder(machine, "new", "second"), 1) and key.read_text() == "second"
    key.write_text("third")
    for name in ("third", "fourth"):  # with the same edit in the package, the file is ours again
        assert install.install(_folder(machine, name, name), 1) and key.read_text() == name
    key.unlink()
    assert install.install(machine / "fourth", 1) and key.read_text() == "fourth"


def test_an_interrupted_change_of_the_key_goes_on(
    machine: Path, key: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write, folder = install.write, _folder(machine, "new", "second")
    with monkeypatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr(install, "write", lambda path, *more: sys.exit() if path == key else write(path, *more))
        install.install(folder, 1)
    assert install.install(folder, 1) and key.read_text() == "second"


def test_the_rules_and_routes_of_our_units_go_with_them(
    machine: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    commands: list[str] = []
    monkeypatch.setattr(install, "attempt", lambda *command: commands.append(" ".join(command)))
    for units, wanted in (
        (["scheduler"], []),
        (["podnetwork"], [podnetwork.rules("").splitlines()[1], f"route flush proto {podnetwork.PROTOCOL}"]),
        (
            ["kubeproxy"],
            [f"delete table {table}" for table in (nftables.TABLE, policy.TABLE, *linklocal.TABLES)],
        ),
    ):
        commands.clear()
        install.take("", units)
        install.remove()
        assert [each.partition(" ")[2] for each in commands if each.startswith(("nft", "ip"))] == wanted


def test_an_upgrade_that_works_can_be_undone_and_done_again(machine: Path) -> None:
    for name in ("old", "new"):
        assert install.install(_folder(machine, name, name), 1)
    for expected in ("old", "new"):
        assert install.undo(1) and (machine / "config").read_text() == expected
        assert (install.HOME / "current").readlink() == Path(f"python-{expected}")


@pytest.mark.parametrize("program", [scripts.INSTALL, scripts.JOIN], ids=lambda path: path.name)
def test_a_program_needs_only_python_and_its_parts_share_no_name(program: Path) -> None:
    whole = ast.parse(scripts.whole(program))
    assert ast.get_docstring(whole) == ast.get_docstring(ast.parse(program.read_text()))
    nodes = list(ast.walk(whole))
    modules = [each.name for node in nodes if isinstance(node, ast.Import) for each in node.names]
    modules += [node.module or "" for node in nodes if isinstance(node, ast.ImportFrom)]
    assert {name.partition(".")[0] for name in modules} <= sys.stdlib_module_names
    names = [node.name for node in whole.body if isinstance(node, (ast.FunctionDef, ast.ClassDef))]
    targets = [target for node in whole.body if isinstance(node, ast.Assign) for target in node.targets]
    names += [each.id for target in targets for each in ast.walk(target) if isinstance(each, ast.Name)]
    assert sorted(names) == sorted(set(names) - set(modules))


def _archive(*members: tuple[str, bytes]) -> tarfile.TarFile:
    """A stream of empty members, each with its name and type."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for name, kind in members:
            info = tarfile.TarInfo(name)
            info.type, info.mode, info.linkname = kind, 0o4777, "a"
            tar.addfile(info)
    return tarfile.open(fileobj=io.BytesIO(packed.getvalue()), mode="r|")


def test_files_and_folders_are_unpacked_without_special_privileges(tmp_path: Path) -> None:
    with _archive((".", tarfile.DIRTYPE), ("./bin", tarfile.DIRTYPE), ("./bin/a", tarfile.REGTYPE)) as tar:
        install.extract(tar, tmp_path)
    assert (tmp_path / "bin/a").stat().st_mode & 0o7777 == 0o755


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("../beside", tarfile.REGTYPE),
        ("{folder}/beside", tarfile.REGTYPE),
        ("link", tarfile.SYMTYPE),
        ("link", tarfile.LNKTYPE),
        ("pipe", tarfile.FIFOTYPE),
    ],
)
def test_an_archive_with_anything_else_is_refused(tmp_path: Path, name: str, kind: bytes) -> None:
    with _archive((name.format(folder=tmp_path), kind)) as tar, pytest.raises(SystemExit, match="is refused"):
        install.extract(tar, tmp_path / "inside")
    assert list(tmp_path.iterdir()) == []
