"""Errors of the API as exceptions, each with its Kubernetes `Status`.

Reasons and codes are those of `StatusReason` in `meta/v1`. The functions return an exception to raise; its
`status` is the object that the client gets.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Cause:
    """One entry in `status.details.causes`: a field and its fault."""

    reason: str
    message: str
    field: str = ""
    gate: str = ""  # the feature gate that would allow it; clients do not see that
    allowed_when: bool = True  # the value of that gate which allows it

    def as_dict(self) -> dict[str, str]:
        out = {"reason": self.reason, "message": self.message}
        if self.field:
            out["field"] = self.field
        return out


class StatusError(Exception):
    """The error for a failed API call, with its `Status`."""

    def __init__(self, status: dict[str, Any], headers: dict[str, str] | None = None) -> None:
        super().__init__(status.get("message", ""))
        self.status = status
        self.headers = headers or {}

    @property
    def code(self) -> int:
        return int(self.status.get("code", 500))

    @property
    def reason(self) -> str:
        return str(self.status.get("reason", ""))

    @property
    def message(self) -> str:
        return str(self.status.get("message", ""))


def status(
    code: int,
    reason: str,
    message: str,
    *,
    details: dict[str, Any] | None = None,
    retry_after: int = 0,
) -> StatusError:
    """Build a failure `Status`."""
    body: dict[str, Any] = {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Failure",
        "message": message,
        **({"reason": reason} if reason else {}),
    }
    headers: dict[str, str] = {}
    if retry_after:
        details = {**(details or {}), "retryAfterSeconds": retry_after}
        headers["Retry-After"] = str(retry_after)
    if details:
        body["details"] = details
    body["code"] = code  # last, as in kube-apiserver: some clients compare the text of an error
    return StatusError(body, headers)


def _qualified(group: str, resource: str) -> str:
    return f"{resource}.{group}" if group else resource


def _details(group: str, kind: str, name: str) -> dict[str, Any]:
    out = {"name": name, "group": group, "kind": kind}
    return {key: value for key, value in out.items() if value}


def not_found(group: str, resource: str, name: str) -> StatusError:
    return status(
        404,
        "NotFound",
        f'{_qualified(group, resource)} "{name}" not found',
        details=_details(group, resource, name),
    )


def already_exists(group: str, resource: str, name: str) -> StatusError:
    return status(
        409,
        "AlreadyExists",
        f'{_qualified(group, resource)} "{name}" already exists',
        details=_details(group, resource, name),
    )


def conflict(group: str, resource: str, name: str, why: str) -> StatusError:
    return status(
        409,
        "Conflict",
        f'Operation cannot be fulfilled on {_qualified(group, resource)} "{name}": {why}',
        details=_details(group, resource, name),
    )


def invalid(group: str, kind: str, name: str, causes: Sequence[Cause]) -> StatusError:
    """A 422: the object is not valid. Every cause names its field."""
    texts = [f"{cause.field}: {cause.message}" for cause in causes]
    listed = texts[0] if len(texts) == 1 else "[" + ", ".join(texts) + "]"
    kind_name = f"{kind}.{group}" if group else kind
    return status(
        422,
        "Invalid",
        f'{kind_name} "{name}" is invalid: {listed}',
        details={**_details(group, kind, name), "causes": [cause.as_dict() for cause in causes]},
    )


def bad_request(message: str) -> StatusError:
    return status(400, "BadRequest", message)


def unauthorized(message: str = "Unauthorized") -> StatusError:
    return status(401, "Unauthorized", message)


def forbidden(group: str, resource: str, name: str, why: str) -> StatusError:
    target = f'{_qualified(group, resource)} "{name}"' if name else _qualified(group, resource)
    return status(403, "Forbidden", f"{target} is forbidden: {why}", details=_details(group, resource, name))


def method_not_supported(group: str, resource: str, verb: str) -> StatusError:
    return status(
        405,
        "MethodNotAllowed",
        f"{verb} is not supported on resources of kind {_qualified(group, resource)!r}".replace("'", '"'),
        details=_details(group, resource, ""),
    )


def not_acceptable(message: str) -> StatusError:
    return status(406, "NotAcceptable", message)


def unsupported_media_type(message: str) -> StatusError:
    return status(415, "UnsupportedMediaType", message)


def gone(message: str) -> StatusError:
    """A 410 `Expired`: the requested resourceVersion or continue token is too old."""
    return status(410, "Expired", message)


def too_large(message: str) -> StatusError:
    return status(413, "RequestEntityTooLarge", f"Request entity too large: {message}")


def too_many_requests(message: str, retry_after: int = 1) -> StatusError:
    return status(429, "TooManyRequests", message, retry_after=retry_after)


def timeout(message: str) -> StatusError:
    return status(504, "Timeout", message)


def service_unavailable(message: str, retry_after: int = 1) -> StatusError:
    return status(503, "ServiceUnavailable", message, retry_after=retry_after)


def internal_error(message: str) -> StatusError:
    details = {"causes": [{"message": message}]}
    return status(500, "InternalError", f"Internal error occurred: {message}", details=details)


def is_not_found(error: BaseException) -> bool:
    return isinstance(error, StatusError) and error.reason == "NotFound"


def is_already_exists(error: BaseException) -> bool:
    return isinstance(error, StatusError) and error.reason == "AlreadyExists"


def is_conflict(error: BaseException) -> bool:
    return isinstance(error, StatusError) and error.reason == "Conflict"


@contextlib.contextmanager
def ignoring(*expected: Callable[[StatusError], bool]) -> Iterator[None]:
    """Like `contextlib.suppress`, for the errors that a test such as `is_not_found` recognizes."""
    try:
        yield
    except StatusError as error:
        if not any(test(error) for test in expected):
            raise


def is_gone(error: BaseException) -> bool:
    return isinstance(error, StatusError) and error.code == 410
