"""A machine on which nothing but one test runs, so that all of it can be compared before and after."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from componentbase import mountinfo
from deploy.plan.state import RUN
from tests.e2e.cluster import run

# It outlasts Ctrl-C, after which a test still cleans up in its namespaces.
INIT = """
import signal
for number in (signal.SIGCHLD, signal.SIGINT):
    signal.signal(number, signal.SIG_IGN)
print(flush=True)
signal.pause()
"""
TRACES = {
    "namespaces": "ip netns list",
    "links": "ip -o link",
    "routes": "ip route show table all",
    "mounts": "cut -d ' ' -f 2,3 /proc/self/mounts",
    "processes": "cat /proc/[0-9]*/comm",
    "packet filter": "nft list ruleset",
    "listeners": "ss -Htuln",
}


@contextmanager
def private() -> Iterator[tuple[str, ...]]:
    """New network, mount and PID namespaces. Gives the words that run a command in them."""
    argv = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, "-c", INIT]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout is not None and holder.stdout.readline()
            init = Path(f"/proc/{holder.pid}/task/{holder.pid}/children").read_text().strip()
            front = ("nsenter", f"--target={init}", "--net", "--mount", "--pid", "--wd")
            run([*front, "ip", "link", "set", "lo", "up"])
            _unmount_other_clusters(front, Path(f"/proc/{init}/mountinfo"))
            yield front
        finally:
            holder.kill()


def _unmount_other_clusters(front: Sequence[str], table: Path) -> None:
    """Remove the new namespace's copies of other clusters' mounts, which vanish when those clusters stop."""

    def copies() -> list[str]:
        return [str(mount.place) for mount in mountinfo.read(table) if RUN in mount.place.parents]

    for place in copies():
        # This fails if the other cluster has just removed the mount point.
        subprocess.run([*front, "umount", "--no-mtab", "--lazy", place], capture_output=True, check=False)
    assert not copies()


def traces(front: Sequence[str], cluster: str) -> dict[str, str]:
    """All that a cluster could leave there. Machines share their cgroups, so those are found by its name."""
    found = {name: run([*front, "sh", "-c", command]) for name, command in TRACES.items()}
    groups = Path("/sys/fs/cgroup")
    own = [*groups.glob(f"hardway/{cluster}-*"), *groups.glob(f"*/hardway/{cluster}-*")]
    return found | {"cgroups": " ".join(map(str, own))}
