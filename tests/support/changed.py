"""`python -m tests.support.changed [REVISION]` lists the files of tests that a change reaches.

The change is all that differs from the revision (HEAD), new files included. A test is reached if it imports
a changed module, directly or not. Imports do not show which daemons a test starts as processes.
A file that belongs to no module, such as a drill or a lock file, reaches all tests.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

import grimp

from tests.mutation.scope import PACKAGES
from tests.support.needs import ROOT

TESTS_OF_THE_PROJECT = Path("tests/project")  # they read the pages
LABS = Path("docs/labs")  # the product reads these pages


def changed_files(revision: str) -> list[Path]:
    commands = (["diff", "--name-only", "-z", revision], ["ls-files", "-z", "--others", "--exclude-standard"])
    listed = "".join(subprocess.check_output(["git", *words], cwd=ROOT, text=True) for words in commands)
    return [Path(name) for name in listed.split("\0") if name]


def _modules_of(file: Path) -> list[str]:
    """Any module in its folder may read a data file, or may have imported a module that is now gone."""
    is_module = file.suffix == ".py" and (ROOT / file).exists()
    sources = [ROOT / file] if is_module else (ROOT / file.parent).glob("*.py")
    names = (".".join(source.relative_to(ROOT).with_suffix("").parts) for source in sources)
    return [name.removesuffix(".__init__") for name in names]


def _tests_below(folder: Path) -> set[Path]:
    return {file.relative_to(ROOT) for file in (ROOT / folder).rglob("test_*.py")}


def reached_tests(files: Iterable[Path], graph: grimp.ImportGraph) -> list[Path]:
    modules, tests = set(), set()
    for file in files:
        if file.suffix == ".md" and not file.is_relative_to(LABS):
            tests |= _tests_below(TESTS_OF_THE_PROJECT)
            continue
        known = graph.modules.intersection(_modules_of(file))
        if not known:
            return sorted(_tests_below(Path("tests")))
        modules = modules.union(known, *map(graph.find_downstream_modules, known))
    for module in modules:
        path = Path(*module.split(".")).with_suffix(".py")
        if path.name == "conftest.py":
            tests |= _tests_below(path.parent)
        elif path.name.startswith("test_"):
            tests.add(path)
    return sorted(tests)


def main(revision: str = "HEAD") -> None:
    graph = grimp.build_graph(*PACKAGES, "tests", "bench", cache_dir=None)
    for test in reached_tests(changed_files(revision), graph):
        print(test)


if __name__ == "__main__":
    main(*sys.argv[1:])
