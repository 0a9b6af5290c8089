"""Mounts the CSI volumes of pods, and unmounts them.

A volume is staged once on the node and published once for each pod. All calls are idempotent (the CSI
specification demands it), so an interrupted step is simply repeated. A mounted volume needs no driver: pods
keep running while the driver restarts.

A driver may finish a call that was cancelled. So mounting always runs to completion, also for a pod that is
deleted meanwhile. Unmounting waits for it.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Coroutine, Mapping
from functools import partial
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

import orjson

from apimachinery import objects as o
from apimachinery.api import Pod
from componentbase.clock import Clock
from componentbase.csi.client import DriverFailure
from componentbase.csi.pb import csi_pb2 as pb
from componentbase.tasks import Background
from kubelet.objects.payload import AttachLimitExceeded, TokenRequest, VolumeError
from kubelet.objects.source import Objects
from kubelet.volumes.csi import model
from kubelet.volumes.csi.attachments import Attachments
from kubelet.volumes.csi.driver import QUICK, Driver
from kubelet.volumes.csi.model import Capability, CsiVolume
from kubelet.volumes.csi.records import PUBLISHED, STAGED, Record, Records, is_complete, record_of
from kubelet.volumes.csi.registration import Drivers
from kubelet.volumes.expansion import Grow
from kubelet.volumes.host import give_to_group

log = logging.getLogger(__name__)

REPUBLISH = 50.0  # seconds between two NodePublishVolume for drivers with requiresRepublish; pods sync at 60


class CsiVolumes:
    """The CSI volumes of this node's pods."""

    def __init__(
        self,
        records: Records,
        drivers: Drivers,
        attachments: Attachments,
        objects: Objects,
        clock: Clock,
        tasks: Background,
    ) -> None:
        self.records, self.drivers, self.attachments = records, drivers, attachments
        self._objects, self._clock, self._tasks = objects, clock, tasks
        self._locks: WeakValueDictionary[tuple[str, str], asyncio.Lock] = WeakValueDictionary()
        self._mounted: dict[Path, tuple[CsiVolume, float]] = {}  # with the time of the next publication
        attachments.restore(
            ((uid, each.name), f"kubernetes.io/csi/{each.driver}^{each.handle}")
            for uid, each in records.of_pods()
            if each.attachment
        )

    @contextlib.asynccontextmanager
    async def lock(self, driver: str, handle: str) -> AsyncIterator[None]:
        """One step at a time for each volume, as the CSI specification recommends. A pod has no driver."""
        async with self._locks.setdefault((driver, handle), asyncio.Lock()):
            yield

    # -- mounting --------------------------------------------------------------------------------------------

    async def mount(self, pod: Pod, volume: CsiVolume) -> Path:
        """Mount a volume for a pod. Returns its path. Raises `VolumeError`, OSError, `ConfigError`."""
        uid = pod["metadata"]["uid"]
        directory = self.records.published(uid, volume.name)
        if directory not in self._mounted and await asyncio.to_thread(is_complete, directory):
            self._mounted[directory] = volume, 0.0
        if directory not in self._mounted:
            rules = model.rules_of(await self._objects.csi_driver(volume.driver))
            model.check_lifecycle(volume, rules)
            driver, context = self.drivers.get(volume.driver), await self._context(uid, volume, rules)
            await self._to_completion(pod, volume, self._first(driver, pod, volume, rules, context))
        return directory / PUBLISHED

    async def republish(self, pod: Pod, path: Path) -> None:
        """Publish the volume at `path` again, if its driver wants that (KEP-1855) and it is time."""
        volume, due = self._mounted.get(path.parent, (None, 0.0))
        if volume is None or due > self._clock.monotonic():
            return
        rules = model.rules_of(await self._objects.csi_driver(volume.driver))
        if path.parent in self._mounted:
            self._mounted[path.parent] = volume, self._next(rules)
        if rules.get("requiresRepublish"):
            context = await self._context(pod["metadata"]["uid"], volume, rules)
            await self._to_completion(pod, volume, self._again(pod, volume, rules, context))

    async def _context(self, uid: str, volume: CsiVolume, rules: Mapping[str, Any]) -> Mapping[str, str]:
        """The attacher's data for the driver, once the volume is attached. Raises `VolumeError`."""
        if not model.needs_attaching(volume, rules):
            return {}
        try:
            return await self.attachments.wait(uid, volume, limited=bool(rules.get(model.UPDATE_PERIOD)))
        except AttachLimitExceeded:
            await self.drivers.recount(volume.driver)
            raise

    async def _to_completion(self, pod: Pod, volume: CsiVolume, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` with the pod's and the volume's lock. It goes on if the caller is cancelled."""
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        async def run() -> None:
            try:
                async with self.lock("", pod["metadata"]["uid"]), self.lock(volume.driver, volume.handle):
                    await work
            except Exception as error:
                if not done.done():
                    done.set_exception(error)
            finally:
                work.close()
                if not done.done():
                    done.set_result(None)

        self._tasks.spawn(f"mount/{volume.name}", run())
        await done

    async def _first(
        self,
        driver: Driver,
        pod: Pod,
        volume: CsiVolume,
        rules: Mapping[str, Any],
        context: Mapping[str, str],
    ) -> None:
        directory = self.records.published(pod["metadata"]["uid"], volume.name)
        attached = model.needs_attaching(volume, rules)
        record = record_of(volume, model.attachment_name(volume, self.records.node) if attached else "")
        await asyncio.to_thread(self.records.write, directory, record, unfinished=True)
        usage = _usage_of(driver, pod, volume, rules)
        if not volume.inline and Capability.STAGE_UNSTAGE_VOLUME in driver.capabilities:
            await self._stage(driver, volume, usage, context)
        await self._publish(driver, pod, volume, rules, usage, context)
        security = pod["spec"].get("securityContext") or {}
        group = security.get("fsGroup")
        if group is not None and not usage.mount.volume_mount_group and model.takes_group(volume, rules):
            always = security.get("fsGroupChangePolicy") != "OnRootMismatch"
            await asyncio.to_thread(give_to_group, directory / PUBLISHED, group, always=always)
        await asyncio.to_thread(self.records.write, directory, record)
        self._mounted[directory] = volume, self._next(rules)

    def _next(self, rules: Mapping[str, Any]) -> float:
        return self._clock.monotonic() + REPUBLISH if rules.get("requiresRepublish") else float("inf")

    async def _stage(
        self, driver: Driver, volume: CsiVolume, usage: pb.VolumeCapability, context: Mapping[str, str]
    ) -> None:
        directory = self.records.staged(volume.driver, volume.handle)
        await asyncio.to_thread(self.records.write, directory, record_of(volume))
        await asyncio.to_thread((directory / STAGED).mkdir, mode=0o750, exist_ok=True)
        request = pb.NodeStageVolumeRequest(
            volume_id=volume.handle,
            publish_context=context,
            staging_target_path=str(directory / STAGED),
            volume_capability=usage,
            secrets=await self.secrets(volume, "stage"),
            volume_context=volume.attributes,
        )
        await driver.call("NodeStageVolume", request)

    async def _publish(
        self,
        driver: Driver,
        pod: Pod,
        volume: CsiVolume,
        rules: Mapping[str, Any],
        usage: pb.VolumeCapability,
        context: Mapping[str, str],
    ) -> None:
        about, secrets = model.pod_context(pod, volume, rules), await self.secrets(volume, "publish")
        if requests := model.token_requests(rules):
            path = secrets if rules.get("serviceAccountTokenInSecrets") else about
            path[model.TOKENS] = await self._tokens(pod, requests)
        request = pb.NodePublishVolumeRequest(
            volume_id=volume.handle,
            publish_context=context,
            staging_target_path=self.staging_path(driver, volume.handle, inline=volume.inline),
            target_path=str(self.records.published(pod["metadata"]["uid"], volume.name) / PUBLISHED),
            volume_capability=usage,
            readonly=volume.read_only,
            secrets=secrets,
            volume_context=about,
        )
        await driver.call("NodePublishVolume", request)

    async def _again(
        self, pod: Pod, volume: CsiVolume, rules: Mapping[str, Any], context: Mapping[str, str]
    ) -> None:
        """Repeat the first publication, unless the volume was unmounted meanwhile."""
        if self.records.published(pod["metadata"]["uid"], volume.name) in self._mounted:
            driver = self.drivers.get(volume.driver)
            await self._publish(driver, pod, volume, rules, _usage_of(driver, pod, volume, rules), context)

    def staging_path(self, driver: Driver, handle: str, *, inline: bool) -> str:
        """The path where a volume is staged; "" if its driver does not stage volumes."""
        if inline or Capability.STAGE_UNSTAGE_VOLUME not in driver.capabilities:
            return ""
        return str(self.records.staged(driver.name, handle) / STAGED)

    async def secrets(self, volume: CsiVolume, call: str) -> dict[str, str]:
        """The Secret for a call to the driver; empty if the volume names none."""
        if call not in volume.secrets:
            return {}
        namespace, name = volume.secrets[call]
        found = await self._objects.secret(namespace, name)
        if found is None:
            raise VolumeError(f'secret "{namespace}/{name}" not found')
        return model.secret_values(found)

    async def _tokens(self, pod: Pod, requests: list[TokenRequest]) -> str:
        """The pod's tokens by audience, as JSON."""
        out = {}
        for request in requests:
            token = await self._objects.fresh_token(pod, request)
            out[request.audience] = {
                "token": token.value,
                "expirationTimestamp": o.format_time(token.expires_at),
            }
        return orjson.dumps(out).decode()

    # -- unmounting ------------------------------------------------------------------------------------------

    async def unmount(self, uid: str) -> None:
        """Unmount all CSI volumes of a pod. Idempotent. Raises OSError if a driver cannot do it now."""
        async with self.lock("", uid):
            for _, record in await asyncio.to_thread(self.records.of_pods, uid):
                async with self.lock(record.driver, record.handle):
                    await self._unpublish(uid, record)
                    await self._unstage(record)
        await self.attachments.release(uid)

    async def _unpublish(self, uid: str, record: Record) -> None:
        directory = self.records.published(uid, record.name)
        request = pb.NodeUnpublishVolumeRequest(
            volume_id=record.handle, target_path=str(directory / PUBLISHED)
        )
        await self._driver(record).call("NodeUnpublishVolume", request)
        await asyncio.to_thread(self.records.clear, directory)
        self._mounted.pop(directory, None)

    async def _unstage(self, record: Record) -> None:
        """Unstage a volume, unless another pod of this node uses it."""
        if await asyncio.to_thread(self._unused, record):
            directory = self.records.staged(record.driver, record.handle)
            request = pb.NodeUnstageVolumeRequest(
                volume_id=record.handle, staging_target_path=str(directory / STAGED)
            )
            await self._driver(record).call("NodeUnstageVolume", request)
            await asyncio.to_thread(self.records.clear, directory)

    def _unused(self, record: Record) -> bool:
        same = (record.driver, record.handle)
        if all((each.driver, each.handle) != same for each in self.records.of_node()):
            return False
        return all((each.driver, each.handle) != same for _, each in self.records.of_pods())

    def _driver(self, record: Record) -> Driver:
        try:
            return self.drivers.get(record.driver)
        except VolumeError as error:
            raise DriverFailure(f"volume {record.name} not unmounted: {error}") from error

    async def sweep(self) -> None:
        """Unstage volumes that a kubelet left staged when it was interrupted."""
        for record in await asyncio.to_thread(self.records.of_node):
            async with self.lock(record.driver, record.handle):
                with contextlib.suppress(DriverFailure):
                    await self._unstage(record)

    # -- expansion -------------------------------------------------------------------------------------------

    async def growers(self) -> dict[str, Grow]:
        """The functions that expand the mounted volumes, by the names of their PersistentVolumes."""
        found = await asyncio.to_thread(self.records.of_pods)
        return {record.name: partial(self._expand, uid, record) for uid, record in found if not record.inline}

    async def _expand(self, uid: str, record: Record, volume: Mapping[str, Any], size: int) -> None:
        """Call the driver, if it has a part in expansions. Raises `DriverFailure`, `VolumeError`."""
        driver = self.drivers.get(record.driver)
        if Capability.EXPAND_VOLUME not in driver.capabilities:
            return
        wanted = model.persistent(volume)
        async with self.lock(record.driver, record.handle):
            request = pb.NodeExpandVolumeRequest(
                volume_id=record.handle,
                volume_path=str(self.records.published(uid, record.name) / PUBLISHED),
                capacity_range=pb.CapacityRange(required_bytes=size),
                staging_target_path=self.staging_path(driver, record.handle, inline=False),
                volume_capability=model.capability(wanted, driver.capabilities),
                secrets=await self.secrets(wanted, "expand"),
            )
            await driver.call("NodeExpandVolume", request)

    # -- usage -----------------------------------------------------------------------------------------------

    async def usage(self, pod: Pod) -> dict[str, dict[str, int]]:
        """The usage of a pod's volumes, by the record's name. Volumes without a response are left out."""
        uid = pod["metadata"]["uid"]
        records = [record for _, record in await asyncio.to_thread(self.records.of_pods, uid)]
        responses = await asyncio.gather(*(self._usage(uid, record) for record in records))
        return {
            record.name: model.volume_stats(each)
            for record, each in zip(records, responses, strict=True)
            if each is not None
        }

    async def _usage(self, uid: str, record: Record) -> pb.NodeGetVolumeStatsResponse | None:
        try:
            driver = self.drivers.get(record.driver)
            if Capability.GET_VOLUME_STATS not in driver.capabilities:
                return None
            request = pb.NodeGetVolumeStatsRequest(
                volume_id=record.handle,
                volume_path=str(self.records.published(uid, record.name) / PUBLISHED),
                staging_target_path=self.staging_path(driver, record.handle, inline=record.inline),
            )
            response: pb.NodeGetVolumeStatsResponse = await driver.call("NodeGetVolumeStats", request, QUICK)
        except (VolumeError, DriverFailure) as error:
            log.debug("usage of a volume not read: %s", error, extra={"volume": record.name})
            return None
        return response


def _usage_of(driver: Driver, pod: Pod, volume: CsiVolume, rules: Mapping[str, Any]) -> pb.VolumeCapability:
    """The pod's use of the volume. It names the fsGroup if the driver applies that itself."""
    group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
    delegated = group if Capability.VOLUME_MOUNT_GROUP in driver.capabilities else None
    return model.capability(model.labelled(volume, rules), driver.capabilities, delegated)
