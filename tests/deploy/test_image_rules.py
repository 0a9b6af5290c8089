"""Rules for building and naming images, with a near miss for each condition."""

from __future__ import annotations

import struct
from pathlib import Path
from typing import Any

import pytest

from deploy.images import elf, folder, oci, sources
from deploy.images.errors import LoadError


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (("nginx", None, None), "needs --base and --to"),
        ((None, "/a", None), "needs --base and --to"),
        ((None, None, "run"), "needs --base and --to"),
        (("nginx", "a", None), "must begin with /"),
        (("nginx", "/a/..", None), "must begin with /"),
        (("nginx", "/a", " "), "must not be empty"),
    ],
)
def test_incomplete_flags_for_a_folder_are_refused(flags: Any, message: str) -> None:
    with pytest.raises(LoadError, match=message):
        folder.planned(*flags)


@pytest.mark.parametrize(
    ("source", "is_name"),
    [("-", False), ("web", True), ("sources", True), ("layout", False), ("file", False)],
)
def test_a_word_is_an_image_name_unless_it_is_an_archive_or_a_layout(
    source: str, is_name: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("sources", "layout"):
        Path(name).mkdir()
    for name in ("layout/index.json", "file"):
        Path(name).touch()
    assert sources.is_name(source) is is_name


def test_each_parent_comes_once_and_before_its_content() -> None:
    entries = oci.with_parents(map(oci.Entry, ["a/b/c", "a/d", "a/b", "a/d", "a/d/e"]))
    assert [each.path for each in entries] == ["a", "a/b", "a/b/c", "a/d", "a/d/e"]


@pytest.mark.parametrize(
    ("fields", "settings"),
    [
        ({"entrypoint": ("a",)}, {"Entrypoint": ["a"]}),
        ({"command": ("a",)}, {"Cmd": ["a"]}),
        ({"environment": {"A": "b"}}, {"Env": ["A=b"]}),
        ({"user": "1"}, {"User": "1"}),
        ({"ports": ("80/tcp",)}, {"ExposedPorts": {"80/tcp": {}}}),
        ({"stop_signal": "SIGQUIT"}, {"StopSignal": "SIGQUIT"}),
    ],
)
def test_an_image_config_has_only_the_given_settings(fields: Any, settings: Any) -> None:
    image = oci.Image(references=(), entries=(), **fields)
    assert oci.config_document(image, "sha256:0")["config"] == {"WorkingDir": "/", **settings}


def test_writing_an_archive_leaves_no_other_file(tmp_path: Path) -> None:
    image = oci.Image(references=("a:1", "a:2"), entries=[oci.Entry("a", content=b"a")])
    assert len(oci.write_archive([image], tmp_path / "new/a.tar")) == 1
    assert [each.name for each in (tmp_path / "new").iterdir()] == ["a.tar"]


def program(sections_at: int, sections: int, magic: bytes = elf.MAGIC) -> bytes:
    """Return an ELF file whose only segment ends at byte 128. It has 64 bytes for each section header."""
    header = struct.pack("<32sQQ6xHHHHH", magic, 64, sections_at, 56, 1, 64, sections, sections)
    return header + elf.SEGMENT.pack(120, 8) + b"loadable"


def test_a_program_loses_its_debug_information_and_section_table() -> None:
    assert elf.loadable(program(133, 1) + b"debug" + bytes(64)) == program(0, 0)


@pytest.mark.parametrize(
    "content",
    [
        elf.MAGIC,
        program(128, 1) + bytes(65),
        program(0, 3) + bytes(64),
        program(128, 1, b"other") + bytes(64),
    ],
    ids=["cut", "appended data", "no sections", "other format"],
)
def test_any_other_file_stays_whole(content: bytes) -> None:
    assert elf.loadable(content) == content
