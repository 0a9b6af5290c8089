"""Packing a daemon with its Python: the list of files, and (as root) a run with nothing else around it."""

from __future__ import annotations

import importlib.util
import re
import subprocess
from pathlib import Path

import pytest

from deploy.images import python
from deploy.images.oci import write_layer
from deploy.images.standard import DAEMONS_MODULES, DAEMONS_PACKAGES, DNS_LAZY_IMPORTS, DNS_MODULES

ROOT = Path(python.__file__).resolve().parents[2]
IMPORT = re.compile(r"^ *(?:from|import) (\w+)", re.MULTILINE)
LDD = """\
	linux-vdso.so.1 (0x00007ffd)
	libpython3.11.so.1.0 => /opt/py/lib/libpython3.11.so.1.0 (0x00007f01)
	libm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x00007f02)
	libgone.so.1 => not found
	/lib64/ld-linux-x86-64.so.2 (0x00007f03)
"""


def test_ldd_output() -> None:
    assert python.parse_ldd(LDD) == [
        Path("/opt/py/lib/libpython3.11.so.1.0"),
        Path("/lib/x86_64-linux-gnu/libm.so.6"),
        Path("/lib64/ld-linux-x86-64.so.2"),
    ]


@pytest.mark.parametrize(
    ("line", "paths"),
    [
        ("libz.so => /My Projects/größe (1)/libz.so", ["/My Projects/größe (1)/libz.so"]),
        ("/lib64/ld-linux.so => /usr/lib64/ld-linux.so", ["/lib64/ld-linux.so", "/usr/lib64/ld-linux.so"]),
    ],
)
def test_ldd_output_of_other_machines(line: str, paths: list[str]) -> None:
    assert python.parse_ldd(f"/bin/program:\n\t{line} (0x00007f01)\n") == list(map(Path, paths))


def test_whole_packages_are_taken(tmp_path: Path) -> None:
    for name in ("numpy/core/x.py", "six.py", "unused/y.py"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    files = [tmp_path / "numpy" / "core" / "x.py", tmp_path / "six.py", Path("/usr/lib/other.py")]
    assert [path.name for path in python.top_level(files, [tmp_path])] == ["numpy", "six.py"]


@pytest.mark.parametrize(
    ("requirements", "names"),
    [
        (["httpcore==1.*", "anyio (>=3)", "a.b-c"], ["httpcore", "anyio", "a.b-c"]),
        (["h2<5,>=3; extra == 'http2'", 'x; extra=="y"', "z; python_version<'4'"], ["z"]),
    ],
)
def test_requirements(requirements: list[str], names: list[str]) -> None:
    assert python.required_names(requirements) == names


def test_what_is_imported_late_is_packed_too() -> None:
    [site, *_] = python.site_directories()
    names = {path.name for path in python.with_requirements([site / "httpx"])}
    assert {"httpx", "httpcore", "h11", "anyio", "certifi", "idna"} <= names
    assert not any(name.endswith(".dist-info") for name in names)


@pytest.mark.slow
def test_the_image_of_static_pods_has_each_library_that_a_function_imports() -> None:
    paths = [ROOT / package for package in DAEMONS_PACKAGES]
    sources = (file for path in paths for file in ([path] if path.is_file() else path.rglob("*.py")))
    imported = {name for file in sources for name in IMPORT.findall(file.read_text())}
    sites = python.site_directories()
    libraries = {name for name in imported if any((site / name).is_dir() for site in sites)}
    loaded = python.loaded_files(["clusterdns.app", *DAEMONS_MODULES], ROOT)
    packed = {path.name for path in python.with_requirements(python.top_level(loaded, sites))}
    assert libraries - packed == set()


@pytest.mark.slow
def test_the_image_of_cluster_dns_has_its_own_libraries_and_not_those_of_other_daemons() -> None:
    loaded = python.loaded_files(["clusterdns.app", *DNS_MODULES, *DNS_LAZY_IMPORTS], ROOT)
    packed = python.with_requirements(python.top_level(loaded, python.site_directories()))
    names = {path.name for path in packed}
    assert names >= {"cryptography", "dns", "yaml"}
    assert not names & {"grpc", "lmdb", "numpy", "packageurl"}


def test_a_module_that_cannot_be_imported_is_named() -> None:
    with pytest.raises(python.PackingError, match="cannot import no_such_module: ModuleNotFoundError"):
        python.loaded_files(["no_such_module"], ROOT)


def test_the_fingerprint_follows_the_sources(tmp_path: Path) -> None:
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "a.py").write_text("x = 1\n")
    before = python.fingerprint(["package"], tmp_path)
    assert python.fingerprint(["package"], tmp_path) == before
    (tmp_path / "package" / "a.py").write_text("x = 2\n")
    assert python.fingerprint(["package"], tmp_path) != before


@pytest.mark.needs("root")
@pytest.mark.slow
def test_the_packed_interpreter_needs_nothing_of_the_machine(tmp_path: Path) -> None:
    entries = python.python_entries(["pki.layout"], ["apimachinery", "pki"], ROOT)
    compiled = {entry.path for entry in entries if entry.path.endswith(".pyc")}
    assert importlib.util.cache_from_source(f"{python.SITE}/pki/layout.py") in compiled
    assert not any("/setuptools/" in entry.path for entry in entries)
    assert not any(entry.path.startswith(python.STDLIB) and entry.path.endswith(".py") for entry in entries)
    assert not any("readline" in entry.path for entry in entries)
    archive, tree = tmp_path / "layer.tar", tmp_path / "tree"
    with archive.open("wb") as file:
        write_layer(entries, file)
    tree.mkdir()
    subprocess.run(["tar", "-xf", archive, "-C", tree], check=True)
    done = run_as_process_one(tree, "import ssl, sqlite3, pki.layout; print(pki.layout.__file__)")
    assert (done.stdout, done.stderr) == (f"{python.SITE}/pki/layout.py\n", "")

    # A pod can be deleted while its daemon still imports, and has no handler of its own.
    done = run_as_process_one(tree, "import signal; signal.raise_signal(signal.SIGTERM); print('missed')")
    assert (done.returncode, done.stdout, done.stderr) == (143, "", "")


def run_as_process_one(tree: Path, code: str) -> subprocess.CompletedProcess[str]:
    environment = {
        "PYTHONHOME": python.HOME,
        "PYTHONPATH": python.SITE,
        "LD_LIBRARY_PATH": f"{python.HOME}/lib",
    }
    container = ["/usr/bin/unshare", "--pid", "--fork", f"--root={tree}"]
    command = [*container, f"{python.HOME}/bin/python3", "-c", code]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
