"""`make` installs locked packages with the pip of this Python, from any index."""

from __future__ import annotations

import hashlib
import os
import runpy
import shlex
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "environment.py"


def wheel(index: Path, name: str, version: str) -> str:
    """Add a wheel to an index of plain HTML pages. Returns its digest."""
    page = index / name
    page.mkdir(parents=True, exist_ok=True)
    file = page / f"{name}-{version}-py3-none-any.whl"
    info = f"{name}-{version}.dist-info"
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr(f"{name}.py", f"version = {version!r}\n")
        archive.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
        archive.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        archive.writestr(f"{info}/RECORD", "")
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    with (page / "index.html").open("a") as html:
        html.write(f'<a href="{file.name}#sha256={digest}">{file.name}</a>\n')
    return digest


def run(python: Path | str, index: Path, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run the script with an index and without any configuration of this machine."""
    settings = {
        "PIP_INDEX_URL": index.as_uri(),
        "PIP_CONFIG_FILE": os.devnull,
        "PIP_FIND_LINKS": "",
        "PYTHONDONTWRITEBYTECODE": "",  # each start would compile pip again
    }
    return subprocess.run(
        [python, SCRIPT, *arguments],
        env={**os.environ, **settings},
        capture_output=True,
        text=True,
        check=False,
    )


def test_an_environment_gets_the_locked_version_or_the_message_of_pip(tmp_path: Path) -> None:
    index, folder, lock = tmp_path / "index", tmp_path / "environment", tmp_path / "some.lock"
    digest = wheel(index, "some", "1.0")
    wheel(index, "some", "2.0")
    made = run(sys.executable, index, "create", folder)
    assert made.returncode == 0, made.stderr
    python = folder / "bin/python"

    lock.write_text(f"some==1.0 \\\n    --hash=sha256:{digest}\n")
    done = run(python, index, "install", lock)
    assert done.returncode == 0, done.stderr
    assert (folder / "bin/pip").exists()
    asked = subprocess.run([python, "-c", "import some; print(some.version)"], capture_output=True, text=True)
    assert asked.stdout == "1.0\n"

    lock.write_text(f"some==2.0 \\\n    --hash=sha256:{digest}\n")
    refused = run(python, index, "install", lock)
    assert refused.returncode != 0 and "DO NOT MATCH THE HASHES" in refused.stderr

    lock.write_text(f"some==3.0 \\\n    --hash=sha256:{digest}\n")
    missing = run(python, index, "install", lock)
    assert missing.returncode != 0 and "No matching distribution found for some==3.0" in missing.stderr


@pytest.mark.parametrize(
    ("built_with", "system", "own_is_chosen"),
    [
        ("--enable-shared", sys.executable, False),
        ("--enable-optimizations", sys.executable, True),
        ("--enable-shared", "/bin/false", True),
        ("--enable-shared", "/absent", True),
    ],
)
def test_an_optimised_python_is_chosen(
    built_with: str,
    system: str,
    own_is_chosen: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    choose, link = runpy.run_path(str(SCRIPT))["choose"], tmp_path / "a python"
    link.symlink_to(system)
    monkeypatch.setattr(sysconfig, "get_config_var", lambda name: built_with)
    assert choose(link) == 0
    assert shlex.split(capsys.readouterr().out) == [sys.executable if own_is_chosen else str(link)]
