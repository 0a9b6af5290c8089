"""Reads PodSecurity's part of `--admission-control-config-file`."""

from __future__ import annotations

from apimachinery.objects import Object
from apiserver.admission.configuration import Section
from apiserver.admission.podsecurity.policy import (
    LATEST,
    LEVELS,
    MODES,
    NO_DEFAULTS,
    Defaults,
    Standard,
    is_version,
)

PLUGIN_VERSIONS = tuple(f"pod-security.admission.config.k8s.io/{name}" for name in ("v1", "v1beta1"))
EXEMPTIONS = ("usernames", "runtimeClasses", "namespaces")


def read_defaults(section: Section | None) -> Defaults:
    """The defaults of PodSecurity. Raises ValueError, which names the fault."""
    if section is None:
        return NO_DEFAULTS
    section.check_type("PodSecurityConfiguration", PLUGIN_VERSIONS)
    return defaults_of(section.document, section.where)


def defaults_of(document: Object, where: str) -> Defaults:
    """The defaults in a PodSecurityConfiguration. Raises ValueError."""
    levels, exempt = document.get("defaults") or {}, document.get("exemptions") or {}
    known = {*MODES, *(f"{mode}-version" for mode in MODES)}
    for part, names in ((levels, known), (exempt, {*EXEMPTIONS})):
        if unknown := sorted({*part} - names):
            raise ValueError(f"{where}: {', '.join(unknown)} is not known")
    standards = [
        Standard(levels.get(mode) or LEVELS[0], levels.get(f"{mode}-version") or LATEST) for mode in MODES
    ]
    for mode, standard in zip(MODES, standards, strict=True):
        if standard.level not in LEVELS or not is_version(standard.version):
            raise ValueError(f"{where}: defaults.{mode}: {standard} is no Pod Security Standard")
    enforce, audit, warn = standards
    users, classes, namespaces = (frozenset(exempt.get(name) or ()) for name in EXEMPTIONS)
    return Defaults(enforce, audit, warn, users, classes, namespaces)
