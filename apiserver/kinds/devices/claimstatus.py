"""The status of a ResourceClaim: its allocation, its consumers, and what drivers report (KEP-4817)."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from apimachinery import field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import dig, spec_of, status_of
from apimachinery.kinds.pod.placement import validate_node_selector
from apimachinery.objects import Object
from apiserver.kinds import ipchecks, statusconditions
from apiserver.kinds.devices import parts

MAX_CONSUMERS, MAX_RESULTS, MAX_CONFIGS = 256, 32, 64
MAX_CONDITIONS, MAX_ADDRESSES = 8, 16
_UUID = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_MAX_LENGTHS = {"interfaceName": 256, "hardwareAddress": 128}


def prepare(new: Object, old: Object) -> None:
    """Only the status changes. A report goes with its device, because whoever deallocates may not know it."""
    freed = _allocated_devices(old) - _allocated_devices(new)
    if freed and status_of(new).get("devices"):
        reports = new["status"].pop("devices")
        if kept := [report for report in reports if _device_id(report) not in freed]:
            new["status"]["devices"] = kept


def _device_id(entry: Mapping[str, Any]) -> str:
    return "/".join(entry[name] for name in ("driver", "pool", "device", "shareID") if entry.get(name))


def _allocated_devices(claim: Object) -> set[str]:
    return set(map(_device_id, dig(claim, "status", "allocation", "devices", "results") or ()))


def validate(new: Object, old: Object) -> Iterator[Cause]:
    status, before = status_of(new), status_of(old)
    reserved = status.get("reservedFor") or []
    yield from parts.at_most("status.reservedFor", reserved, MAX_CONSUMERS)
    yield from field.duplicates("status.reservedFor", [consumer.get("uid") for consumer in reserved])
    for at, consumer in enumerate(reserved):
        for name in ("resource", "name", "uid"):
            if not consumer.get(name):
                yield field.required(f"status.reservedFor[{at}].{name}")
    if reserved and not status.get("allocation"):
        yield field.forbidden("status.reservedFor", "may not be specified when `allocated` is not set")
    elif o.is_terminating(new) and any(item not in (before.get("reservedFor") or ()) for item in reserved):
        detail = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set"
        yield field.forbidden("status.reservedFor", detail)
    if before.get("allocation") and status.get("allocation"):
        yield from common.immutable("status.allocation", status["allocation"], before["allocation"])
    elif allocation := status.get("allocation"):
        yield from _allocation(allocation, parts.request_names(spec_of(new)))
    yield from _reports(status.get("devices") or [], _allocated_devices(new))


def _allocation(allocation: Mapping[str, Any], names: set[str]) -> Iterator[Cause]:
    path = "status.allocation.devices"
    yield from _results(dig(allocation, "devices", "results") or [], names, f"{path}.results")
    configs = dig(allocation, "devices", "config") or []
    yield from parts.at_most(f"{path}.config", configs, MAX_CONFIGS)
    for at, config in enumerate(configs):
        here = f"{path}.config[{at}]"
        yield from common.one_of(f"{here}.source", config.get("source"), ("FromClaim", "FromClass"))
        yield from parts.known_requests(config, names, f"{here}.requests")
        yield from parts.opaque_config(config.get("opaque"), f"{here}.opaque")
    if allocation.get("nodeSelector") is not None:
        yield from validate_node_selector(allocation["nodeSelector"], "status.allocation.nodeSelector")


def _results(results: Sequence[Mapping[str, Any]], names: set[str], path: str) -> Iterator[Cause]:
    """Validate the allocated devices, each with its request."""
    yield from parts.at_most(path, results, MAX_RESULTS)
    for at, result in enumerate(results):
        here, request = f"{path}[{at}]", result.get("request") or ""
        if request not in names:
            yield field.invalid(f"{here}.request", request, parts.UNKNOWN_REQUEST)
        yield from _device_reference(result, here)
        yield from parts.binding_conditions(result, here)
        yield from parts.tolerations(result, here)


def _device_reference(entry: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from parts.driver_name(entry.get("driver") or "", f"{path}.driver")
    yield from parts.pool_name(entry.get("pool") or "", f"{path}.pool")
    yield from common.label(f"{path}.device", entry.get("device") or "")
    if "shareID" in entry and not _UUID.fullmatch(entry["shareID"]):
        yield field.invalid(f"{path}.shareID", entry["shareID"], "must be a UUID in lower case, with dashes")


def _reports(reports: Sequence[Mapping[str, Any]], allocated: set[str]) -> Iterator[Cause]:
    yield from field.duplicates("status.devices", [_device_id(report) for report in reports])
    for at, report in enumerate(reports):
        here = f"status.devices[{at}]"
        yield from _device_reference(report, here)
        if _device_id(report) not in allocated:
            yield field.invalid(here, _device_id(report), "must be an allocated device in the claim")
        conditions = report.get("conditions") or []
        yield from parts.at_most(f"{here}.conditions", conditions, MAX_CONDITIONS)
        yield from statusconditions.validate(conditions, f"{here}.conditions")
        if report.get("data") is not None:
            yield from parts.json_object(report["data"], f"{here}.data")
        yield from _network_data(report.get("networkData") or {}, f"{here}.networkData")


def _network_data(data: Mapping[str, Any], path: str) -> Iterator[Cause]:
    for name, limit in _MAX_LENGTHS.items():
        if len(data.get(name, "").encode()) > limit:
            yield field.too_long(f"{path}.{name}", limit)
    addresses = data.get("ips") or []
    yield from parts.at_most(f"{path}.ips", addresses, MAX_ADDRESSES)
    yield from field.duplicates(f"{path}.ips", addresses)
    for at, text in enumerate(addresses):
        parsed = ipchecks.parse_cidr(text)
        if parsed is None:
            detail = "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)"
            yield field.invalid(f"{path}.ips[{at}]", text, detail)
            continue
        address, network = parsed
        canonical = f"{address}/{network.prefixlen}"
        if text != canonical:
            yield field.invalid(f"{path}.ips[{at}]", text, f'must be in canonical form ("{canonical}")')
