"""`hardway why <pod>`: the latest decisions, with every node's filter result and score per plugin.

Explaining every node costs several times as much as the decision. So it is done with each decision only in
clusters up to `EAGER_NODES`, and not for every pod of a burst. Otherwise it is done on request, with the
present state of the cluster. The response shows which of the two applies.
"""

from __future__ import annotations

import logging
from collections import OrderedDict
from dataclasses import dataclass

from apimachinery.columns import table
from apimachinery.objects import Object
from componentbase.log import level_of
from kubeclient.ratelimit import TokenBucket
from scheduler.columns import Columns
from scheduler.core import explain
from scheduler.framework import Explanation, Nominated, PluginError, Profile
from scheduler.podinfo import PodInfo

log = logging.getLogger(__name__)

_V10 = level_of(10)  # from this verbosity on, every decision is explained
_BEST_NODES = 3
MAX_DECISIONS = 256
EAGER_NODES = 100
EAGER_BURST = 50
EAGER_PER_SECOND = 5.0


class _First:
    """Picks the first of equal nodes, so that explaining draws no random numbers."""

    def randrange(self, stop: int, /) -> int:
        return 0


@dataclass(slots=True)
class Record:
    """One decision about a pod."""

    profile: Profile
    info: PodInfo
    when: float  # seconds since the epoch
    node: str = ""
    message: str = ""
    explanation: Explanation | None = None


class Archive:
    """The latest decision for each pod, newest last; bounded."""

    def __init__(self, limit: int = MAX_DECISIONS) -> None:
        self._records: OrderedDict[str, Record] = OrderedDict()
        self._limit = limit
        self._eager_budget = TokenBucket(EAGER_PER_SECOND, EAGER_BURST)

    def remember(
        self, profile: Profile, info: PodInfo, nodes: Columns, nominated: Nominated, when: float, backlog: int
    ) -> None:
        """Record the decision that is about to be made. `backlog` more pods wait for theirs."""
        record = Record(profile, info, when)
        will_stay = backlog < self._limit  # or the waiting pods push this record out
        is_cheap = nodes.node_count <= EAGER_NODES and will_stay and self._eager_budget.try_take(when)
        if is_cheap or log.isEnabledFor(_V10):
            record.explanation = _explain(record, nodes, nominated)
            if log.isEnabledFor(logging.DEBUG):
                _log_explanation(info, record.explanation)
        self._records[info.key] = record
        self._records.move_to_end(info.key)
        if len(self._records) > self._limit:
            self._records.popitem(last=False)

    def forget(self, key: str) -> None:
        """A new pod has this name now, and the decision about its predecessor does not explain it."""
        self._records.pop(key, None)

    def placed(self, info: PodInfo, node: str) -> None:
        record = self._records.get(info.key)
        if record is not None:
            record.node = node

    def refused(self, info: PodInfo, message: str) -> None:
        record = self._records.get(info.key)
        if record is not None:
            record.message = message

    def why(self, key: str, nodes: Columns, nominated: Nominated) -> Object | None:
        """The latest decision about `namespace/name` as a document; None when there is no record."""
        record = self._records.get(key)
        if record is None:
            return None
        explanation = record.explanation
        if explanation is None:
            explanation = _as_of_now(record, nodes, nominated)
        return {
            "pod": key,
            "uid": record.info.uid,
            "schedulerName": record.profile.scheduler_name,
            "decidedAt": record.when,
            "node": record.node,
            "message": record.message,
            "evaluated": "at the decision" if record.explanation is not None else "now",
            "nodes": [_about(explanation, row, name) for row, name in _ordered(explanation)],
        }


def _explain(record: Record, nodes: Columns, nominated: Nominated) -> Explanation:
    try:
        _, explanation = explain(record.profile, record.info, nodes, _First(), nominated=nominated)
    except PluginError:
        return Explanation({})  # the decision itself reports the error, if it needs that plugin
    return explanation


def _log_explanation(pod: PodInfo, explanation: Explanation) -> None:
    """Log the scores: those of the best nodes at verbosity 4, and all at 10, with upstream's messages."""
    for rank, (row, node) in enumerate(_ordered(explanation)):
        fields: dict[str, object] = {"pod": pod.key, "node": node}
        level = logging.DEBUG if rank < _BEST_NODES else _V10
        if row in explanation.failed_by:
            refusal = {"plugin": explanation.failed_by[row], "reason": ", ".join(explanation.reasons[row])}
            log.log(level, "Plugin refused node for pod", extra=fields | refusal)
            continue
        for plugin, scores in explanation.scores.items():
            share = {"plugin": plugin, "score": round(scores[row])}
            log.log(level, "Plugin scored node for pod", extra=fields | share)
        total = {"score": round(explanation.totals[row])}
        log.log(level, "Calculated node's final score for pod", extra=fields | total)


def _as_of_now(record: Record, nodes: Columns, nominated: Nominated) -> Explanation:
    """Evaluate the pod again, as if it were not placed yet."""
    placed = nodes.pods.get(record.info.key)
    if placed is None:
        return _explain(record, nodes, nominated)
    node = nodes.names[placed.row]
    nodes.remove_pod(record.info.key)
    try:
        return _explain(record, nodes, nominated)
    finally:
        nodes.add_pod(placed.info, node)


def _ordered(explanation: Explanation) -> list[tuple[int, str]]:
    """Nodes by total score, highest first; refused ones last."""
    return sorted(
        explanation.node_names.items(), key=lambda item: (-explanation.totals.get(item[0], -1.0), item[1])
    )


def _about(explanation: Explanation, row: int, name: str) -> Object:
    if row in explanation.failed_by:
        return {
            "name": name,
            "passed": False,
            "plugin": explanation.failed_by[row],
            "reasons": list(explanation.reasons[row]),
        }
    scores = {plugin: by_row[row] for plugin, by_row in explanation.scores.items() if row in by_row}
    return {"name": name, "passed": True, "scores": scores, "total": explanation.totals.get(row, 0.0)}


def render(document: Object) -> str:
    """The document as a table."""
    lines = [f"pod        {document['pod']}", f"scheduler  {document['schedulerName']}"]
    if document["node"]:
        lines.append(f"node       {document['node']}")
    if document["message"]:
        lines.append(f"message    {document['message']}")
    lines += [f"evaluated  {document['evaluated']}", ""]
    passed = [each for each in document["nodes"] if each["passed"]]
    failed = [each for each in document["nodes"] if not each["passed"]]
    if passed:
        plugins = sorted({plugin for each in passed for plugin in each["scores"]})
        rows = [
            [_marked(each["name"], document), _number(each["total"])]
            + [_number(each["scores"].get(plugin, 0.0)) for plugin in plugins]
            for each in passed
        ]
        lines += [table(["NODE", "TOTAL", *plugins], rows, gap=2), ""]
    if failed:
        rows = [[each["name"], each["plugin"], "; ".join(each["reasons"])] for each in failed]
        lines += [table(["NODE", "REFUSED BY", "REASON"], rows, gap=2), ""]
    return "\n".join(lines)


def _marked(name: str, document: Object) -> str:
    return f"{name} *" if name == document["node"] else name


def _number(value: float) -> str:
    return f"{value:g}"
