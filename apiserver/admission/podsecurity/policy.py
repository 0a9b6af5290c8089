"""Levels and versions of the Pod Security Standards, and the policy in a namespace's labels. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from apimachinery import field
from apimachinery.errors import Cause
from apiserver.admission.podsecurity.checks import BASELINE, CHECKS, RESTRICTED, Check
from componentbase import features

Object = Mapping[str, Any]

PREFIX = "pod-security.kubernetes.io/"
PRIVILEGED, LATEST = "privileged", "latest"
LEVELS = (PRIVILEGED, BASELINE, RESTRICTED)  # each is stricter than the one before
MODES = ("enforce", "audit", "warn")
_VERSION = re.compile(r"v1\.(0|[1-9]\d*)")


class Standard(NamedTuple):
    """A level of the standards and its version (`latest` or `v1.<minor>`)."""

    level: str = PRIVILEGED
    version: str = LATEST

    def __str__(self) -> str:
        return f"{self.level}:{self.version}"

    def is_stricter(self, other: Standard) -> bool:
        """True if the level is higher than the other one. Versions do not count."""
        return LEVELS.index(self.level) > LEVELS.index(other.level)


class Defaults(NamedTuple):
    """The standards for namespaces without labels, and the requests that are never checked."""

    enforce: Standard = Standard()
    audit: Standard = Standard()
    warn: Standard = Standard()
    users: frozenset[str] = frozenset()
    runtime_classes: frozenset[str] = frozenset()
    namespaces: frozenset[str] = frozenset()


NO_DEFAULTS = Defaults()


class Policy(NamedTuple):
    """The policy of a namespace. `wrong` are its invalid labels.
    An invalid level counts as restricted for `enforce` and as privileged for `audit` and `warn`.
    """

    enforce: Standard
    audit: Standard
    warn: Standard
    wrong: tuple[Cause, ...] = ()

    @property
    def limits(self) -> dict[str, Standard]:
        """The standards that are not `privileged`, by mode."""
        pairs = zip(MODES, (self.enforce, self.audit, self.warn), strict=True)
        return {mode: standard for mode, standard in pairs if standard.level != PRIVILEGED}


def is_version(text: str) -> bool:
    """True for `latest` and `v1.<minor>`."""
    return text == LATEST or _VERSION.fullmatch(text) is not None


def policy_of(labels: Mapping[str, str], defaults: Defaults = NO_DEFAULTS) -> Policy:
    found: dict[str, Standard] = {}
    wrong: list[Cause] = []
    for mode in MODES:
        key, fallback = PREFIX + mode, RESTRICTED if mode == "enforce" else PRIVILEGED
        default: Standard = getattr(defaults, mode)
        level, version = labels.get(key, default.level), labels.get(f"{key}-version", default.version)
        if level not in LEVELS:
            detail = f"must be one of {', '.join(LEVELS)}"
            wrong.append(field.invalid(f"metadata.labels[{key}]", level, detail))
            level = fallback
        if not is_version(version):
            detail = 'must be "latest" or "v1.x"'
            wrong.append(field.invalid(f"metadata.labels[{key}-version]", version, detail))
            version = LATEST
        found[mode] = Standard(level, version)
    enforce, warn = found["enforce"], found["warn"]
    follows = PREFIX + "warn" not in labels and labels.get(PREFIX + "enforce") in LEVELS
    if follows and enforce.is_stricter(warn):
        version = warn.version if f"{PREFIX}warn-version" in labels else enforce.version
        warn = Standard(enforce.level, version)
    return Policy(enforce, found["audit"], warn, tuple(wrong))


def checks_of(standard: Standard) -> tuple[Check, ...]:
    """A server that emulates an older version knows no standard of a later one."""
    return _checks_up_to(standard, features.emulated_minor())


@lru_cache(64)
def _checks_up_to(standard: Standard, newest: int) -> tuple[Check, ...]:
    """The checks of a standard, by id: first those of the baseline, then those of `restricted`."""
    if standard.level == PRIVILEGED:
        return ()
    match = _VERSION.fullmatch(standard.version)
    minor = min(int(match[1]), newest) if match else newest
    chosen: dict[str, Check] = {}
    for check in CHECKS:
        if check.since <= minor and (check.level == BASELINE or standard.level == RESTRICTED):
            known = chosen.get(check.id)
            if known is None or known.since < check.since:
                chosen[check.id] = check
    overridden = {name for check in chosen.values() for name in check.overrides}
    kept = [check for check in chosen.values() if check.id not in overridden]
    return tuple(sorted(kept, key=lambda check: (check.level, check.id)))


class Violation(NamedTuple):
    reason: str
    detail: str


def evaluate(standard: Standard, metadata: Object, spec: Object) -> list[Violation]:
    """The violations of a standard by a pod."""
    return [
        Violation(check.reason if isinstance(check.reason, str) else check.reason(metadata, spec), detail)
        for check in checks_of(standard)
        if (detail := check.run(metadata, spec))
    ]


def violations(standard: Standard, metadata: Object, spec: Object) -> str:
    """The violations as `reason (detail), ...`; "" if there are none."""
    return ", ".join(f"{reason} ({detail})" for reason, detail in evaluate(standard, metadata, spec))
