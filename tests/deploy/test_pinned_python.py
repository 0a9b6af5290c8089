"""The Python that the set-up fetches. A channel on loopback serves a package that stands in for it."""

from __future__ import annotations

import base64
import hashlib
import http.server
import io
import json
import os
import platform
import runpy
import shlex
import sys
import tarfile
import threading
import zipfile
from collections.abc import Iterator
from compression import zstd
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import pytest

import environment
from componentbase import installed
from deploy.system import pinnedpython
from deploy.system.pinned import FetchError

FILE = "python-3-0.conda"
BUILT_IN = "/build/".ljust(255, "x")
LIBRARY = f"code\0{BUILT_IN}/ssl:{BUILT_IN}/etc\0more code"
FILES = {
    f"bin/python{environment.VERSION}": (f'#!/bin/sh\nexec {shlex.quote(sys.executable)} "$@"\n', ""),
    "lib/settings.py": (f"ZONES = '{BUILT_IN}/zones'\n", "text"),
    "lib/library.so": (LIBRARY, "binary"),
}


def compressed_tar(files: dict[str, str]) -> bytes:
    with tarfile.open(fileobj=(content := io.BytesIO()), mode="w") as tar:
        for name, text in files.items():
            member = tarfile.TarInfo(name)
            member.size, member.mode = len(text.encode()), 0o755
            tar.addfile(member, io.BytesIO(text.encode()))
    return zstd.compress(content.getvalue())


def package() -> bytes:
    paths = [
        {"_path": name} | ({"file_mode": mode, "prefix_placeholder": BUILT_IN} if mode else {})
        for name, (_, mode) in FILES.items()
    ]
    with zipfile.ZipFile(content := io.BytesIO(), "w") as archive:
        archive.writestr("pkg-python-3-0.tar.zst", compressed_tar({name: FILES[name][0] for name in FILES}))
        archive.writestr(
            "info-python-3-0.tar.zst", compressed_tar({"info/paths.json": json.dumps({"paths": paths})})
        )
    return content.getvalue()


@dataclass
class Channel:
    content: bytes
    address: str = ""
    status: int = 200
    missing_bytes: int = 0
    requests: list[tuple[str, str | None]] = field(default_factory=list)


@pytest.fixture
def channel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Channel]:
    made = Channel(package())

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            made.requests.append((self.path, self.headers["Authorization"]))
            self.send_response(made.status)
            self.send_header("Content-Length", str(len(made.content) + made.missing_bytes))
            self.end_headers()
            self.wfile.write(made.content)

    (pins := tmp_path / "pins").write_text(f"{hashlib.sha256(made.content).hexdigest()}  noarch/{FILE}\n")
    monkeypatch.setattr(pinnedpython, "PINS", pins)
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        made.address = f"127.0.0.1:{server.server_port}"
        monkeypatch.setenv("HARDWAY_CONDA_CHANNEL", f"http://me:top%20secret@{made.address}")
        yield made
        server.shutdown()


@pytest.mark.parametrize(("machine", "subdir"), pinnedpython.SUBDIRS.items())
def test_each_architecture_has_the_supported_version_and_the_same_libraries(
    machine: str, subdir: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(platform, "machine", lambda: machine)
    packages = pinnedpython.packages()
    assert {folder for folder, _ in packages} == {subdir, "noarch"}
    names = {package.file.rsplit("-", 2)[0]: package.file for _, package in packages}
    assert names["python"].startswith(f"python-{environment.VERSION}.")
    lines = [line for line in pinnedpython.PINS.read_text().splitlines() if line.endswith(".conda")]
    assert names.keys() == {line.partition("/")[2].rsplit("-", 2)[0] for line in lines}


@pytest.mark.parametrize("size", [0, pinnedpython.CHUNK_BYTES, 3 * pinnedpython.CHUNK_BYTES + 1])
def test_zstd_is_decompressed_whole_or_not_at_all(size: int) -> None:
    content = (Random(0).randbytes(4099) * 800)[:size]
    frame = zstd.compress(content)
    assert pinnedpython.decompressed(frame + frame).read() == content + content
    for damaged in (frame[:-1], b"not zstd"):
        with pytest.raises(OSError, match="cannot decompress"):
            pinnedpython.decompressed(damaged)


def test_the_files_get_their_new_path_and_the_cas_of_the_system(channel: Channel, tmp_path: Path) -> None:
    pinnedpython.install(prefix := tmp_path / 'it\'s "größe"')
    assert runpy.run_path(str(prefix / "lib/settings.py"))["ZONES"] == f"{prefix}/zones"
    library = (prefix / "lib/library.so").read_bytes()
    assert library.split(b"\0")[1].decode() == f"{prefix}/ssl:{prefix}/etc"
    assert library.index(b"more code") == LIBRARY.index("more code")
    assert str((prefix / "ssl/cert.pem").readlink()) in installed.CA_BUNDLES
    assert channel.requests == [(f"/noarch/{FILE}", f"Basic {base64.b64encode(b'me:top secret').decode()}")]


def test_a_path_that_does_not_fit_into_the_programs_is_refused(channel: Channel, tmp_path: Path) -> None:
    with pytest.raises(FetchError, match="is longer than 255 bytes"):
        pinnedpython.install(tmp_path / ("x" * 255))


@pytest.mark.parametrize("variable", ["http_proxy", "ALL_PROXY"])
def test_the_proxy_is_used(
    channel: Channel, variable: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HARDWAY_CONDA_CHANNEL", "http://127.0.0.1:1")
    monkeypatch.setenv(variable, f"http://{channel.address}")
    pinnedpython.install(tmp_path / "python")
    assert channel.requests == [(f"http://127.0.0.1:1/noarch/{FILE}", None)]


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ({"content": b"another file"}, "has SHA-256"),
        ({"status": 404}, "status 404"),
        ({"missing_bytes": 1}, "the download has stopped"),
    ],
)
def test_a_failed_download_makes_no_environment_and_quotes_no_password(
    channel: Channel, fault: dict[str, object], cause: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    vars(channel).update(fault)
    monkeypatch.setattr(sys, "executable", "/bin/false")
    with pytest.raises(SystemExit, match=cause) as raised:
        environment.create(tmp_path / ".venv")
    assert "secret" not in str(raised.value)
    assert not (tmp_path / ".venv").exists()


@pytest.mark.parametrize("is_suitable", [True, False])
def test_only_a_machine_without_a_suitable_python_fetches_one(
    channel: Channel, is_suitable: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not is_suitable:
        monkeypatch.setattr(sys, "executable", "/bin/false")
    assert environment.create(tmp_path / ".venv") == 0
    assert (tmp_path / f".venv/bin/python{environment.VERSION}").exists()
    assert (tmp_path / ".venv/python").exists() == bool(channel.requests) != is_suitable
