"""Runs the shell commands in a lab page's `done` and `check` markers.

Each command runs in bash and passes if it exits with 0. It must not change anything, and may wait only to
confirm that a state persists. It can use the functions from `hardway lab env`, the functions below, and a
kubectl that points at the cluster being checked. Shell variables that the page defines are not set.
"""

from __future__ import annotations

import shlex
from dataclasses import replace

from deploy.plan.state import State
from hardway.labs import executor, shell
from hardway.labs.check.marks import Mark
from hardway.labs.check.verdict import Observations, Problem
from hardway.labs.session import SessionLost
from hardway.labs.text import WORKSTATION

FUNCTIONS = r"""
audited() {  # VERB RESOURCE[/SUBRESOURCE] NAME: succeeds if an API server has ever allowed such a request
    local subresource=
    [[ $2 != */* ]] || subresource="\"subresource\":\"${2#*/}\""
    grep -hs "\"name\":\"$3\"" "$HARDWAY_STATE"/hosts/*/var-log/audit*.log | grep "\"verb\":\"$1\"" |
        grep "\"resource\":\"${2%/*}\".*$subresource" | grep -v '"username":"system:' | grep -q '"code":20'
}
last_write() {  # VERBS RESOURCES [NAME]: prints the time of a user's last such request in nanoseconds, or 0
    grep -hsE "\"verb\":\"($1)\"" "$HARDWAY_STATE"/hosts/*/var-log/audit*.log |
        grep -E "\"resource\":\"($2)\"" | grep "${3:+\"name\":\"$3\"}" | grep '"code":20' |
        grep -v -e '"username":"system:' -e dryRun= | grep -oP '"requestReceivedTimestamp":"\K[^"]+' |
        date -f - +%s%N | sort -n | tail -1 | grep . || echo 0
}
"""
SHOWN_WIDTH = 220
FINDING = "found: "  # prefix of an output line that reports a state rather than an error


def enter(terminal: executor.Terminal, state: State) -> None:
    """Define the helper functions and KUBECONFIG in the workstation's shell. Raises SessionLost."""
    kubeconfig = f"export KUBECONFIG={shlex.quote(str(state.kubeconfig))}"
    terminal.type(WORKSTATION, shell.functions() + FUNCTIONS + kubeconfig)


def examine(terminal: executor.Terminal, mark: Mark, host: str = WORKSTATION) -> Observations:
    """Run a marker's command once and yield the result. A command that readers do not see runs on `host`."""
    if mark.block is None:
        yield _hidden(terminal, mark, host)
        return
    reason = executor.perform(terminal, replace(mark.block, within=0), mark.block.where)
    may_pass = mark.block.within > 0
    yield Problem(f"{mark.sentence} ({reason})", may_pass=may_pass) if reason else None


def _hidden(terminal: executor.Terminal, mark: Mark, host: str) -> Problem | None:
    try:
        outcome = terminal.type(host, f"( {mark.text} )")
    except SessionLost as error:
        raise ValueError(f"lab check: `{mark.text}`: {error}") from error
    if not outcome.failed:
        return None
    last_line = outcome.output.strip().rpartition("\n")[2][:SHOWN_WIDTH]
    if last_line:
        is_finding = outcome.output.strip() == last_line and last_line.startswith(FINDING)
        is_final = mark.is_once and (is_finding or "(NotFound)" in last_line)
        return Problem(f"{mark.sentence} ({last_line})", may_pass=not is_final)
    return Problem(mark.sentence, may_pass=not mark.is_once)
