"""Regenerates the API schema and types before a daemon starts, if their source files have changed."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path

from apimachinery.schema import TABLE_NAME
from deploy.system import external, generated, importcheck, sources

# This runs in a new interpreter, because `restart --watch` has already imported older code. An installed
# package lacks Kubernetes' OpenAPI document, but `additions.py` works without it.
PROGRAM = """
import importlib.util, pathlib
from apimachinery.schema import generate, table
if importlib.util.find_spec("kubernetes_validate"):
    generate.write_table(pathlib.Path("apimachinery/schema"))
    generate.write_types(pathlib.Path("apimachinery"))
table.load()
"""


def refresh_checkout(root: Path) -> None:
    """Regenerate the API schema if it is outdated, but only in a source checkout of Hardway."""
    if generated.is_checkout(root):
        refresh(root)


def refresh(root: Path) -> None:
    """Regenerate the API schema and types if their sources have changed. Call this before starting a daemon.

    Raises BrokenCode if generation fails or the generated protobuf modules are outdated.
    """
    if stale := generated.problem(root):
        raise importcheck.BrokenCode(f"{stale}: {generated.remedy(root)}")
    folder = root / "apimachinery" / "schema"
    table = folder / TABLE_NAME
    generated_at = table.stat().st_mtime if table.exists() else 0.0
    inputs = [*folder.glob("[a-z]*.py"), *folder.rglob("[a-z]*.txt")]
    changed = [str(path.relative_to(root)) for path in inputs if path.stat().st_ctime >= generated_at]
    if not changed:
        return
    sources.drop_stale_bytecode(changed, root)
    command = [sys.executable, "-E", "-B", "-c", PROGRAM]
    failure = "the API schema has an error, so no daemon was started"
    external.run(command, importcheck.TIMEOUT, importcheck.BrokenCode, failure, shorten=_last_lines, cwd=root)
    with contextlib.suppress(OSError):
        table.touch()  # the generator does not rewrite an unchanged file


def _last_lines(errors: str) -> str:
    return "".join(f"\n{line}" for line in errors.splitlines()[-4:])
