"""Implements `hardway lab 00`, `lab check 00` and `lab run 00`, on the single host that `solo` sets up.

The lab page is the only source for which daemons the reader starts, and with which flags.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NoReturn

from deploy import advice
from deploy.advice import hardway
from deploy.bringup import applied, down, privileges
from deploy.plan.state import INIT_SOCKET, State
from deploy.system import statedir
from hardway.labs import commandlines, executor, solo, text
from hardway.labs.check import commands, marks
from hardway.labs.check.command import report
from hardway.labs.check.crashes import last_words
from hardway.labs.check.marks import Mark
from hardway.labs.check.verdict import Observations, Problem, Verdict
from hardway.labs.check.walk import next_step, patiently, problems_of
from hardway.labs.text import Lab

NUMBER = 0
TOOLS = ("etcdctl", "curl", "openssl", "kubectl")  # the lab page needs these, although a cluster does not

Processes = dict[str, tuple[int, Sequence[str]]]
"""Maps the name of each running daemon to its process ID and command-line arguments."""


def is_named(arguments: argparse.Namespace) -> bool:
    """Return True if the arguments of `hardway lab` select lab 00 and no other lab."""
    takes_numbers = arguments.action in ("check", "run")
    words = arguments.numbers if takes_numbers else [arguments.action, *arguments.numbers]
    ends = [end for word in words for end in word.split("-")]
    return bool(ends) and all(end.isdecimal() and int(end) == NUMBER for end in ends)


def command(arguments: argparse.Namespace) -> int:
    """Start, check or run lab 00, as the arguments specify, and return the exit code."""
    if arguments.name not in (None, solo.CLUSTER):
        raise ValueError(f"lab 00: its cluster is always called {solo.CLUSTER}: omit --name")
    lab = text.load()[NUMBER]
    if arguments.action == "run":
        return run(lab, arguments.patience)
    _become_root()
    state = state_for(arguments.state)
    is_usual = state.root == statedir.state(solo.CLUSTER).resolve()
    advice.select(statedir.for_advice(state, () if is_usual else None))  # `lab 00` implies its name
    return check(state, lab, arguments.patience) if arguments.action == "check" else begin(state, lab)


def _become_root() -> None:
    """Re-execute the command with sudo, unless it is already running as root.

    Raises ValueError if it is running on a lab host, and Denied if root is not available.
    """
    if Path(INIT_SOCKET).exists():
        raise ValueError("lab 00: type this on the workstation, not on a host. `exit` leaves the host")
    if os.geteuid() != 0:
        privileges.ask_sudo("lab 00 needs root for its host")


# -- its state folder --------------------------------------------------------------------------------------


def state_for(chosen: Path | None) -> State:
    """Return the State for lab 00's cluster. Raises ValueError if the folder is used for something else.

    $HARDWAY_STATE is ignored unless it points to a lab 00 cluster, because it usually selects the cluster of
    `hardway up` or of the later labs.
    """
    exported = os.environ.get("HARDWAY_STATE")
    if chosen is None and exported and applied.name_of(Path(exported)) == solo.CLUSTER:
        chosen = Path(exported)
    state = State(solo.CLUSTER, (chosen or statedir.state(solo.CLUSTER)).absolute())
    if state.root.exists() and any(state.root.iterdir()) and not solo.is_in(state):
        raise ValueError(f"lab 00: {state.root} contains other files: choose a new folder with --state")
    return state


# -- hardway lab 00 ----------------------------------------------------------------------------------------


def begin(state: State, lab: Lab) -> int:
    """Start the lab 00 host if it is down. In a terminal, replace this process with a shell on that host."""
    if absent := [tool for tool in TOOLS if not shutil.which(tool)]:
        raise ValueError(
            f"lab 00: {', '.join(absent)} not found. Install openssl with your package manager, "
            "and the other programs with `hardway install-packages`"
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
    shell = hardway("shell", solo.NAME, on=statedir.for_advice(state, enter[:2]))
    print(f"`{shell}` opens a terminal on its host.")
    return 0


def _become_a_shell(enter: Sequence[str]) -> NoReturn:
    print(
        f"You are now on the host {solo.NAME}. `exit` leaves it, and `{hardway('lab 00')}` brings you back."
    )
    sys.stdout.flush()
    privileges.give_back()
    variables = {name: value for name, value in os.environ.items() if name != "HARDWAY_TOPOLOGY"}
    variables["SHELL"] = "bash"  # the lab page assumes it
    os.execve(sys.executable, [sys.executable, "-P", "-m", "hardway", *enter], variables)


# -- hardway lab check 00 ----------------------------------------------------------------------------------


@dataclass(frozen=True)
class DaemonStart:
    """A command in the lab page that starts a daemon in the background, with its code block's line number."""

    line: int
    command: str

    @property
    def daemon(self) -> str:
        return self.command.split()[0]

    @property
    def flags(self) -> list[str]:
        return [word for word in self.command.split() if word.startswith("-")]


def daemon_starts(lab: Lab) -> list[DaemonStart]:
    """Return the commands in a lab page that start a daemon, in page order."""
    starts = []
    for block in lab.commands:
        for line in block.text.replace("\\\n", " ").splitlines():
            words = line.split()
            if words and words[0] in solo.DAEMONS:
                starts.append(DaemonStart(block.line, " ".join(words)))
    return starts


def reached(starts: Sequence[DaemonStart], ever_started: set[str]) -> dict[str, DaemonStart]:
    """Return the command that restarts each daemon in `ever_started`, given how far the reader has got.

    The page starts some daemons twice. The second command applies only once the reader has started every
    daemon that comes before it.
    """
    latest: dict[str, DaemonStart] = {}
    has_gap = False
    for start in starts:
        has_gap = has_gap or start.daemon not in ever_started
        if start.daemon in ever_started and not (has_gap and start.daemon in latest):
            latest[start.daemon] = start
    return latest


def _flag_names(words: Sequence[str]) -> set[str]:
    return {word.partition("=")[0] for word in words}


def _restart(start: DaemonStart, pid: int) -> str:
    return f"On {solo.NAME}, type `kill {pid}`, and then:\n    {start.command}"


def _running(root: Path) -> Processes:
    """Return the lab's daemons that are running on the host whose root directory is `root`."""
    by_short_name = {name[:15]: name for name in solo.DAEMONS}  # the kernel truncates process names
    found: Processes = {}
    for pid in sorted(int(process.name) for process in root.glob("proc/[0-9]*")):
        with contextlib.suppress(OSError):
            name = by_short_name.get((root / f"proc/{pid}/comm").read_text(errors="replace").strip())
            if name and (arguments := commandlines.running(root, pid)):
                found.setdefault(name, (pid, arguments))
    return found


@dataclass
class Check:
    """Checks lab 00 by evaluating its daemon start commands and its markers in page order.

    Unlike in the other labs, every `done` marker must pass.
    """

    state: State
    lab: Lab
    running: Callable[[], Processes]
    examine: Callable[[Mark], Observations]
    patience: float = 1.0

    def verdict(self) -> Verdict | None:
        items: list[DaemonStart | Mark] = [*daemon_starts(self.lab), *marks.from_lab(self.lab)]
        for item in sorted(items, key=lambda item: item.line):
            verdict = self._check_start(item) if isinstance(item, DaemonStart) else self._check_mark(item)
            if verdict:
                return verdict
        return None

    def _reached(self) -> dict[str, DaemonStart]:
        logged = {name for name in solo.DAEMONS if self.state.log(solo.NAME, name).exists()}
        return reached(daemon_starts(self.lab), {*logged, *self.running()})

    def _dead(self, before: int) -> Verdict | None:
        """Return a verdict that lists the exited daemons and the commands to restart them, or None.

        It is None unless the page starts the first of these daemons at or before line `before`.
        """
        running = self.running()
        dead = [start for name, start in self._reached().items() if name not in running]
        due = {start.daemon for start in daemon_starts(self.lab) if start.line <= before}
        if not dead or dead[0].daemon not in due:
            return None
        problems = [
            Problem(
                f"{start.daemon} does not run. {last_words(self.state, solo.NAME, start.daemon)}",
                f"On {solo.NAME}, type:\n    {start.command}",
            )
            for start in dead
        ]
        return Verdict(marks.step_at(self.lab, dead[0].line), problems)

    def _check_start(self, start: DaemonStart) -> Verdict | None:
        step, running, starts = marks.step_at(self.lab, start.line), self.running(), daemon_starts(self.lab)
        if start.daemon not in running:
            never = [Problem(f"{start.daemon} has never been started")]
            return self._dead(start.line) or Verdict(step, never, is_next=True)
        pid, arguments = running[start.daemon]
        first = next(each for each in starts if each.daemon == start.daemon)
        # The second start command can be recognized by the flag that it adds.
        if missing := _flag_names(start.flags) - _flag_names([*first.flags, *arguments]):
            problem = Problem(f"{start.daemon} is still running without {min(missing)}", _restart(start, pid))
            return Verdict(step, [problem], is_next="kube-scheduler" not in running)
        return None

    def _check_mark(self, mark: Mark) -> Verdict | None:
        if mark.kind == marks.DONE:
            return next_step(mark) if any(self.examine(mark)) else None

        def examine(mark: Mark) -> Observations:
            if dead := self._dead(mark.line):  # a daemon may exit while we are waiting for it
                yield from dead.problems
            else:
                yield from self.examine(mark)

        if problems := problems_of(patiently(mark, examine, self.patience)):
            return self._dead(mark.line) or Verdict(mark.step, problems, list(self._hints(mark.line)))
        return None

    def _hints(self, before: int) -> Iterator[str]:
        """Yield a hint for each running daemon whose flags differ from those on the lab page."""
        latest = {start.daemon: start for start in daemon_starts(self.lab) if start.line <= before}
        for name, (pid, arguments) in self.running().items():
            flags = tuple(argument for argument in arguments if argument.startswith("--"))
            if name in latest and (difference := commandlines.difference(tuple(latest[name].flags), flags)):
                yield f"{name} {difference}. {_restart(latest[name], pid)}"


def check(state: State, lab: Lab, patience: float = 1.0) -> int:
    """Check the reader's progress in lab 00, print the result, and return the exit code."""
    plan = solo.plan_of(state)
    if not plan.control(solo.HOST).is_up():
        down = Problem(f"the host {solo.NAME} is not up", f"`{hardway('lab 00')}` starts it")
        return report(lab, Verdict(marks.step_at(lab, lab.commands[0].line), [down]).lines())
    with contextlib.closing(Terminal(state)) as terminal:
        examine = partial(commands.examine, terminal, host=solo.NAME)
        verdict = Check(state, lab, partial(_running, plan.root(solo.HOST)), examine, patience).verdict()
    return report(lab, verdict.lines() if verdict else [])


# -- hardway lab run 00 ------------------------------------------------------------------------------------


class Terminal(executor.Terminal):
    """The simulated reader's shells for lab 00.

    HARDWAY_TOPOLOGY is unset, because the page uses `--name`, which cannot be combined with a topology file.
    """

    def __init__(self, state: State, patience: float = 1.0) -> None:
        super().__init__(solo.topology_file(state), solo.TOPOLOGY, state, patience=patience)

    def environment(self) -> dict[str, str]:
        return {name: value for name, value in super().environment().items() if name != "HARDWAY_TOPOLOGY"}


def run(lab: Lab, patience: float) -> int:
    """Run every command on lab 00's page, and return the exit code.

    This uses a temporary state folder, because the reader may be in the middle of the same lab.
    """
    _become_root()
    with tempfile.TemporaryDirectory(prefix="hardway-") as folder:
        state = State(solo.CLUSTER, Path(folder, solo.CLUSTER))
        try:
            with contextlib.closing(Terminal(state, patience)) as terminal:
                # The page itself runs the check, before it removes the host.
                records = executor.execute(terminal, [lab], check=lambda lab: ())
        finally:
            with state.lock():
                down.stop(state, solo.TOPOLOGY)
    print("\n" + executor.summary(records))
    return 1 if records[0].faults else 0
