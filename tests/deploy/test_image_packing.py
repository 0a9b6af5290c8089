"""The files of an image with Python: what is taken, what is left out, and where the libraries go."""

from __future__ import annotations

import importlib.util
import io
import marshal
import os
import py_compile
import zipfile
from pathlib import Path

import pytest

from deploy.images import elf, python
from deploy.images.oci import Entry
from deploy.images.python import HOME, SITE, STDLIB, PackingError


def files(root: Path, *names: str) -> list[Path]:
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text("VALUE = 1\n")
    return [root / name for name in names]


@pytest.fixture
def ldd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The output of `ldd`, whatever it is asked. `ldd.call` gets its variables and its arguments."""
    (program := tmp_path / "ldd").write_text(
        '#!/bin/sh\necho "$LD_PRELOAD|$LD_LIBRARY_PATH|$*" > $0.call; cat $0.out'
    )
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("LD_LIBRARY_PATH", "/of/the/user")
    monkeypatch.setenv("LD_PRELOAD", " ")
    return program.with_suffix(".out")


def lines(*libraries: object) -> str:
    return "".join(f"\tname => {each} (0x1)\n" for each in libraries)


@pytest.mark.medium
def test_an_interpreter_gets_its_packages_without_their_tests_and_their_libraries_once(
    tmp_path: Path, ldd: Path
) -> None:
    left_out = ("lib/tests/a.py", "lib/config-3/a.py", "lib/a.pyi", "lib/_testcapi.cpython-311.so")
    files(tmp_path, "lib/a.py", "lib/fast.so.1", "single.py", "ours/tests/a.py", *left_out)
    libraries = ("/lib/libc.so.6", "/opt/ld-linux.so.2", "/opt/libssl.so", tmp_path / "lib/fast.so.1")
    ldd.write_text(lines(*libraries) + "\tlibgone.so => not found\n")
    others = [tmp_path / "lib", tmp_path / "single.py"]
    paths = [
        each.path for each in python.entries_with(others, ["ours"], tmp_path, without=python.NOT_IN_PODS)
    ]
    assert [path for path in paths if not path.startswith(STDLIB)] == [
        f"{HOME}/bin/python3",
        *(f"{SITE}/{name}" for name in ("lib/a.py", "lib/fast.so.1", "single.py", "ours/tests/a.py")),
        *("/lib/libc.so.6", "/opt/ld-linux.so.2", f"{HOME}/lib/libssl.so", "/etc/passwd", "/tmp"),
    ]
    assert f"{STDLIB}/json/decoder.py" in paths
    assert not [
        path for path in paths for word in ("pydoc_data", "/config-", "readline.cpython") if word in path
    ]
    preload, search, asked = ldd.with_suffix(".call").read_text().split("|")
    assert (preload, search) == ("", "/of/the/user") and "fast.so.1" in asked and ".py " not in asked
    with pytest.raises(PackingError, match="package absent is not in"):
        python.entries_with([], ["absent"], tmp_path)


def test_the_standard_library_is_one_file_with_bytecode_for_the_loaded_modules(tmp_path: Path) -> None:
    used, unused = files(tmp_path, "used.py", "unused.py")
    others = [
        Entry(f"{SITE}/a.py", source=used),
        Entry(f"{STDLIB}/data.txt", source=used),
        Entry(f"{STDLIB}/made.py", content=b""),
    ]
    modules = [Entry(f"{STDLIB}/{each.name}", source=each) for each in (used, unused)]
    *rest, packed = python.zip_stdlib([*modules, *others], {used})
    assert rest == others
    assert zipfile.ZipFile(io.BytesIO(packed.content)).namelist() == ["used.py", "used.pyc", "unused.py"]
    assert [each.path for each in python.compiled(others)] == [
        importlib.util.cache_from_source(f"{SITE}/a.py")
    ]


@pytest.mark.parametrize(("change", "value"), [("", 1), ("time", 2), ("version", 2)])
def test_cached_bytecode_is_used_only_while_it_is_valid(tmp_path: Path, change: str, value: int) -> None:
    [source] = files(tmp_path, "module.py")
    os.utime(source, (5, 5))
    cache = Path(py_compile.compile(str(source), invalidation_mode=py_compile.PycInvalidationMode.TIMESTAMP))
    source.write_text("VALUE = 2\n")
    os.utime(source, (5, 5 + (change == "time")))
    if change == "version":
        cache.write_bytes(b"\0" + cache.read_bytes()[1:])
    found: dict[str, object] = {}
    exec(marshal.loads(python.bytecode(source)[16:]), found)  # noqa: S102
    assert found["VALUE"] == value


@pytest.mark.parametrize(
    ("name", "mode", "is_stripped"),
    [("program", 0o755, True), ("lib.so.1", 0o644, True), ("data", 0o644, False)],
)
def test_only_programs_and_libraries_lose_their_debug_information(
    tmp_path: Path, name: str, mode: int, is_stripped: bool
) -> None:
    (source := tmp_path / name).symlink_to("/bin/sh")
    entry, made = Entry(name, mode, source=source), Entry(name, mode, content=b"text")
    stripped = Entry(name, mode, content=elf.loadable(source.read_bytes()))
    assert python.without_debugging(entry) == (stripped if is_stripped else entry)
    assert python.without_debugging(made) == made


def test_an_unpacked_program_brings_the_libraries_of_its_package(
    tmp_path: Path, ldd: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    tree = tmp_path / "hardway/debs/tree-1"
    program, library = files(tree, "usr/sbin/made-up", "usr/lib/x-linux-gnu/libown.so")
    program.chmod(0o755)
    ldd.write_text(lines(library, "/lib/libc.so.6"))
    found = {each.path: each.source for each in python.program_entries(["sh", "made-up"])}
    assert (found["bin/made-up"], found["usr/lib/x-linux-gnu/libown.so"]) == (program, library)
    assert found["/bin/sh"] == Path("/bin/sh").resolve() and "/lib/libc.so.6" in found
    ldd.write_text("\tlibgone.so => not found\n")
    with pytest.raises(PackingError, match=r"library libgone\.so is not installed on this machine"):
        python.program_entries(["made-up"])
    assert ldd.with_suffix(".call").read_text().split("|")[1] == str(library.parent)
    with pytest.raises(PackingError, match="program no-such-program is not installed"):
        python.program_entries(["no-such-program"])


def test_a_renamed_source_changes_the_fingerprint_and_other_files_do_not(tmp_path: Path) -> None:
    [source] = files(tmp_path, "package/a.py")
    before = python.fingerprint(["package"], tmp_path)
    files(tmp_path, "package/notes.md", "package/folder.py/notes.md")
    assert python.fingerprint(["package"], tmp_path) == before
    source.rename(source.with_name("b.py"))
    assert python.fingerprint(["package"], tmp_path) != before
