"""A small cluster on a machine without containerd, or of a user without root."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from componentbase import installed
from deploy.plan.state import State
from tests.e2e.cluster import Cluster, CommandFailed, small_topology
from tests.support import elsewhere

CGROUPS = Path("/sys/fs/cgroup")
PROGRAMS = [Path(folder, name) for folder in os.get_exec_path() for name in ("containerd", "crun")]
ABSENT = sorted({path.resolve() for path in (*PROGRAMS, installed.cni_folder())})


@dataclass(frozen=True)
class Process:
    pid: int
    started: int  # tells it from a later process with the same ID
    command: str = field(compare=False)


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
                state, known = State(name, cluster.state), processes_of(folder)
                assert any("kubelet" in each.command for each in known), "the search must find the daemons"
                assert rootless or any(state.id in each for each in left_behind(state, folder, ()))
                cluster.hardway("down")
                assert not (left := left_behind(state, folder, known)), left
            finally:
                try:
                    cluster.hardway("clean")
                except CommandFailed as error:
                    print(f"the cluster could not be removed: {error}")


def left_behind(state: State, folder: Path, known: Collection[Process]) -> list[str]:
    """The remaining cgroups, mounts and processes of one cluster, whose files are in `folder`."""
    groups = [str(path) for depth in ("", "*/") for path in CGROUPS.glob(depth + state.cgroup.strip("/"))]
    mounts = [line for line in Path("/proc/self/mounts").read_text().splitlines() if state.id in line]
    return [*groups, *mounts, *(f"{each.pid} {each.command}" for each in processes_of(folder, known))]


def processes_of(folder: Path, known: Collection[Process] = ()) -> set[Process]:
    """The running processes that name the folder or are `known`, and their descendants.

    Other tests may run clusters as the same user, so the user says nothing about a process.
    """
    parents: dict[Process, int] = {}
    found = set()
    for entry in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has exited
            state, parent, *fields = (entry / "stat").read_text().rpartition(")")[2].split()
            command, environment = (
                (entry / name).read_text(errors="replace") for name in ("cmdline", "environ")
            )
            if state != "Z":
                process = Process(int(entry.name), int(fields[17]), command.replace("\0", " "))
                parents[process] = int(parent)
                if process in known or str(folder) in command + environment:
                    found.add(process)
    while children := {each for each, pid in parents.items() if pid in {one.pid for one in found}} - found:
        found |= children
    return found
