"""Options in queries and bodies: ListOptions, DeleteOptions and options for writes. Pure.

Invalid values raise an error that names the parameter.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from apimachinery import errors, field
from apimachinery.errors import Cause
from apimachinery.managedfields.owners import NAME_LIMIT as MANAGER_LIMIT
from apiserver.request.info import RequestInfo
from componentbase import features

PROPAGATIONS = ("Foreground", "Background", "Orphan")
FIELD_VALIDATIONS = ("", "Ignore", "Warn", "Strict")
MATCHES = ("Exact", "NotOlderThan", "")
_MATCH = "resourceVersionMatch"
UNSAFE_DELETION = "ignoreStoreReadErrorWithClusterBreakingPotential"


class ListOptions(NamedTuple):
    """`meta/v1` ListOptions. A frozen dataclass with so many fields takes several times as long to make."""

    label_selector: str = ""
    field_selector: str = ""
    resource_version: str = ""
    match: str = ""
    limit: int = 0
    token: str = ""
    bookmarks: bool = False
    send_initial_events: bool | None = None
    timeout_seconds: int | None = None

    @property
    def is_watch_list(self) -> bool:
        """True for a watch that replaces a list (KEP-3157): a bookmark ends its initial objects."""
        if self.send_initial_events is None:
            return self.bookmarks and self.resource_version in ("", "0") and features.enabled("WatchList")
        return self.bookmarks and self.send_initial_events


@dataclass(frozen=True, slots=True)
class WriteOptions:
    """Create-, Update- and PatchOptions."""

    dry_run: bool = False
    field_validation: str = "Warn"
    field_manager: str = ""
    force: bool = False  # of PatchOptions, for an apply
    as_sent: Mapping[str, Any] | None = None  # for admission


@dataclass(frozen=True, slots=True)
class DeleteOptions:
    """`meta/v1` DeleteOptions."""

    dry_run: bool = False
    grace_seconds: int | None = None
    propagation: str = ""
    uid: str = ""
    resource_version: str = ""
    cascades: bool = False  # `orphanDependents: false`, the old form
    is_unsafe: bool = False  # UNSAFE_DELETION, for an object that cannot be read
    as_sent: Mapping[str, Any] | None = None  # for admission


def list_options(info: RequestInfo) -> ListOptions:
    """Parse the options of a list or watch, and check their combinations by the rules of Kubernetes."""
    send = info.flag("sendInitialEvents") if "sendInitialEvents" in info.query else None
    timeout = _integer(info, "timeoutSeconds") if info.first("timeoutSeconds") else None
    options = ListOptions(
        info.first("labelSelector"),
        info.first("fieldSelector"),
        info.first("resourceVersion"),
        info.first("resourceVersionMatch"),
        max(_integer(info, "limit"), 0),
        info.first("continue"),
        info.flag("allowWatchBookmarks"),
        send,
        timeout,
    )
    if info.verb == "watch":
        _check_watch(options)
    else:
        _refuse("ListOptions", list(_list_causes(options)))
    if options.token:  # the reader checks the token first, and then refuses any version beside it
        return options
    try:
        parse_version(options.resource_version)
    except ValueError as error:
        if info.verb == "watch":  # as in Kubernetes, which finds it when the watch has begun
            raise errors.status(500, "", str(error)) from None
        raise errors.bad_request(f"invalid resource version: {error}") from None
    return options


def parse_version(text: str) -> int:
    """A resourceVersion as a number; "" is 0. Raises ValueError."""
    if not text:
        return 0
    if not text.isascii() or not text.isdigit() or len(text) > 19:
        reason = f'strconv.ParseUint: parsing "{text}": invalid syntax'
        raise ValueError(f'resourceVersion: Invalid value: "{text}": {reason}')
    return int(text)


def _check_watch(options: ListOptions) -> None:
    def refuse(name: str, message: str) -> None:
        _refuse("ListOptions", [field.forbidden(name, message)])

    streams = options.send_initial_events is not None
    if streams and options.match != "NotOlderThan":
        refuse(_MATCH, f"sendInitialEvents requires setting {_MATCH} to NotOlderThan")
    if streams and not features.enabled("WatchList"):
        why = "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled"
        refuse("sendInitialEvents", why)
    if not streams and options.match:
        refuse(_MATCH, f"{_MATCH} is forbidden for watch unless sendInitialEvents is provided")
    if options.token:
        refuse(_MATCH, f"{_MATCH} is forbidden when continue is provided")


def _list_causes(options: ListOptions) -> Iterator[Cause]:
    if options.match and not options.resource_version:
        yield field.forbidden(_MATCH, f"{_MATCH} is forbidden unless resourceVersion is provided")
    if options.match and options.token:
        yield field.forbidden(_MATCH, f"{_MATCH} is forbidden when continue is provided")
    if options.match not in MATCHES:
        yield field.not_supported(_MATCH, options.match, MATCHES)
    if options.match == "Exact" and options.resource_version == "0":
        yield field.forbidden(_MATCH, f'{_MATCH} "exact" is forbidden for resourceVersion "0"')
    if options.send_initial_events is not None:
        yield field.forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list")


_WRITE_KINDS = {"create": "CreateOptions", "update": "UpdateOptions"}


_PLAIN_WRITE = WriteOptions()


def write_options(info: RequestInfo, *, applies: bool = False) -> WriteOptions:
    """Parse CreateOptions, UpdateOptions or PatchOptions. Raises 422."""
    if not info.query and not applies:
        return _PLAIN_WRITE
    validation, manager = info.first("fieldValidation"), info.first("fieldManager")
    given = info.query.get("dryRun") or []
    causes = [*_dry_run_causes(given), *_manager_causes(manager)]
    if validation not in FIELD_VALIDATIONS:
        causes.append(field.not_supported("fieldValidation", validation, FIELD_VALIDATIONS))
    if info.verb == "patch":
        if applies and not manager:
            causes.insert(0, field.required("fieldManager", "is required for apply patch"))
        if not applies and "force" in info.query:
            causes.insert(0, field.forbidden("force", "may not be specified for non-apply patch"))
    _refuse(_WRITE_KINDS.get(info.verb, "PatchOptions"), causes)
    force = applies and info.flag("force")
    named = {"dryRun": given, "fieldManager": manager, "fieldValidation": validation}
    as_sent = {name: value for name, value in named.items() if value}
    return WriteOptions(bool(given), validation or "Warn", manager, force, as_sent)


def _refuse(kind: str, causes: list[Cause]) -> None:
    if causes:
        raise errors.invalid("meta.k8s.io", kind, "", causes)


def _manager_causes(manager: str) -> Iterator[Cause]:
    if len(manager.encode()) > MANAGER_LIMIT:
        yield field.too_long("fieldManager", MANAGER_LIMIT)
    for at, letter in enumerate(manager):
        if not letter.isprintable():
            shown = f"U+{ord(letter):04X}"
            yield field.invalid("fieldManager", manager, f"invalid character {shown} (at position {at})")


def _dry_run_causes(values: list[Any]) -> Iterator[Cause]:
    if any(value != "All" for value in values):
        yield field.not_supported("dryRun", values, ("All",))


def delete_options_in_query(info: RequestInfo) -> DeleteOptions:
    """The options of a DELETE without a body. Raises 400 and 422."""
    body: dict[str, Any] = {}
    if info.first("gracePeriodSeconds"):
        body["gracePeriodSeconds"] = _integer(info, "gracePeriodSeconds")
    for name in ("propagationPolicy", "dryRun"):
        if name in info.query:
            body[name] = info.query[name] if name == "dryRun" else info.first(name)
    for name in ("orphanDependents", UNSAFE_DELETION):
        if info.first(name):
            body[name] = info.flag(name)
    return delete_options(body)


def delete_options(body: Mapping[str, Any]) -> DeleteOptions:
    """Check DeleteOptions that fit their schema. Raises 422."""
    if UNSAFE_DELETION in body and not features.enabled("AllowUnsafeMalformedObjectDeletion"):
        body = {name: value for name, value in body.items() if name != UNSAFE_DELETION}
    grace, preconditions = body.get("gracePeriodSeconds"), body.get("preconditions") or {}
    propagation, orphans, dry = (
        body.get("propagationPolicy"),
        body.get("orphanDependents"),
        body.get("dryRun") or [],
    )
    _refuse("DeleteOptions", [*_delete_causes(propagation, orphans, dry), *_unsafe_causes(body)])
    if orphans is not None:
        propagation = "Orphan" if orphans else "Background"
    uid, version = str(preconditions.get("uid") or ""), str(preconditions.get("resourceVersion") or "")
    if grace is not None and grace < 0:
        grace = 1
    return DeleteOptions(
        bool(dry),
        grace,
        propagation or "",
        uid,
        version,
        cascades=orphans is False,
        is_unsafe=bool(body.get(UNSAFE_DELETION)),
        as_sent=body,
    )


def _delete_causes(propagation: Any, orphans: Any, dry: Any) -> Iterator[Cause]:
    if propagation is not None and orphans is not None:
        detail = "orphanDependents and deletionPropagation cannot be both set"
        yield field.invalid("propagationPolicy", propagation, detail)
    if propagation is not None and propagation not in PROPAGATIONS:
        yield field.not_supported("propagationPolicy", propagation, (*PROPAGATIONS, "nil"))
    yield from _dry_run_causes(dry)


def _unsafe_causes(body: Mapping[str, Any]) -> Iterator[Cause]:
    """These options would need the object that an unsafe deletion cannot read."""
    for name in ("propagationPolicy", "orphanDependents", "gracePeriodSeconds", "preconditions"):
        if body.get(UNSAFE_DELETION) and body.get(name) is not None:
            yield field.invalid(UNSAFE_DELETION, True, f"cannot be set together with .{name}")


def _integer(info: RequestInfo, name: str) -> int:
    text = info.first(name)
    if not text:
        return 0
    try:
        return int(text)
    except ValueError:
        raise errors.bad_request(f'{name}: Invalid value: "{text}": must be an integer') from None
