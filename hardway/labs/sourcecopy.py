"""Copies the source tree for the labs that change code, so that the reader's checkout is not modified.

The copy uses the existing Python environment. `PYTHONPATH` makes `hardway`, `python` and all daemons import
their code from the copy. The state folder of the copy's cluster is inside the copy.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import hardway
from deploy import ROOT
from deploy.system import external, sources

# The parts of a checkout to copy besides the Python packages. An installed package has only some of them.
EXTRAS = ("tests", "bench", "docs", "pyproject.toml")
CLEAN_TIMEOUT = 300.0


@dataclass(frozen=True)
class SourceCopy:
    root: Path

    @property
    def state(self) -> Path:
        return self.root / ".state" / "copy"

    @property
    def activate(self) -> Path:
        """Return the path of the script that switches the reader's shell to this copy when it is sourced."""
        return self.root / "activate"

    def variables(self) -> dict[str, str]:
        """Return the environment variables that make commands use this copy and its cluster."""
        return {
            "PYTHONPATH": str(self.root),
            "HARDWAY_STATE": str(self.state),
            "HARDWAY_TOPOLOGY": "",
            "KUBECONFIG": str(self.state / "pki" / "admin.kubeconfig"),
        }

    def write_activate(self) -> None:
        lines = [f"cd {shlex.quote(str(self.root))}"]
        lines += [f"export {name}={shlex.quote(value)}" for name, value in self.variables().items()]
        lines.append(f'export PATH={shlex.quote(str(Path(sys.executable).parent))}:"$PATH"')
        self.activate.write_text("\n".join(lines) + "\n")

    def remove(self) -> None:
        """Delete the copy's cluster and then the copy. Raises OSError if the cluster cannot be deleted."""
        if self.state.exists():
            # Run the original code, because the reader may have broken the copy.
            command = [sys.executable, "-m", "hardway", "clean"]
            environment = {**os.environ, **self.variables(), "PYTHONPATH": str(ROOT)}
            failure = f"the cluster in {self.state} was not removed"
            external.run(command, CLEAN_TIMEOUT, name=failure, cwd=ROOT, env=environment)
        shutil.rmtree(self.root)


def make() -> SourceCopy:
    """Copy the source into a new temporary folder."""
    copy = SourceCopy(Path(tempfile.mkdtemp(prefix="hardway-source-")).resolve())
    copy_sources(copy.root)
    copy.write_activate()
    return copy


def copy_sources(target: Path) -> None:
    """Copy the source tree into an existing folder, including cached bytecode for a faster start."""
    extras = [ROOT / name for name in EXTRAS]
    for part in {*sources.packages(ROOT), Path(hardway.__file__).resolve().parent, *extras}:
        if part.is_dir():
            shutil.copytree(part, target / part.name, ignore=_left_out)
        elif part.exists():
            shutil.copy2(part, target)


def _left_out(folder: str, names: list[str]) -> list[str]:
    """Return the names that the copy skips: hidden files, and the nested source root of an installed package.

    An installed `hardway/` contains the other packages, whereas the copy has them next to it.
    """
    return [name for name in names if name.startswith(".") or Path(folder, name) == ROOT]


@contextlib.contextmanager
def temporary() -> Iterator[SourceCopy]:
    copy = make()
    try:
        yield copy
    finally:
        copy.remove()
