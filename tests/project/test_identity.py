"""The proofs of a real program fail for everything else."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from componentbase.version import GIT_VERSION
from tests.etcdlite.server import members
from tests.programs import identity
from tests.support.needs import require


def passes_in_a_shell(name: str, pid: int) -> bool:
    return subprocess.run(["sh", "-c", identity.shell_test(name, f"echo {pid}")], timeout=60).returncode == 0


@pytest.mark.parametrize("name", [*identity.GO_PACKAGES, "nginx"])
def test_a_python_process_is_no_real_program(name: str) -> None:
    with pytest.raises(AssertionError, match=f"is not the real {name}"):
        identity.assert_real_process(name, os.getpid())
    assert not passes_in_a_shell(name, os.getpid())


@pytest.mark.needs("etcd")
def test_a_real_program_does_not_pass_for_another(tmp_path: Path) -> None:
    with members.running("etcd", tmp_path) as member:
        assert member.process is not None
        assert passes_in_a_shell("etcd", member.process.pid)
        assert not passes_in_a_shell("kubelet", member.process.pid)


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(identity.GO_PACKAGES.keys() - {"etcdutl"}))
def test_each_real_program_is_recognized(name: str) -> None:
    require(name)
    identity.assert_real_file(name, str(shutil.which(name)))


@pytest.mark.needs("etcd")
def test_ours_under_the_real_name_meets_no_need(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ours = tmp_path / "etcd"
    ours.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m etcdlite "$@"\n')
    ours.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with pytest.raises(AssertionError, match="is not the real etcd"):
        require("etcd")


def test_our_kubelet_is_not_the_real_one() -> None:
    with pytest.raises(AssertionError, match="not the real one"):
        identity.assert_real_kubelet(f"kubelet {GIT_VERSION}")
