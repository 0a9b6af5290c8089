"""Runs etcdctl."""

from __future__ import annotations

import json
import os
import subprocess
from typing import Any


class Ctl:
    def __init__(self, url: str) -> None:
        self._url = url

    def __call__(self, *words: str, stdin: str = "") -> str:
        """Run a command, which must succeed, and return its output."""
        environment = {**os.environ, "ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": self._url}
        done = subprocess.run(
            ["etcdctl", *words], input=stdin, capture_output=True, text=True, timeout=30, env=environment
        )
        assert done.returncode == 0, f"etcdctl {' '.join(words)}: {done.stderr}"
        return done.stdout

    def json(self, *words: str) -> Any:
        return json.loads(self(*words, "-w", "json"))
