"""Checks in a new interpreter that a daemon's edited code imports, before the running daemon is stopped."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from deploy.system import sources

TIMEOUT = 120.0
# The script that the new interpreter runs. It does not use any of our code, because any of it may be broken.
PROGRAM = """
import gc, importlib.util, os, sys, traceback
gc.disable()
root, main_module, *modules = sys.argv[1:]
try:
    __import__(main_module)
    for module in modules:
        if module.endswith(".__main__"):  # to import it may start the daemon
            importlib.util.find_spec(module).loader.get_code(module)
        else:
            __import__(module)
except BaseException as error:
    ours = tuple(f"{root}/{name}/" for name in os.listdir(root) if name.isidentifier())
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename.startswith(ours)]
    if isinstance(error, SyntaxError) and error.filename:
        frames = []  # the error itself has the place
    print(*traceback.format_list(frames[-1:]), *traceback.format_exception_only(error), sep="", flush=True)
    os._exit(1)
os._exit(0)
"""


class BrokenCode(ValueError):
    """A daemon's code failed to import. The message gives the file and line."""


def check(package: str, changed: Sequence[str], root: Path) -> None:
    """Test-import a daemon and the `changed` files that it uses. Raises BrokenCode if an import fails."""
    sources.drop_stale_bytecode(changed, root)
    used = sources.ImportGraph(root).used_by(package, changed)
    modules = [sources.main_module(package, root)]
    modules += [sources.module_of(name) for name in used if name.endswith(".py")]
    try:
        result = subprocess.run(
            [sys.executable, "-c", PROGRAM, str(root), *modules],
            cwd=root,
            env={**os.environ, "PYTHONPATH": str(root), "PYTHONBREAKPOINT": "0"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=TIMEOUT,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise BrokenCode(f"the import of {package} did not finish in {TIMEOUT:.0f} s") from None
    if result.returncode != 0:
        cause = (result.stdout or result.stderr).rstrip() or f"exit code {result.returncode}"
        raise BrokenCode(f"cannot import {package}, so the daemon was left unchanged:\n{cause}")
