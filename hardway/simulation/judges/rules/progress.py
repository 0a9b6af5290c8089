"""Defines which changes count as cases of the liveness rules.

A check that finds nothing proves nothing by itself, because the daemons may have had no work to do. A case is
therefore a write that a rule waits for. If the awaited work leaves no trace in the API, the case is the write
that requests the work.
"""

from __future__ import annotations

from collections.abc import Callable

from apimachinery import objects as o
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History
from hardway.simulation.judges.rules import disks, lifecycle, nodes, scheduling
from hardway.simulation.judges.rules.common import claim_names, is_by_user, is_ready

IsCase = Callable[[Change, History], bool]


def write_by(*writers: str) -> IsCase:
    return lambda change, _: change.writer.name in writers


def deletion_by(writer: str) -> IsCase:
    return lambda change, _: change.begins_deletion and change.writer.name == writer


def update_of(*path: str) -> IsCase:
    """Return a predicate that matches changes in which a daemon has updated the field at `path`."""

    def is_case(change: Change, history: History) -> bool:
        has_changed = change.is_update and o.dig(change.old, *path) != o.dig(change.new, *path)
        return has_changed and not is_by_user(change)

    return is_case


def creation(change: Change, history: History) -> bool:
    return change.old is None and not is_by_user(change)


def end_of_deletion(change: Change, history: History) -> bool:
    return change.new is None and o.is_terminating(change.old)


def adoption_or_release(change: Change, history: History) -> bool:
    has_other_owner = change.is_update and o.controller_of(change.old) != o.controller_of(change.new)
    return has_other_owner and change.writer.name != lifecycle.COLLECTOR and not is_by_user(change)


def binding_without_claims(change: Change, history: History) -> bool:
    return scheduling.is_binding(change) and not claim_names(change.new)


def binding_with_claims(change: Change, history: History) -> bool:
    return scheduling.is_binding(change) and bool(claim_names(change.new))


def removal_of_running_pod(change: Change, history: History) -> bool:
    return change.new is None and any(each.pod_uid == o.uid(change.old) for each in history.containers)


def return_of_node(change: Change, history: History) -> bool:
    return is_ready(change.new or {}) and not is_ready(change.old or {})


def loss_of_node(change: Change, history: History) -> bool:
    return nodes.is_given_up(change)


def marking_of_pod(change: Change, history: History) -> bool:
    is_marked = change.is_update and is_ready(change.old) and not is_ready(change.new)
    return is_marked and change.writer.name == nodes.CONTROLLER


def collection_of_pod(change: Change, history: History) -> bool:
    has_no_node = history.get("Node", change.object["spec"].get("nodeName", "")) is None
    return change.begins_deletion and change.writer.name == nodes.POD_COLLECTOR and has_no_node


def forced_detach(change: Change, history: History) -> bool:
    return change.begins_deletion and disks.may_be_forced(change.old, history)


def expansion(change: Change, history: History) -> bool:
    before, after = (o.dig(claim, "status", "capacity") for claim in (change.old, change.new))
    return bool(before and after and before != after)
