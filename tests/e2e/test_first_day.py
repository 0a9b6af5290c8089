"""A newcomer's first day, in a clean clone, with no clean-up between the pages.

The user starts the README's cluster and stores a Secret, follows labs 01 to 08, and reboots. The labs resume,
and the first cluster still has its Secret. Other tests run each page, so only HARDWAY_LONG=1 adds the rest
of the README, lab 00, labs 09 to 12 and the part "Use".
"""

from __future__ import annotations

import base64
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.plan.state import RUN, State
from deploy.system import cgroups
from hardway.labs import course, executor, text
from hardway.labs.session import Outcome, Session
from tests.e2e.cluster import run
from tests.support import readme, seeds

ROOT = Path(__file__).parents[2]
TIMEOUT = 900.0
REBOOT_AFTER = 8
MINE = "written before the labs"
# The tests run as root. `make test` would start them again.
SUDO = 'sudo() { [ "$*" = "make test" ] || [ "$*" = -s ] || "$@"; }'
# As pid 1, bash collects the processes whose parents have exited.
# All of /run is new. `down` outside removes an empty /run/hardway, which would detach a mount on that folder.
INIT = """
    set -e; ip link set lo up; mount -t tmpfs -o mode=755 tmpfs /run; echo up
    while sleep 3600; do :; done
"""


class Machine:
    """The newcomer's machine: its own processes, network and /run. A reboot keeps its disk."""

    def __init__(self, clone: Path, home: Path) -> None:
        self.clone, self._home = clone, home
        self._terminals: list[Session] = []
        self._boot()

    def _boot(self) -> None:
        isolated = ["unshare", "--net", "--pid", "--mount-proc", "--fork", "--kill-child"]
        self._power = subprocess.Popen([*isolated, "bash", "-c", INIT], stdout=subprocess.PIPE, text=True)
        assert self._power.stdout is not None and self._power.stdout.readline() == "up\n"

    def terminal(self, *command: str) -> Session:
        """A new terminal in the clone. `command` leads to a host."""
        names = f"/proc/{self._power.pid}/ns"
        enter = ["nsenter", f"--net={names}/net", f"--mount={names}/mnt", f"--pid={names}/pid_for_children"]
        argv = [*enter, "env", f"--chdir={self.clone}", *command, "bash", "--norc", "--noprofile"]
        variables = {
            "PATH": "/usr/local/bin:/usr/bin:/usr/sbin:/bin:/sbin",
            "HOME": str(self._home),
            "HARDWAY_OUTSIDE": "none",
        }
        self._terminals.append(Session(argv, environment=variables))
        self._terminals[-1].run(SUDO, timeout=TIMEOUT)
        return self._terminals[-1]

    def power_off(self) -> None:
        """Kill all processes at once. The kernel's cgroups go too."""
        assert self._power.stdout is not None
        self._power.kill()
        self._power.wait()
        for terminal in self._terminals:
            terminal.abandon()
        self._terminals.clear()
        self._power.stdout.close()
        groups = cgroups.find()
        for root in self.clone.glob(".state/*"):
            for name in ("lab", root.name):
                cgroups.kill(groups, State(name, root).cgroup)
                cgroups.remove(groups, State(name, root).cgroup)

    def reboot(self) -> None:
        self.power_off()
        self._boot()


@pytest.fixture
def machine() -> Iterator[Machine]:
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hardway-first-day-")))
        clone, home = folder / "clone", folder / "home"
        folder.chmod(0o755)
        home.mkdir()
        run(["git", "clone", "--quiet", str(ROOT), str(clone)])
        unset = [f"--unset={name}" for name in os.environ if name in ("MAKEFLAGS", "HARDWAY_STATE")]
        newcomer = ["env", f"--chdir={clone}", *unset, "PATH=/usr/local/bin:/usr/bin:/usr/sbin:/bin:/sbin"]
        # These are the downloads of `make up` and of the lab "packages". The machine has no way out.
        print(run([*newcomer, "make", ".venv/.system-packages"], timeout=TIMEOUT))
        if seeds.IS_LONG:
            run([*newcomer, ".venv/bin/python", "-m", "hardway.labs.programs", "helm"], timeout=TIMEOUT)
        made = Machine(clone, home)
        stack.callback(made.power_off)
        yield made


def paste(terminal: Session, commands: str) -> Outcome:
    outcome = terminal.run(commands, timeout=TIMEOUT)
    print(f"$ {commands.strip()}\n{outcome.output}")
    return outcome


def succeed(terminal: Session, commands: str) -> str:
    outcome = paste(terminal, commands)
    assert not outcome.failed
    return outcome.output


def follow_the_readme(terminal: Session) -> None:
    blocks = readme.blocks((ROOT / "README.md").read_text())
    for block in blocks if seeds.IS_LONG else blocks[:2]:
        assert not readme.paste(terminal, block, TIMEOUT)


def follow(terminal: Session, lab: text.Lab, block: text.Command) -> None:
    """Paste a block. A reader repeats it only where the page says so."""
    deadline = time.monotonic() + block.within
    while problem := executor.mismatch(block, block.expected or "", paste(terminal, block.text)):
        assert time.monotonic() < deadline, f"{lab.path.name}:{block.line}: {problem}"
        time.sleep(executor.POLL)


def follow_lab_00(machine: Machine, workstation: Session, lab: text.Lab) -> None:
    host = None
    for block in lab.commands:
        if block.where != text.WORKSTATION:
            host = host or machine.terminal(".venv/bin/hardway", "--name", "lab00", "exec", block.where, "--")
        follow(workstation if host is None or block.where == text.WORKSTATION else host, lab, block)


def go_on_tomorrow(machine: Machine) -> Session:
    """The way back that lab 01 and the messages name."""
    machine.reboot()
    terminal = machine.terminal()
    assert "hardway lab env" in paste(terminal, ".venv/bin/hardway shell controller-0").output
    assert "hardway lab env" in paste(terminal, ".venv/bin/hardway lab hosts").output
    succeed(terminal, 'sudo -s\neval "$(.venv/bin/hardway lab env)"')
    assert "/labs lab hosts" in paste(terminal, "hardway shell controller-0").output
    succeed(terminal, f"hardway lab hosts\nretry hardway lab check {REBOOT_AFTER:02}")
    return terminal


@pytest.mark.needs("root")
def test_the_machine_keeps_its_sockets_when_a_cluster_outside_goes_down(tmp_path: Path) -> None:
    machine = Machine(tmp_path, tmp_path)
    try:
        terminal = machine.terminal()
        succeed(terminal, f"mkdir -p {RUN} && touch {RUN}/host.sock")
        run([sys.executable, "-m", "hardway", "--state", str(tmp_path / "outside"), "down"])
        succeed(terminal, f"ls {RUN}/host.sock")
    finally:
        machine.power_off()


@pytest.mark.minutes(5)
@pytest.mark.timeout(3600)
@pytest.mark.needs("root", "git", "make", "apt", "openssl")
def test_the_first_day(machine: Machine) -> None:
    terminal, labs = machine.terminal(), text.load(machine.clone / "docs/labs")
    follow_the_readme(terminal)
    succeed(terminal, f"kubectl create secret generic mine --from-literal=password='{MINE}'")
    keys = {path: path.read_bytes() for path in machine.clone.glob(".state/lab/pki/**/*-key.pem")}
    if seeds.IS_LONG:
        follow_lab_00(machine, terminal, labs[0])
    pages = [lab for lab in labs[1:] if lab.part in (course.BUILD, course.USE)]
    for lab in pages if seeds.IS_LONG else pages[:REBOOT_AFTER]:
        for block in lab.commands:
            follow(terminal, lab, block)
        if lab is labs[REBOOT_AFTER]:
            terminal = go_on_tomorrow(machine)

    # This is the way back that lab 12 names. A new terminal stands for its `exit`.
    succeed(terminal, "hardway down")
    terminal = machine.terminal()
    succeed(
        terminal,
        'sudo make up\nexport PATH="$PWD/.venv/bin:$PATH" KUBECONFIG="$(.venv/bin/hardway kubeconfig)"',
    )
    stored = succeed(terminal, "kubectl get secret mine -o jsonpath={.data.password}")
    assert base64.b64decode(stored).decode() == MINE
    succeed(terminal, "kubectl rollout status deployment/web --timeout=300s")
    assert keys and keys == {path: path.read_bytes() for path in keys}
    succeed(terminal, "hardway bare clean\nhardway clean --grace-period=0\nhardway --state .state/labs clean")
