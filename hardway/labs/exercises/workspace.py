"""Manages the learner's persistent copy of the source, a git repository with our code at the tag `original`.

Invariants:

- A copy is created atomically, and only in a new or empty folder. No command removes it.
- A function is emptied only if the learner has not changed it, and only after its file has been committed.
- `.exercises/NN` records that an exercise was started. It is in the commit that empties the functions, so it
  stays accurate when the learner reverts that commit or switches branches.
- `.exercises/NN.result` has the result of its last check, as text for `lab list`. Git ignores it.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from apimachinery import atomicfile
from deploy import ROOT
from deploy.system import invoker
from hardway.labs.exercises import stubs
from hardway.labs.exercises.catalogue import Exercise
from hardway.labs.sourcecopy import SourceCopy, copy_sources

VARIABLE = "HARDWAY_EXERCISES"
ORIGINAL = "original"
RECORDS = ".exercises"
FORMAT = "1"
IGNORED = ("__pycache__/", ".*_cache/", ".hypothesis/", "/.state/", "/activate", f"/{RECORDS}/*.result")
FAILED, CASES_PASSED, PASSED = "failed", "cases passed", "passed"
RESULTS = (FAILED, CASES_PASSED, PASSED)
GIT_TIMEOUT = 120.0


def location() -> Path:
    """Return the folder for the learner's copy of the source.

    This is $HARDWAY_EXERCISES if set, else the copy that this code runs from, else ~/hardway-exercises.
    """
    if chosen := os.environ.get(VARIABLE):
        return Path(chosen).expanduser().resolve()
    if exists(ROOT):
        return ROOT
    return (invoker.home() / "hardway-exercises").resolve()


def exists(root: Path) -> bool:
    return (root / RECORDS / "format").is_file()


def has_begun(root: Path, exercise: Exercise) -> bool:
    return (root / RECORDS / str(exercise.lab)).exists()


def record_result(root: Path, exercise: Exercise, result: str) -> None:
    atomicfile.write(root / RECORDS / f"{exercise.lab}.result", result.encode(), durable=False)


def progress(root: Path, exercise: Exercise) -> str:
    """Return the learner's progress in an exercise: one of RESULTS, `begun` or `not begun`.

    Copies made by older versions do not record results.
    """
    result = "not begun"
    with contextlib.suppress(OSError):
        if has_begun(root, exercise):
            result = "begun"
            recorded = (root / RECORDS / f"{exercise.lab}.result").read_text(errors="replace")
            result = recorded if recorded in RESULTS else result
    return result


def create(root: Path) -> None:
    """Copy the source into a new git repository at `root`. Raises OSError unless `root` is new or empty."""
    if root.exists() and (not root.is_dir() or any(root.iterdir())):
        raise OSError(f"lab: {root} is not an empty folder. Set ${VARIABLE} to a new folder")
    if exists(ROOT):
        raise OSError(f"lab: this shell is using your copy {ROOT}. To create another copy, open a new shell")
    if root.is_relative_to(ROOT):
        raise OSError(f"lab: {root} is inside the source tree. Set ${VARIABLE} to a folder outside it")
    root.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=f".{root.name}-", dir=root.parent) as scratch:
        draft = Path(scratch, "copy")
        (draft / RECORDS).mkdir(parents=True)
        _git(draft, "init", "--initial-branch=main")
        copy_sources(draft)
        (draft / RECORDS / "format").write_text(FORMAT + "\n")
        (draft / ".gitignore").write_text("\n".join(IGNORED) + "\n")
        _git(draft, "add", "--all")
        _git(draft, "commit", "--quiet", "--message=Copy the source of Hardway")
        _git(draft, "tag", ORIGINAL)
        draft.rename(root)  # fails if a file has appeared in the folder in the meantime


def begin(root: Path, exercise: Exercise) -> None:
    """Replace an exercise's functions with stubs and commit that, unless the exercise has already begun.

    Raises OSError if git fails, and ValueError if the learner has changed one of the functions.
    """
    if has_begun(root, exercise):
        return
    emptied = {file: _emptied(root, file, exercise) for file in exercise.functions}
    if _git(root, "status", "--porcelain", "--", *emptied):
        _git(root, "commit", f"--message=Save your work before lab {exercise.name}", "--", *emptied)
    for file, source in emptied.items():
        atomicfile.write(root / file, source)
    record = f"{RECORDS}/{exercise.lab}"
    (root / record).touch()
    _git(root, "add", "--force", record)
    _git(root, "commit", f"--message=Begin lab {exercise.name}", "--", record, *emptied)


def _emptied(root: Path, file: str, exercise: Exercise) -> bytes:
    """Return the file's source with the exercise's functions replaced by stubs.

    Raises ValueError if that would discard the learner's changes.
    """
    source = (root / file).read_bytes()
    original = _git(root, "show", f"{ORIGINAL}:{file}")
    for name in exercise.functions[file]:
        try:
            found = stubs.lines_of(source, name)
        except (SyntaxError, LookupError) as error:
            raise ValueError(f"lab {exercise.name}: repair {file} first: {error}") from None
        # If an earlier attempt was interrupted, the function may already be a stub.
        ours = (original, stubs.empty_function(original, name, exercise.name))
        if all(found != stubs.lines_of(version, name) for version in ours):
            raise ValueError(
                f"lab {exercise.name}: you have changed {name} in {file}, so nothing was emptied. "
                f"`git diff {ORIGINAL} -- {file}` shows the change. Revert it to begin this lab"
            )
        source = stubs.empty_function(source, name, exercise.name)
    return source


def _git(root: Path, *arguments: str) -> bytes:
    """Run git in the learner's copy and return its output. Raises OSError if git fails.

    The user's git configuration, such as hooks, signing and ignore rules, is not used.
    """
    if shutil.which("git") is None:
        raise OSError("lab: the exercises keep your work in git, which is not installed")
    variables = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    variables |= {"GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
    variables["GIT_CEILING_DIRECTORIES"] = str(root.parent)  # the home directory may be a repository too
    command = ["git"]
    for setting in (
        "user.name=hardway lab",
        "user.email=lab@hardway.invalid",
        "commit.gpgSign=false",
        "maintenance.auto=false",
        f"core.hooksPath={os.devnull}",
        f"core.excludesFile={os.devnull}",
    ):
        command += ["-c", setting]
    try:
        result = subprocess.run(
            [*command, *arguments], cwd=root, env=variables, capture_output=True, timeout=GIT_TIMEOUT
        )
    except subprocess.TimeoutExpired:
        raise OSError(f"lab: `git {arguments[0]}` did not finish within {GIT_TIMEOUT:g} s") from None
    if result.returncode != 0:
        said = (result.stderr or result.stdout).decode(errors="replace").strip()
        raise OSError(f"lab: `git {arguments[0]}` failed in {root}: {said}")
    return result.stdout


@contextlib.contextmanager
def temporary() -> Iterator[SourceCopy]:
    """Yield a temporary copy of the source, so that `hardway lab run` never touches the learner's copy."""
    copy = SourceCopy(Path(tempfile.mkdtemp(prefix="hardway-exercises-")).resolve())
    try:
        create(copy.root)
        yield copy
    finally:
        copy.remove()
