"""Compares what the observing commands print with a recording in `recordings/`.

Scripts read this output, so it changes only where a result was wrong. If `HARDWAY_RECORD` names the
program `hardway` of a release, a test with real hosts records what that program prints, and compares
nothing. Values that differ between two runs are replaced by placeholders.
"""

from __future__ import annotations

import difflib
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import yaml

Result = dict[str, Any]
RELEASE = os.environ.get("HARDWAY_RECORD")
HARDWAY = (RELEASE,) if RELEASE else (sys.executable, "-m", "hardway")
RECORDINGS = Path(__file__).with_name("recordings")
TIMEOUT = 90.0  # seconds in which a cluster settles after a fault
VOLATILE_KEYS = ("uptime", "restarts", "id", "term", "revision")
ADDED_KEYS = (
    "checked",
    "failed",
    "notChecked",
    "substitutes",
    "unusedImages",
)  # the recorded release does not have them
LOAD_WARNINGS = ("machine", "disk")  # these depend on what else the test machine does
LOAD_NOTES = ("The machine may be the cause", "A warning about Pod", "There are older warnings")
ADDED_NOTES = ("The image busybox:1.35 is a substitute",)
VOLATILE_TEXT = (
    (r"(?<=hardway)( --(name|topology|state) \S+)+(?= )|(?<=kubectl) --kubeconfig \S+", ""),
    (r"\d{4}-\d\d-\d\dT[\d:.]+Z", "<time>"),
    (r"(?<=--state )\S+?(?=[\s`])|(?<=--topology )\S+?(?=[\s`])", "<path>"),
    (r"(?<=127\.0\.0\.1:)\d{5}\b|(?<=localhost:)\d+", "<port>"),
    (r"\b\d+(?= (s|KiB|times)\b)|(?<=kill -CONT )\d+|(?<=\.md:)\d+", "<n>"),
    (r"/\S*/state\b|/\S*(?=/docs/labs/)", "<path>"),
    (r"-[0-9a-z]{8,10}-[0-9a-z]{5}\b", "-<hash>"),
    (r"_[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "_<uuid>"),
)


def normalised(value: Any, key: str = "") -> Any:
    """Return a command's output without the values that differ between runs."""
    if key in VOLATILE_KEYS and value is not None:
        return value if str(value).startswith("<") else f"<{type(value).__name__}>"
    if key == "logs":
        return sorted(value)
    if key == "troubles":
        value = [each for each in value if each["fatal"] or each["name"] not in LOAD_WARNINGS]
    if key == "pods" and isinstance(value, list):  # the recorded release counts them only by phase
        value = [{name: each[name] for name in ("namespace", "phase", "count")} for each in value]
    if key == "notes":
        value = [each for each in value if not each.startswith((*LOAD_NOTES, *ADDED_NOTES))]
    if isinstance(value, dict):
        if "lastExit" in value and value["state"] == "running":  # it depends on the moment of a restart
            value = {**value, "lastExit": None}
        return {name: normalised(each, name) for name, each in value.items() if name not in ADDED_KEYS}
    if isinstance(value, list):
        return [normalised(each) for each in value]
    if isinstance(value, str):
        value = re.sub(r"\nThe machine may be the cause.*", "", value)
        for pattern, placeholder in VOLATILE_TEXT:
            value = re.sub(pattern, placeholder, value)
    return value


def result_of(code: int, output: str, errors: str) -> Result:
    """Return the entry of a recording for one finished command."""
    printed = json.loads(output) if output.startswith("{") else output.strip()
    found: Result = normalised({"code": code, "output": printed, "errors": errors.strip()})
    return found


def dumped(entries: Any) -> str:
    return yaml.safe_dump(entries, sort_keys=False, width=1000, default_flow_style=None)


class Recording:
    """The results of commands on one kind of host, by the situation and the command line."""

    def __init__(self, kind: str, options: Sequence[str] = ()) -> None:
        self._file, self._options = RECORDINGS / f"{kind}.yaml", options
        self._expected = yaml.safe_load(self._file.read_text()) if self._file.exists() else {}
        self._found: dict[str, Any] = {}

    def look(self, situation: str, line: str, shows: str = "", code: int | None = None) -> None:
        """Repeat a command until it prints what is recorded, and keep the last result.

        A new recording is made when the output has the text `shows`, and the exit code is `code`.
        """
        title = f"{situation}: {line}"
        if RELEASE:
            self._expected[title] = self._repeat(
                line, lambda found: shows in str(found) and code in (None, found["code"])
            )
            self._file.write_text(dumped(self._expected))
        else:
            self.keep(title, self._repeat(line, lambda found: found == self._expected.get(title)))

    def _repeat(self, line: str, is_settled: Callable[[Result], bool]) -> Result:
        command, deadline = [*HARDWAY, *self._options, *line.split()], time.monotonic() + TIMEOUT
        while True:
            done = subprocess.run(command, input="", capture_output=True, text=True, timeout=300)
            found = result_of(done.returncode, done.stdout, done.stderr)
            if is_settled(found) or time.monotonic() > deadline:
                return found
            time.sleep(2)

    def keep(self, title: str, found: Result) -> None:
        self._found[title] = found

    def compare(self) -> None:
        """Fail if any result differs. This is the last step, so that one run shows all differences."""
        expected = dumped({title: self._expected.get(title) for title in self._found})
        lines = difflib.unified_diff(expected.splitlines(), dumped(self._found).splitlines(), lineterm="")
        difference = "\n".join(lines)
        assert not difference, f"the output differs from {self._file.name}:\n{difference}"
