"""Installs Debian packages, provided that this does not upgrade or remove anything, or add a service."""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Sequence
from pathlib import Path

from deploy.system import debs, terminal
from deploy.system.debs import DebError

INSTALL = ("install", "--no-install-recommends")
# A line of `apt-get --simulate`. The version in brackets is the one that is installed.
CHANGE = re.compile(r"^(Inst|Remv|Purg) ([^\s:]+)\S*( \[)?", re.MULTILINE)
# A package's maintainer scripts call one of these commands if it has a service.
SERVICE = re.compile(rb"deb-systemd-(helper|invoke)|(invoke|update)-rc\.d|systemctl\b[^\n]*\b(enable|start)")
LOCK_SECONDS = 300  # a new machine is often busy with its own updates


def update() -> None:
    """Update apt's package lists. A failure is shown but not raised, because the old lists may suffice."""
    terminal.run_quietly(["apt-get", "--quiet", "update"])


def candidate(name: str) -> str:
    """Return the version of a package that apt would install, or "" if no version is available."""
    try:
        policy = debs.run(["apt-cache", "policy", name]).decode()
    except DebError:
        return ""
    found = re.match(rf"{re.escape(name)}:\n.*\n +Candidate: (?:\d+:)?(\d\S*)", policy)
    return found[1] if found else ""


def changes(simulation: str) -> tuple[list[str], list[str]]:
    """Parse `apt-get --simulate` output into two lists: new packages, and replaced or removed packages."""
    found = [(name, verb == "Inst" and not old) for verb, name, old in CHANGE.findall(simulation)]
    return [name for name, new in found if new], [name for name, new in found if not new]


def objection(names: Sequence[str], archives: Path) -> str:
    """Return the reason why installing these packages is unsafe, or "" if it only adds files.

    The named packages are trusted. Their dependencies are downloaded and checked for services.
    """
    try:
        added, replaced = changes(debs.run([*debs.APT, "--simulate", *INSTALL, *names]).decode())
        if replaced:
            return f"that would replace or remove {', '.join(replaced)}"
        download = ["-o", f"Dir::Cache::archives={archives}", "--download-only"]
        debs.run_download([*debs.APT, *download, *INSTALL, *names])
        files = debs.files_in(archives)
        others = [name for name in added if name not in names]
        if unseen := [name for name in others if name not in files]:  # apt does not copy `file:` packages
            return f"cannot determine whether {', '.join(unseen)} would add a service"
        services = [name for name in others if _has_service(files[name])]
    except DebError as error:
        return str(error)
    return f"that would add the services of {', '.join(services)}" if services else ""


def _has_service(package: Path) -> bool:
    return SERVICE.search(debs.run(["dpkg-deb", "--ctrl-tarfile", package])) is not None


def add(names: Sequence[str]) -> dict[str, str]:
    """Install, as root, the packages that only add files. Returns the reason for each skipped package."""
    with tempfile.TemporaryDirectory(prefix="hardway-") as folder:
        archives = Path(folder)
        archives.chmod(0o755)  # apt downloads as an unprivileged user
        (archives / "partial").mkdir()
        refused: dict[str, str] = {}
        if objection(names, archives):
            refused = {name: why for name in names if (why := objection([name], archives))}
        accepted = [name for name in names if name not in refused]
        if accepted and (code := _install(accepted, archives)):
            refused |= dict.fromkeys(accepted, f"apt-get exited with status {code}")
    return refused


def _install(names: Sequence[str], archives: Path) -> int:
    options = ["-o", f"Dir::Cache::archives={archives}", "-o", f"DPkg::Lock::Timeout={LOCK_SECONDS}"]
    # Otherwise Ubuntu's needrestart would restart the machine's services afterwards.
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive", "NEEDRESTART_SUSPEND": "1"}
    command = ["apt-get", "--quiet", "--yes", "--no-remove", *options, *INSTALL, *names]
    return terminal.run_quietly(command, environment)
