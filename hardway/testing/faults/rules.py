"""Defines faults and request records, and decides which requests a fault matches. Does no I/O."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

WRITES = ("create", "update", "patch", "delete", "deletecollection")
VERBS = ("get", "list", "watch", *WRITES, "write")
REVIEW_GROUPS = ("authentication.k8s.io", "authorization.k8s.io")
"""The API groups in which `create` only runs a review, and stores nothing."""
ACTIONS = ("answer", "lose", "delay", "hold", "end", "expire", "restart", "crash")
AFTER = ("lose", "restart", "crash")
"""The actions that are injected after a successful request. Failed requests do not count for them."""
MAX_SECONDS = 3600.0


@dataclass(slots=True)
class Request:
    """The record of one API request from a client. `resource` is empty for non-resource paths."""

    verb: str
    path: str = ""
    group: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    conditional: bool = False
    """True if the request includes a resourceVersion, so that it can fail with a conflict."""
    generated: bool = False
    """True if the API server generated the object's name."""
    dry_run: bool = False
    time: float = 0.0
    status: int = 0
    """The HTTP status from the API server or from a fault, or 0 if there was no response."""
    message: str = ""
    fault: str = ""

    @property
    def target(self) -> str:
        """Return the resource in the form that faults use, such as `deployments.apps/status`."""
        qualified = f"{self.resource}.{self.group}" if self.group else self.resource
        return f"{qualified}/{self.subresource}" if self.subresource else qualified

    @property
    def wrote(self) -> bool:
        return self.verb in WRITES and bool(self.resource) and 200 <= self.status < 300 and not self.dry_run

    def __str__(self) -> str:
        what = " ".join(part for part in (self.verb, self.target or self.path, self.name) if part)
        text = f": {self.message}" if self.message else ""
        return f"{self.status or '---'} {what}{text}" + (f"  <- {self.fault}" if self.fault else "")


@dataclass(frozen=True, slots=True)
class Fault:
    """A rule that applies the action `do` to matching requests. An empty filter matches all requests.

    Raises ValueError if the fields are invalid.
    """

    do: str
    verb: str = ""
    resource: str = ""
    name: str = ""
    skip: int = 0
    times: int | None = 1
    """How many times to inject the fault. None means until it is removed."""
    status: int | None = None
    seconds: float | None = None

    def __post_init__(self) -> None:
        for flawed, message in self._validation_errors():
            if flawed:
                raise ValueError(message)

    def _validation_errors(self) -> list[tuple[bool, str]]:
        texts = all(isinstance(each, str) for each in (self.resource, self.name))
        timed = self.do in ("delay", "hold", "restart")
        return [
            (self.do not in ACTIONS, f"do is {self.do!r}; it must be one of {', '.join(ACTIONS)}"),
            (self.verb not in ("", *VERBS), f"verb is {self.verb!r}; it must be one of {', '.join(VERBS)}"),
            (not texts, "resource and name must be strings"),
            (
                texts and self.resource != self.resource.lower(),
                f"resource is {self.resource!r}; it must be a plural in lower case, such as configmaps",
            ),
            (not _within(self.skip, 0, math.inf, int), "skip must be a whole number, 0 or more"),
            (self.times is not None and not _within(self.times, 1, math.inf, int), "times must be 1 or more"),
            (self.do == "answer" and not _within(self.status, 400, 599, int), "status must be 400 to 599"),
            (self.do != "answer" and self.status is not None, f"{self.do} does not accept a status"),
            (not timed and self.seconds is not None, f"{self.do} does not accept seconds"),
            (
                (self.do == "delay" or self.seconds is not None)
                and not _within(self.seconds, 0, MAX_SECONDS, float),
                f"seconds must be a number from 0 to {MAX_SECONDS:g}",
            ),
            (
                self.do in ("end", "expire") and self.verb not in ("", "watch"),
                f"{self.do} is only for watches",
            ),
            (
                self.do == "hold" and self.verb in ("", "watch") and bool(self.skip or self.name),
                "hold accepts skip and name only if verb selects the request that triggers the hold",
            ),
        ]

    @classmethod
    def read(cls, given: Any) -> Fault:
        """Build a Fault from a decoded JSON object. Raises ValueError if it is invalid."""
        known = [field.name for field in dataclasses.fields(cls)]
        if not isinstance(given, Mapping) or "do" not in given:
            raise ValueError('a fault is an object such as {"do": "lose", "verb": "create"}')
        if unknown := sorted(set(given) - set(known)):
            raise ValueError(
                f"unknown field {unknown[0]!r} in a fault; the valid fields are {', '.join(known)}"
            )
        return cls(**given)

    @property
    def at_once(self) -> bool:
        """Return True if the fault takes effect as soon as it is set, without waiting for a request."""
        if self.do == "hold":
            return self.verb in ("", "watch")
        return self.do == "restart" and not (self.verb or self.resource or self.name or self.skip)

    def matches(self, request: Request) -> bool:
        verbs = WRITES if self.verb == "write" else (self.verb or request.verb,)
        if self.do in ("end", "expire"):
            verbs = ("watch",)
        return request.verb in verbs and self.name in ("", request.name) and self.covers(request)

    def covers(self, request: Request) -> bool:
        """Return True if the request is for this fault's resource.

        As in RBAC, a resource does not include its subresources.
        """
        if not self.resource:
            return bool(request.resource)
        qualified, _, subresource = self.resource.partition("/")
        resource, dot, group = qualified.partition(".")
        same_group = not dot or group == request.group
        return resource == request.resource and same_group and subresource in ("*", request.subresource)

    def __str__(self) -> str:
        action = f"{self.do} {self.status}" if self.status else self.do
        which = " ".join(part for part in (self.verb, self.resource, self.name) if part)
        return action + (f" on {which}" if which else "") + (f", after {self.skip}" if self.skip else "")


def _within(value: Any, least: float, most: float, kind: type) -> bool:
    return type(value) in (int, kind) and least <= value <= most


@dataclass(slots=True, eq=False)
class Armed:
    """An active fault, with counts of the requests that it has matched and affected."""

    fault: Fault
    seen: int = 0
    matched: int = 0
    """The number of times that the fault has affected the client."""
    lifted: bool = False

    def takes(self, request: Request) -> bool:
        """Count the request if it matches, and return True if the fault should be injected into it."""
        if self.lifted or self.fault.at_once or not self.fault.matches(request):
            return False
        self.seen += 1
        after = self.seen - self.fault.skip
        return after > 0 and (self.fault.times is None or after <= self.fault.times)


def first_taker(faults: list[Armed], actions: tuple[str, ...], request: Request) -> Armed | None:
    """Return the oldest fault with one of these actions that applies to the request, or None.

    Newer faults do not count the request, and wait for the next one.
    """
    return next((each for each in faults if each.fault.do in actions and each.takes(request)), None)
