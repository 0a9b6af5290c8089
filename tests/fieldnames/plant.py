"""Plants misspelt field names in a copy of the main paths, and counts those that `make verify` finds.

    python -m tests.fieldnames.plant [--seed 1] [--count 100]

All are planted at once, because mypy takes half a minute. One is found if a report for its file names the
misspelt word. The exit code is 1 if fewer than 90 % are.
"""

from __future__ import annotations

import argparse
import ast
import random
import shutil
import string
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from tests.fieldnames import literals

# A pod's creation, a watch, a ReplicaSet's sync, a scheduling cycle and a pod's sync. etcd knows no fields.
MAIN_PATHS = {
    "apimachinery": "objects podresources qos nodeaffinity tolerations kinds/pods kinds/pod/defaults",
    "apiserver": "rest/verbs rest/watch* registry/* storage/cache* storage/etcd admission/pods",
    "kubeclient": "informer reflector store manager/loops",
    "controllers": "replicaset podcontrol claims pods runtime deployment/*",
    "scheduler": "binding cluster columns constraints loop podinfo report plugins/*",
    "kubelet": "agent sync/* pods/*",
}
CHECKS = {"mypy": ["-m", "mypy"], "literals": ["-m", "tests.fieldnames"]}


class Site(NamedTuple):
    """A string in the source that names a field."""

    path: str
    line: int
    column: int  # in bytes
    field: str


def main_files() -> Iterator[Path]:
    for package, patterns in MAIN_PATHS.items():
        for pattern in patterns.split():
            paths = sorted(Path(package).glob(f"{pattern}.py"))
            if not paths:
                raise FileNotFoundError(f"no file matches {package}/{pattern}.py")
            yield from paths


def find_sites(path: Path, fields: Collection[str]) -> set[Site]:
    """A field's name where a key stands, or anywhere if it has a capital. Keys of logs are no fields."""
    nodes = list(ast.walk(ast.parse(path.read_bytes())))
    of_logs = {node.value for node in nodes if isinstance(node, ast.keyword) and node.arg == "extra"}
    # Before Python 3.12, the positions inside an f-string are not reliable.
    in_text = {inner for node in nodes if isinstance(node, ast.JoinedStr) for inner in ast.walk(node)}
    keys: list[ast.Constant] = []
    for node in nodes:
        if node in of_logs or node in in_text:
            continue
        keys += literals.accessed_keys(node) + literals.listed_keys(node)
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and not node.value.islower():
            keys.append(node)
    return {Site(str(path), key.lineno, key.col_offset, key.value) for key in keys if key.value in fields}


def misspell(word: str, rng: random.Random) -> str:
    """A letter is dropped, doubled, replaced, swapped or in the wrong case, or a plural is wrong."""
    at = rng.randrange(1, len(word))
    before, letter, after = word[:at], word[at], word[at + 1 :]
    slips = [
        before + after,
        before + letter * 2 + after,
        before + rng.choice(string.ascii_lowercase) + after,
        before[:-1] + letter + before[-1] + after,
        before + letter.swapcase() + after,
        word[:-1] if word.endswith("s") else word + "s",
    ]
    return rng.choice([slip for slip in slips if slip != word])


def choose(sites: list[Site], count: int, rng: random.Random) -> dict[Site, str]:
    """Sites with their misspellings. No two share a line or a word, so that each report has one cause."""
    chosen: dict[Site, str] = {}
    for site in rng.sample(sites, len(sites)):
        word = misspell(site.field, rng)
        same_line = any((site.path, site.line) == (other.path, other.line) for other in chosen)
        if not same_line and word not in chosen.values():
            chosen[site] = word
        if len(chosen) == count:
            break
    return chosen


def plant(root: Path, site: Site, word: str) -> None:
    lines = (root / site.path).read_bytes().splitlines(keepends=True)
    line = lines[site.line - 1]
    lines[site.line - 1] = line[: site.column] + line[site.column :].replace(
        site.field.encode(), word.encode(), 1
    )
    (root / site.path).write_bytes(b"".join(lines))


def run_checks_on_copy(planted: dict[Site, str]) -> dict[str, list[str]]:
    """The lines that each check prints."""
    packages = {path.partition("/")[0] for path in literals.read_product(Path())}
    reports = {}
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        for name in (*packages, "tests/fieldnames"):
            shutil.copytree(name, root / name, ignore=shutil.ignore_patterns("__pycache__"))
        for name in ("pyproject.toml", "tests/__init__.py"):
            shutil.copy(name, root / name)
        for site, word in planted.items():
            plant(root, site, word)
        for name, arguments in CHECKS.items():
            run = subprocess.run(
                [sys.executable, *arguments], cwd=root, capture_output=True, text=True, timeout=600
            )
            reports[name] = run.stdout.splitlines()
    return reports


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.fieldnames.plant", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=100)
    arguments = parser.parse_args()
    fields = literals.Fields().names
    sites = sorted({site for path in main_files() for site in find_sites(path, fields)})
    planted = choose(sites, arguments.count, random.Random(arguments.seed))

    missed = set(planted)
    for name, lines in run_checks_on_copy(planted).items():
        reported = {
            site
            for site, word in planted.items()
            if any(line.startswith(f"{site.path}:") and f'"{word}"' in line for line in lines)
        }
        print(f"{name} found {len(reported)}")
        missed -= reported
    for site in sorted(missed):
        print(f"missed {site.path}:{site.line}: {planted[site]} for {site.field}")
    print(f"found {len(planted) - len(missed)} of {len(planted)}, planted among {len(sites)} places")
    return int(len(missed) > len(planted) / 10)


if __name__ == "__main__":
    sys.exit(main())
