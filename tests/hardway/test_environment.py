"""`make` chooses the Python for its environment."""

from __future__ import annotations

import hashlib
import platform
import runpy
import shlex
import shutil
import subprocess
import sys
import sysconfig
import venv
import zipfile
from pathlib import Path

import pytest

import environment
from deploy.plan.state import INIT

SCRIPT = Path(__file__).parents[2] / "environment.py"


def read_as_a_user(path: Path) -> bytes:
    if path.name == "maps":
        raise PermissionError
    with path.open("rb") as file:
        return file.read()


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


@pytest.mark.parametrize(
    ("difference", "reason"),
    [
        ("import sys", ""),
        ("import _ssl; vars(_ssl).pop('__file__', None)", "it hides OpenSSL's functions"),  # as in uv's build
        ("import sys; sys.modules['_zstd'] = None", "_zstd"),
        ("import sys; sys.modules['ensurepip'] = None", "ensurepip"),
        ("import sysconfig; sysconfig.get_python_version = lambda: '3.99'", "it is version 3.99"),
        ("import sys; sys.abiflags = 't'", f"it is version {environment.VERSION}t"),
    ],
)
def test_a_python_on_which_hardway_behaves_differently_is_not_suitable(
    tmp_path: Path, difference: str, reason: str
) -> None:
    venv.create(tmp_path, symlinks=True)
    (next(tmp_path.glob("lib/*/site-packages")) / "difference.pth").write_text(difference)
    objection = environment.objection(tmp_path / "bin/python")
    assert reason in objection and bool(objection) == bool(reason) and "\n" not in objection


def test_a_system_without_a_pinned_python_keeps_its_environment_and_gets_one_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(platform, "machine", lambda: "riscv64")
    assert environment.require_replaceable(tmp_path) == 0
    monkeypatch.setattr(sys, "executable", "/bin/false")
    with pytest.raises(SystemExit, match=r"^Hardway needs Python 3.*install\.md#get-a-supported-python.*$"):
        environment.require_replaceable(tmp_path)


def test_the_package_is_not_built_on_another_version(monkeypatch: pytest.MonkeyPatch) -> None:
    environment.require_version()
    monkeypatch.setattr(environment, "VERSION", "3.99")
    with pytest.raises(SystemExit, match=r"^Hardway needs Python 3\.99, and "):
        environment.require_version()


@pytest.mark.parametrize(
    ("program", "library", "python", "may_read_maps", "is_refused"),
    [
        (INIT, ".venv", "python3.11", True, True),
        (INIT, ".venv", "python3.11", False, True),
        (INIT, ".venv2", "python3.11", True, False),
        ("an editor", ".venv", "python3.11", True, False),
        (INIT, ".venv", f"python{environment.VERSION}", True, False),  # a renamed checkout
    ],
)
def test_the_environment_of_a_running_cluster_is_not_replaced(
    tmp_path, monkeypatch, capsys, program, library, python, may_read_maps, is_refused
) -> None:
    checkout = tmp_path / "my checkout"
    (checkout / library / "bin").mkdir(parents=True)
    copy = shutil.copy("/bin/sh", checkout / library / "bin" / python)
    (checkout / "host").write_text("echo; read line")
    monkeypatch.chdir(checkout)
    if not may_read_maps:
        monkeypatch.setattr(Path, "read_bytes", read_as_a_user)
    command = [program, "host", state := checkout / ".state/lab"]
    with subprocess.Popen(command, executable=copy, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
        host.stdout.readline()
        assert environment.require_replaceable(Path(".venv")) == is_refused
    advice = [f"    .venv/bin/hardway --state '{state}' down"] if is_refused else []
    assert capsys.readouterr().err.splitlines()[1:] == advice
    assert environment.require_replaceable(Path(".venv")) == 0


@pytest.mark.needs("root")
@pytest.mark.parametrize(("mounted", "is_refused"), [(".venv", True), (".venv2", False)])
def test_a_user_finds_the_cluster_of_root_whose_state_is_outside_the_checkout(
    tmp_path, monkeypatch, capsys, mounted, is_refused
) -> None:
    checkout, state = tmp_path / "my checkout", tmp_path / "state"
    (programs := checkout / mounted / "bin").mkdir(parents=True)
    (tmp_path / "host").write_text("echo; read line")
    monkeypatch.setattr(Path, "read_bytes", read_as_a_user)
    script = f'mount --bind "$1" "$1" && exec -a {INIT} sh host "$2"'
    command = ["unshare", "--mount", "bash", "-c", script, "bash", programs, state]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
        assert host.stdout.readline()
        assert environment.require_unused(checkout / ".venv") == is_refused
    assert (f"--state {state} down" in capsys.readouterr().err) == is_refused


def test_a_supported_python_is_found_beside_an_old_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "python3.14").symlink_to(sys.executable)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(sys, "executable", "/bin/false")
    assert runpy.run_path(str(SCRIPT))["choose"](Path("/bin/false")) == 0
    assert shlex.split(capsys.readouterr().out) == [str(tmp_path / "python3.14")]


@pytest.mark.medium
@pytest.mark.parametrize("is_genuine", [True, False])
def test_only_the_documents_of_the_verified_schemas_are_installed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_genuine: bool
) -> None:
    wanted = {
        "schemas/v1/_definitions.json": "{}",
        "schemas-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: schemas\nVersion: 1\n",
        "schemas-1.dist-info/WHEEL": "Wheel-Version: 1.0\n",
    }
    with zipfile.ZipFile(file := tmp_path / "schemas-1-py3-none-any.whl", "w") as wheel:
        for name, text in {**wanted, "schemas/v1/pod.json": "{}"}.items():
            wheel.writestr(name, text)
    digest = hashlib.sha256(file.read_bytes() if is_genuine else b"").hexdigest()
    (lock := tmp_path / "lock").write_text(f"other==1\nschemas==1 \\\n    --hash=sha256:{digest}\nlast==1\n")
    site = tmp_path / "site"
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", tmp_path.as_uri())
    monkeypatch.setattr(environment, "SCHEMAS", "schemas")
    monkeypatch.setattr(sysconfig, "get_path", lambda name: str(site))
    assert (environment.install_schemas(lock) == 0) is is_genuine
    found = {str(path.relative_to(site)): path.read_text() for path in site.rglob("*") if path.is_file()}
    assert found == (wanted if is_genuine else {})


@pytest.mark.medium
@pytest.mark.parametrize("is_genuine", [True, False])
def test_an_environment_without_pip_gets_the_verified_one(tmp_path: Path, is_genuine: bool) -> None:
    files = {
        "pip/__init__.py": "",
        "pip-99.dist-info/METADATA": "Metadata-Version: 2.1\nName: pip\nVersion: 99\n",
        "pip-99.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n",
        "pip-99.dist-info/RECORD": "",
    }
    with zipfile.ZipFile(file := tmp_path / "pip-99-py3-none-any.whl", "w") as wheel:
        for name, text in files.items():
            wheel.writestr(name, text)
    digest = hashlib.sha256(file.read_bytes() if is_genuine else b"").hexdigest()
    (lock := tmp_path / "lock").write_text(f"pip==99 \\\n    --hash=sha256:{digest}\n")
    venv.create(folder := tmp_path / "my environment", symlinks=True)
    variables = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": tmp_path.as_uri()}
    command = [folder / "bin/python", SCRIPT, "pip", lock]
    assert (subprocess.run(command, env=variables, check=False).returncode == 0) is is_genuine
    assert [each.name for each in folder.glob("lib/*/*/pip-*")] == ["pip-99.dist-info"] * is_genuine
    file.unlink()  # a second run needs no download
    assert (subprocess.run(command, env=variables, check=False).returncode == 0) is is_genuine
