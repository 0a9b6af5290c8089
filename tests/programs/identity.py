"""Proofs that a real program ran. Its name is none: our daemons show the real names in `ps` too."""

from __future__ import annotations

import mmap
from pathlib import Path


def assert_real_etcd(metrics: str) -> None:
    """`metrics` is the page /metrics of a member."""
    assert 'etcd_server_go_version{server_go_version="go1.' in metrics, "this member is not the real etcd"


def assert_go_process(pid: int) -> None:
    """The process runs a program that Go has compiled, and so none of ours."""
    program = Path(f"/proc/{pid}/exe")
    with program.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
        assert content.rfind(b"\xff Go buildinf:") >= 0, f"{program.readlink()} is not the real program"
