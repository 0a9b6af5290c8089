"""Rules for single values that several kinds share: ids, keys and paths.

They are those of `apimachinery/pkg/util/validation` and of the helpers in `pkg/apis/core/validation`.
Functions that return texts describe the faults of a value. Those that yield causes also know its field.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from typing import Any

from apimachinery import field, meta
from apimachinery.errors import Cause

INT32_MAX = 2**31 - 1
PROTOCOLS = ("SCTP", "TCP", "UDP")

_SUBDOMAIN_UNDERSCORE = r"_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?(\._?[a-z0-9]([-_a-z0-9]*[a-z0-9])?)*"
_WILDCARD = r"\*\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*"
_KEY = "[-._a-zA-Z0-9]+"
_HEADER = "[-A-Za-z0-9]+"


def between(low: int, high: int) -> str:
    return f"must be between {low} and {high}, inclusive"


def each(path: str, value: str, rule: Callable[[str], Iterable[str]]) -> Iterator[Cause]:
    """One Invalid for each fault that a rule finds."""
    for problem in rule(value):
        yield field.invalid(path, value, problem)


def supported(path: str, value: str | None, allowed: Collection[str]) -> Iterator[Cause]:
    """An enumerated string that may be absent, but not empty."""
    if value is not None and value not in allowed:
        yield field.not_supported(path, value, allowed)


# -- numbers ------------------------------------------------------------------------------------------------


def user_or_group(path: str, value: int | None) -> Iterator[Cause]:
    """A Linux user or group id."""
    if value is not None and not 0 <= value <= INT32_MAX:
        yield field.invalid(path, value, between(0, INT32_MAX))


def token_seconds(path: str, value: int) -> Iterator[Cause]:
    """The lifetime of a service account token."""
    if value < 600:
        yield field.invalid(path, value, "may not specify a duration less than 10 minutes")
    if value > 1 << 32:
        yield field.invalid(path, value, "may not specify a duration larger than 2^32 seconds")


def positive(path: str, value: int | None) -> Iterator[Cause]:
    if value is not None and value <= 0:
        yield field.invalid(path, value, "must be greater than zero")


# -- names and keys -----------------------------------------------------------------------------------------


def subdomain_underscore(value: str) -> list[str]:
    """A DNS subdomain whose labels may contain underscores, as in search domains."""
    found = [] if len(value) <= meta.NAME_LIMIT else [f"must be no more than {meta.NAME_LIMIT} characters"]
    if not re.fullmatch(_SUBDOMAIN_UNDERSCORE, value):
        found.append(
            "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or "
            "'.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for "
            f"validation is '{_SUBDOMAIN_UNDERSCORE}')"
        )
    return found


def wildcard_subdomain(value: str) -> list[str]:
    """A wildcard domain: `*.` and a DNS subdomain."""
    if value.startswith("*.") and not meta.dns1123_subdomain(value[2:]):
        return []
    return [
        "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must "
        "consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character "
        f"(e.g. '*.example.com', regex used for validation is '{_WILDCARD}')"
    ]


def config_key(value: str) -> list[str]:
    """A key of a ConfigMap or Secret. It must also be a valid file name."""
    found = [] if len(value) <= meta.NAME_LIMIT else [f"must be no more than {meta.NAME_LIMIT} characters"]
    if not re.fullmatch(_KEY, value):
        found.append(
            "a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. "
            f"'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '{_KEY}')"
        )
    if value in (".", ".."):
        found.append(f"must not be '{value}'")
    elif value.startswith(".."):
        found.append("must not start with '..'")
    return found


def header_name(value: str) -> list[str]:
    if re.fullmatch(_HEADER, value):
        return []
    return [
        "a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name', regex "
        f"used for validation is '{_HEADER}')"
    ]


def port_name(value: str) -> list[str]:
    """The name of a port (an IANA service name)."""
    found: list[str] = []
    if len(value) > 15:
        found.append("must be no more than 15 characters")
    if not re.fullmatch(r"[-a-z0-9]+", value):
        found.append("must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)")
    if not re.search("[a-z]", value):
        found.append("must contain at least one letter (a-z)")
    if "--" in value:
        found.append("must not contain consecutive hyphens")
    if value.startswith("-") or value.endswith("-"):
        found.append("must not begin or end with a hyphen")
    return found


def port_or_name(path: str, port: int | str) -> Iterator[Cause]:
    if isinstance(port, str):
        yield from each(path, port, port_name)
    elif not 1 <= port <= 65535:
        yield field.invalid(path, port, between(1, 65535))


def signer_name(path: str, value: str) -> Iterator[Cause]:
    """The name of a signer, `example.com/signer`."""
    domain, slash, rest = value.partition("/")
    if not value:
        yield field.required(path)
        return
    if not slash or "/" in rest:
        detail = "must be a fully qualified domain and path of the form 'example.com/signer-name'"
        yield field.invalid(path, value, detail)
        return
    labels = domain.split(".")
    for label in labels:
        for problem in meta.dns1123_label(label):
            yield field.invalid(path, domain, f"validating label {field.quote(label)}: {problem}")
    if len(labels) < 2:
        yield field.invalid(path, domain, "should be a domain with at least two segments separated by dots")
    for label in rest.split("."):
        for problem in meta.dns1123_subdomain(label):
            yield field.invalid(path, rest, f"validating label {field.quote(label)}: {problem}")


# -- paths --------------------------------------------------------------------------------------------------


def no_steps_back(path: str, value: str) -> Iterator[Cause]:
    if ".." in value.split("/"):
        yield field.invalid(path, value, "must not contain '..'")


def below(path: str, value: str) -> Iterator[Cause]:
    """A relative path that stays inside its directory."""
    if value.startswith("/"):
        yield field.invalid(path, value, "must be a relative path")
    yield from no_steps_back(path, value)


def own_file(path: str, value: str) -> Iterator[Cause]:
    """A relative path like `below`, but without the names that the kubelet uses itself (`..data`)."""
    yield from below(path, value)
    if value.startswith("..") and not value.startswith("../"):
        yield field.invalid(path, value, "must not start with '..'")


# -- members ------------------------------------------------------------------------------------------------


def only(value: Mapping[str, Any], allowed: Container[str], path: str, detail: str) -> Iterator[Cause]:
    """Refuse the fields of a decoded struct that are not allowed. Upstream: `validateFieldAllowList`."""
    for name, given in value.items():
        is_unset = given is None or (name == "resources" and not given)  # a container always has this struct
        if name not in allowed and not is_unset:
            yield field.forbidden(f"{path}.{name}", detail)
