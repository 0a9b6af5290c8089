"""Has the drivers prepare a pod's ResourceClaims before its sandbox starts, and unprepare them after its end.

To *prepare* a claim is to make its devices usable, for example by partitioning a GPU. The driver answers with
names of CDI devices (`cdi.py`), which each container gets for the claims in its `resources.claims`,
and for the extended resources that the pod's status maps to requests of a generated claim.

Invariants:
- A claim is in the checkpoint before any driver hears of it, and until all have unprepared it.
- Pods can share a claim. It is prepared for the first, and unprepared after the last.
- A claim waits until an earlier one of its name is unprepared. The scheduler may have given both one device.
- A driver gets all claims of a pod in one call.
- Each name has its own lock, so a driver that hangs holds up only its pods and those that share their claims.

Upstream: cm/dra/manager.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple
from weakref import WeakValueDictionary

from apimachinery import extendedresources, resourceclaims
from apimachinery import objects as o
from apimachinery.api import Pod, ResourceClaim, ResourceHealth, ResourceStatus
from apimachinery.errors import StatusError
from apimachinery.objects import AnyObject
from apimachinery.resourceclaims import Reference, UnusableClaim
from componentbase import features
from componentbase.log import V2
from componentbase.tasks import forever
from kubeclient.resources import RESOURCECLAIMS
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.devices.checkpoint import CheckpointFile
from kubelet.devices.plugin import DeviceError
from kubelet.dra import checkpoint
from kubelet.dra.checkpoint import ClaimRecord, PreparedDevice
from kubelet.dra.drivers import Drivers
from kubelet.pb import dra_pb2 as pb

log = logging.getLogger(__name__)

CLEAN_UP_PERIOD = 10.0  # seconds


class ClaimManager:
    """The claims of one node's pods. All methods raise `DeviceError`."""

    def __init__(self, root: Path, client: RestClient, drivers: Drivers) -> None:
        self.drivers = drivers
        self._client = client
        self._checkpoint = CheckpointFile(root / checkpoint.FILE, empty=checkpoint.encode([]))
        self._records: dict[str, ClaimRecord] = {}  # by the claim's uid, like the next one
        # A reboot undoes the drivers' work. So for a new sandbox, only what this process has seen counts.
        self._prepared_since_start: set[str] = set()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._is_restored = False

    async def run(self, may_use_devices: Callable[[str], bool], wake_pod: Callable[[str], None]) -> None:
        """Clean up after drivers and pods that have gone, until cancelled. The functions take a pod's uid."""

        def wake_pods_of(driver: str) -> None:
            for uid in {
                uid
                for record in self._records.values()
                if driver in record.drivers
                for uid in record.pod_uids
            }:
                wake_pod(uid)

        self.drivers.on_health_change = wake_pods_of

        async def remove_outdated() -> None:
            self.drivers.expire_health()
            await self._restore_once()
            for uid in {uid for record in self._records.values() for uid in record.pod_uids}:
                try:
                    if not may_use_devices(uid):
                        await self._release_claims(uid)
                except DeviceError as error:  # other pods may have other drivers
                    log.error("Unpreparing pod resources failed", extra={"podUID": uid, "err": error})

        async with asyncio.TaskGroup() as group:
            for name, step in (
                ("claims", remove_outdated),
                ("slices", self.drivers.delete_orphaned_slices),
            ):
                group.create_task(forever(f"orphaned {name}", step, CLEAN_UP_PERIOD, on_beat=True), name=name)

    async def _restore_once(self) -> None:
        if self._is_restored:
            return
        async with self._lock_of("checkpoint"):
            if not self._is_restored:
                self._records = {
                    record.uid: record for record in await self._checkpoint.read(checkpoint.decode)
                }
                self._is_restored = True

    def _lock_of(self, key: str) -> asyncio.Lock:
        """It exists for as long as somebody holds it or waits for it."""
        return self._locks.setdefault(key, asyncio.Lock())

    @contextlib.asynccontextmanager
    async def _locked(self, records: Iterable[ClaimRecord]) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as stack:
            # All take the locks in the same order, so two pods never wait for each other.
            for key in sorted({_key_of(record) for record in records}):
                await stack.enter_async_context(self._lock_of(key))
            yield

    # -- before the pod starts -------------------------------------------------------------------------------

    async def prepare_pod(self, pod: Pod) -> None:
        """Prepare all claims of the pod, also those that no container names, such as for a network."""
        # All are checked first, so that nothing is prepared for a pod that cannot start.
        wanted = [await self._fetch_claim(pod, reference) for reference in resourceclaims.all_references(pod)]
        if not wanted:
            return
        await self._restore_once()
        async with self._locked(wanted):
            for fetched in wanted:
                self._check_for_predecessor(fetched)
            unprepared = {}
            for fetched in wanted:
                record = self._records.setdefault(fetched.uid, fetched)
                if o.uid(pod) not in record.pod_uids:
                    record.pod_uids.append(o.uid(pod))
                if record.uid not in self._prepared_since_start:
                    unprepared[record.uid] = record
            await self._checkpoint.write(checkpoint.encode(self._records.values()))
            await self._prepare_claims(list(unprepared.values()))

    def _check_for_predecessor(self, claim: ClaimRecord) -> None:
        for old in self._records.values():
            if _key_of(old) == _key_of(claim) and old.uid != claim.uid:
                raise DeviceError(
                    f"old ResourceClaim with same name {old.name} and different UID {old.uid} still exists: "
                    "its pod may have been deleted by force"
                )

    async def _fetch_claim(self, pod: Pod, reference: Reference) -> ClaimRecord:
        """A new record for a claim that the pod may use, and whose drivers are here."""
        try:
            name = resourceclaims.require_name(pod, reference)
            claim: ResourceClaim = await self._client.get(RESOURCECLAIMS, name, o.namespace(pod))
            resourceclaims.check_owner(pod, reference, claim)
        except UnusableClaim as error:
            raise DeviceError(str(error)) from error
        except (StatusError, ConnectionFailed, TimeoutError) as error:
            raise DeviceError(f"fetch ResourceClaim {reference.claim_name}: {error}") from error
        if o.uid(pod) not in resourceclaims.consumer_uids(claim):
            who = f"pod {o.name(pod)} ({o.uid(pod)})"
            raise DeviceError(f"{who} is not allowed to use ResourceClaim {name} ({o.uid(claim)})")
        results = o.dig(claim, "status", "allocation", "devices", "results") or ()
        # Without this check, a pod whose driver never comes could never be deleted.
        drivers = {self.drivers.get(result["driver"]).name for result in results}
        return ClaimRecord(o.uid(claim), o.namespace(pod), name, sorted(drivers))

    async def _prepare_claims(self, records: Sequence[ClaimRecord]) -> None:
        devices: dict[str, list[PreparedDevice]] = {record.uid: [] for record in records}
        for driver, claims in _batches(records).items():
            results = await self.drivers.get(driver).prepare(claims)
            for uid, prepared in results.items():
                devices[uid] += [_prepared_device(driver, device) for device in prepared]
        for record in records:
            record.devices = devices[record.uid]
        await self._checkpoint.write(checkpoint.encode(self._records.values()))
        for record in records:
            self._prepared_since_start.add(record.uid)
            log.log(V2, "Prepared claim", extra={"claim": _key_of(record)})

    # -- for each container ----------------------------------------------------------------------------------

    async def cdi_ids_of(self, pod: Pod, container: AnyObject) -> list[str]:
        """The container's CDI devices. For a restart, this needs neither the API nor the drivers."""
        if not _uses(pod, container):
            return []
        await self._restore_once()
        prepared = {record.name for record in self._records_of(o.uid(pod)) if record.devices is not None}
        if any(reference.claim_name not in prepared for reference in resourceclaims.all_references(pod)):
            await self.prepare_pod(pod)  # the sandbox is older than the checkpoint
        cdi_ids: list[str] = []
        for _, devices in self.devices_of(pod, container):
            for device in devices:
                cdi_ids += device.cdi_ids
        return list(dict.fromkeys(cdi_ids))

    def devices_of(self, pod: AnyObject, container: AnyObject) -> Iterator[tuple[str, list[PreparedDevice]]]:
        """For each of the container's prepared claims, its name and the devices that the container gets."""
        return ((use.claim, devices) for use, devices in self._prepared_for(pod, container))

    def health_of(self, pod: AnyObject, container: AnyObject) -> list[ResourceStatus]:
        """What the drivers report on the devices of each of the container's `resources.claims`."""
        statuses: list[ResourceStatus] = []
        for use, devices in self._prepared_for(pod, container):
            by_id = {entry["resourceID"]: entry for entry in map(self._health_of_device, devices)}
            if by_id and use.status_name:
                statuses.append({"name": use.status_name, "resources": list(by_id.values())})
        return statuses

    def _health_of_device(self, device: PreparedDevice) -> ResourceHealth:
        health = self.drivers.health_of(device.driver, device.pool, device.name)
        name = device.cdi_ids[0] if device.cdi_ids else f"{device.driver}/{device.pool}/{device.name}"
        entry: ResourceHealth = {"resourceID": name, "health": health.state}
        if health.message and features.enabled("ResourceHealthStatusMessage"):
            entry["message"] = health.message
        return entry

    def _prepared_for(
        self, pod: AnyObject, container: AnyObject
    ) -> Iterator[tuple[_Use, list[PreparedDevice]]]:
        records = {record.name: record for record in self._records_of(o.uid(pod))}
        for use in _uses(pod, container):
            record = records.get(use.claim)
            if record is None or record.devices is None:
                continue
            wanted = set(use.requests)
            yield (
                use,
                [
                    each
                    for each in record.devices
                    if not (wanted and each.requests) or wanted & {*each.requests}
                ],
            )

    def _records_of(self, pod_uid: str) -> list[ClaimRecord]:
        return [record for record in self._records.values() if pod_uid in record.pod_uids]

    # -- after the pod has ended -----------------------------------------------------------------------------

    async def unprepare_pod(self, pod: Pod) -> None:
        if resourceclaims.has_claims(pod):
            await self._restore_once()
            await self._release_claims(o.uid(pod))

    async def _release_claims(self, pod_uid: str) -> None:
        async with self._locked(self._records_of(pod_uid)):
            # They are looked up again, because the pod's worker and the clean-up can both come here.
            records = self._records_of(pod_uid)
            await self._unprepare_claims([record for record in records if record.pod_uids == [pod_uid]])
            for record in records:
                record.pod_uids.remove(pod_uid)
            await self._checkpoint.write(checkpoint.encode(self._records.values()))

    async def _unprepare_claims(self, records: Sequence[ClaimRecord]) -> None:
        self._prepared_since_start -= {record.uid for record in records}  # even if only some drivers succeed
        for driver, claims in _batches(records).items():
            await self.drivers.get(driver).unprepare(claims)
        for record in records:
            del self._records[record.uid]
            log.log(V2, "Unprepared claim", extra={"claim": _key_of(record)})


class _Use(NamedTuple):
    """A claim of which a container gets devices."""

    claim: str
    requests: list[str]  # none means all
    status_name: str  # in `allocatedResourcesStatus`; "" for a generated claim, which upstream omits there


def _uses(pod: AnyObject, container: AnyObject) -> list[_Use]:
    uses = []
    for used in o.dig(container, "resources", "claims") or ():
        names = {reference.entry: reference.claim_name for reference in resourceclaims.references(pod)}
        requests = [used["request"]] if used.get("request") else []
        uses.append(
            _Use(names.get(used["name"], ""), requests, "claim:" + "/".join([used["name"], *requests]))
        )
    mappings = extendedresources.mappings(pod)
    if requests := [each["requestName"] for each in mappings if each["containerName"] == container["name"]]:
        uses.append(_Use(extendedresources.claim_name(pod), requests, ""))
    return uses


def _key_of(record: ClaimRecord) -> str:
    return f"{record.namespace}/{record.name}"


def _batches(records: Iterable[ClaimRecord]) -> dict[str, list[pb.Claim]]:
    """The claims for each driver."""
    batches: dict[str, list[pb.Claim]] = {}
    for record in records:
        claim = pb.Claim(namespace=record.namespace, uid=record.uid, name=record.name)
        for driver in record.drivers:
            batches.setdefault(driver, []).append(claim)
    return batches


def _prepared_device(driver: str, device: pb.Device) -> PreparedDevice:
    # A container names a request, whichever of its subrequests was chosen.
    requests = [name.partition("/")[0] for name in device.request_names]
    return PreparedDevice(driver, device.pool_name, device.device_name, requests, list(device.cdi_device_ids))
