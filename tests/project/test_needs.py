"""The real programs are fetched only if they are the pinned ones, and reach only the tests that name them."""

from __future__ import annotations

import bz2
import contextlib
import functools
import hashlib
import http.server
import io
import os
import shutil
import socket
import subprocess
import sys
import tarfile
import threading
import zipfile
from collections.abc import Iterator
from compression import zstd
from pathlib import Path
from typing import Any

import pytest

from deploy.system import debs
from deploy.system.pinned import CLIENT, Conda, FetchError, conda_url, fetch, home
from tests.programs import __main__ as programs
from tests.programs import identity, pins
from tests.support import needs, skips

FILE = "sample-1.0-0.conda"
IN_OLDER_FORMAT = "sample-1.0-0.tar.bz2"


@pytest.fixture(scope="module")
def channel(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, dict[str, str]]]:
    """The URL of a channel with one package in both formats, and the SHA-256 of each file."""
    folder, script = tmp_path_factory.mktemp("channel"), b"#!/bin/sh\necho fetched\n"
    (folder / "linux-64").mkdir()
    files = io.BytesIO()
    with tarfile.open(fileobj=files, mode="w") as archive:
        for name in ("bin/sample", "bin/neighbour"):
            member = tarfile.TarInfo(name)
            member.size, member.mode, member.uid = len(script), 0o775, 4321
            archive.addfile(member, io.BytesIO(script))
    with zipfile.ZipFile(folder / "linux-64" / FILE, "w") as package:
        package.writestr("pkg-sample-1.0-0.tar.zst", zstd.compress(files.getvalue()))
    (folder / "linux-64" / IN_OLDER_FORMAT).write_bytes(bz2.compress(files.getvalue()))
    hashes = {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in folder.glob("linux-64/*")}
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=str(folder))
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/", hashes
        server.shutdown()


@pytest.fixture
def pinned(
    channel: tuple[str, dict[str, str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Conda]:
    source = Conda(FILE, channel[1][FILE])
    monkeypatch.setenv("HARDWAY_CONDA_CHANNEL", channel[0])
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    monkeypatch.setattr(debs, "SHARED", tmp_path / "debs")
    monkeypatch.setattr(pins, "PROGRAMS", {name: (source, f"bin/{name}") for name in ("sample", "neighbour")})
    monkeypatch.setattr(pins, "NEEDS", dict.fromkeys(pins.PROGRAMS, source))
    monkeypatch.setattr(pins, "SOURCES", (source,))
    yield source
    needs.is_met.cache_clear()


@pytest.mark.needs("x86-64")
def test_a_program_is_on_the_path_only_while_it_is_required(pinned: Conda) -> None:
    assert programs.fetch_missing("x86_64") == 0
    before = os.environ["PATH"]
    with contextlib.ExitStack() as scope:
        needs.scopes.append(scope)
        scope.callback(needs.scopes.pop)
        needs.require("sample")
        assert subprocess.check_output(["sample"], text=True) == "fetched\n"
        assert shutil.which("neighbour") is None
    assert os.environ["PATH"] == before


@pytest.mark.needs("x86-64")
@pytest.mark.parametrize(
    ("package", "version", "used"),
    [("real", "1.37.0", (1, 37)), ("real", "1.33.9", (1, 34)), ("ours", "1.37.0", (1, 34))],
)
@pytest.mark.usefixtures("pinned")
def test_only_a_newer_real_daemon_on_the_path_replaces_the_fetched_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, package: str, version: str, used: tuple[int, int]
) -> None:
    assert programs.fetch_missing("x86_64") == 0
    (pins.path_entry("sample") / "sample").write_text("#!/bin/sh\necho Sample v1.34.3\n")
    (tmp_path / "sample").write_text(f"#!/bin/sh\necho Sample v{version}\n# {package}\n")
    (tmp_path / "sample").chmod(0o755)
    monkeypatch.setitem(identity.GO_PACKAGES, "sample", "real")
    monkeypatch.setitem(identity._MARKS, "sample", "# real")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert needs.version_of("sample") == used


@pytest.mark.needs("x86-64")
def test_no_other_account_can_change_a_fetched_program(pinned: Conda) -> None:
    status = (fetch(pinned) / "bin/sample").stat()
    assert (status.st_uid, status.st_mode & 0o777) == (os.geteuid(), 0o755)


@pytest.mark.needs("x86-64")
@pytest.mark.usefixtures("pinned")
def test_a_package_may_have_the_older_format(channel: tuple[str, dict[str, str]]) -> None:
    root = fetch(Conda(IN_OLDER_FORMAT, channel[1][IN_OLDER_FORMAT]))
    assert subprocess.check_output([root / "bin/sample"], text=True) == "fetched\n"


@pytest.mark.parametrize(
    "source",
    [each for each in (CLIENT, *pins.SOURCES) if isinstance(each, Conda)],
    ids=lambda each: each.file,
)
def test_without_a_mirror_a_package_comes_from_conda_forge(
    source: Conda, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("HARDWAY_CONDA_CHANNEL", raising=False)
    url = conda_url(source)
    assert url.startswith("https://")
    assert url.endswith(f"/conda-forge/linux-64/{source.file}")


@pytest.mark.needs("x86-64")
@pytest.mark.parametrize(("file", "cause"), [(FILE, "has SHA-256"), ("gone-1-0.conda", "status 404")])
def test_another_file_is_refused_and_leaves_nothing(pinned: Conda, file: str, cause: str) -> None:
    with pytest.raises(FetchError, match=cause):
        fetch(Conda(file, "0" * 64))
    assert list(home(debs.SHARED).glob("*")) == []


@pytest.mark.needs("x86-64")
def test_a_download_has_a_largest_size(pinned: Conda, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("deploy.system.pinned.MAX_MEBIBYTES", 0)
    with pytest.raises(FetchError, match="is larger"):
        fetch(pinned)


@pytest.mark.needs("x86-64")
def test_a_download_from_a_silent_server_fails(pinned: Conda, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(debs, "SILENCE_SECONDS", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        monkeypatch.setenv("HARDWAY_CONDA_CHANNEL", f"http://127.0.0.1:{silent.getsockname()[1]}")
        with pytest.raises(FetchError, match="timed out"):
            fetch(pinned)


def test_another_architecture_gets_no_program_of_x86(
    pinned: Conda, capsys: pytest.CaptureFixture[str]
) -> None:
    assert programs.fetch_missing("aarch64") == 0
    assert "sample, neighbour: not pinned for aarch64" in capsys.readouterr().out
    assert list(home(debs.SHARED).glob("*")) == []


@pytest.mark.parametrize(
    ("named", "ci", "outcome", "message"),
    [
        (["no-such-program"], "", pytest.fail, "missing: no-such-program"),
        (["/no/such/file"], "", pytest.fail, "missing: /no/such/file"),
        (["helm"], "", pytest.fail, "missing: helm; `make programs`"),
        (["kube-apiserver"], "", pytest.fail, "missing: kube-apiserver, etcd>=3.5"),
        (["tun"], "true", pytest.skip, "needs tun"),
        (["ipvs"], "true", pytest.skip, "needs ipvs$"),
        (["root"], "", pytest.skip, "needs root"),
        (["root"], "true", pytest.fail, "missing: root"),
        (["user-namespaces"], "true", pytest.fail, "missing: user-namespaces"),
    ],
)
def test_only_a_trait_excuses_a_test(
    monkeypatch: pytest.MonkeyPatch, named: list[str], ci: str, outcome: Any, message: str
) -> None:
    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(needs, "is_met", lambda need: False)
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception), match=message) as raised:
        needs.require(*named)
    assert raised.type is outcome.Exception


def test_one_line_names_what_was_skipped_and_how_to_run_it() -> None:
    reasons = ["needs ipvs", "needs root, ipvs", "needs root", "needs tun"]
    assert skips.summary(reasons) == (
        f"Skipped tests: 2 for root, 1 for tun ({skips.PRIVILEGED}); "
        "1 for ipvs (load the kernel module ip_vs)."
    )


IN_A_PLAIN_CONTAINER = ["setpriv", "--inh-caps=-all", "--bounding-set=-sys_admin,-net_admin"]


@pytest.mark.needs("root", "setpriv")
def test_the_root_of_a_plain_container_lacks_the_privileges() -> None:
    probe = "import os; from tests.support import needs; print(os.geteuid(), needs.is_met('root'))"
    said = subprocess.check_output([*IN_A_PLAIN_CONTAINER, sys.executable, "-c", probe], cwd=needs.ROOT)
    assert said == b"0 False\n"


@pytest.mark.needs("root", "setpriv")
def test_up_names_at_once_what_a_plain_container_lacks() -> None:
    # With -S, Python has only its standard library, as before the set-up.
    check = [sys.executable, "-S", "-m", "deploy.system.firstcheck"]
    assert subprocess.run(check, cwd=needs.ROOT).returncode == 0
    done = subprocess.run([*IN_A_PLAIN_CONTAINER, *check], cwd=needs.ROOT, capture_output=True, text=True)
    assert done.returncode == 1
    assert "--privileged" in done.stderr and "hardway api --level nodes" in done.stderr


@pytest.mark.medium
@pytest.mark.needs("root", "setpriv")
def test_a_skip_in_a_worker_counts_once(tmp_path: Path) -> None:
    run = [sys.executable, "-m", "pytest", "--forks=1", f"--basetemp={tmp_path}/tmp"]
    one_test = ["tests/cloudcontroller/test_cloudcontroller_lab.py", "-k", "routes_are_made"]
    outside = {name: value for name, value in os.environ.items() if name != "CI"}
    said = subprocess.check_output([*IN_A_PLAIN_CONTAINER, *run, *one_test], cwd=needs.ROOT, env=outside)
    assert said.count(b"Skipped tests: 1 for root (") == 1
