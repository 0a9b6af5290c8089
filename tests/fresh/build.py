"""Builds the file tree of a minimal Debian system, with a user who may use sudo."""

from __future__ import annotations

import re
import shutil
import sys
from pathlib import Path

import environment
from deploy.system import pinned
from tests.e2e.cluster import run
from tests.support.needs import ROOT

USER, HOSTNAME = "user", "fresh"
BUNDLE = "/srv/hardway.bundle"
"""The commit under test, as a file that git can clone."""
PACKAGES = ("make", "python3-venv", "sudo", "git", "ca-certificates")
"""What the README asks for. Apart from these, the system has only the packages that Debian requires."""
PROXIES = ("http_proxy", "https_proxy", "all_proxy", "no_proxy")
VARIABLES = (
    *("HARDWAY_OUTSIDE", "HARDWAY_CONDA_CHANNEL", "HARDWAY_DEBIAN_MIRROR", "CI"),
    *("PIP_INDEX_URL", "PIP_DEFAULT_TIMEOUT", *PROXIES, *map(str.upper, PROXIES)),
)
"""The system gets these variables from this machine, and its sudo keeps them."""
LOCAL_AUTHORITIES = Path("/usr/local/share/ca-certificates")
MIRROR_SETTING = re.compile(r"^Acquire::(?:https?::|Check-|Retries).*\n", re.MULTILINE)
TIMEOUT = 1800.0
PYTHON = f"python{environment.VERSION}"


def _add_python(root: Path) -> None:
    """Install this machine's Python beside the system's older one, as a user does with uv or conda."""
    prefix = Path(sys.base_prefix).resolve()
    assert prefix != Path("/usr"), "a distribution's Python cannot be copied: use one of uv or conda"
    shutil.copytree(prefix, root / prefix.relative_to("/"), symlinks=True, dirs_exist_ok=True)
    for folder in prefix.parents:  # one of them may be root's home folder
        (root / folder.relative_to("/")).chmod(0o755)
    if not (link := root / "usr/local/bin" / PYTHON).exists():
        link.symlink_to(prefix / "bin" / PYTHON)


def build(suite: str, root: Path) -> None:
    """Make the system in `root`. It reaches the package sources with this machine's mirror and CAs."""
    apt_settings = MIRROR_SETTING.findall(run(["apt-config", "dump", "Acquire"], warnings=False))
    options = [
        "--variant=minbase",
        f"--include={','.join(PACKAGES)}",
        "--skip=cleanup/apt/lists",
        "--dpkgopt=force-unsafe-io",
        *(f"--aptopt={setting.strip()}" for setting in apt_settings),
    ]
    isolated = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    run([*isolated, "mmdebstrap", *options, suite, str(root), pinned.debian_mirror()], timeout=TIMEOUT)
    inside = ["chroot", str(root), "/usr/bin/env", "--ignore-environment", "PATH=/usr/sbin:/usr/bin"]
    if LOCAL_AUTHORITIES.is_dir():
        shutil.copytree(LOCAL_AUTHORITIES, root / LOCAL_AUTHORITIES.relative_to("/"), dirs_exist_ok=True)
        run([*inside, "update-ca-certificates"])
    if not (root / "usr/bin" / PYTHON).exists():
        _add_python(root)
    run([*inside, "useradd", "--create-home", "--shell=/bin/bash", USER])
    (root / "etc/sudoers.d" / USER).write_text(
        f'Defaults env_keep += "{" ".join(VARIABLES)}"\n{USER} ALL=(ALL:ALL) NOPASSWD: ALL\n'
    )
    (root / "etc/hostname").write_text(f"{HOSTNAME}\n")
    (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {HOSTNAME}\n::1 localhost\n")
    (root / "etc/default/locale").write_text("LANG=C.UTF-8\n")
    bundle = ["git", "-C", str(ROOT), "bundle", "create", "--quiet", f"{root}{BUNDLE}", "HEAD"]
    run(bundle, timeout=TIMEOUT)
