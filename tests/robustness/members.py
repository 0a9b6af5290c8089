"""Member processes: etcdlite, the real etcd, or one with a deliberate bug."""

from __future__ import annotations

import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from hardway.chaos.faults.linux import fsync
from tests.programs import pins
from tests.programs.identity import assert_real_file
from tests.robustness.netns import CLIENT_PORT, DIES_WITH_US, METRICS_PORT, PEER_PORT, Certificates, Host
from tests.support import commandlines
from tests.support.launcher import Daemon

ETCD = "etcd"
ETCDLITE = "etcdlite"
COMMON = {"heartbeat-interval": "100", "election-timeout": "1000"}
THEIRS = {"logger": "zap", "snapshot-count": "500"}
OURS = {
    "watch-progress-notify-interval": "1s",
    "snapshot-count": "100",
    "snapshot-catchup-entries": "20",  # who was away for a moment needs a snapshot
    "corrupt-check-time": "3s",
    "initial-corrupt-check": "true",
}


def program(kind: str) -> list[str]:
    """The command that runs a member of this kind: `etcd`, `etcdlite`, or a name of broken.STORES."""
    if kind == ETCD:
        # Debian 12's 3.4 is no control: it ends a renewed lease too early.
        etcd = shutil.which("etcd", path=pins.path_entry("etcd>=3.5")) or "etcd"
        assert_real_file("etcd", etcd)
        return [etcd]
    module = ["etcdlite"] if kind == ETCDLITE else ["tests.robustness.broken", kind]
    return [sys.executable, "-m", *module]


def tells_progress(kind: str) -> bool:
    """True if watches of this store can request progress notifications.

    Before 3.4.25 and 3.5.8, etcd responds to them too early, ahead of events (etcd-io/etcd issue 15220).
    """
    if kind != ETCD:
        return True
    output = subprocess.run([*program(kind), "--version"], capture_output=True, text=True, check=True).stdout
    version = tuple(int(part) for part in output.splitlines()[0].rpartition(" ")[2].split("."))
    return version >= (3, 5, 8) or (3, 5) > version >= (3, 4, 25)


@dataclass
class Member:
    """One member. It can be started and stopped repeatedly on the same host and data."""

    kind: str
    host: Host
    peers: dict[str, str]  # name -> peer URL, of the first members
    folder: Path
    certificates: Certificates
    state: str = "new"
    generation: int = 0
    process: subprocess.Popen[bytes] | None = None
    ordered: bool = False  # its end was asked for
    replacing: bool = False  # it stays down, whichever fault wants to start it
    torn: tuple[str, int] | None = None  # the log's last segment and its size, when its end was torn
    problem: list[str] = field(default_factory=list)  # what must not be

    @property
    def name(self) -> str:
        return self.host.name

    @property
    def url(self) -> str:
        """The URL for clients."""
        return f"https://{self.host.address}:{CLIENT_PORT}"

    @property
    def peer_url(self) -> str:
        return f"https://{self.host.address}:{PEER_PORT}"

    @property
    def disk(self) -> Path:
        """The directory of its disk, which faults can fill."""
        return self.folder / "disk"

    @property
    def data(self) -> Path:
        return self.disk / f"data-{self.generation}"

    @property
    def rule(self) -> Path:
        """The rule file for its fsync calls; see hardway/chaos/faults/linux/fsync.py."""
        return self.folder / "fsync-rule"

    @property
    def log(self) -> Path:
        return self.folder / "log"

    @property
    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def pid(self) -> int:
        """The id of the running process."""
        assert self.process is not None, f"{self.name} was never started"
        return self.process.pid

    def flags(self) -> commandlines.Flags:
        """The command-line flags, as for etcd."""
        files = (self.certificates.server, self.certificates.server_key, self.certificates.ca)
        return {
            **commandlines.etcd(self.name, self.data, self.url, {**self.peers, self.name: self.peer_url}),
            **commandlines.etcd_tls(*files),
            **commandlines.etcd_tls(*files, peer=True),
            "listen-client-urls": f"{self.url},https://127.0.0.1:{CLIENT_PORT}",
            "initial-cluster-state": self.state,
            "listen-metrics-urls": f"http://127.0.0.1:{METRICS_PORT}",
            **COMMON,
            **(THEIRS if self.kind == ETCD else OURS),
        }

    def start(self) -> None:
        """Start the member, or restart it with the same data.

        Must be called in the main thread, since the process is killed when the thread that started it exits.
        """
        if self.running or self.replacing:
            return
        self.ordered = False
        argv = [*program(self.kind), *commandlines.arguments(self.flags())]
        under = [*DIES_WITH_US, "nsenter", f"--net={self.host.network}", "--"]
        daemon = Daemon([*under, *fsync.command(self.rule, argv)], self.log)
        daemon.start()
        self.process = daemon.process

    def order_end(self, how: int) -> None:
        """Send the stop signal. `end` waits for it."""
        self.ordered = True
        if self.process is not None:
            self.process.send_signal(how)

    def end(self, how: int = signal.SIGKILL, timeout: float = 20.0) -> None:
        """Stop the member with a signal. If it does not exit in time, it is killed, and that is recorded."""
        process = self.process
        if process is None:
            return
        if not self.ordered or how == signal.SIGKILL:
            self.order_end(how)
        try:
            process.wait(timeout)
        except subprocess.TimeoutExpired:
            self.problem.append(f"{self.name} did not exit within {timeout:g} s of signal {how}")
            process.kill()
            process.wait()

    def note_death(self) -> str | None:
        """The reason if the member has exited by itself since the last call."""
        if self.ordered or self.process is None or self.process.poll() is None:
            return None
        code, self.process = self.process.returncode, None
        return f"{self.name} exited by itself (status {code}): {' | '.join(self.tail(6))}"

    def tail(self, lines: int) -> Sequence[str]:
        """The last lines of its log."""
        return self.log.read_text(errors="replace").splitlines()[-lines:] if self.log.exists() else []
