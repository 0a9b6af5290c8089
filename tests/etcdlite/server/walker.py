"""Makes seeded requests of the etcd API."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

_REPLACED: Sequence[tuple[str, str]] = (
    (r"https?://[\w.:-]+", "URL"),
    (r"127\.0\.0\.1:\d+", "URL"),
    (r"/\S*/(m\d|backup)", r"PATH/\1"),
    (r"\b[0-9a-f]{12,16}\b", "ID"),
    (r'"(ClusterID|MemberID)" : \d+', r'"\1" : N'),
    (r"remaining\(\d+s\)", "remaining"),
    (r"^\d+-\d+-\d+ [\d:.]+ ", ""),  # time stamps of the client's log
    (r"  +", " "),
    (r"-{3,}", "---"),
    (r"memberID:\d+", "memberID"),
    (r'CLUSTER=".*"', "CLUSTER"),  # in the order of ids
    (r"took = [\d.]+\S+", "took"),
    (r"\(took [^)]*\)", "(took)"),
    (r'"(cluster_id|member_id|leader|raft_term|raftTerm|raftIndex|raftAppliedIndex|hash|ID)":\d+', r'"\1":N'),
    (r'"(dbSize|dbSizeInUse|version|took)":("[^"]*"|\d+)', r'"\1":V'),
    (r'\{"level":.*', ""),  # the client's own log lines
)


class Walker:
    """Runs etcdctl and records the transcript."""

    def __init__(self, url: str, folder: Path) -> None:
        self.url, self.folder = url, folder
        self.transcript: list[str] = []

    def __call__(self, *words: str, stdin: str = "", silent: bool = False, ordered: bool = True) -> str:
        """Run a command and return its raw output. Unless `ordered`, its lines are compared as a set."""
        environment = {**os.environ, "ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": self.url}
        done = subprocess.run(
            ["etcdctl", *words], input=stdin, capture_output=True, text=True, timeout=60, env=environment
        )
        if not silent:
            output = normal(done.stdout + done.stderr)
            output = output if ordered else sorted(output)
            self.transcript += [f"$ {normal(' '.join(words))}", *output, f"-> {done.returncode}"]
        return done.stdout

    def background(self, *words: str) -> subprocess.Popen[str]:
        """Start a command that does not exit by itself."""
        environment = {**os.environ, "ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": self.url}
        return subprocess.Popen(
            ["etcdctl", *words],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=environment,
        )

    def lines(self, process: subprocess.Popen[str], count: int) -> None:
        """Add this number of lines of a background command to the transcript."""
        assert process.stdout is not None
        self.transcript += [line for _ in range(count) for line in normal(process.stdout.readline())]


def normal(text: str) -> list[str]:
    for pattern, kind in _REPLACED:
        text = re.sub(pattern, kind, text, flags=re.MULTILINE)
    return [line.rstrip() for line in text.splitlines() if line.strip()]
