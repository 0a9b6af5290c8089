"""Has the drivers prepare a pod's ResourceClaims before its sandbox starts, and unprepare them after its end.

To *prepare* a claim is to make its devices usable, for example by partitioning a GPU. The driver answers with
names of CDI devices (`cdi.py`), which each container gets for the claims in its `resources.claims`.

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
from weakref import WeakValueDictionary

from apimachinery import objects as o
from apimachinery import resourceclaims
from apimachinery.api import Pod, ResourceClaim
from apimachinery.errors import StatusError
from apimachinery.objects import AnyObject
from apimachinery.resourceclaims import Reference, UnusableClaim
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

    async def run(self, may_use_devices: Callable[[str], bool]) -> None:
        """Clean up after drivers and pods that have gone, until cancelled. The function takes a pod's uid."""

        async def unprepare_orphans() -> None:
            await self._restore_once()
            for uid in {uid for record in self._records.values() for uid in record.pod_uids}:
                try:
                    if not may_use_devices(uid):
                        await self._release_claims(uid)
                except DeviceError as error:  # other pods may have other drivers
                    log.error("Unpreparing pod resources failed", extra={"podUID": uid, "err": error})

        async with asyncio.TaskGroup() as group:
            for name, step in (
                ("claims", unprepare_orphans),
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
        wanted = [await self._fetch_claim(pod, reference) for reference in resourceclaims.references(pod)]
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
        if not o.dig(container, "resources", "claims"):
            return []
        await self._restore_once()
        prepared = {record.name for record in self._records_of(o.uid(pod)) if record.devices is not None}
        if any(reference.claim_name not in prepared for reference in resourceclaims.references(pod)):
            await self.prepare_pod(pod)  # the sandbox is older than the checkpoint
        cdi_ids: list[str] = []
        for _, devices in self.devices_of(pod, container):
            for device in devices:
                cdi_ids += device.cdi_ids
        return list(dict.fromkeys(cdi_ids))

    def devices_of(self, pod: AnyObject, container: AnyObject) -> Iterator[tuple[str, list[PreparedDevice]]]:
        """For each of the container's prepared claims, its name and the devices that the container gets."""
        claim_names = {reference.entry: reference.claim_name for reference in resourceclaims.references(pod)}
        records = {record.name: record for record in self._records_of(o.uid(pod))}
        for used in o.dig(container, "resources", "claims") or ():
            record = records.get(claim_names.get(used["name"], ""))
            if record is None or record.devices is None:
                continue
            devices = record.devices
            if request := used.get("request"):
                devices = [device for device in devices if not device.requests or request in device.requests]
            yield record.name, devices

    def _records_of(self, pod_uid: str) -> list[ClaimRecord]:
        return [record for record in self._records.values() if pod_uid in record.pod_uids]

    # -- after the pod has ended -----------------------------------------------------------------------------

    async def unprepare_pod(self, pod: Pod) -> None:
        if pod["spec"].get("resourceClaims"):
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
