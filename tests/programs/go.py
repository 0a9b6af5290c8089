"""Builds Go programs with client-go. No module and no toolchain is downloaded."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from tests.programs import pins


def settings() -> dict[str, str]:
    """The environment variables for `go build`."""
    fixed = {"GO111MODULE": "off", "GOPROXY": "off", "GOTOOLCHAIN": "local", "CGO_ENABLED": "0"}
    return fixed | ({"GOPATH": str(folder)} if (folder := pins.gopath()) else {})


def build(program: Path, *files: Path) -> Path:
    """Build `program` with the `go` on the PATH, and return it. Raises OSError, CalledProcessError."""
    # Without -trimpath, Go's cache is keyed by folder, and each checkout compiles client-go again.
    command = ["go", "build", "-trimpath", "-ldflags=-s -w", "-o", program, *files]
    subprocess.run(command, env=os.environ | settings(), check=True, timeout=1800)
    return program
