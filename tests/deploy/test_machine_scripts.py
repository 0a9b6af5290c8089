"""The programs that a machine gets need only Python, and unpack only plain archives."""

from __future__ import annotations

import ast
import io
import sys
import tarfile
from pathlib import Path

import pytest

from deploy.machines import scripts
from deploy.machines.installer.archives import extract


@pytest.mark.parametrize("program", [scripts.INSTALL, scripts.JOIN], ids=lambda path: path.name)
def test_a_program_needs_only_python_and_its_parts_share_no_name(program: Path) -> None:
    whole = ast.parse(scripts.inlined(program))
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
        extract(tar, tmp_path)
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
    with (
        _archive((name.format(folder=tmp_path), kind)) as tar,
        pytest.raises(SystemExit, match="rejected the archive"),
    ):
        extract(tar, tmp_path / "inside")
    assert list(tmp_path.iterdir()) == []
