"""Runs every command in the lab pages on its host and compares the output with the page (`make labs`)."""

from __future__ import annotations

import contextlib
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from deploy import ROOT
from deploy.advice import hardway
from deploy.plan.state import State
from deploy.system import polling
from deploy.topology import Topology
from hardway.labs import course, ownstate, samples, sourcecopy
from hardway.labs.exercises import workspace
from hardway.labs.pattern import compare, excerpt
from hardway.labs.session import Outcome, Session, SessionLost
from hardway.labs.text import COPY, EXERCISES, WORKSTATION, Command, Lab
from pki.layout import COMMANDS_KUBECONFIG

TIMEOUT = 180.0
POLL = 0.5
# The last two let `lab_program` download from a mirror.
KEPT_VARIABLES = ("LANG", "TERM", "HARDWAY_OUTSIDE", "HARDWAY_CONDA_CHANNEL", "SSL_CERT_FILE")
IN_ONE_TERMINAL = (course.USE, course.OPERATE)  # the labs of other parts each get new shells
# The API address that appears in the lab pages, from deploy/topologies/lab.yaml. It is replaced with this
# cluster's address.
OUTSIDE = "127.0.0.1:6443"
# The labs use the exported kubeconfig, in which the reader may have switched to another cluster. The commands
# that we run use Hardway's internal kubeconfig instead.
EXPORTED_KUBECONFIG = "$(hardway kubeconfig)"
OWN_KUBECONFIG = f'$(dirname "{EXPORTED_KUBECONFIG}")/{COMMANDS_KUBECONFIG}'
OWN_ENTER = f"{ownstate.ENTER}; KUBECONFIG=${{KUBECONFIG%/*}}/{COMMANDS_KUBECONFIG}"


@dataclass(frozen=True)
class Fault:
    """A lab command that failed, or whose output differs from what the lab page shows."""

    lab: Lab
    command: Command
    host: str
    reason: str

    def __str__(self) -> str:
        where = f"{self.lab.path.name}:{self.command.line}"
        first = self.command.text.strip().partition("\n")[0]
        return f"{where} on {self.host}: {first}\n    {self.reason}"


@dataclass
class Record:
    """The result of running one lab: command counts, duration and failures."""

    lab: Lab
    commands: int = 0
    compared: int = 0
    seconds: float = 0.0
    faults: list[Fault] = field(default_factory=list)


class Terminal:
    """Simulates the reader's terminal, with one shell per host that is opened on first use.

    `patience` multiplies the time allowed for retries, and extends the commands' timeout if it is above 1.
    """

    def __init__(
        self, topology_file: Path, topology: Topology, state: State, *, patience: float = 1.0
    ) -> None:
        self._file, self._topology, self._state = topology_file, topology, state
        self.patience = patience
        self._sessions: dict[str, Session] = {}
        self._copies = contextlib.ExitStack()
        self._home = tempfile.TemporaryDirectory(prefix="hardway-lab-")

    def environment(self) -> dict[str, str]:
        """Return the environment variables for the simulated reader's shells.

        They select this cluster, the commands of this source tree, and a temporary home directory.
        """
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", "/usr/bin:/bin")])
        kept = {name: os.environ[name] for name in KEPT_VARIABLES if name in os.environ}
        return {
            **kept,
            "PATH": path,
            "HOME": self._home.name,
            "HARDWAY_STATE": str(self._state.root),
            "HARDWAY_TOPOLOGY": str(self._file),
        }

    def localized(self, host: str, text: str) -> str:
        """Replace the API address in a lab's text with this cluster's, if `host` is the workstation.

        This cluster's load balancer may listen on a different port than the page shows.
        """
        address, port = self._topology.outside
        return text.replace(OUTSIDE, f"{address}:{port}") if host == WORKSTATION else text

    def type(self, host: str, text: str) -> Outcome:
        """Run shell commands on a host and return the outcome. Raises SessionLost on a timeout or exit."""
        session = self._sessions.get(host)
        if session is None:
            session = self._sessions[host] = self._open(host)
        if host == WORKSTATION:
            text = text.replace(EXPORTED_KUBECONFIG, OWN_KUBECONFIG).replace(ownstate.ENTER, OWN_ENTER)
        try:
            return session.run(self.localized(host, text), timeout=TIMEOUT * max(1.0, self.patience))
        except SessionLost, KeyboardInterrupt:  # Ctrl-C does not reach the shell's own session
            del self._sessions[host]
            session.abandon()
            raise

    def _open(self, host: str) -> Session:
        shell = ["bash", "--norc", "--noprofile"]
        if host in (COPY, EXERCISES):
            copy = self._copies.enter_context(
                sourcecopy.temporary() if host == COPY else workspace.temporary()
            )
            return Session(shell, environment=self.environment() | copy.variables(), directory=str(copy.root))
        if host == WORKSTATION:
            return Session(shell, environment=self.environment(), directory=str(ROOT))
        enter = [sys.executable, "-m", "hardway", "exec", host, "--", *shell]
        return Session(enter, environment=self.environment(), directory=str(ROOT))

    def leave(self) -> None:
        """Close every shell and remove the copy of the source, as at the end of a lab."""
        for session in self._sessions.values():
            session.close()
        self._sessions.clear()
        self._copies.close()

    def close(self) -> None:
        """Close every shell and delete the home directory."""
        self.leave()
        self._home.cleanup()


def mismatch(command: Command, expected: str, outcome: Outcome) -> str | None:
    """Describe how a command failed or how its output differs from `expected`, or return None if it passed.

    `expected` is only used for commands whose output is compared.
    """
    if outcome.failed and command.expected is None:
        code, _, what = outcome.failed.partition(" ")
        printed = outcome.output.strip().splitlines()
        return f"`{what.strip()}` exited with {code}; it printed {' / '.join(printed[-3:])!r}"
    if command.expected is None:
        return None
    difference = compare(expected, outcome.output)
    return None if difference is None else str(difference)


def perform(terminal: Terminal, command: Command, host: str) -> str | None:
    """Run one lab command on a host. Return why its last attempt failed, or None if it passed.

    The command is retried for the number of seconds that its `within` option allows.
    """
    expected = terminal.localized(host, command.expected or "")
    solution = f"git checkout --quiet {workspace.ORIGINAL} -- .\n" if command.solved else ""
    for _ in polling.attempts(command.within * terminal.patience, POLL):
        try:
            outcome = terminal.type(host, solution + command.text)
        except SessionLost as error:
            return str(error)
        if (reason := mismatch(command, expected, outcome)) is None:
            if expected:
                samples.record(command, excerpt(expected, outcome.output))
            break
    return reason


def faults(terminal: Terminal, lab: Lab, record: Record) -> Iterator[Fault]:
    """Run a lab's commands and yield a Fault for each command that fails or prints unexpected output."""
    if lab.part == course.USE:  # these labs work on any cluster, so their pages do not select one
        terminal.type(WORKSTATION, ownstate.ENTER)
    for command in lab.commands:
        if command.manual:
            continue
        record.commands += 1
        record.compared += command.expected is not None
        reason = perform(terminal, command, command.where)
        if reason is not None:
            yield Fault(lab, command, command.where, reason)
    if lab.part not in IN_ONE_TERMINAL:
        terminal.leave()


def execute(
    terminal: Terminal,
    labs: Iterable[Lab],
    check: Callable[[Lab], Sequence[str]],
    say: Callable[[str], None] = print,
) -> list[Record]:
    """Run the labs in order, and run the checks of `hardway lab check` after each one.

    Stops at the first lab that fails, because later labs depend on it.
    """
    records: list[Record] = []
    for lab in labs:
        record = Record(lab)
        records.append(record)
        started = time.monotonic()
        for fault in faults(terminal, lab, record):
            record.faults.append(fault)
            say(f"DIFFERENCE {fault}")
            break
        else:
            for sentence in check(lab):
                fault = Fault(lab, Command(0, WORKSTATION, hardway("lab check", lab.name)), "", sentence)
                record.faults.append(fault)
                say(f"DIFFERENCE {fault}")
        record.seconds = time.monotonic() - started
        say(row(record))
        if record.faults:
            break
    return records


def row(record: Record) -> str:
    """Format one lab's result as a row of the summary table."""
    lab = record.lab
    return (
        f"{lab.name:<13}{lab.title:<46} {record.commands:>8} {record.compared:>8} "
        f"{len(record.faults):>11} {record.seconds:>7.1f} s"
    )


HEADER = f"{'lab':<59} {'commands':>8} {'compared':>8} {'differences':>11} {'time':>9}"


def summary(records: Sequence[Record]) -> str:
    """Format the results of all labs as a table with a header and totals."""
    totals = (
        f"{'all':<59} {sum(r.commands for r in records):>8} {sum(r.compared for r in records):>8} "
        f"{sum(len(r.faults) for r in records):>11} {sum(r.seconds for r in records):>7.1f} s"
    )
    return "\n".join([HEADER, *(row(record) for record in records), totals])
