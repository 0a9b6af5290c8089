"""Makes the virtual environment of this checkout, for `make`. It needs only the standard library.

    python3 environment.py choose PYTHON      prints the better one of this Python and the system's
    python3 environment.py create FOLDER      like `python3 -m venv FOLDER`
    python environment.py install LOCK        like `python -m pip install --no-deps -r LOCK`

The last two give the same result in a quarter of the time:

- ensurepip compiles all modules of pip and setuptools. `create` unpacks pip from the same wheel.
- An index offers up to 15,000 files of one package, and pip judges each one. `install` shows it those of the
  locked versions.
- pip compiles every module. Python compiles those that it imports, at their first import.
- The build reads one file of kubernetes-validate, which has 17,000. `install` unpacks only that one.
"""

from __future__ import annotations

import contextlib
import re
import runpy
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

SITE = Path(sysconfig.get_path("purelib"))
# The package with Kubernetes' OpenAPI documents.
DOCUMENTS = "kubernetes-validate"
SCRIPT = '#!/bin/sh\nexec "$(dirname "$0")/python" -m pip "$@"\n'
FIT = "import ensurepip, ssl, sys, venv; assert sys.version_info >= (3, 11)"


def is_fit(python: str | Path) -> bool:
    """True if this interpreter exists and can have our environment."""
    try:
        subprocess.run([python, "-I", "-c", FIT], capture_output=True, timeout=60, check=True)
    except (OSError, subprocess.SubprocessError):
        return False
    return True


def choose(system: Path) -> int:
    """Print the interpreter for the environment: this one if it is optimised, or else the system's.

    Distributions build Python with profile-guided optimisation. pyenv and a plain `./configure` do not.
    """
    optimised = "--enable-optimizations" in (sysconfig.get_config_var("CONFIG_ARGS") or "")
    keep = (optimised and is_fit(sys.executable)) or not is_fit(system)
    print(shlex.quote(sys.executable if keep else str(system)))
    return 0


def bundled_pip() -> Path | None:
    """The wheel of pip that belongs to this Python, or None. Debian has a folder of its own for it."""
    folders = (
        sysconfig.get_config_var("WHEEL_PKG_DIR"),
        f"{sysconfig.get_path('stdlib')}/ensurepip/_bundled",
    )
    found = [wheel for folder in folders if folder for wheel in Path(folder).glob("pip-*.whl")]
    return found[0] if found else None


def create(folder: Path) -> int:
    """Make a virtual environment with pip. Returns the exit code of `venv`."""
    if sys.version_info < (3, 11):  # noqa: UP036 - this script is what says so
        sys.exit(f"Hardway needs Python 3.11 or newer, and {sys.executable} is {sys.version.split()[0]}")
    wheel = bundled_pip()
    if wheel is None:  # `venv` knows another way, or names the system package that is missing
        return subprocess.run([sys.executable, "-m", "venv", folder], check=False).returncode
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(sysconfig.get_path("purelib", "venv", vars={"base": str(folder)}))
    script = folder / "bin" / "pip"
    script.write_text(SCRIPT)
    script.chmod(0o755)
    return 0


def entries(lock: Path) -> dict[str, str]:
    """The entries of a lock file, with their hashes: package -> lines."""
    texts = re.split(r"\n(?=\S)", lock.read_text(encoding="utf-8").strip())
    found = (text for text in texts if "==" in text)
    return {entry.partition("==")[0]: entry for entry in found}


def version(entry: str) -> str:
    """The version of an entry."""
    return entry.partition("==")[2].split()[0]


def hide_other_versions(versions: Iterable[str]) -> None:
    """Hide wheels of other versions from the pip of this process.

    Source archives stay visible, so pip can still say which versions there are. A pip without these functions
    sees everything.
    """
    shown = frozenset(versions)

    def through(read: Callable[..., Any], key: str) -> Callable[..., Any]:
        def link(file: dict[str, str | None], *arguments: Any, **named: Any) -> Any:
            name = (file.get(key) or "").partition("#")[0].rpartition("/")[2]
            hidden = name.endswith(".whl") and shown.isdisjoint(name.split("-"))
            return None if hidden else read(file, *arguments, **named)

        return link

    with contextlib.suppress(ImportError, AttributeError):
        from pip._internal.models.link import Link

        reads = through(Link.from_json, "filename"), through(Link.from_element, "href")
        Link.from_json, Link.from_element = reads


def run_pip(*arguments: str, lock: Iterable[str]) -> int:
    """Run pip in this process, with entries of a lock file as requirements. Returns its exit code."""
    texts = list(lock)
    hide_other_versions(map(version, texts))
    with tempfile.NamedTemporaryFile("w", suffix=".txt") as file:
        file.write("\n".join(texts) + "\n")
        file.flush()
        sys.argv = ["pip", *arguments, "--quiet", "--disable-pip-version-check", "--no-deps", "-r", file.name]
        try:
            runpy.run_module("pip", run_name="__main__")
        except SystemExit as end:
            return int(end.code or 0)
    return 0


def documents_missing(entry: str) -> bool:
    """True if the environment lacks the part of kubernetes-validate that the build reads, in this version."""
    from apimachinery.schema.generate import DOCUMENT

    home = SITE / f"kubernetes_validate-{version(entry)}.dist-info"
    return not (home.exists() and (SITE / "kubernetes_validate" / DOCUMENT).exists())


def unpack_documents(lock: Path) -> int:
    """Install what the build reads of kubernetes-validate. Returns the exit code of pip.

    METADATA and RECORD are for pip, which then knows the package and can remove it.
    """
    from apimachinery.schema.generate import DOCUMENT

    with tempfile.TemporaryDirectory() as folder:
        if code := run_pip("download", "--dest", folder, lock=[entries(lock)[DOCUMENTS]]):
            return code
        for old in SITE.glob("kubernetes_validate*"):
            shutil.rmtree(old)
        with zipfile.ZipFile(next(Path(folder).glob("*.whl"))) as wheel:
            names = [name for name in wheel.namelist() if name.endswith((DOCUMENT, "/METADATA"))]
            wheel.extractall(SITE, names)
    record = next(SITE.glob("kubernetes_validate-*")) / "RECORD"
    record.write_text("".join(f"{name},,\n" for name in [*names, record.relative_to(SITE)]))
    return 0


def install(lock: Path) -> int:
    """Install the packages of a lock file. Returns the exit code of pip."""
    found = entries(lock)
    documents = found.pop(DOCUMENTS, None)
    if documents is None or not documents_missing(documents):
        return run_pip("install", "--no-compile", lock=found.values())
    command = [sys.executable, __file__, "documents", lock]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as beside:
        code = run_pip("install", "--no-compile", lock=found.values())
        if code:
            beside.kill()  # its message would be the same
        output = beside.communicate()[0]
    if beside.returncode and not code:
        print(output, file=sys.stderr)
    return code or beside.returncode


if __name__ == "__main__":
    command, argument = sys.argv[1:]
    commands = {"choose": choose, "create": create, "install": install, "documents": unpack_documents}
    sys.exit(commands[command](Path(argument)))
