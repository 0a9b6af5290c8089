"""A build leaves generated files alone that are the same: tests build the package while others read them."""

from __future__ import annotations

import importlib
from pathlib import Path

import pytest

from apimachinery.schema import generate

build = importlib.import_module("hatch_build")  # a script, which is not typed
MESSAGE = 'syntax = "proto3";\npackage one.two;\nmessage M { string NAME = 1; }\n'


def state(paths: list[Path]) -> list[tuple[int, int]]:
    """When each file was written, and which one it is."""
    return [(path.stat().st_mtime_ns, path.stat().st_ino) for path in paths]


def test_only_changed_modules_are_written(tmp_path: Path) -> None:
    source = tmp_path / "proto/one/two.proto"
    source.parent.mkdir(parents=True)
    source.write_text(MESSAGE.replace("NAME", "first"))
    made = build.generate_protobuf(tmp_path)
    assert [path.name for path in made] == ["two_pb2.py", "two_pb2.pyi", "two_pb2_grpc.py"]
    before = state(made)
    assert state(build.generate_protobuf(tmp_path)) == before
    source.write_text(MESSAGE.replace("NAME", "second"))
    build.generate_protobuf(tmp_path)
    assert "second" in made[0].read_text() and "second" in made[1].read_text()


def test_the_same_table_is_not_written_again(tmp_path: Path) -> None:
    path = generate.write_table(tmp_path)
    before = state([path])
    assert state([generate.write_table(tmp_path)]) == before
    whole = path.read_text()
    path.write_text(whole[:-1])
    assert generate.write_table(tmp_path).read_text() == whole


def test_the_build_names_the_version_of_python_that_it_needs(monkeypatch: pytest.MonkeyPatch) -> None:
    hook = build.GenerateHook(str(build.ROOT), {}, None, None, "", "wheel")
    monkeypatch.setattr("sys.version_info", (3, 13, 0))
    with pytest.raises(SystemExit, match=r"Hardway needs Python 3\.14, and"):
        hook.initialize("standard", {})
