"""Defines a violation of a guarantee, and formats the etcd requests that demonstrate it."""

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
    """A violation of the guarantee `rule`, described by `what`. `calls` are the contradicting requests."""

    rule: str
    what: str
    calls: tuple[Call, ...] = ()
    objects: tuple[str, ...] = field(default=(), compare=False)
    """The API objects concerned, such as `Pod default/web`. The main one comes first."""
    revision: int = field(default=0, compare=False)
    """The revision of the write that broke the rule, if a write did."""
    at: float = field(default=0.0, compare=False)
    """The monotonic time at which a check found the violation during the run."""
    awaited: tuple[str, ...] = field(default=(), compare=False)
    """For an action that never happened, the daemons (`host/unit`), one of which should have acted."""
    daemon: str = field(default="", compare=False)
    """For an incorrect action, the daemon that performed it."""

    def __str__(self) -> str:
        return "\n".join([f"{self.rule}: {self.what}", *(f"    {format_call(call)}" for call in self.calls)])


def format_call(call: Call) -> str:
    """Format a call as one line with its times, client, request and outcome."""
    until = "..." if call.returned is None else f"{call.returned:.6f}"
    outcome = "outcome unknown"
    if call.refused:
        outcome = f"refused ({call.refused})"
    elif call.response is not None:
        outcome = format_response(call.response)
    return f"[{call.invoked:.6f} .. {until}] {call.client}: {format_request(call.request)} -> {outcome}"


def format_request(request: Request) -> str:
    """Format a request in a syntax similar to etcdctl's."""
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
    """Format the revision and the results of a response."""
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
    """Format a key with its value, and with its revisions and version where they are known."""
    if found is None:
        return "nothing"
    known = (("created", found.create), ("modified", found.mod), ("version", found.version))
    details = " ".join(f"{name} {value}" for name, value in known if value is not None)
    return f"{found.key}={found.value}" + (f" ({details})" if details else "")


def format_changes(changes: Changes) -> str:
    """Format the changes of one revision, sorted by key."""
    parts = [
        f"{key} deleted" if value is None else format_value(value) for key, value in sorted(changes.items())
    ]
    return ", ".join(parts) or "no change at all"
