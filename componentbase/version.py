"""Hardway's version, and the one that every daemon reports: the Kubernetes API level, with a suffix.

An image or a package of another Kubernetes release has the same sources, and sets `VARIABLE`. Its daemon then
reports that release, and emulates its minor version.
"""

from __future__ import annotations

import os
import platform
import re

VERSION = "0.10.0"  # the build reads it here
SOURCE_VERSION = "v1.37.0+hardway"  # what the sources implement, whichever release they emulate
NEWEST = SOURCE_VERSION.partition("+")[0]
MINORS = (34, 35, 36, 37)  # those that can be emulated
RANGE = f"1.{MINORS[0]} to 1.{MINORS[-1]}"
VARIABLE = "HARDWAY_KUBERNETES_VERSION"
_RELEASE = re.compile(r"v?1\.(?P<minor>\d\d)(?P<patch>\.[1-9]?\d(-(alpha|beta|rc)\.\d)?)?", re.ASCII)


def release(text: str) -> str:
    """The full name of a release that can be emulated: `v1.35.0` for `1.35`. Raises ValueError."""
    found = _RELEASE.fullmatch(text.strip())
    if found is None or int(found["minor"]) not in MINORS:
        raise ValueError(f"{text!r} is not a version between 1.{MINORS[0]} and 1.{MINORS[-1]}")
    minor, patch = found.group("minor", "patch")
    return f"v1.{minor}{patch or '.0'}"


def minor_of(name: str) -> int:
    """The minor version in the full name of a release: 35 for `v1.35.2`."""
    return int(name.split(".")[1])


def _reported_version() -> str:
    chosen = os.environ.get(VARIABLE)
    try:
        return f"{release(chosen)}+hardway" if chosen else SOURCE_VERSION
    except ValueError as error:
        raise SystemExit(f"{VARIABLE}: {error}") from None


GIT_VERSION = _reported_version()
MINOR = minor_of(GIT_VERSION)
VERSION_LINE = f"Kubernetes {GIT_VERSION}"  # the output of --version


def build_labels() -> dict[str, str]:
    """The labels of the metric `kubernetes_build_info`: `version_info`, with git_version for gitVersion."""
    return {re.sub("(?=[A-Z])", "_", key).lower(): text for key, text in version_info().items()}


def version_info() -> dict[str, str]:
    """The facts of this build (apimachinery's `version.Info`)."""
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    return {
        "major": "1",
        "minor": str(MINOR),
        "gitVersion": GIT_VERSION,
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": f"python{platform.python_version()}",
        "compiler": platform.python_implementation(),
        "platform": f"linux/{machine}",
    }
