"""Snapshots and data directories for tests, and the programs that work on them."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

from etcdlite.mvcc.backend import Backend, Batch, Meta
from etcdlite.mvcc.revision import revision
from etcdlite.pb.auth_pb2 import Role, User
from etcdlite.pb.kv_pb2 import KeyValue
from etcdlite.snapshot import file
from tests.programs.identity import assert_real_file
from tests.support.needs import ROOT


def command_of(tool: str) -> list[str]:
    """The real `etcdutl` is beside the real etcd, from 3.5 on."""
    match tool:
        case "etcdutl":
            program = Path(shutil.which("etcd") or "").resolve().with_name("etcdutl")
            assert_real_file("etcdutl", program)
            return [str(program)]
        case "our etcdutl":
            return [sys.executable, "-m", "etcdlite.etcdutl"]
        case "hardway":
            return [sys.executable, "-m", "deploy.etcdtools", "etcd"]
    return [tool]


def run(tool: str, *words: str | Path) -> str:
    command = [*command_of(tool), *map(str, words)]
    environment = {**os.environ, "ETCDCTL_API": "3"}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def write_snapshot(path: Path, keys: int = 3, value_bytes: int = 10, *, old_format: bool = False) -> Path:
    """A snapshot with the keys /2, /3, ..., a lease, a user and a role."""
    batch = Batch()
    for main in range(2, keys + 2):
        kv = KeyValue(
            key=b"/%d" % main, value=b"v" * value_bytes, create_revision=main, mod_revision=main, version=1
        )
        batch.puts[revision(main)] = (kv.SerializeToString(), False)
    batch.rows["lease", (7).to_bytes(8)] = (600).to_bytes(8) + bytes(8)
    batch.rows["auth_user", b"user"] = User(name=b"user", roles=["role"]).SerializeToString()
    batch.rows["auth_role", b"role"] = Role(name=b"role").SerializeToString()
    with contextlib.closing(Backend(path.with_suffix(".lmdb"), map_bytes=1 << 30)) as backend:
        backend.commit(batch, Meta(applied_index=keys, applied_term=2, revision=keys + 1))
        _, chunks = backend.snapshot() if old_format else backend.stream(file.encode)
        with path.open("wb") as output:
            output.writelines(chunks)
    return path


def content_of(folder: Path) -> dict[Path, bytes | None]:
    """All files and folders below a folder, but LMDB's table of readers."""
    paths = (path for path in folder.rglob("*") if path.name != "db-lock")
    return {path: path.read_bytes() if path.is_file() else None for path in paths}
