"""A damaged record of written files is not taken for that of a new host."""

from __future__ import annotations

from pathlib import Path

import pytest

from deploy.hosts.edits import RECORD, Edits


@pytest.mark.parametrize("record", [b"", b'{"format": 1, "fi', b"[]", b"{}", bytes(20)])
def test_no_file_is_written_with_a_damaged_record(tmp_path: Path, record: bytes) -> None:
    edits = Edits(tmp_path)
    files = {"/etc/encryption-config.yaml": (b"the first key", 0o600)}
    assert edits.without_edited(files) == files
    edits.place(RECORD).parent.mkdir(parents=True)
    edits.place(RECORD).write_bytes(record)
    with pytest.raises(ValueError, match="is damaged"):
        edits.without_edited(files)
