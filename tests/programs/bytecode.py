"""`python -m tests.programs.bytecode FOLDER` fills pytest's cache of bytecode for the test files in FOLDER.

In a new clone, pytest would spend a third of a minute on that, on one core, before the first test.
It has no public function for it, so a test checks that pytest uses these files.
"""

from __future__ import annotations

import contextlib
import gc
import multiprocessing
import sys
from pathlib import Path

from _pytest.assertion import rewrite


def compile_test(file: Path) -> None:
    cache = rewrite.get_cache_dir(file) / f"{file.stem}{rewrite.PYC_TAIL}"
    with contextlib.suppress(SyntaxError, OSError):  # pytest reports the first, and works without a cache
        if not cache.exists():
            source_hash, code = rewrite._rewrite_test(file, None)
            cache.parent.mkdir(exist_ok=True)
            with cache.open("wb") as output:  # pytest replaces an incomplete file
                rewrite._write_pyc_fp(output, source_hash, code)


if __name__ == "__main__":
    gc.set_threshold(100_000)  # syntax trees have many objects, and no cycles
    with multiprocessing.get_context("fork").Pool() as pool:
        pool.map(compile_test, Path(sys.argv[1]).absolute().rglob("test_*.py"), chunksize=16)
