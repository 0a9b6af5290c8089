"""The file of a backup, and the programs that write its members."""

from __future__ import annotations

import contextlib
import io
import json
import os
import tarfile
from pathlib import Path

import pytest

from componentbase import virtualtime
from deploy.backup import archive, programs
from deploy.backup.archive import BackupError
from deploy.backup.programs import Failed

ABOUT = {"format": archive.FORMAT, "cluster": "lab", "network": {"pods": "10.200.0.0/16"}}


def written(path: Path, about: object = ABOUT, **others: object) -> Path:
    with archive.writing(path) as writer:
        writer.add(archive.ABOUT, json.dumps(about).encode())
        for name in (*archive.KEYS, archive.SNAPSHOT):
            writer.add(name, name.encode())
        for name, files in others.items():
            writer.add(f"{name}.json", json.dumps(files).encode())
    return path


def test_a_member_whose_writing_fails_is_not_in_the_file(tmp_path: Path) -> None:
    with (tmp_path / "backup").open("w+b") as file:
        writer = archive.Writer(file)
        writer.add(archive.ABOUT, b"first")
        with contextlib.suppress(Failed), writer.member(archive.SNAPSHOT) as member:
            member.write(b"half" * 999)
            raise Failed("the program has failed")
        with pytest.raises(BackupError, match="`restore` would not read it"):
            writer.add("volumes/Worker.tar", b"")
        writer.add(archive.PKI, b"last")
        writer.finish()
        data = os.pread(file.fileno(), 1 << 20, 0)
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        contents = {each.name: data[each.offset_data :][: each.size] for each in tar}
    assert contents.pop(archive.SUMS).split()[1::2] == [b"about.json", b"pki.json"]
    assert contents == {archive.ABOUT: b"first", archive.PKI: b"last"}
    assert len(data) == 8 * tarfile.BLOCKSIZE, "three members, and the two blocks that end a tar"


def test_members_that_a_backup_cannot_have_are_not_unpacked(tmp_path: Path) -> None:
    with tarfile.open(written(tmp_path / "backup"), "a") as tar:
        for name, kind in (
            ("../outside", tarfile.REGTYPE),
            ("notes", tarfile.REGTYPE),
            (archive.PKI, tarfile.SYMTYPE),
        ):
            info = tarfile.TarInfo(name)
            info.type, info.linkname = kind, "ca.pem"
            tar.addfile(info)
    content = archive.read(tmp_path / "backup", tmp_path / "out")
    assert sorted(path.name for path in content.folder.iterdir()) == sorted(content.names)
    assert content.pki == {} and content.topology is None and not (tmp_path / "outside").exists()


@pytest.mark.parametrize(
    ("about", "others", "words"),
    [
        (ABOUT | {"format": "4"}, {}, "does not specify a format"),
        (ABOUT | {"format": 0}, {}, "does not specify a format"),
        ({"format": archive.FORMAT + 1, "new": 1}, {}, "has format 7, but only formats up to 6"),
        (ABOUT | {"loaded": ["a", 1]}, {}, "a field of the wrong type"),
        (ABOUT | {"pushed": ["localhost:1/a", "../../b"]}, {}, "a pushed image from another registry"),
        (ABOUT, {"addons": {"a.yaml": "", "/etc/passwd": ""}}, "addons.json refers to a file outside"),
        (ABOUT, {"pki": {"a/../../b": ""}}, "pki.json refers to a file outside"),
    ],
)
def test_a_description_that_is_wrong_is_refused(
    tmp_path: Path, about: object, others: dict[str, object], words: str
) -> None:
    with pytest.raises(BackupError, match=words):
        archive.read(written(tmp_path / "backup", about, **others), tmp_path / "out")


@pytest.mark.parametrize(("number", "needs_sums"), [(1, False), (2, True)])
def test_only_format_1_has_no_checksums(tmp_path: Path, number: int, needs_sums: bool) -> None:
    with tarfile.open(written(tmp_path / "backup", ABOUT | {"format": number})) as tar:
        end = tar.getmember(archive.SUMS).offset
    (tmp_path / "backup").write_bytes((tmp_path / "backup").read_bytes()[:end] + bytes(1024))
    with (
        pytest.raises(BackupError, match="SHA256SUMS is missing") if needs_sums else contextlib.nullcontext()
    ):
        assert archive.read(tmp_path / "backup", tmp_path / "out").about.format == number


@pytest.mark.parametrize(
    ("script", "words", "code"),
    [
        ("exit 2", "exit code 2", 2),
        (
            "printf 'first\\ncause\\ntar: Exiting with failure\\ntar: not recoverable\\n' >&2; exit 1",
            "cause",
            1,
        ),
    ],
)
def test_a_failed_program_gives_its_cause(script: str, words: str, code: int) -> None:
    with pytest.raises(Failed) as raised:
        programs.append(["sh", "-c", script], io.BytesIO())
    assert (str(raised.value), raised.value.code) == (words, code)


@pytest.mark.parametrize("trap", ["echo > cleaned; exit", ""])
def test_a_program_that_is_given_up_may_clean_up_and_is_then_killed(tmp_path: Path, trap: str) -> None:
    def give_up() -> None:
        raise Failed("the pause has ended")

    script = f"cd {tmp_path}; trap '{trap}' TERM; echo $$; while :; do sleep 0.01; done"
    with pytest.raises(Failed):
        programs.append(["sh", "-c", script], output := io.BytesIO(), on_progress=give_up)
    assert not Path(f"/proc/{int(output.getvalue())}").exists()
    assert (tmp_path / "cleaned").exists() is bool(trap)


def test_the_output_is_in_the_file_and_progress_is_not_reported_for_each_piece(tmp_path: Path) -> None:
    reports: list[None] = []
    with (tmp_path / "file").open("wb") as file, virtualtime.replace_time(virtualtime.VirtualClock()):
        programs.append(
            ["head", "-c", "3000001", "/dev/zero"], file, on_progress=lambda: reports.append(None)
        )
        assert ((tmp_path / "file").stat().st_size, len(reports)) == (3_000_001, 1)


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (OSError(5, "I/O error", "/pki/ca.pem"), "/pki/ca.pem: I/O error"),
        (OSError("no quorum"), "backup: no quorum"),
    ],
)
def test_an_error_names_its_own_file_or_else_the_backup(tmp_path: Path, error: OSError, text: str) -> None:
    with pytest.raises(BackupError, match=f"{text}$"), archive.writing(tmp_path / "backup"):
        raise error
    assert list(tmp_path.iterdir()) == []
