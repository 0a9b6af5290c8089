"""`hardway drill`: breaks the running cluster on purpose, so that the user can practise repairing it."""

from __future__ import annotations

import argparse
import contextlib
import random
import re
import textwrap
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from apimachinery.columns import table
from deploy import ROOT
from deploy.advice import hardway
from hardway.cli import confirmation, output
from hardway.cli.context import Context
from hardway.drills import catalogue, engine, needs
from hardway.drills.executor import Executor
from hardway.drills.records import NEW, REPAIRED, RESULTS, SHOWN, TRIED, Current, Records
from hardway.drills.schema import LEVELS, Drill, DrillError

WIDTH = 100
WAIT_TIMEOUT = 15  # seconds


def options(parser: argparse.ArgumentParser) -> None:
    actions = parser.add_subparsers(metavar="command", dest="action")
    parser.set_defaults(action="list", level=None)
    output.options(parser)
    listing = actions.add_parser("list", help="list the drills, with your progress")
    output.options(listing)
    start = actions.add_parser("start", help="break the cluster, and show the symptom")
    which = start.add_mutually_exclusive_group(required=True)
    which.add_argument("drill", nargs="?", metavar="NAME", help="the name of a drill, or a drill file")
    which.add_argument("--random", action="store_true", help="choose a random drill, and hide its name")
    start.add_argument(
        "-y",
        "--yes",
        action="store_true",
        help="do not ask for confirmation if the drill may lose your objects",
    )
    for each in (listing, start):
        each.add_argument(
            "--level", type=int, choices=tuple(LEVELS), help="consider only drills of this level"
        )
    actions.add_parser("show", help="show the symptom again")
    actions.add_parser("hint", help="give one more hint")
    check = actions.add_parser("check", help="test your repair; the exit code is 0 if it works")
    check.add_argument(
        "--wait",
        type=int,
        default=WAIT_TIMEOUT,
        metavar="SECONDS",
        help="seconds to wait until the repair takes effect (default: %(default)s)",
    )
    actions.add_parser("solve", help="show and run one repair, and explain the cause")
    actions.add_parser("reset", help="stop the drill, and make the cluster healthy")


def _say(text: str, indent: str = "") -> None:
    """Print text with line wrapping. A command in backticks stays on one line, so that it can be copied."""
    for line in text.splitlines():
        glued = re.sub(r"`[^`]*`", lambda match: match[0].replace(" ", "\0"), line)
        lines = textwrap.wrap(glued, WIDTH, break_long_words=False, break_on_hyphens=False)
        print(textwrap.indent("\n".join(lines), indent).replace("\0", " "), flush=True)


def _running(context: Context, *, whole: bool = True) -> tuple[Current, engine.Run]:
    """Return the running drill's record and runner. Raises DrillError if no drill is running.

    With `whole`, a drill that is only partly started or stopped is an error too, because it can only be
    reset.
    """
    records = Records(context.state)
    current = records.current()
    if current is None:
        raise DrillError(f"no drill is running; run `{hardway('drill start NAME')}` to start one")
    if whole and not current.is_planted:
        raise DrillError(
            f"the drill did not start or stop completely; run `{hardway('drill reset')}` to stop it"
        )
    executor = Executor(context.topology, context.state, current.namespace, current.worker)
    return current, engine.Run(executor, records.drill(current), _announce_experiment)


def _announce_experiment(goal: str) -> None:
    print(f"Testing: {goal}", flush=True)


# -- list --------------------------------------------------------------------------------------------------


def _entries(context: Context, drills: list[Drill]) -> Iterator[dict[str, Any]]:
    records = Records(context.state)
    progress, current = records.progress(), records.current()
    for each in drills:
        best = progress.get(each.name, {"result": NEW, "hints": 0})
        yield {
            "name": each.name,
            "level": each.level,
            "area": each.area,
            "title": each.title,
            "asks": bool(each.asks),
            "progress": best["result"],
            "hints": best["hints"] if best["result"] == REPAIRED else None,
            "running": current is not None and not current.is_secret and current.name == each.name,
            "lacks": needs.unmet(each.needs, context.topology),
        }


def _row(entry: Mapping[str, Any]) -> tuple[object, ...]:
    progress = "running" if entry["running"] else "-" if entry["progress"] == NEW else entry["progress"]
    if entry["hints"] and not entry["running"]:
        progress += f", {entry['hints']} hint{'s' * (entry['hints'] > 1)}"
    return entry["name"], entry["level"], entry["area"], progress, entry["title"]


def _drills_at_level(context: Context) -> list[Drill]:
    return [each for each in catalogue.everything() if context.arguments.level in (None, each.level)]


def _list(context: Context) -> int:
    entries = list(_entries(context, _drills_at_level(context)))
    lines = [table(("DRILL", "LEVEL", "AREA", "PROGRESS", "SYMPTOM"), map(_row, entries)), ""]
    for lack in dict.fromkeys(lack for entry in entries for lack in entry["lacks"]):
        names = [entry["name"] for entry in entries if lack in entry["lacks"]]
        which = "All drills" if len(names) == len(entries) else ", ".join(names)
        lines.append(f"{which}: not available on this cluster. They need {lack}.")
    done = sum(entry["progress"] == REPAIRED for entry in entries)
    runs = Records(context.state).current() is not None
    advice = (
        f"A drill is running: see `{hardway('drill show')}`"
        if runs
        else f"Start one with `{hardway('drill start NAME')}`"
    )
    lines.append(f"You have repaired {done} of {len(entries)}. {advice}.")
    output.show(context.arguments, "\n".join(lines), entries)
    return 0


# -- start and reset ---------------------------------------------------------------------------------------


def _pick_random(context: Context) -> Drill:
    """Pick a random drill that can run on this cluster, from those where the user has made least progress."""
    fitting = [each for each in _drills_at_level(context) if not needs.unmet(each.needs, context.topology)]
    if not (fitting := [each for each in fitting if context.arguments.yes or not each.asks]):
        raise DrillError(f"none of these drills can run on this cluster; `{hardway('drill list')}` shows why")
    progress = Records(context.state).progress()
    ranks = [RESULTS.index(progress.get(each.name, {"result": NEW})["result"]) for each in fitting]
    return random.choice([each for each, rank in zip(fitting, ranks, strict=True) if rank == min(ranks)])


def _ask(context: Context, risk: str) -> None:
    _say(f"This drill may lose your objects. {risk}")
    confirmation.require(context.arguments, "Continue?", "nothing was changed")


def _start(context: Context) -> int:
    records, is_secret = Records(context.state), context.arguments.random
    drill = _pick_random(context) if is_secret else catalogue.find(context.arguments.drill)
    engine.refuse_unfit(context.topology, context.state, drill)
    if last := records.current():
        if last.is_planted and last.result == TRIED:
            raise DrillError(
                f"another drill is running; repair the cluster, or stop the drill with "
                f"`{hardway('drill reset')}`"
            )
        _heal(context)
    run, risk = engine.prepare(context.topology, context.state, drill)
    if risk:
        _ask(context, risk)
    current = Current(drill.name, run.executor.namespace, run.executor.worker, is_secret)
    print("Breaking the cluster. This can take a minute.\n", flush=True)
    records.begin(current, drill, run.remember())
    try:
        run.plant()
        run.await_symptom()
    except DrillError as error:
        raise DrillError(
            f"{error}\nThe drill did not start completely; run `{hardway('drill reset')}` to stop it"
        ) from None
    current.is_planted = True
    records.save(current)
    return _show(context)


def _show(context: Context) -> int:
    current, run = _running(context)
    drill = run.drill
    name = "A secret drill" if current.is_secret else drill.name
    print(f"{name}, level {drill.level} ({LEVELS[drill.level]})\n")
    _say(run.executor.prose(drill.symptom), "  ")
    scope = ["-n", current.namespace] if re.search(r"\$\{?NS\b", drill.symptom) else []
    print(
        f"\nTo look:  export KUBECONFIG=$({hardway('kubeconfig')}), then kubectl",
        f"          {hardway('why KIND/NAME', *scope)}",
        f"          {hardway('status')}",
        f"          {hardway('shell HOST')}",
        f"To go on: {hardway('drill check')}   (or hint, solve, reset)",
        f"\n`reset` deletes the namespace {current.namespace} and everything in it.",
        sep="\n",
    )
    return 0


def _heal(context: Context) -> None:
    records = Records(context.state)
    current, run = _running(context, whole=False)
    print(f"Stopping the drill {current.name}.", flush=True)
    before = records.before()
    if current.is_planted:  # from here on, a healthy cluster must not count as the user's repair
        records.save(replace(current, is_secret=False, is_planted=False))
    run.heal(before, records.aside)
    records.end()
    if run.drill.changes_hosts:
        kept = f" Copies of the replaced files are in {records.aside}." if records.aside.exists() else ""
        print(f"The hosts' files were restored to their state before the drill.{kept}")


def _reset(context: Context) -> int:
    if Records(context.state).current() is None:
        print("No drill is running.")
        return 0
    _heal(context)
    print("The cluster is healthy.")
    return 0


# -- hint, check and solve ---------------------------------------------------------------------------------


@contextlib.contextmanager
def _changing(context: Context) -> Iterator[tuple[Current, engine.Run]]:
    """Yield the running drill, and save its record afterwards. The caller holds the cluster's lock."""
    current, run = _running(context)
    yield current, run
    Records(context.state).save(current)


def _hint(context: Context) -> int:
    with _changing(context) as (current, run):
        hints = run.drill.hints
        current.hints = min(current.hints + 1, len(hints))
    for number, hint in enumerate(hints[: current.hints], 1):
        _say(f"Hint {number} of {len(hints)}: {run.executor.prose(hint)}")
    if current.hints == len(hints):
        _say(f"That was the last hint. `{hardway('drill solve')}` repairs the cluster.")
    return 0


def _print_result(result: engine.CheckResult) -> None:
    for goal in result.met:
        print(f"ok    {goal}")
    if result.unmet:
        print(f"FAIL  {result.unmet}", *([f"      {result.output}"] if result.output else []), sep="\n")


def _conclude(current: Current, run: engine.Run) -> None:
    for demand in run.drill.unchecked:
        _say(f"Not checked: {run.executor.prose(demand)}")
    print(f"\nThe drill {current.name} is repaired. The cause:\n")
    _say(run.executor.prose(run.drill.cause), "  ")
    if code := run.drill.code:
        print(f"\nThe relevant code: {ROOT / code if (ROOT / code).exists() else code}")
    _say(f"\n`{hardway('drill reset')}` or the next `start` will clean up.")


def _check(context: Context) -> int:
    current, run = _running(context)
    result = run.evaluate()
    if result.unmet and not result.is_final and context.arguments.wait > 0:
        print(
            f"Not yet. A repair can take time to work, so waiting up to {context.arguments.wait} s.",
            flush=True,
        )
        result = run.await_repair(context.arguments.wait)
    # Meanwhile, the user may have run `hint`, `solve`, `reset` or `start` in another terminal.
    name = current.name
    with context.locked(), _changing(context) as (current, _):
        if current.name != name:
            raise DrillError("another drill was started in the meantime")
        if not result.unmet and current.result == TRIED:
            current.result = REPAIRED
    _print_result(result)
    if result.unmet:
        _say(f"\nThe cluster is not repaired. Run `{hardway('drill hint')}` for a hint.")
        return 1
    _conclude(current, run)
    return 0


def _repair(run: engine.Run) -> None:
    for step in run.drill.solve:
        for host in run.executor.hosts(step.place):
            print(f"On {host.name}:" if step.place else "With kubectl:")
            print(textwrap.indent(run.executor.fill(step.script, host), "    "), flush=True)
            if said := run.executor.must(step.script, host, "solve"):
                print(textwrap.indent(said, "    # "))


def _solve(context: Context) -> int:
    again = (
        f"Your own changes may conflict with it. Run `{hardway('drill reset')}` and `start`, then try again"
    )
    with _changing(context) as (current, run):
        if (result := run.evaluate()).unmet:
            current.result = SHOWN if current.result == TRIED else current.result
            Records(context.state).save(current)
            try:
                _repair(run)
            except DrillError as error:
                raise DrillError(f"{error}\n{again}") from None
            print()
            result = run.await_repair()
        elif current.result == TRIED:
            current.result = REPAIRED
    _print_result(result)
    if result.unmet:
        raise DrillError(f"the repair did not work. {again}")
    _conclude(current, run)
    return 0


ACTIONS: Mapping[str, Callable[[Context], int]] = {
    "list": _list,
    "start": _start,
    "show": _show,
    "hint": _hint,
    "check": _check,
    "solve": _solve,
    "reset": _reset,
}


def drill(context: Context) -> int:
    return ACTIONS[context.arguments.action](context)
