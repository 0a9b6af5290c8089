"""The tables below `/debug/api_priority_and_fairness/`, which show who fills a priority level.

Scripts read them, so the columns are upstream's, with the misspelt `FlowDistingsher`.
Upstream: `util/flowcontrol/apf_controller_debug.go`.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from urllib.parse import quote

from apiserver.flowcontrol.flow import Arrival, FlowControl
from apiserver.flowcontrol.queues import EXPECTED_SECONDS, Ticket

PATH = "/debug/api_priority_and_fairness"
LEVEL_COLUMNS = (
    "PriorityLevelName ActiveQueues IsIdle IsQuiescing WaitingRequests ExecutingRequests"
    " DispatchedRequests RejectedRequests TimedoutRequests CancelledRequests"
)
QUEUE_COLUMNS = (
    "PriorityLevelName Index PendingRequests ExecutingRequests SeatsInUse NextDispatchR"
    " InitialSeatsSum MaxSeatsSum TotalWorkSum"
)
REQUEST_COLUMNS = (
    "PriorityLevelName FlowSchemaName QueueIndex RequestIndexInQueue FlowDistingsher ArriveTime"
    " InitialSeats FinalSeats AdditionalLatency StartTime"
)
DETAIL_COLUMNS = "UserName Verb APIPath Namespace Name APIVersion Resource SubResource"
NARROWEST_COLUMN = 8
WIDEST_ALIGNED = 200  # one huge path must not widen thousands of rows
NEVER = "0001-01-01T00:00:00Z"

Row = list[object]


def dump_priority_levels(flow: FlowControl) -> str:
    waiting: Counter[str] = Counter()
    executing: Counter[str] = Counter()
    levels = dict(flow.levels)
    for ticket, arrival in flow.arrivals.items():
        level = arrival.place.level
        levels.setdefault(level.name, level)  # a deleted level is "quiescing" until its last request ends
        counts = executing if ticket.started else waiting
        counts[level.name] += 1
    rows = []
    for name, level in sorted(levels.items()):
        active_queues = sum(bool(queue.waiting) for queue in level.seats.queues) if level.seats else 0
        is_idle = not waiting[name] and not executing[name]
        totals = level.totals
        row: Row = [name, active_queues, is_idle, name not in flow.levels, waiting[name], executing[name]]
        row += [totals.dispatched, totals.rejected, 0, totals.cancelled]  # a timeout counts as cancelled
        rows.append(row)
    return _format_table(LEVEL_COLUMNS, rows)


def dump_queues(flow: FlowControl) -> str:
    rows = []
    for name, level in sorted(flow.levels.items()):
        for index, queue in enumerate(level.seats.queues if level.seats else ()):
            waiting = len(queue.waiting)
            row: Row = [name, index, waiting, queue.executing, queue.executing]
            row += [
                _seat_seconds(queue.virtual_start),
                waiting,
                waiting,
                _seat_seconds(waiting * EXPECTED_SECONDS),
            ]
            rows.append(row)
    return _format_table(QUEUE_COLUMNS, rows)


def dump_requests(flow: FlowControl, *, with_details: bool) -> str:
    rows = []
    for ticket, arrival in flow.arrivals.items():
        place, user, info, arrived = arrival
        row: Row = [place.level.name, place.schema.name, *_find_position(ticket, arrival)]
        row += [place.schema.distinguish(user, info), _format_time(arrived)]
        row += [1, 0, "0s", _format_time(ticket.started)]  # every request takes one seat, and none afterwards
        if with_details:
            api_version = f"{info.group}/{info.version}" if info.group else info.version
            row += [user.name, info.verb, info.path, info.namespace, info.name]
            row += [api_version, info.resource, info.subresource]
        rows.append(row)
    columns = f"{REQUEST_COLUMNS} {DETAIL_COLUMNS}" if with_details else REQUEST_COLUMNS
    return _format_table(columns, rows)


def _find_position(ticket: Ticket, arrival: Arrival) -> tuple[int, int]:
    """The index of a request's queue, and its index in that queue; -1 for none."""
    seats = arrival.place.level.seats
    if seats is None or ticket.queue is None:
        return -1, -1
    index_in_queue = -1 if ticket.started else ticket.queue.waiting.index(ticket)
    return seats.queues.index(ticket.queue), index_in_queue


def _seat_seconds(amount: float) -> str:
    return f"{amount:.8f}ss"


def _format_time(monotonic: float) -> str:
    if not monotonic:
        return NEVER
    age = time.monotonic() - monotonic
    return datetime.fromtimestamp(time.time() - age, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def _format_table(columns: str, rows: Sequence[Row]) -> str:
    """Cells with commas between them, aligned with spaces."""
    table = [columns.split()]
    table += [[_format_cell(value) for value in row] for row in rows]
    widths = []
    for column in zip(*table, strict=True):
        longest = min(max(map(len, column)), WIDEST_ALIGNED)
        widths.append(max(longest + len(", "), NARROWEST_COLUMN))
    lines = []
    for *cells, last_cell in table:
        padded = [f"{cell}, ".ljust(width) for cell, width in zip(cells, widths, strict=False)]
        lines.append("".join(padded) + last_cell + "\n")
    return "".join(lines)


def _format_cell(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    return quote(str(value), safe=" #+/:=@")  # a client's path must not add cells or rows
