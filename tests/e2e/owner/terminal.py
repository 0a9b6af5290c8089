"""The owner's terminal: it runs `hardway`, kills it now and then, and follows its advice."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from hardway.cli.up import next_steps
from tests.e2e.cluster import without_selection

KILLS = 0.25  # the share of commands that are killed
TIMEOUT = 600.0
FIRST_GUESS = 6.0  # seconds that a command takes
ADVICE = re.compile(r"`hardway ([^`]+)`")
NOTABLE = re.compile("ready again|has moved|fits|is evicted|are in|gone|not be restored")


@dataclass
class Terminal:
    state: Path
    random: Random
    backup: Path  # what FILE in a message means
    front: Sequence[str] = ()  # the prefix that runs a command as another user
    said: str = ""  # the output of the last command
    durations: dict[str, float] = field(default_factory=dict)

    def run(self, *words: str, kill_after: float | None = None) -> tuple[int | None, str]:
        """The exit code, which is None if it was killed, and the output."""
        command = [*self.front, sys.executable, "-m", "hardway", "--state", str(self.state), *words]
        began = time.monotonic()
        with tempfile.TemporaryFile("w+") as output:
            process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
            )
            code = None
            with contextlib.suppress(subprocess.TimeoutExpired):
                code = process.wait(kill_after or TIMEOUT)
            if code is None:
                os.killpg(process.pid, signal.SIGKILL)  # as `kill -9 %1` does
                process.wait()
            output.seek(0)
            said = self.said = output.read()
        took = time.monotonic() - began
        if code == 0:
            self.durations[words[0]] = took
        result = "killed" if code is None else f"exit code {code}"
        print(f"  hardway {shlex.join(words[:3])}: {result} after {took:.1f} s", flush=True)
        print(*(f"    {line}\n" for line in said.splitlines() if NOTABLE.search(line)), sep="", end="")
        assert "Traceback" not in said and (code is not None or kill_after), said
        return code, said

    def must(self, *words: str) -> str:
        """Run a command to its end, and follow its advice if it fails."""
        code, said = self.run(*words)
        if code == 0:
            return said
        print(f"    {said.strip().splitlines()[-1]}")
        advice = [
            self._words(each) for each in ADVICE.findall(without_selection(said).replace(next_steps(), ""))
        ]
        assert advice and not any("clean" in each for each in advice), (
            f"no advice, or one that destroys:\n{said}"
        )
        for each in advice:
            code, answer = self.run(*each)
            assert code == 0, f"{said}\nThis advice fails:\n{answer}"
        return said

    def _words(self, advice: str) -> Sequence[str]:
        return [str(self.backup) if word == "FILE" else word for word in shlex.split(advice)]

    def is_killed(self, *words: str) -> bool:
        """Run a command that may be killed halfway. True if it was."""
        is_doomed, share = self.random.random() < KILLS, self.random.uniform(0.3, 1.0)
        if not is_doomed:
            self.must(*words)
            return False
        code, _ = self.run(*words, kill_after=share * self.durations.get(words[0], FIRST_GUESS))
        if code:
            self.must(*words)
        return code is None

    def insist(self, *words: str) -> None:
        """Run a command, and again if it was killed."""
        if self.is_killed(*words):
            self.must(*words)
