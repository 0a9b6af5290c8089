"""An image is run once before its archive is written."""

from __future__ import annotations

from pathlib import Path

import pytest

from deploy.images import python, selftest
from deploy.images.errors import ImageError
from deploy.images.oci import Entry, Image

pytestmark = pytest.mark.needs("root")


def test_a_complete_image_is_written(tmp_path: Path) -> None:
    archive = tmp_path / "My Projects/größe/shell.tar"
    selftest.write_tested([Image(references=("shell:1",), entries=python.program_entries(["sh"]))], archive)
    assert list(archive.parent.iterdir()) == [archive]


def test_a_program_can_open_dev_null(tmp_path: Path) -> None:
    command = ("/bin/sh", "-c", ": < /dev/null")
    image = Image(references=("shell:1",), entries=python.program_entries(["sh"]), test=command)
    selftest.write_tested([image], tmp_path / "shell.tar")
    assert (tmp_path / "shell.tar").exists()


@pytest.mark.parametrize(("missing", "cause"), [("/libc.so", "libc.so"), ("/ld-", "/bin/sh")])
def test_an_image_that_lacks_a_file_is_refused(tmp_path: Path, missing: str, cause: str) -> None:
    entries = [entry for entry in python.program_entries(["sh"]) if missing not in entry.path]
    with pytest.raises(ImageError, match=f"image shell:1 was built .* but does not run: .*{cause}"):
        selftest.write_tested([Image(references=("shell:1",), entries=entries)], tmp_path / "shell.tar")
    assert list(tmp_path.iterdir()) == []


def test_no_file_is_written_through_a_link_to_the_machine(tmp_path: Path) -> None:
    entries = [Entry("etc", link=str(tmp_path)), Entry("etc/passwd", content=b"")]
    with pytest.raises(ImageError, match="points outside the image"):
        selftest.write_tested([Image(references=("shell:1",), entries=entries)], tmp_path / "shell.tar")
    assert list(tmp_path.iterdir()) == []


def test_a_test_that_cannot_run_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    unshare = tmp_path / "unshare"
    unshare.write_text("#!/bin/sh\necho unshare: not permitted >&2; exit 1")
    unshare.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    selftest.write_tested([Image(references=("empty:1",), entries=[])], tmp_path / "empty.tar")
    assert (tmp_path / "empty.tar").exists()
    assert "self-test of empty:1 was skipped: unshare: not permitted" in capsys.readouterr().err
