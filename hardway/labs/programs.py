"""Locates extra programs that some labs need, such as helm, for the shell function `lab_program NAME`.

A program on the reader's PATH is preferred. Otherwise a pinned version is downloaded once. The download is
not added to the PATH, so that it never hides a version that the reader installs later.
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

from deploy.system import pinned

SOURCES = {"helm": pinned.HELM, "kubeadm": pinned.NODE}


def find(name: str) -> Path:
    """Return the path of a program, downloading it if it is not on the PATH. Raises ValueError."""
    if name not in SOURCES:
        raise ValueError(f"{name!r} is not a program that the labs use. Choose one of: {', '.join(SOURCES)}")
    if found := shutil.which(name):
        return Path(found)
    try:
        return pinned.fetch(SOURCES[name]) / "bin" / name
    except pinned.FetchError as error:
        raise ValueError(f"cannot download {name}: {error}. Install it yourself, on the PATH") from error


if __name__ == "__main__":
    try:
        print(find(" ".join(sys.argv[1:])))
    except ValueError as problem:
        sys.exit(f"lab_program: {problem}")
