"""`python -m tests.programs.lock [PACKAGE ...]`: renews the lock files from pyproject.toml (`make lock`).

With names, only those packages get a newer version, and what pyproject.toml no longer allows.

All three files are installed into one environment, so uv resolves them together, for the supported
Python. The files of the tests and the manual leave out what `requirements.lock` has.
"""

from __future__ import annotations

import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Sequence
from pathlib import Path

import environment

ROOT = Path(__file__).resolve().parents[2]
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
BASE_FILE = "requirements.lock"
FILES_OF_EXTRAS = {"dev": "requirements-test.lock", "docs": "requirements-docs.lock"}
DATA_ONLY = "kubernetes-validate"  # the build reads its schemas and runs none of its code
INSTALLER = "pip>=26"  # environment.py says why
ENTRY = re.compile(r"^([\w.-]+)==.*\n(?: +--hash.*\n)*", re.MULTILINE)

Pins = dict[str, str]
"""The lines of a lock file by package: its version and hashes."""


def parse(text: str) -> Pins:
    return {match[1]: match[0] for match in ENTRY.finditer(text)}


def resolve(requirements: Sequence[str], preferred: Pins, *options: str) -> Pins:
    """Raises CalledProcessError if there is no solution. uv has then printed the reason."""
    target = [f"--python-version={environment.VERSION}", "--python-platform=x86_64-manylinux_2_28"]
    style = ["--generate-hashes", "--no-strip-markers", "--no-annotate", "--no-header", "--quiet"]
    with tempfile.TemporaryDirectory() as folder:
        output = Path(folder, "requirements.txt")
        output.write_text("".join(preferred.values()))  # uv keeps the versions that it finds there
        command = [sys.executable, "-m", "uv", "pip", "compile", "-", f"--output-file={output}"]
        subprocess.run(
            [*command, *target, *style, *options], input="\n".join(requirements), text=True, check=True
        )
        return parse(output.read_text())


def _resolve_code(requirements: Sequence[str], preferred: Pins) -> Pins:
    return resolve([each for each in requirements if not each.startswith(DATA_ONLY)], preferred)


def renewed(kept: Pins) -> dict[str, Pins]:
    """The new content of each file."""
    base = [*PYPROJECT["project"]["dependencies"], *PYPROJECT["build-system"]["requires"], INSTALLER]
    extras = PYPROJECT["project"]["optional-dependencies"]
    together = _resolve_code([*base, *(each for extra in FILES_OF_EXTRAS for each in extras[extra])], kept)
    data = resolve([each for each in base if each.startswith(DATA_ONLY)], kept, "--no-deps")
    files = {BASE_FILE: _resolve_code(base, together) | data}
    for extra, file in FILES_OF_EXTRAS.items():
        pins = _resolve_code(extras[extra], together)
        files[file] = {name: lines for name, lines in pins.items() if name not in files[BASE_FILE]}
    return files


def main(names: Sequence[str]) -> int:
    old = parse("".join((ROOT / file).read_text() for file in (BASE_FILE, *FILES_OF_EXTRAS.values())))
    # A lock file has normalized names (PEP 503).
    chosen = {re.sub(r"[-_.]+", "-", name).lower() for name in names} or set(old)
    try:
        files = renewed({name: lines for name, lines in old.items() if name not in chosen})
    except subprocess.CalledProcessError as error:
        return error.returncode
    if unknown := chosen.difference(old, *files.values()):
        print(f"the project does not depend on {', '.join(sorted(unknown))}", file=sys.stderr)
        return 2
    for file, pins in files.items():
        (ROOT / file).write_text("".join(pins[name] for name in sorted(pins)))
        changed = [lines.split()[0] for name, lines in pins.items() if lines != old.get(name)]
        print(f"{file}: {', '.join(changed) or 'no new version'}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
