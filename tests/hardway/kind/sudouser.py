"""An ordinary user who may use the real sudo. Both exist only in a mount namespace with its own /etc."""

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from componentbase import linux
from deploy.system import debs
from tests.support import elsewhere

NAME = "hardway-runner"
PAM = "".join(f"{step} required pam_permit.so\n" for step in ("auth", "account", "session"))


@dataclass(frozen=True)
class SudoUser:
    """`holder` is the process that keeps the namespace, and `programs` the folder that has sudo."""

    home: Path
    programs: Path
    holder: int
    uid: int = elsewhere.USER

    def run(self, script: str, variables: Mapping[str, str]) -> str:
        """Run a shell script in the user's home, and return its output."""
        enter = [
            "nsenter",
            f"--target={self.holder}",
            "--mount",
            f"--setuid={self.uid}",
            f"--setgid={self.uid}",
        ]
        own = {"HOME": str(self.home), "PATH": f"{self.programs}:{variables['PATH']}"}
        command = [*enter, "bash", "-ec", f"cd; {script}"]
        return subprocess.check_output(command, env={**variables, **own}, text=True, timeout=800)


def _set_up(home: Path, own: Path, package: Path) -> None:
    """Enter a new mount namespace, and add the user and sudo there."""
    linux.unshare(linux.CLONE_NEWNS)
    elsewhere.open_ways([*elsewhere.interpreter(), home])
    linux.mount("tmpfs", own, "tmpfs", data="mode=755")
    (own / "upper").mkdir()
    (own / "work").mkdir()
    linux.mount("overlay", "/etc", "overlay", data=f"lowerdir=/etc,upperdir={own}/upper,workdir={own}/work")
    subprocess.run(
        ["cp", "-r", package / "usr/bin/sudo", *package.glob("usr/libexec/sudo/*"), own], check=True
    )
    (own / "sudo").chmod(0o4755)
    for file, line in (
        ("passwd", f"{elsewhere.USER}:{elsewhere.USER}::{home}:/bin/sh"),
        ("group", f"{elsewhere.USER}:"),
    ):
        with Path("/etc", file).open("a") as opened:
            opened.write(f"{NAME}:x:{line}\n")
    Path("/etc/pam.d/sudo").write_text(PAM)
    Path("/etc/sudo.conf").write_text(f"Path plugin_dir {own}/\n")
    Path("/etc/sudoers").write_text(f"Defaults !fqdn, !syslog\n{NAME} ALL=(ALL) NOPASSWD: ALL\n")
    Path("/etc/sudoers").chmod(0o440)
    # A setuid program ignores LD_LIBRARY_PATH. ldconfig also writes a second cache, outside /etc.
    linux.mount("tmpfs", "/var/cache/ldconfig", "tmpfs")
    libraries = [own, *package.glob("usr/lib/*-linux-gnu")]
    subprocess.run(["/sbin/ldconfig", "-X", *libraries], check=True)


@contextlib.contextmanager
def created(home: Path) -> Iterator[SudoUser]:
    """Give the folder to a new user for the duration of the block."""
    (own := home / "sudo").mkdir()
    os.chown(home, elsewhere.USER, elsewhere.USER)
    command = [sys.executable, "-m", __name__, home, own, debs.fetched("sudo")]
    with subprocess.Popen(
        command, cwd=elsewhere.ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as holder:
        assert holder.stdout and holder.stdout.readline() == b"ready\n"
        yield SudoUser(home, own, holder.pid)


if __name__ == "__main__":
    _set_up(*map(Path, sys.argv[1:]))
    print("ready", flush=True)
    sys.stdin.read()
