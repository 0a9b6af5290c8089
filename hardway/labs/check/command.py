"""Checks the reader's progress in a lab and prints the result. Lab 00 is checked by `onehour` instead."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from functools import partial
from pathlib import Path

from deploy.access.readiness import refused
from deploy.advice import hardway
from deploy.bringup import doctor
from deploy.bringup.plan import Plan
from deploy.plan.steps import STEPS
from hardway.labs import course, executor, ownstate, text
from hardway.labs.check import commands, daemons, marks, results
from hardway.labs.check.files import start_hosts
from hardway.labs.check.marks import DONE, RESULT, Mark
from hardway.labs.check.verdict import Observations, Verdict
from hardway.labs.check.walk import Walk
from hardway.labs.check.work import Work
from hardway.labs.text import Lab


def report(lab: Lab, lines: list[str]) -> int:
    """Print the result of a lab check, and return the exit code: 1 if `lines` reports any problem."""
    print("\n".join(lines) or f"Lab {lab.label}: everything is as it must be.")
    return 1 if lines else 0


def check_lab(plan: Plan, lab: Lab, topology_file: Path, patience: float = 1.0) -> list[str]:
    """Check a lab and return the lines to print, or an empty list if the lab is complete."""
    if lab.name == "01":
        examined = doctor.examine(plan.topology, plan.state.root, cluster_up=True)
        if problems := [f"{one.topic}: {one}" for one in examined if not one.ok and one.fatal]:
            return problems
    elif lab.part == course.BUILD and (down := _hosts_that_are_down(plan)):
        return [f"Lab {lab.name} cannot be checked: host {down[0]} is not up. {start_hosts()}"]
    terminal, work = executor.Terminal(topology_file, plan.topology, plan.state), Work(plan)

    def examine(mark: Mark) -> Observations:
        return results.examine(work, mark) if mark.kind == RESULT else commands.examine(terminal, mark)

    with contextlib.closing(terminal), contextlib.closing(work):
        commands.enter(terminal, plan.state)
        walk = Walk(marks.from_lab(lab), examine, partial(results.differences, work), patience)
        if lab.part != course.BUILD:
            return _check_later_lab(work, lab, walk)
        verdict = _check_build_lab(lab, walk)
        return verdict.lines() if verdict else []


def _hosts_that_are_down(plan: Plan) -> list[str]:
    """Return the names of the hosts that were started before but are now down, and so cannot be checked."""
    made = [host for host in plan.topology.hosts if plan.state.host(host.name).exists()]
    return [host.name for host in made if not plan.control(host).is_up()]


def _check_build_lab(lab: Lab, walk: Walk) -> Verdict | None:
    earlier = [mark for each in text.load()[1 : lab.number] for mark in marks.from_lab(each)]
    verdict = walk.by_results(earlier)
    if verdict is None and lab.number > STEPS[-1].lab:  # the last lab adds nothing to the cluster
        return walk.by_progress()
    return verdict


def _check_later_lab(work: Work, lab: Lab, walk: Walk) -> list[str]:
    if not lab.needs_hosts:
        verdict = walk.by_progress()
        return verdict.lines() if verdict else []
    last = [mark for mark in walk.page if mark.kind == DONE][-1:]
    # Without the API server most checks fail, which would look as if the lab had not been started.
    if (reasons := _why_no_api(work, lab)) and not all(map(walk.is_done, last)):
        return [f"Lab {lab.name} cannot be checked: {reasons[0]}", *reasons[1:]]
    verdict = walk.by_progress()
    return replace(verdict, hints=list(daemons.out_of_service(work))).lines() if verdict else []


def _why_no_api(work: Work, lab: Lab) -> list[str]:
    plan = work.plan
    if not any(plan.control(host).is_up() for host in plan.topology.hosts):
        advice = ownstate.how_to_resume(plan.state.root) or f"`{hardway('up')}` starts them"
        return [f"no host is up: {advice}"]
    if not plan.state.kubeconfig.exists():
        return [f"the cluster is not built. `{hardway('lab', lab.name)}` completes the earlier labs for you"]
    if refusal := refused(lambda: work.api.get("/api/v1/namespaces/default")):
        return [f"the API fails: {refusal}", *daemons.out_of_service(work)]
    return []


def after_run(plan: Plan, lab: Lab, topology_file: Path) -> list[str]:
    """Check a lab after `lab run` has executed its commands, and return the problems found.

    A file or flag that differs from what `hardway up` would use counts as a problem here, not just as a hint.
    """
    # A page that runs the check itself may clean up afterwards.
    checks_itself = any(f" lab check {lab.name}" in block.text for block in lab.commands)
    lines = [] if checks_itself or lab.changes_code else check_lab(plan, lab, topology_file)
    with contextlib.closing(Work(plan)) as work:
        for mark in marks.from_lab(lab):
            if mark.kind == RESULT:
                lines += results.differences(work, mark)
    return lines
