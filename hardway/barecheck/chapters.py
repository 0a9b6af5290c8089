"""Maps each tutorial chapter to its check, runs the checks, and formats the progress report. Does no I/O."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from deploy.bringup.finding import Finding
from hardway.barecheck import credentials, daemons, network
from hardway.barecheck.facts import Facts, Problem

# A rule raises the first Problem that it finds. It may rely on the rules before it.
CHAPTERS: Mapping[int, tuple[str, Callable[[Facts], None]]] = {
    2: ("programs on the jumpbox", daemons.downloads),
    3: ("names of the machines", network.names),
    4: ("certificates", credentials.certificates),
    5: ("kubeconfigs", credentials.kubeconfigs),
    6: ("encryption key", credentials.encryption),
    7: ("etcd", daemons.etcd),
    8: ("control plane", daemons.control_plane),
    9: ("workers", daemons.workers),
    10: ("kubectl on the jumpbox", credentials.remote_access),
    11: ("routes to pods", network.routes),
    12: ("smoke test", daemons.smoke_test),
}
FIRST, LAST = min(CHAPTERS), max(CHAPTERS)


@dataclass(frozen=True)
class Progress:
    """The last completed tutorial chapter, and the problem found in the next.

    Chapter 1 is starting the hosts.
    """

    complete: int
    problem: Finding | None = None


def judge(facts: Facts, last: int = LAST) -> Progress:
    """Check the chapters in order up to `last`, and return the reader's progress and first problem."""
    for number in range(FIRST, last + 1):
        try:
            CHAPTERS[number][1](facts)
        except Problem as problem:
            return Progress(number - 1, problem.finding)
    return Progress(last)


def report(progress: Progress) -> str:
    """Format the reader's progress as one line per checked chapter, followed by the problem and its fix."""

    def line(number: int, state: str) -> str:
        return f"chapter {number:2}  {state:12}  {CHAPTERS[number][0]}"

    lines = [line(number, "complete") for number in range(FIRST, progress.complete + 1)]
    if problem := progress.problem:
        lines += [
            line(progress.complete + 1, "not complete"),
            "",
            f"{problem.topic} on {problem}",
            problem.fix,
        ]
    return "\n".join("".join(filter(str.isprintable, each)) for each in lines).rstrip()
