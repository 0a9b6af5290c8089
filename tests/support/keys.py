"""A cluster's PKI for tests that only need one to exist. A copy takes a tenth of the time of a new one."""

from __future__ import annotations

import tempfile
from pathlib import Path

from pki import layout

_made: dict[str, dict[Path, tuple[bytes, int]]] = {}


def write_keys(state_dir: Path, names: layout.ClusterNames) -> None:
    """Like `layout.generate` in a folder without a PKI, but equal names always get the same keys."""
    if repr(names) not in _made:
        with tempfile.TemporaryDirectory() as folder:
            layout.generate(Path(folder), names)
            files = filter(Path.is_file, Path(folder).rglob("*"))
            _made[repr(names)] = {
                file.relative_to(folder): (file.read_bytes(), file.stat().st_mode) for file in files
            }
    (state_dir / "pki").mkdir(mode=0o700, parents=True, exist_ok=True)
    for name, (content, mode) in _made[repr(names)].items():
        (file := state_dir / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        file.chmod(mode)
