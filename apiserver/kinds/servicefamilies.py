"""The IP families of a Service: sets missing values and refuses unsupported ones.

This runs before validation and allocation, because it depends on the cluster. `configured` has the cluster's
families, the default one first. Pure; the functions change only the new Service.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal

from apimachinery import field
from apimachinery.api import ServiceSpec
from apimachinery.errors import Cause
from apimachinery.kinds import checks
from apimachinery.kinds.addresses import parse_ip
from apiserver.kinds import ipchecks

FAMILIES = ("IPv4", "IPv6")
SINGLE, PREFER, REQUIRE = "SingleStack", "PreferDualStack", "RequireDualStack"
POLICIES = (PREFER, REQUIRE, SINGLE)
_PerFamily = Literal["clusterIPs", "ipFamilies"]  # the lists with one item for each family


def is_headless(spec: ServiceSpec) -> bool:
    return list(spec.get("clusterIPs") or ()) == ["None"]


def normalize(spec: ServiceSpec, old: ServiceSpec | None) -> None:
    """Set `clusterIPs` from `clusterIP`, for clients that know only one of them.

    Upstream: `normalizeClusterIPs`.
    """
    single, plural = spec.get("clusterIP") or "", spec.get("clusterIPs") or []
    if old is None:
        if single and not plural:
            spec["clusterIPs"] = [single]
        return
    before, all_before = old.get("clusterIP") or "", old.get("clusterIPs") or []
    if single and single != before and not plural:
        spec["clusterIPs"] = [single]
    elif single == before:
        if all_before and not plural:
            spec["clusterIPs"] = list(all_before)
    elif plural == all_before:
        if before and not single:
            spec.pop("clusterIPs", None)
        else:
            spec["clusterIPs"] = [single]


def settle(spec: ServiceSpec, old: ServiceSpec | None, configured: Sequence[str]) -> list[Cause]:
    """Set ipFamilyPolicy and ipFamilies. Causes mean that this cluster does not support the Service.

    Upstream: `initIPFamilies`.
    """
    if spec.get("type") == "ExternalName" or _keeps_preference(spec, old):
        return []
    if "ipFamilyPolicy" not in spec:
        spec["ipFamilyPolicy"] = _policy(spec, old)
    if found := list(validate(spec)):
        return found
    found = [*_reduced(spec, old), *_too_many(spec), *_infer(spec, configured)]
    if found:
        return found
    families: list[str] = spec.setdefault("ipFamilies", []) or []
    if is_headless(spec) and not spec.get("selector"):
        families = families or [configured[0]]
        if spec["ipFamilyPolicy"] != SINGLE and len(families) == 1:
            families = [*families, _other(families[0])]
    else:
        if found := list(_unavailable(spec, configured)):
            return found
        families = families or [configured[0]]
        if spec["ipFamilyPolicy"] != SINGLE and len(families) == 1 and len(configured) == 2:
            families = [*families, _other(families[0])]
    spec["ipFamilies"] = families
    return []


def _keeps_preference(spec: ServiceSpec, old: ServiceSpec | None) -> bool:
    """True if a Service that prefers two families is unchanged.
    It then keeps its families, even if the cluster has changed.

    Upstream: `isMatchingPreferDualStackClusterIPFields`.
    """
    if old is None or old.get("type") != spec.get("type"):
        return False
    same = all((old.get(name) or []) == (spec.get(name) or []) for name in ("clusterIPs", "ipFamilies"))
    return old.get("ipFamilyPolicy") == spec.get("ipFamilyPolicy") == PREFER and same


def _policy(spec: ServiceSpec, old: ServiceSpec | None) -> str:
    if old is not None and old.get("ipFamilyPolicy"):
        return old["ipFamilyPolicy"]
    return REQUIRE if spec.get("clusterIP") == "None" and not spec.get("selector") else SINGLE


def _other(family: str) -> str:
    return FAMILIES[1 - FAMILIES.index(family)]


def family_of(address: str) -> str:
    parsed = parse_ip(address)
    return f"IPv{parsed.version}" if parsed else ""


def _reduced(spec: ServiceSpec, old: ServiceSpec | None) -> Iterator[Cause]:
    """A Service can return to one family only if its policy is SingleStack."""
    if old is None:
        return
    items: dict[_PerFamily, str] = {"clusterIPs": "cluster IP", "ipFamilies": "IP family"}
    for name, what in items.items():
        after, before = spec.get(name) or [], old.get(name) or []
        if spec["ipFamilyPolicy"] == SINGLE:
            if after == before and len(after) > 1:
                spec[name] = after[:1]
        elif after and len(after) < len(before):
            detail = f"must be 'SingleStack' to release the secondary {what}"
            yield field.invalid("spec.ipFamilyPolicy", spec["ipFamilyPolicy"], detail)


def _too_many(spec: ServiceSpec) -> Iterator[Cause]:
    if spec["ipFamilyPolicy"] != SINGLE:
        return
    items: dict[_PerFamily, str] = {"clusterIPs": "cluster IPs", "ipFamilies": "IP families"}
    for name, what in items.items():
        if len(spec.get(name) or ()) == 2:
            detail = f"must be 'RequireDualStack' or 'PreferDualStack' when multiple {what} are specified"
            yield field.invalid("spec.ipFamilyPolicy", SINGLE, detail)


def _infer(spec: ServiceSpec, configured: Sequence[str]) -> Iterator[Cause]:
    """Set the families of the addresses that the client has chosen."""
    addresses = spec.get("clusterIPs") or []
    for at, address in enumerate(addresses if not is_headless(spec) else ()):
        family = family_of(address)
        if at < len(spec.get("ipFamilies") or ()):
            continue
        if family not in configured:
            detail = f"{family} is not configured on this cluster"
            yield field.invalid(f"spec.clusterIPs[{at}]", addresses, detail)
        else:
            spec["ipFamilies"] = [*(spec.get("ipFamilies") or ()), family]


def _unavailable(spec: ServiceSpec, configured: Sequence[str]) -> Iterator[Cause]:
    if spec["ipFamilyPolicy"] == REQUIRE and len(configured) < 2:
        detail = "this cluster is not configured for dual-stack services"
        yield field.invalid("spec.ipFamilyPolicy", REQUIRE, detail)
    for at, family in enumerate(spec.get("ipFamilies") or ()):
        if family not in configured:
            yield field.invalid(f"spec.ipFamilies[{at}]", family, "not configured on this cluster")


# -- validation ---------------------------------------------------------------------------------------------


def validate(spec: ServiceSpec, stored: Sequence[str] = ()) -> Iterator[Cause]:
    """Check that clusterIP, clusterIPs, ipFamilies and ipFamilyPolicy are consistent.
    Addresses in `stored` are accepted unchanged.

    Upstream: `ValidateServiceClusterIPsRelatedFields`.
    """
    if spec.get("type") == "ExternalName":
        return
    addresses, families = list(spec.get("clusterIPs") or ()), list(spec.get("ipFamilies") or ())
    single = spec.get("clusterIP") or ""
    if single and not addresses:
        yield field.required("spec.clusterIPs")
    elif single and addresses[0] != single:
        yield field.invalid("spec.clusterIPs", addresses, "first value must match `clusterIP`")
    elif addresses and not single:
        yield field.invalid("spec.clusterIPs", addresses, "must be empty when `clusterIP` is not specified")
    duplicates = field.duplicate_indexes(families)
    for at, family in enumerate(families):
        if family not in FAMILIES:
            yield field.not_supported(f"spec.ipFamilies[{at}]", family, FAMILIES)
        if at in duplicates:
            yield field.duplicate(f"spec.ipFamilies[{at}]", family)
    yield from checks.supported("spec.ipFamilyPolicy", spec.get("ipFamilyPolicy"), POLICIES)
    yield from _addresses(addresses, families, stored)


def _addresses(addresses: list[str], families: list[str], stored: Sequence[str]) -> Iterator[Cause]:
    wrong: list[Cause] = []
    for at, address in enumerate(addresses):
        if at == 0 and address == "None":
            if len(addresses) > 1:
                detail = "'None' must be the first and only value"
                wrong.append(field.invalid("spec.clusterIPs", addresses, detail))
            continue
        wrong += ipchecks.ip(f"spec.clusterIPs[{at}]", address, stored)
    yield from wrong
    if len(addresses) > 2:
        yield field.invalid("spec.clusterIPs", addresses, "may only hold up to 2 values")
    if wrong or addresses == ["None"]:
        return
    kinds = [family_of(address) for address in addresses]
    if len(kinds) > 1 and len(set(kinds)) == 1:
        detail = "may specify no more than one IP for each IP family"
        yield field.invalid("spec.clusterIPs", addresses, detail)
    for at, (kind, family) in enumerate(zip(kinds, families, strict=False)):
        if family in FAMILIES and kind != family:
            detail = f"expected an {family} value as indicated by `ipFamilies[{at}]`"
            yield field.invalid(f"spec.clusterIPs[{at}]", addresses[at], detail)


def validate_change(spec: ServiceSpec, old: ServiceSpec) -> Iterator[Cause]:
    """The first address and family cannot change.
    The second can be added, and removed if the policy allows it.

    Upstream: `validateUpgradeDowngradeClusterIPs` and `validateUpgradeDowngradeIPFamilies`.
    """
    if "ExternalName" in (spec.get("type"), old.get("type")):
        return
    headless, was_headless = is_headless(spec), is_headless(old)
    if not (headless and was_headless):
        yield from _kept(spec, old, "clusterIPs", "clusterIP")
    if not headless and not was_headless:
        yield from _kept(spec, old, "ipFamilies", "ipFamily")


def _kept(spec: ServiceSpec, old: ServiceSpec, name: _PerFamily, what: str) -> Iterator[Cause]:
    after, before = list(spec.get(name) or ()), list(old.get(name) or ())
    path, shown = f"spec.{name}[0]", after
    if len(after) == len(before):
        for at, (now, then) in enumerate(zip(after, before, strict=True)):
            if now != then:
                where = f"spec.{name}[{at}]" if name == "clusterIPs" else path
                yield field.invalid(where, shown, "may not change once set")
        return
    if not after:
        yield field.invalid(path, shown, f"primary {what} can not be unset")
    elif before and after[0] != before[0]:
        yield field.invalid(path, list(spec.get("clusterIPs") or ()), "may not change once set")
    if len(before) > len(after) == 1 and spec.get("ipFamilyPolicy") != SINGLE:
        detail = f"must be set to 'SingleStack' when releasing the secondary {what}"
        yield field.invalid("spec.ipFamilyPolicy", spec.get("ipFamilyPolicy"), detail)
