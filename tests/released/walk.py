"""Types the commands of docs/etcd.md, with their ports, on a machine that has nothing else."""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.e2e import machine
from tests.e2e.cluster import eventually, run
from tests.released.version import TODAY, Version
from tests.support import pages

TYPED = re.compile(r"ETCDCTL_ENDPOINTS=|etcdctl |curl |hardway etcd |python -m etcdlite ")
MEMBERS = {"a": 1, "b": 2, "c": 3}


class Terminal:
    """Runs lines of the page, each found by its beginning. `left` has those that have not run."""

    def __init__(self, page: str, front: Sequence[str], folder: Path) -> None:
        # The pages of releases give both the variable and the flag, which etcdctl itself refuses.
        page = re.sub(r"etcdctl --endpoints=(\S+)", r"ETCDCTL_ENDPOINTS=\1 etcdctl", page)
        page = pages.RUN.sub("", page)  # these blocks need Kubernetes, and have tests of their own
        self.lines, self.front, self.folder = pages.code_lines(page), front, folder
        self.left = {line for line in self.lines if TYPED.match(line)}
        self.version = TODAY
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def line(self, beginning: str) -> str:
        found = next(line for line in self.lines if line.startswith(beginning))
        self.left.discard(found)
        return found

    def _argv(self, command: str) -> list[str]:
        python = shlex.join(self.version.python())
        command = re.sub("^python ", f"{python} ", command)
        command = re.sub("^hardway ", f"{shlex.join(self.version.hardway())} ", command)
        script = [f"cd {shlex.quote(str(self.folder))}", self.line("cluster="), self.line("export ETCDCTL")]
        return [*self.front, "bash", "-ec", "\n".join([*script, f"exec env {command}"])]

    def run(self, command: str, code: int | None = 0) -> str:
        return run(self._argv(command), code=code)

    def type(self, beginning: str) -> str:
        return self.run(self.line(beginning))

    def start(self, name: str, command: str = "") -> None:
        """Start a member. The `...` of a command stands for the member's addresses."""
        first = self.line("python -m etcdlite --name a")
        own = re.sub(r"(:23\d\d)1", rf"\g<1>{MEMBERS[name]}", first).replace(" a ", f" {name} ")
        command = command.replace("...", own[own.index("--listen") :]) or own
        self.running[name] = subprocess.Popen(self._argv(command))

    def wait(self, name: str) -> None:
        health = f"etcdctl --endpoints=http://127.0.0.1:2379{MEMBERS[name]} get /greeting"
        eventually(
            f"member {name} responds", lambda: self.run(f"env -u ETCDCTL_ENDPOINTS {health}") is not None
        )

    def stop(self, *names: str) -> None:
        for name in names:
            entered = self.running.pop(name)
            (member,) = Path(f"/proc/{entered.pid}/task/{entered.pid}/children").read_text().split()
            os.kill(int(member), signal.SIGTERM)
            entered.wait(60)


@contextmanager
def terminal(page: str, folder: Path) -> Iterator[Terminal]:
    with machine.private() as front:
        made = Terminal(page, front, folder)
        try:
            yield made
        finally:
            made.stop(*made.running)


def walk(page: str, writer: Version, folder: Path) -> None:
    """`writer` makes the members' data and a snapshot. Today's code opens them, and does all the rest."""
    with terminal(page, folder) as there:
        there.version = writer
        _start_all(there)
        assert there.type("etcdctl put /greeting") == "OK\n"
        there.type("etcdctl snapshot save")
        there.stop(*MEMBERS)
        there.version = TODAY
        assert "add_voter member 52a132bd51cdff61" in there.type("hardway etcd dump-wal")
        assert "/greeting created 2 version 1: hello" in there.type("hardway etcd dump-db")
        _start_all(there)
        _ask_and_tidy(there)
        _replace_and_restore(there)
        assert there.left == set()


def _start_all(there: Terminal) -> None:
    for name in MEMBERS:
        there.start(name)
    for name in MEMBERS:
        there.wait(name)


def _ask_and_tidy(there: Terminal) -> None:
    assert '"health":"true"' in there.type("curl http://127.0.0.1:23791/health")
    assert '"value":"aGVsbG8="' in there.type("curl http://127.0.0.1:23791/v3/kv/range")
    assert '"created":true' in there.run(there.line("curl -N") + " --max-time 3", code=28)
    there.run("etcdctl put /junk/1 x")
    assert there.type("etcdctl alarm list") == ""
    assert there.type("etcdctl del /junk") == "1\n"
    assert "compacted" in there.run(there.line("etcdctl compaction").replace("<revision>", "4"))
    assert "Finished defragmenting" in there.type("etcdctl defrag")
    there.type("etcdctl alarm disarm")


def _replace_and_restore(there: Terminal) -> None:
    there.stop("c")
    there.run("rm -r c")
    there.wait("a")
    assert "removed from cluster" in there.type("etcdctl member remove")
    assert "added to cluster" in there.type("etcdctl member add")
    there.start("c", there.line("python -m etcdlite --name c"))
    there.wait("c")
    assert there.type("ETCDCTL_ENDPOINTS=http://127.0.0.1:23793") == "/greeting\nhello\n"
    there.stop(*MEMBERS)
    there.start("b", there.line("python -m etcdlite --name b"))
    there.wait("b")
    assert len(there.type("ETCDCTL_ENDPOINTS=http://127.0.0.1:23792").splitlines()) == 1
    assert "revision 1000002, compacted 1000002" in there.type("hardway etcd snapshot restore")
    there.start("a", "python -m etcdlite --name a --data-dir new-a ...")
    there.wait("a")
    assert there.run("etcdctl get /greeting") == "/greeting\nhello\n"
