"""A violated guarantee, described with as few words and requests as possible."""

from __future__ import annotations

from dataclasses import dataclass, field

from hardway.chaos.checks.etcd.history import Call
from hardway.chaos.checks.etcd.model import (
    Changes,
    Delete,
    Get,
    KeyValue,
    Op,
    OpResult,
    Put,
    Request,
    Response,
)


@dataclass(frozen=True, slots=True)
class Violation:
    """`rule` is the guarantee, `what` the problem, and `calls` the requests that contradict each other."""

    rule: str
    what: str
    calls: tuple[Call, ...] = ()
    objects: tuple[str, ...] = field(default=(), compare=False)
    """The API objects concerned, such as `Pod default/web`. The main one comes first."""
    revision: int = field(default=0, compare=False)
    """The write that broke the rule, if one did."""
    at: float = field(default=0.0, compare=False)
    """The monotonic time at which a running check found it."""
    awaited: tuple[str, ...] = field(default=(), compare=False)
    """If something has failed to happen: the daemons, as `host/unit`, of which one should have acted."""
    daemon: str = field(default="", compare=False)
    """If something wrong has happened: the daemon that did it."""

    def __str__(self) -> str:
        return "\n".join([f"{self.rule}: {self.what}", *(f"    {format_call(call)}" for call in self.calls)])


def format_call(call: Call) -> str:
    """One line with the times, the client, the request and its outcome."""
    until = "..." if call.returned is None else f"{call.returned:.6f}"
    outcome = "outcome unknown"
    if call.refused:
        outcome = f"refused ({call.refused})"
    elif call.response is not None:
        outcome = format_response(call.response)
    return f"[{call.invoked:.6f} .. {until}] {call.client}: {format_request(call.request)} -> {outcome}"


def format_request(request: Request) -> str:
    """A request, written similarly to etcdctl."""
    mode = " (serializable)" if request.serializable else ""
    success = "; ".join(_format_operation(op) for op in request.success)
    if not request.compares and not request.failure:
        return success + mode
    conditions = " and ".join(
        f"{compare.target}({compare.key}) {compare.relation} {compare.operand}"
        for compare in request.compares
    )
    failure = "; ".join(_format_operation(op) for op in request.failure)
    return f"if {conditions} then {{{success}}} else {{{failure}}}{mode}"


def format_response(response: Response) -> str:
    """The revision and the results of a response."""
    branch = "" if response.succeeded else " condition false"
    results = "; ".join(_format_result(result) for result in response.results)
    return f"revision {response.revision}{branch} [{results}]"


def _format_operation(op: Op) -> str:
    if isinstance(op, Put):
        return f"put {op.key}={op.value}" + (f" with lease {op.lease:x}" if op.lease else "")
    if isinstance(op, Get):
        return f"get {_format_range(op.key, op.end)}" + (f" at {op.revision}" if op.revision else "")
    if isinstance(op, Delete):
        return f"delete {_format_range(op.key, op.end)}"
    return f"revoke lease {op.lease:x}"


def _format_range(key: str, end: str) -> str:
    return f"[{key}, {end!r})" if end else key


def _format_result(result: OpResult) -> str:
    if isinstance(result, tuple):
        return ", ".join(format_value(found) for found in result) or "nothing"
    return "done" if result is None else f"{result} deleted"


def format_value(found: KeyValue | None) -> str:
    """A key with its value and its known revisions and version."""
    if found is None:
        return "nothing"
    known = (("created", found.create), ("modified", found.mod), ("version", found.version))
    details = " ".join(f"{name} {value}" for name, value in known if value is not None)
    return f"{found.key}={found.value}" + (f" ({details})" if details else "")


def format_changes(changes: Changes) -> str:
    """The changes of one revision, sorted by key."""
    parts = [
        f"{key} deleted" if value is None else format_value(value) for key, value in sorted(changes.items())
    ]
    return ", ".join(parts) or "no change at all"
