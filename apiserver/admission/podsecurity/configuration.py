"""Reads PodSecurity's part of `--admission-control-config-file`."""

from __future__ import annotations

from apimachinery import meta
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
SCHEMA = {
    "defaults": {name: str for mode in MODES for name in (mode, f"{mode}-version")},
    "exemptions": {"usernames": [str], "runtimeClasses": [str], "namespaces": [str]},
}
NAME_CHECKS = {"runtimeClasses": meta.dns1123_subdomain, "namespaces": meta.dns1123_label}


def read_defaults(section: Section | None) -> Defaults:
    """The defaults of PodSecurity. Raises ValueError, which names the fault."""
    if section is None:
        return NO_DEFAULTS
    with section.file.locating():
        section.file.check_type("PodSecurityConfiguration", PLUGIN_VERSIONS)
        document = section.file.decode(SCHEMA)
        enforce, audit, warn = (_standard(document.get("defaults", {}), mode) for mode in MODES)
        exemptions = document.get("exemptions", {})
        users = _exempt_names(exemptions, "usernames")
        classes = _exempt_names(exemptions, "runtimeClasses")
        namespaces = _exempt_names(exemptions, "namespaces")
    return Defaults(enforce, audit, warn, users, classes, namespaces)


def _standard(defaults: Object, mode: str) -> Standard:
    standard = Standard(defaults.get(mode) or LEVELS[0], defaults.get(f"{mode}-version") or LATEST)
    if standard.level not in LEVELS or not is_version(standard.version):
        raise ValueError(f"defaults.{mode}: {standard} is no Pod Security Standard")
    return standard


def _exempt_names(exemptions: Object, field: str) -> frozenset[str]:
    names: set[str] = set()
    for index, name in enumerate(exemptions.get(field, ())):
        where = f"exemptions.{field}[{index}]"
        if not name:
            raise ValueError(f"{where}: must not be empty")
        if name in names:
            raise ValueError(f"{where}: {name} appears twice")
        if field in NAME_CHECKS and (problems := NAME_CHECKS[field](name)):
            raise ValueError(f"{where}: {problems[0]}")
        names.add(name)
    return frozenset(names)
