"""Events of events.k8s.io, as the scheduler writes them. A repeated event is counted in its `series`.

Nothing else of such an event can change. So an event with another text is a new one. (client-go compares the
version of the object instead, and writes the final count only after the series.)
"""

from __future__ import annotations

import random
from collections import OrderedDict
from collections.abc import Callable

from apimachinery import objects as o
from apimachinery.objects import AnyObject, Object
from componentbase.clock import Clock
from kubeclient import events
from kubeclient.events import Outbox, Outcome, forget_oldest, reference, remember
from kubeclient.ratelimit import TokenBucket
from kubeclient.resources import NEW_EVENTS
from kubeclient.rest import RestClient

SERIES_SECONDS = 360.0  # a series ends after this time without a repetition
MAX_TEXT, MAX_NOTE = 128, 1024  # limits of the API, in bytes
_CUT = " ..."

Identity = tuple[object, ...]


class SeriesCorrelator:
    """Decides if an event is created, counted or dropped. Pure: the time in seconds is an argument.

    If there are too many events about one object with the same reason, some are only counted.
    """

    def __init__(self) -> None:
        self._known: OrderedDict[Identity, tuple[Object, float]] = OrderedDict()
        self._buckets: OrderedDict[Identity, TokenBucket] = OrderedDict()

    def correlate(self, event: Object, now: float) -> Outcome | None:
        """The decision about an event; None if it is not sent."""
        about = (event["reportingController"], event["reason"], _fixed(event["regarding"]))
        identity = (*about, event["type"], event["action"], event["note"], _fixed(event.get("related") or {}))
        patch: Object | None = None
        known, seen = self._known.get(identity, (None, now))
        if known is not None and now - seen <= SERIES_SECONDS:
            count = known.get("series", {}).get("count", 1) + 1
            patch = {"series": {"count": count, "lastObservedTime": event["eventTime"]}}
            event = {**known, **patch}
        remember(self._known, identity, (event, now))
        forget_oldest(self._known, lambda entry: now - entry[1] > SERIES_SECONDS)
        forget_oldest(self._buckets, lambda bucket: bucket.is_full(now))
        bucket = self._buckets.get(about) or TokenBucket(events.SPAM_RATE, events.SPAM_BURST, now)
        remember(self._buckets, about, bucket)
        return Outcome(event, patch) if bucket.try_take(now) else None


def _fixed(obj: AnyObject) -> Identity:
    return tuple(sorted(obj.items()))


class SeriesRecorder(Outbox):
    """Takes events from anywhere in a daemon, and `run` sends them. Recording never waits and never fails."""

    # Each bound pod has an event. One by one, they would fall seconds behind, and share no fsync of etcd.
    at_once = 32

    def __init__(
        self,
        client: RestClient,
        host: str,
        *,
        clock: Clock | None = None,
        rng: Callable[[], float] = random.random,
    ) -> None:
        super().__init__(client, NEW_EVENTS, SeriesCorrelator(), clock, rng)
        self._host = host

    def event(
        self,
        obj: AnyObject,
        type: str,
        reason: str,
        note: str,
        *,
        action: str,
        controller: str,
        related: AnyObject | None = None,
    ) -> None:
        """Record `note` about `obj`: what `controller` did (`action`), and why.

        `type` is Normal or Warning. With a full queue the event is dropped.
        """
        now = self._clock.now()
        regarding = reference(obj)
        event = {
            "apiVersion": "events.k8s.io/v1",
            "kind": "Event",
            "metadata": self._metadata(regarding, now),
            "eventTime": o.format_micro_time(now),
            "reportingController": controller,
            "reportingInstance": f"{controller}-{self._host}"[:MAX_TEXT],
            "action": action,
            "reason": reason,
            "regarding": regarding,
            "note": _shortened(note),
            "type": type,
        }
        if related is not None:
            event["related"] = reference(related)
        self._put(event)


def _shortened(note: str) -> str:
    encoded = note.encode()
    if len(encoded) <= MAX_NOTE:
        return note
    return encoded[: MAX_NOTE - len(_CUT)].decode(errors="ignore") + _CUT
