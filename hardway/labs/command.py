"""`hardway lab ...`: prepares, checks, lists and runs the labs."""

from __future__ import annotations

import argparse
import contextlib
import math
import shlex
from collections.abc import Sequence
from pathlib import Path

from deploy.access.goals import Reporter
from deploy.advice import Cluster, hardway
from deploy.bringup import applied, imagegoals
from deploy.bringup.plan import Plan
from deploy.bringup.start import UpError
from deploy.gateway import ports
from deploy.hosts import started
from deploy.plan import steps
from deploy.plan.state import State
from deploy.system import invoker
from deploy.topology import Topology
from hardway.labs import course, executor, onehour, ownstate, sourcecopy, text
from hardway.labs.check import command as check
from hardway.labs.prepare import Prepare
from hardway.labs.text import Lab

PREPARE_TIMEOUT = 180.0
BUILDING = [entry.name for entry in course.PARTS[course.BUILD][2:]]  # each depends on all earlier labs
# Lab 12 leaves nothing behind, so its check looks for this empty file.
BUILD_SKIPPED = "/etc/hardway/build-skipped"
MEMBERS = 3  # the number of etcd members that the lab pages assume


def _patience(value: str) -> float:
    """Parse the value of `--patience`, which must be a finite number and not negative."""
    with contextlib.suppress(ValueError):
        if 0 <= (factor := float(value)) < math.inf:
            return factor
    raise argparse.ArgumentTypeError(f"{value!r} must be a finite number, 0 or more")


def options(lab: argparse.ArgumentParser) -> None:
    """Add the arguments of `hardway lab` to its parser. `run` implements the actions, except for `list`."""
    lab.description = (
        "`lab env` prints the shell code that gives the labs a state folder of their own. "
        "`lab 08` completes the labs before 08 for you. `lab check 08` names the first step up to 08 that "
        "fails or is not done. `lab hosts` starts the hosts, e.g. after a reboot. `lab folder` prints the "
        "directory for certificates. `lab run [08 ...]` runs every command of the labs. "
        "`lab list` lists the labs. Those after 12 have names, as in `lab backup`. "
        "`lab 00` starts a single host for lab 00, alongside any cluster, and opens a shell on it. "
        "The last labs are exercises: `lab filter` empties functions in ~/hardway-exercises, or in "
        "$HARDWAY_EXERCISES, and `lab check filter` grades what you write there."
    )
    lab.add_argument("action", help="a lab, or check, env, hosts, folder, run or list")
    lab.add_argument(
        "--patience",
        type=_patience,
        default=1.0,
        help="for check and run: multiply the time allowed for retries by this factor (default: 1). With 0, "
        "nothing is retried, but check may still wait to confirm that a state lasts. For run, a factor "
        "above 1 also extends each command's timeout",
    )
    lab.add_argument(
        "--functions",
        action="store_true",
        help="for env: only define the shell functions, and do not switch clusters",
    )
    lab.add_argument(
        "--no-simulation",
        action="store_true",
        help="when checking an exercise, skip the final simulation stage",
    )
    lab.add_argument(
        "numbers", nargs="*", metavar="labs", help="names, numbers, NN-MM, or a part such as `use`"
    )


def _labs_built_before(lab: Lab) -> int:
    """Return the number of labs in the Build part that come before this lab."""
    return lab.number if lab.part == course.BUILD else len(course.PARTS[course.BUILD])


def folder(state: State) -> Path:
    """Create and return the directory for the cluster's keys and certificates, private to its owner."""
    ownstate.refuse_foreign(state.root)
    state.make()
    path = state.root / "pki"
    path.mkdir(exist_ok=True)
    path.chmod(0o700)
    return path


def _refuse_taken_address(topology: Topology, state: State) -> None:
    """Raise ValueError if another cluster is already listening on this cluster's API address."""
    address = ":".join(map(str, topology.outside))
    balancer = topology.by_role("balancer")[0]
    if Plan(topology, state).control(balancer).is_up() or not ports.bind_error(*topology.outside):
        return
    for other in started.clusters():
        if other.root != state.root and started.api_address(other.run) == address:
            stop = hardway("down", on=Cluster(("--state", str(other.root))))
            raise ValueError(
                f"lab: another cluster is using {address}. `{stop}` stops it, and keeps its data"
            )


def prepare(topology: Topology, state: State, lab: Lab, topology_file: Path | None = None) -> int:
    """Complete all the labs that this lab depends on, and return the exit code. Raises ValueError."""
    ownstate.refuse_change(state.root)
    members = len(topology.by_role("controller"))
    built = _labs_built_before(lab)
    if built > steps.ETCD.lab and members != MEMBERS:
        raise ValueError(
            f"lab: the labs' service files are for {MEMBERS} controllers; this cluster has {members}"
        )
    if steps.before(built):
        _refuse_taken_address(topology, state)
    report = Reporter()
    if topology_file is not None:
        state.make()
        applied.Snapshot.of(topology_file).record(state.root)
    missed = Prepare(Plan(topology, state, steps.before(built)), report, PREPARE_TIMEOUT).run()
    if missed:
        report.missed(missed)
        return 1
    if lab.part != course.BUILD:
        first = Plan(topology, state).root(topology.by_role("controller")[0])
        (first / BUILD_SKIPPED.lstrip("/")).touch()
    print(f"\nReady for lab {lab.label}: {lab.path}")
    return 0


def lab_without_hosts(word: str) -> Lab | None:
    """Return the lab that a command-line argument names if it needs no lab hosts, and otherwise None."""
    if len(course.named(word)) != 1:
        return None
    lab = text.find(word)
    return None if lab.needs_hosts else lab


def prepare_without_hosts(lab: Lab) -> int:
    """Create a copy of the source for the reader if the lab needs one, and return the exit code."""
    ready = f"Ready for lab {lab.label}: {lab.path}"
    if not lab.changes_code:
        print(ready)
        return 0
    copy = sourcecopy.make()
    if user := invoker.sudoer():  # the user's editor must be able to save the files
        invoker.give([*copy.root.rglob("*"), copy.root], user)
    print(ready)
    print(f"Enter your copy of the source with:\n\n    source {shlex.quote(str(copy.activate))}")
    return 0


def start_hosts(topology: Topology, state: State) -> int:
    """Start the hosts that are down, with the services that the reader has enabled; return the exit code."""
    ownstate.refuse_change(state.root)
    _refuse_taken_address(topology, state)
    state.make()
    # The reader adds and removes these hosts by hand, so only the reader's topology file should list
    # them.
    applied.forget(state.root)
    plan = Plan(topology, state, steps=())
    with imagegoals.building(plan) as images:
        Prepare(plan, Reporter(), PREPARE_TIMEOUT).start_bare(images)
    return 0


def run_labs(
    topology: Topology, state: State, labs: Sequence[Lab], topology_file: Path, patience: float
) -> int:
    """Run the commands of the given labs, print a summary table, and return the exit code."""
    on_hosts = [lab for lab in labs if lab.needs_hosts]
    if on_hosts:
        ownstate.refuse_change(state.root)
        first = on_hosts[0]
        if _labs_built_before(first) > 2:
            with state.lock():  # only for this step, because the labs' own commands need it
                if prepare(topology, state, first, topology_file) != 0:
                    return 1
    terminal = executor.Terminal(topology_file, topology, state, patience=patience)
    with contextlib.closing(terminal):
        records = executor.execute(
            terminal, labs, lambda lab: check.after_run(Plan(topology, state), lab, topology_file)
        )
    print("\n" + executor.summary(records))
    left = len(labs) - len(records)
    if left:
        print(f"{left} labs were not executed")
    return 1 if left or any(record.faults for record in records) else 0


def run(topology: Topology, state: State, topology_file: Path, given: argparse.Namespace) -> int:
    """Run one `hardway lab` command; return the exit code."""
    labs = text.load()
    what, words = given.action, given.numbers
    if what == "folder":
        print(folder(state))
        return 0
    if what == "hosts":
        return start_hosts(topology, state)
    if what == "run":
        named = [lab for word in words for lab in text.select(word)] or labs
        # Run the labs in course order, because a lab may delete the cluster that earlier labs need.
        others = [lab for lab in labs[1:] if lab in named]
        if labs[onehour.NUMBER] in named and onehour.run(labs[onehour.NUMBER], given.patience) != 0:
            return 1
        return run_labs(topology, state, others, topology_file, given.patience)
    if what == "check" and len(words) != 1:
        raise UpError("lab check: specify exactly one lab")
    chosen = text.find(words[0] if what == "check" else what)
    if chosen.changes_code:
        raise UpError(
            f"lab {what}: this lab works on your copy of the source; to check it, see its Verify section"
        )
    if what == "check":
        if chosen.name in BUILDING:
            ownstate.refuse_foreign(state.root)
        lines = check.check_lab(Plan(topology, state), chosen, topology_file, given.patience)
        return check.report(chosen, lines)
    return prepare(topology, state, chosen, topology_file)
