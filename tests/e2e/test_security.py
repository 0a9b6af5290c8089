"""A running cluster passes the benchmark, and other accounts of the machine cannot read its secrets."""

from __future__ import annotations

import json
import os
import socket
import stat
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from deploy import ROOT, topology
from deploy.access.control import Control
from deploy.plan import state
from tests.deploy import benchmark
from tests.e2e.cluster import Cluster
from tests.support import elsewhere, pages

SHOWN = ("environ", "root", "cwd", "fd", "maps", "mem")  # of a process: what could show a secret


def hosts(cluster: Cluster) -> Iterator[tuple[topology.Host, int]]:
    """The pid 1 of each host."""
    loaded = topology.load(cluster.topology)
    place = state.State(loaded.name, cluster.state)
    for host in loaded.hosts:
        yield host, Control(host.name, place.socket(host.name)).pid()


def read(root: Path, path: str) -> Any:
    """The parsed content of a YAML file on a host."""
    return yaml.safe_load((root / path.lstrip("/")).read_text())


def test_a_running_cluster_passes_the_benchmark(cluster: Cluster) -> None:
    flaws: list[str] = []
    for host, pid in hosts(cluster):
        root = Path(f"/proc/{pid}/root")
        flaws += benchmark.file_flaws(host, root)
        flaws += benchmark.setting_flaws(host, partial(read, root))
    assert flaws == []


def open_to(user: int, roots: Sequence[Path]) -> list[str]:
    """The files that an account can read, and the sockets to which it can connect, at and below `roots`."""
    read_end, write = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.setgroups([])
            os.setresgid(user, user, user)
            os.setresuid(user, user, user)
            with os.fdopen(write, "w") as pipe:
                json.dump([str(path) for root in roots for path in _opened(root)], pipe)
        finally:
            os._exit(0)
    os.close(write)
    with os.fdopen(read_end) as pipe:
        found: list[str] = json.load(pipe)
    os.waitpid(child, 0)
    return found


def _opened(path: Path) -> Iterator[Path]:
    """The paths at and below `path` that this process can open."""
    try:
        mode = path.lstat().st_mode
        if stat.S_ISDIR(mode):
            for entry in sorted(path.iterdir()):
                yield from _opened(entry)
        elif stat.S_ISSOCK(mode):
            with socket.socket(socket.AF_UNIX) as caller:
                caller.connect(os.fspath(path))
            yield path
        elif stat.S_ISREG(mode):
            os.close(os.open(path, os.O_RDONLY))
            # Anybody can open the empty map of an exited process.
            if path.name != "maps" or path.read_bytes():
                yield path
        elif stat.S_ISLNK(mode) and path.is_relative_to("/proc"):
            path.stat()
            yield path
    except OSError:
        return


@contextmanager
def passable(folder: Path) -> Iterator[None]:
    """Let everybody enter a directory inside the block, to test only the protection of its content."""
    mode = stat.S_IMODE(folder.stat().st_mode)
    folder.chmod(0o755)
    try:
        yield
    finally:
        folder.chmod(mode)


def test_another_account_reads_and_reaches_nothing(cluster: Cluster) -> None:
    loaded = topology.load(cluster.topology)
    place = state.State(loaded.name, cluster.state)
    processes = _processes(place)
    assert len(processes) > 10
    roots = [
        cluster.state,
        place.run,
        place.lock_file,
        *(each / name for each in processes for name in SHOWN),
    ]
    with place.lock(), passable(cluster.state.parent):
        assert open_to(elsewhere.USER, roots) == []
        mine = open_to(0, [cluster.state / "pki", place.run, processes[0] / "environ"])
    assert {str(cluster.kubeconfig), str(place.socket("worker-0"))} <= set(mine), "root can"


def _processes(place: state.State) -> list[Path]:
    """All processes of the cluster, including those in containers."""
    found = []
    for entry in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if place.cgroup in (entry / "cgroup").read_text():
                found.append(entry)
    return found


def test_renewed_certificates_reach_running_hosts(cluster: Cluster) -> None:
    renewed = {"controller-1": "etcd-server", "worker-0": "kubelet"}
    for host, name in renewed.items():
        (cluster.state / "pki" / host / f"{name}.pem").unlink()  # `up` makes a new one for the same key
    said = cluster.hardway("up")
    assert "controller-1: new certificates for etcdlite\n" in said
    assert "worker-0: new certificates for kubelet\n" in said
    assert said.count("new certificates") == len(renewed)
    script = "openssl s_client -connect $1 < /dev/null 2> /dev/null | openssl x509"
    for address, file in (
        ("10.240.0.11:2379", "controller-1/etcd-server"),
        ("10.240.0.20:10250", "worker-0/kubelet"),
    ):
        served = cluster.on_host("controller-0", "sh", "-c", script, "sh", address)
        assert served.strip() == (cluster.state / "pki" / f"{file}.pem").read_text().strip()
    assert "new certificates" not in cluster.hardway("up")


def test_the_command_of_the_page_shows_the_audit_log(cluster: Cluster) -> None:
    (call,) = pages.hardway_calls((ROOT / "docs/security.md").read_text())
    assert '"auditID"' in cluster.hardway(*call)
