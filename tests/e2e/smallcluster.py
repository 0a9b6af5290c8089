"""A small cluster for one test."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from componentbase import installed
from tests.e2e.cluster import Cluster, CommandFailed, small_topology
from tests.support import elsewhere

PROGRAMS = [Path(folder, name) for folder in os.get_exec_path() for name in ("containerd", "crun")]
ABSENT = sorted({path.resolve() for path in (*PROGRAMS, installed.cni_folder())})


@contextmanager
def small_cluster(name: str, *, rootless: bool) -> Iterator[tuple[Cluster, str]]:
    """Run a small cluster. Gives the output of `up`. Afterwards no trace may be left."""
    with tempfile.TemporaryDirectory(prefix="hardway-e2e-") as place:
        folder = Path(place)
        folder.chmod(0o755)
        home = folder / "home"
        home.mkdir()
        os.chown(home, elsewhere.USER, elsewhere.USER)
        topology = small_topology(folder, name)
        with elsewhere.machine(absent=() if rootless else ABSENT) as front:
            user = elsewhere.as_user(home) if rootless else []
            cluster = Cluster(topology, (home if rootless else folder) / "state", (*front, *user))
            try:
                yield cluster, cluster.hardway("up", timeout=300)
                assert left_behind(name, folder, rootless=rootless), "what is looked for must be there before"
                cluster.hardway("down")
                assert left_behind(name, folder, rootless=rootless) == []
            finally:
                try:
                    cluster.hardway("clean")
                except CommandFailed as error:
                    print(f"the cluster could not be removed: {error}")


def left_behind(name: str, folder: Path, *, rootless: bool) -> list[str]:
    """The remaining cgroups, mounts and processes of a cluster.

    A process belongs to it if its command line names the cluster's directory, or if it runs as the tests'
    user.
    """
    groups = [str(path) for path in Path("/sys/fs/cgroup").glob(f"*/hardway/{name}-*")]
    mounts = [line for line in Path("/proc/self/mounts").read_text().splitlines() if f"/{name}-" in line]
    processes = []
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            command = (entry / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
            theirs = rootless and entry.stat().st_uid == elsewhere.USER
        except OSError:
            continue
        if theirs or str(folder) in command:
            processes.append(f"{entry.name} {command}")
    return [*groups, *mounts, *processes]
