"""Lab 00: `hardway lab 00`, `lab check 00` and `lab run 00`. They use only the host of `solo`.

The page is the one place that says which daemons the reader starts, and with which flags.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import shlex
import shutil
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from componentbase import interrupts
from deploy.access.goals import tail
from deploy.bringup import applied, down, privileges
from deploy.plan.state import INIT_SOCKET, State
from deploy.system import statedir
from hardway.labs import commandlines, executor, solo, text
from hardway.labs.text import Lab

NUMBER = 0
TOOLS = ("etcdctl", "curl", "openssl", "kubectl")  # the page needs them, and a cluster does not

Processes = dict[str, tuple[int, Sequence[str]]]
"""The process id and the arguments of daemons, by their names."""


def is_named(arguments: argparse.Namespace) -> bool:
    """True for a call of `hardway lab` that names this lab and no other."""
    takes_numbers = arguments.action in ("check", "run")
    words = arguments.numbers if takes_numbers else [arguments.action, *arguments.numbers]
    ends = [end for word in words for end in word.split("-")]
    return bool(ends) and all(end.isdecimal() and int(end) == NUMBER for end in ends)


def command(arguments: argparse.Namespace) -> int:
    """Run such a call; return the exit code."""
    if arguments.name not in (None, solo.CLUSTER):
        raise ValueError(f"lab 00: its cluster is always called {solo.CLUSTER}: leave out --name")
    lab = text.load()[NUMBER]
    if arguments.action == "run":
        return run(lab, arguments.patience)
    _become_root()
    state = state_for(arguments.state)
    return check(state, lab) if arguments.action == "check" else begin(state, lab)


def _become_root() -> None:
    """It may run the command again by sudo, in place of this process. Raises Denied, ValueError."""
    if Path(INIT_SOCKET).exists():
        raise ValueError("lab 00: type this on the workstation, not on a host. `exit` leaves the host")
    if os.geteuid() != 0:
        privileges.ask_sudo("lab 00 needs root for its host")


# -- its state folder --------------------------------------------------------------------------------------


def state_for(chosen: Path | None) -> State:
    """The state of the lab's cluster. Raises ValueError for a chosen folder of another cluster.

    $HARDWAY_STATE usually means the cluster of `up`, or of the later labs. Then it does not count.
    """
    exported = os.environ.get("HARDWAY_STATE")
    if chosen is None and exported and applied.name_of(Path(exported)) == solo.CLUSTER:
        chosen = Path(exported)
    state = State(solo.CLUSTER, (chosen or statedir.state(solo.CLUSTER)).absolute())
    if state.root.exists() and any(state.root.iterdir()) and not solo.is_in(state):
        raise ValueError(f"lab 00: {state.root} has other things in it: choose a new folder with --state")
    return state


# -- hardway lab 00 ----------------------------------------------------------------------------------------


def begin(state: State, lab: Lab) -> int:
    """Start the host if it is down. In a terminal, go on as a shell on that host."""
    if absent := [tool for tool in TOOLS if not shutil.which(tool)]:
        raise ValueError(
            f"lab 00: {', '.join(absent)} not found. openssl is a package of your system, "
            "and `hardway install-packages` provides the others"
        )
    privileges.settle(state.root, "lab", reads=False)
    try:
        solo.start(state)
    finally:
        privileges.share(state, starts=True)
    print(f"Ready for lab {lab.number:02}, {lab.title}: {lab.path}")
    enter = ["--state", str(state.root), "shell", solo.NAME]
    if sys.stdin.isatty():
        _become_a_shell(enter)
    print(f"`{shlex.join(['hardway', *enter])}` opens a terminal on its host.")
    return 0


def _become_a_shell(enter: Sequence[str]) -> NoReturn:
    print(f"You are now on the host {solo.NAME}. `exit` leaves it, and `hardway lab 00` brings you back.")
    sys.stdout.flush()
    privileges.give_back()
    # The page is written for bash. A KUBECONFIG of the reader could name a file that the page overwrites.
    dropped = ("HARDWAY_TOPOLOGY", "KUBECONFIG")
    variables = {name: value for name, value in os.environ.items() if name not in dropped} | {"SHELL": "bash"}
    os.execve(sys.executable, [sys.executable, "-P", "-m", "hardway", *enter], variables)


# -- hardway lab check 00 ----------------------------------------------------------------------------------


@dataclass(frozen=True)
class DaemonStart:
    """A command of the page that starts a daemon in the background. `line` is that of its block."""

    line: int
    command: str

    @property
    def daemon(self) -> str:
        return self.command.split()[0]

    @property
    def flags(self) -> list[str]:
        return [word for word in self.command.split() if word.startswith("-")]


def daemon_starts(lab: Lab) -> list[DaemonStart]:
    """The starts in the order of the page. Pure."""
    starts = []
    for block in lab.commands:
        for line in block.text.replace("\\\n", " ").splitlines():
            words = line.split()
            if words and words[0] in solo.DAEMONS:
                starts.append(DaemonStart(block.line, " ".join(words)))
    return starts


def due(starts: Sequence[DaemonStart], ever_started: set[str]) -> list[DaemonStart]:
    """For each daemon, its latest start among those that the reader has reached, and the next one. Pure."""
    names = [start.daemon for start in starts]
    reached = max((names.index(name) + 1 for name in ever_started), default=0)
    latest = {start.daemon: start for start in starts[: reached + 1]}
    return list(latest.values())


def complaint(start: DaemonStart, running: Processes, last_words: str | None) -> str:
    """What is wrong with a daemon, and the cure. It is empty if nothing is. Pure.

    `last_words` is the last line of its log, or None if it has no log.
    """
    if start.daemon not in running and last_words is None:
        step = solo.DAEMONS.index(start.daemon) + 1
        return f"{start.daemon} has never been started: go on with step {step} of the page."
    if start.daemon not in running:
        log = f" Its log ends with {last_words!r}." if last_words else ""
        return f"{start.daemon} does not run.{log} On {solo.NAME}, type:\n    {start.command}"
    pid, arguments = running[start.daemon]
    if lacking := [flag for flag in start.flags if flag not in arguments]:
        return (
            f"{start.daemon} runs without {lacking[0]}. On {solo.NAME}, type `kill {pid}`, and then:\n"
            f"    {start.command}"
        )
    return ""


def _running(root: Path) -> Processes:
    """The lab's daemons that run on the host with this file tree."""
    by_short_name = {name[:15]: name for name in solo.DAEMONS}  # the kernel keeps only so many characters
    found: Processes = {}
    for pid in sorted(int(process.name) for process in root.glob("proc/[0-9]*")):
        with contextlib.suppress(OSError):
            name = by_short_name.get((root / f"proc/{pid}/comm").read_text(errors="replace").strip())
            if name and (arguments := commandlines.running(root, pid)):
                found.setdefault(name, (pid, arguments))
    return found


def problems(state: State, lab: Lab) -> Iterator[str]:
    """The problems of the reader's work, the earliest first."""
    plan = solo.plan_of(state)
    if not plan.control(solo.HOST).is_up():
        yield f"The host {solo.NAME} is not up: `hardway lab 00` starts it."
        return
    logs = {name: state.log(solo.NAME, name) for name in solo.DAEMONS}
    last_words = {name: "".join(tail(log, 1)) for name, log in logs.items() if log.exists()}
    running, starts = _running(plan.root(solo.HOST)), daemon_starts(lab)
    wanted = due(starts, {*last_words, *running})
    complaints = {start: complaint(start, running, last_words.get(start.daemon)) for start in wanted}
    wrong = [start for start in wanted if complaints[start]]
    # A check of the page means something only if the daemons before it run.
    end = min((start.line for start in wrong), default=sys.maxsize)
    with contextlib.closing(Terminal(state)) as terminal:
        for block in (block for block in lab.commands if block.check and block.line < end):
            if reason := executor.perform(terminal, block, solo.NAME):
                yield f"{block.check} ({reason})"
                return
    yield from (complaints[start] for start in wrong)


def check(state: State, lab: Lab) -> int:
    """Print the problems; return the exit code."""
    with interrupts.on_stop_signals():
        wrong = list(problems(state, lab))
    print("\n".join(wrong) or f"Lab {lab.number:02}, {lab.title}: everything is as it must be.")
    return 1 if wrong else 0


# -- hardway lab run 00 ------------------------------------------------------------------------------------


class Terminal(executor.Terminal):
    """The reader's shells. The page names its cluster, and a name does not go with a topology file."""

    def __init__(self, state: State, patience: float = 1.0) -> None:
        super().__init__(solo.topology_file(state), solo.TOPOLOGY, state, patience=patience)

    def environment(self) -> dict[str, str]:
        return {name: value for name, value in super().environment().items() if name != "HARDWAY_TOPOLOGY"}


def run(lab: Lab, patience: float) -> int:
    """Type the whole page, with a temporary state folder: the reader may be in the middle of this lab."""
    _become_root()
    with tempfile.TemporaryDirectory(prefix="hardway-") as folder, interrupts.on_stop_signals():
        state = State(solo.CLUSTER, Path(folder, solo.CLUSTER))
        try:
            with contextlib.closing(Terminal(state, patience)) as terminal:
                # The page itself runs the check, before it removes the host.
                records = executor.execute(terminal, [lab], check=lambda lab: ())
        finally:
            with state.lock():
                down.stop(state, solo.TOPOLOGY)
                state.forget()
    print("\n" + executor.summary(records))
    return 1 if records[0].faults else 0
