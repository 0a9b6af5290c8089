"""Interprets the status of an object whose kind has no rule of its own.

Operators share no schema, but they share a vocabulary: conditions, phases and health are named with the same
few words. Each part of a status that this module recognises gives one `Reading`. A word that it does not know
gives `UNCLEAR` or nothing, and never `GOOD`.
"""

import enum
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object


class Verdict(enum.IntEnum):
    """What a part of a status says. The lowest verdict decides."""

    BAD = 0
    WAITING = 1
    UNCLEAR = 2
    GOOD = 3


class Reading(NamedTuple):
    verdict: Verdict
    title: str
    words: str = ""  # the operator's reason and message
    advice: str = ""


BAD_WORDS = re.compile(
    r"\b(?<!no )(fail(ed|ure|ing)?|error(s|ed)?|degraded|stalled|denied|rejected|invalid|lost|unhealthy"
    r"|unavailable|unreachable|unrecoverable|crash\w*|broken|aborted|expired|exceeded|terminal|conflict(ed)?|red"
    r"|not (ready|found|available|healthy))\b"
)
WAITING_WORDS = re.compile(
    r"\b(pending|new|queued|waiting|(in )?progress(ing)?|reconciling|creating|provisioning|initiali[sz]ing"
    r"|starting|restarting|installing|deploying|updating|upgrading|scaling|issuing|syncing"
    r"|setting up|rolling)\b"
)
# A condition that ends in one of these words reports a problem if it is False.
REQUIRED = "ready|available|established|healthy|synced|reconciled|accepted|programmed|resolved refs|succeeded"
# These words report success, but their absence may only mean "not yet" or "not needed".
SUCCESS = (
    "completed?|success(ful)?|running|deployed|installed|provisioned|bound|valid|active|enabled|green|ok"
)
GOOD_WORDS = re.compile(rf"\b(?<!not )(?<!partially )({REQUIRED}|{SUCCESS})( state)?$")
REQUIRED_CONDITION = re.compile(rf"\b({REQUIRED})$")
# A condition that ends in one of these words is normally False, but may be True on purpose.
UNUSUAL_CONDITION = re.compile(r"\b(paused|suspended|stopped|hibernat\w+|fallback|terminating|deleting)$")
PARTS = ("parents", "ancestors", "listeners")
PHASE_KEYS = ("phase", "state", "status", "health")
ERROR_KEYS = ("error", "errorMessage", "failureMessage", "failureReason", "validationErrors")
MESSAGE_KEYS = ("reason", "message", "phaseReason", "description", *ERROR_KEYS)
PATIENCE = 600.0  # seconds for which a False condition with a reason such as `Creating` counts as progress


def conditions(obj: Object) -> list[Object]:
    return _dicts(o.dig(obj, "status", "conditions"))


def time_of(text: object) -> float:
    """Parse a timestamp, and return 0 if it is invalid, as it may be in a custom resource."""
    try:
        return o.parse_time(text) if isinstance(text, str) else 0.0
    except ValueError:
        return 0.0


def read(obj: Object, now: float) -> Reading | None:
    """Return the most serious reading of an object's status, or None if no part of it is recognised."""
    status = obj.get("status")
    if not isinstance(status, dict):
        return _phase("status", status, "") if isinstance(status, str) and status else None
    found = [*_conditions(status, now), *_phases(status), *_other_fields(status), *_generation(obj)]
    # A failure that has a message says more than one that has none.
    return min(found, key=lambda each: (each.verdict, not each.words), default=None)


def _dicts(value: Any) -> list[Object]:
    return [each for each in value if isinstance(each, dict)] if isinstance(value, list) else []


def _spaced(name: object) -> str:
    """Convert a name such as `PartiallyFailed` or `IN_PROGRESS` to lower-case words."""
    return " ".join(re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+", str(name or ""))).lower()


def _message(holder: Object, keys: tuple[str, ...] = MESSAGE_KEYS) -> str:
    def text(value: Any) -> str:
        if isinstance(value, list):
            return "; ".join(map(text, value))
        return _message(value) if isinstance(value, dict) else value if isinstance(value, str) else ""

    return ": ".join(filter(None, (text(holder.get(key)) for key in keys)))


def _conditions(status: Object, now: float) -> Iterator[Reading]:
    """Read the object's conditions, and those for each of its parts, as in the Gateway API."""
    for holder in (status, *(each for key in PARTS for each in _dicts(status.get(key)))):
        own = _dicts(holder.get("conditions"))
        is_ready = any((each.get("type"), str(each.get("status"))) == ("Ready", "True") for each in own)
        for each in own:
            name, value = each.get("type") or "without a type", each.get("status")
            if (verdict := _condition(each, now, is_ready=is_ready)) is not None:
                title = (
                    f"Its condition {name} is {value}" if "status" in each else f"It has the condition {name}"
                )
                yield Reading(verdict, title, _message(each))


def _condition(condition: Object, now: float, *, is_ready: bool) -> Verdict | None:
    """Judge one condition. `is_ready` is true if the operator sums up all conditions as Ready."""
    name, reason = _spaced(condition.get("type")), _spaced(condition.get("reason"))
    value = str(condition.get("status", "True")).lower()
    if BAD_WORDS.search(name):  # these conditions have negative polarity
        return Verdict.BAD if value == "true" else None
    if value == "true":
        if UNUSUAL_CONDITION.search(name) or (name.endswith("warning") and not is_ready):
            return Verdict.UNCLEAR
        if GOOD_WORDS.search(name):
            return Verdict.UNCLEAR if BAD_WORDS.search(reason) else Verdict.GOOD
        # `Progressing` stays True after a rollout, with a reason such as `NewReplicaSetAvailable`.
        return Verdict.WAITING if WAITING_WORDS.search(name) and not GOOD_WORDS.search(reason) else None
    if REQUIRED_CONDITION.search(name):
        return _unmet(condition, value, reason, now)
    if BAD_WORDS.search(reason):
        return Verdict.UNCLEAR if is_ready or value != "false" else Verdict.BAD
    is_normal = is_ready or WAITING_WORDS.search(name) or UNUSUAL_CONDITION.search(name)
    return None if is_normal else Verdict.UNCLEAR


def _unmet(condition: Object, value: str, reason: str, now: float) -> Verdict:
    """Judge a condition that should be True, but is not."""
    if BAD_WORDS.search(reason):
        return Verdict.BAD
    is_busy = WAITING_WORDS.search(reason) or reason in ("running", "started")
    if value != "false":
        return Verdict.WAITING if is_busy else Verdict.UNCLEAR
    is_recent = now - time_of(condition.get("lastTransitionTime")) < PATIENCE
    return Verdict.WAITING if is_busy and is_recent else Verdict.BAD


def _phases(status: Object) -> Iterator[Reading]:
    """Read fields such as `phase` and `updateStatus`, and nested ones such as Argo CD's `health.status`."""
    for key, value in status.items():
        name = _spaced(key)
        if key not in (*PHASE_KEYS, "sync") and not name.endswith(PHASE_KEYS):
            continue
        holder = value if isinstance(value, dict) else status
        for text in map(value.get, PHASE_KEYS) if isinstance(value, dict) else [value]:
            if isinstance(text, str) and text:
                yield _phase(name, text, _message(holder))


def _phase(name: str, text: str, message: str) -> Reading:
    meanings = ((BAD_WORDS, Verdict.BAD), (WAITING_WORDS, Verdict.WAITING), (GOOD_WORDS, Verdict.GOOD))
    verdict = next((each for words, each in meanings if words.search(_spaced(text))), Verdict.UNCLEAR)
    return Reading(verdict, f"Its {name} is {text}", message)


def _other_fields(status: Object) -> Iterator[Reading]:
    if error := _message(status, ERROR_KEYS):
        yield Reading(Verdict.BAD, "Its status reports an error", error)
    for key in ("ready", "readyToUse", "healthy"):
        if isinstance(value := status.get(key), bool):
            yield Reading(
                Verdict.GOOD if value else Verdict.UNCLEAR, f"Its field {key} is {str(value).lower()}"
            )
    ready, wanted = status.get("readyReplicas"), status.get("replicas")
    if isinstance(ready, int) and isinstance(wanted, int) and ready < wanted:
        yield Reading(Verdict.UNCLEAR, f"Only {ready} of its {wanted} replicas are ready")


def _generation(obj: Object) -> Iterator[Reading]:
    """Report a status that describes an earlier spec. Some operators write the generation as a string."""
    written = (str(each.get("observedGeneration")) for each in (obj["status"], *conditions(obj)))
    seen = [int(each) for each in written if each.isdecimal() and len(each) < 20]
    if seen and max(seen) < o.generation(obj):
        advice = "If this persists, check that the controller is running."
        yield Reading(Verdict.WAITING, "Its controller has not seen its last change", advice=advice)
