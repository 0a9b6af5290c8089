"""Builds the file tree of a minimal Debian system, with a user who may use sudo."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

from deploy.system import pinned
from tests.e2e.cluster import run
from tests.support.needs import ROOT

USER, HOSTNAME = "user", "fresh"
BUNDLE = "/srv/hardway.bundle"
"""The commit under test, as a file that git can clone."""
PACKAGES = ("make", "python3", "sudo", "git", "ca-certificates")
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


def build(suite: str, root: Path, *more_packages: str) -> None:
    """Make the system in `root`. It reaches the package sources with this machine's mirror and CAs."""
    apt_settings = MIRROR_SETTING.findall(run(["apt-config", "dump", "Acquire"], warnings=False))
    options = [
        "--variant=minbase",
        f"--include={','.join([*PACKAGES, *more_packages])}",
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
    run([*inside, "useradd", "--create-home", "--shell=/bin/bash", USER])
    (root / "etc/sudoers.d" / USER).write_text(
        f'Defaults env_keep += "{" ".join(VARIABLES)} ONLY"\n{USER} ALL=(ALL:ALL) NOPASSWD: ALL\n'
    )
    (root / "etc/hostname").write_text(f"{HOSTNAME}\n")
    (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {HOSTNAME}\n::1 localhost\n")
    (root / "etc/default/locale").write_text("LANG=C.UTF-8\n")
    bundle = ["git", "-C", str(ROOT), "bundle", "create", "--quiet", f"{root}{BUNDLE}", "HEAD"]
    run(bundle, timeout=TIMEOUT)
