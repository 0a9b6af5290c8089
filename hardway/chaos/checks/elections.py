"""Records the Raft steps around a leader election, and renders them as a table for the report.

A step is one input to one etcd member, such as a message or a timeout. Its row shows the state of every
member after the step.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from html import escape

MAX_ELECTIONS = 10  # applies separately to won and to failed elections
SHOWN_ATTEMPTS = 2  # for a candidate that keeps failing
SHOWN_ENTRIES = 5
TERM_COLOURS = 5
STYLE = """
.term0 { --term: #2a63bd; } .term1 { --term: #7f45bd; } .term2 { --term: #0b7477; }
.term3 { --term: #9c5410; } .term4 { --term: #b03574; }
.simulated { border-left: 3px solid var(--etcd); padding-left: .7rem; } summary { cursor: pointer; }
h3 { font-size: 1rem; margin: 1rem 0 0; } .steps { max-height: 85vh; overflow: auto; margin-bottom: .6rem; }
.steps table { font-size: 12.5px; line-height: 1.4; margin: 0; }
.steps th { position: sticky; top: 0; z-index: 1; background: var(--card); }
.steps td, .steps th { padding: .25rem .4rem; } .steps .n, .member { white-space: nowrap; }
.member { color: var(--dim); } .member.acts { color: var(--fg); background: var(--bg); }
.member mark { background: #d9921a55; color: var(--fg); border-radius: 3px; }
.entry { display: inline-block; min-width: 2.9em; margin: 2px 2px 0 0; padding: 0 1px; text-align: center;
  font-size: 11px; border: 1px dashed var(--term); border-radius: 3px; } .entry sub { line-height: 0; }
.entry.committed { background: var(--term); border-style: solid; color: #fff; }
"""


@dataclass(frozen=True, slots=True)
class Member:
    """The Raft state of one etcd member. `log` holds the index and term of its most recent entries."""

    role: str
    term: int
    commit: int
    log: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class RaftStep:
    """One Raft input to the etcd member on `host`, with the resulting state of all running members.

    `sender` is set only if the input is a message.
    """

    at: float
    host: str
    sender: str
    name: str
    detail: str
    members: Mapping[str, Member]


@dataclass(slots=True)
class Election:
    """One candidate's campaign for a term. `at` is when it won, or when it started if it did not win."""

    at: float
    candidate: str
    term: int
    steps: list[RaftStep]
    is_won: bool = True
    attempts: int = 0  # the number of failed attempts
    ending: str = "the run ends first"  # what happened after the failed attempts

    def __str__(self) -> str:
        if self.is_won:
            return f"{self.candidate} wins the election for term {self.term}"
        times = "once" if self.attempts == 1 else f"{self.attempts} times"
        return f"{self.candidate} campaigns for term {self.term} and fails {times}; {self.ending}"


def _log(member: Member) -> str:
    boxes = []
    for index, term in member.log:
        kind = "entry committed" if index <= member.commit else "entry"
        boxes.append(f'<span class="{kind} term{term % TERM_COLOURS}">{index}<sub>{term}</sub></span>')
    return "".join(boxes)


def _facts(member: Member) -> list[str]:
    return [escape(member.role), f"term {member.term}", f"commit {member.commit}"]


def _cell(host: str, step: RaftStep, previous: RaftStep) -> str:
    kind = "member acts" if host == step.host else "member"
    member = step.members.get(host)
    if member is None:
        return f'<td class="{kind}"><span class="violated">down</span></td>'
    before = _facts(previous.members.get(host, member))
    facts = [fact if fact in before else f"<mark>{fact}</mark>" for fact in _facts(member)]
    return f'<td class="{kind}">{", ".join(facts)}<br>{_log(member)}</td>'


def _row(step: RaftStep, previous: RaftStep, hosts: Sequence[str], start: float) -> str:
    who = escape(step.host)
    if step.sender:
        who = f"{escape(step.sender)} &rarr; {who}"
    what = f'<strong>{escape(step.name)}</strong> {who}<br><span class="dim">{escape(step.detail)}</span>'
    cells = "".join(_cell(host, step, previous) for host in hosts)
    return f'<tr><td class="n">{step.at - start:.3f} s</td><td>{what}</td>{cells}</tr>'


def _table(election: Election, hosts: Sequence[str], start: float) -> str:
    rows = []
    previous = election.steps[0]
    for step in election.steps:
        rows.append(_row(step, previous, hosts, start))
        previous = step
    names = "".join(f"<th>{escape(host)}</th>" for host in hosts)
    head = f'<thead><tr><th class="n">at</th><th>message or event</th>{names}</tr></thead>'
    return f'<div class="steps" tabindex="0"><table>{head}<tbody>{"".join(rows)}</tbody></table></div>'


def draw(elections: Sequence[Election], hosts: Sequence[str], start: float) -> str:
    """Render each election as an HTML table, with the first expanded. Times are relative to `start`."""
    if not elections:
        return '<h3>Raft, step by step</h3><p class="dim">No member has campaigned.</p>'
    parts = [
        '<h3>Raft, step by step</h3><p class="dim">Each row shows all members after one step, and marks what '
        "has changed. The boxes are the last entries of a member's log, as index<sub>term</sub>. "
        "Those up to its commit index are filled. Heartbeats that change nothing are omitted, "
        f"as are lost messages. A candidate that keeps failing is shown for {SHOWN_ATTEMPTS} attempts.</p>"
    ]
    for number, election in enumerate(elections):
        title = f"{election.at - start:.1f} s: {election}"
        parts.append(f'<details class="election"{" open" if number == 0 else ""}>')
        parts.append(f"<summary>{escape(title)}</summary>{_table(election, hosts, start)}</details>")
    won = sum(election.is_won for election in elections)
    if MAX_ELECTIONS in (won, len(elections) - won):
        parts.append(f'<p class="dim">Only the first {MAX_ELECTIONS} wins and failures are recorded.</p>')
    return "".join(parts)
