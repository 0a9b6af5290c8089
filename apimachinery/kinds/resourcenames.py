"""The names of resources, and their units (`pkg/apis/core/helper`).

Names without a domain are Kubernetes' own. Names with a domain are extended resources, which are
integers and never overcommitted.
"""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import field, meta, quantity
from apimachinery.errors import Cause
from apimachinery.kinds import common

COMPUTE = frozenset({"cpu", "memory", "ephemeral-storage"})
COUNTED = frozenset(
    {
        "configmaps",
        "persistentvolumeclaims",
        "pods",
        "replicationcontrollers",
        "resourcequotas",
        "secrets",
        "services",
        "services.loadbalancers",
        "services.nodeports",
    }
)
QUOTA = (
    COMPUTE
    | COUNTED
    | {f"{prefix}.{name}" for prefix in ("limits", "requests") for name in COMPUTE}
    | {"requests.storage"}
)
STANDARD = QUOTA | {"storage"}
HUGE_PAGES = "hugepages-"


def is_native(name: str) -> bool:
    return "/" not in name or "kubernetes.io/" in name


def is_extended(name: str) -> bool:
    """True for an extended resource, which a device plugin provides."""
    if is_native(name) or name.startswith("requests."):
        return False
    return not meta.qualified_name(f"requests.{name}")


def may_overcommit(name: str) -> bool:
    return is_native(name) and not name.startswith(HUGE_PAGES)


def is_quota(name: str) -> bool:
    return name in QUOTA or name.startswith((HUGE_PAGES, f"requests.{HUGE_PAGES}"))


def known(path: str, name: str) -> Iterator[Cause]:
    """A standard name, or one with a domain."""
    problems = meta.qualified_name(name)
    for problem in problems:
        yield field.invalid(path, name, problem)
    if not problems and "/" not in name and name not in STANDARD and not is_quota(name):
        yield field.invalid(path, name, "must be a standard resource type or fully qualified")


def of_container(path: str, name: str) -> Iterator[Cause]:
    yield from known(path, name)
    if "/" not in name:
        if name not in COMPUTE and not name.startswith(HUGE_PAGES):
            yield field.invalid(path, name, "must be a standard resource for containers")
    elif not is_native(name) and not is_extended(name):
        yield field.invalid(path, name, "doesn't follow extended resource name standard")


def of_quota(path: str, name: str) -> Iterator[Cause]:
    yield from known(path, name)
    if "/" not in name and not is_quota(name):
        yield field.invalid(path, name, "must be a standard resource for quota")


def amount(path: str, name: str, value: str) -> Iterator[Cause]:
    """An amount that is not negative, and an integer if the resource is counted."""
    yield from common.amount(path, value)
    if (name in COUNTED or is_extended(name)) and quantity.parse(value).milli() % 1000:
        yield field.invalid(path, quantity.canonical(value), "must be an integer")
