"""The calls to the Node service of CSI drivers. `states` decides which comes next."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import orjson

from apimachinery import objects as o
from apimachinery.api import Pod
from componentbase import mountinfo
from componentbase.csi.client import DriverFailure
from componentbase.csi.pb import csi_pb2 as pb
from componentbase.csi.volumes import CSI, driver_and_handle
from kubelet.objects.payload import AttachLimitExceeded, TokenRequest, VolumeError
from kubelet.objects.source import Objects
from kubelet.volumes import ownership, selinux
from kubelet.volumes.attachments import Attachment, Attachments
from kubelet.volumes.csi import model
from kubelet.volumes.csi.driver import QUICK, Driver
from kubelet.volumes.csi.model import Capability, CsiVolume
from kubelet.volumes.csi.records import PUBLISHED, STAGED, Records, clear, is_mounted
from kubelet.volumes.csi.registration import Drivers
from kubelet.volumes.mounter import Description, PodVolume, read_secret
from kubelet.volumes.states import Disk, Target, unidentified_name

log = logging.getLogger(__name__)


@dataclass
class CsiVolumes:
    """The `Mounter` of CSI volumes."""

    records: Records
    drivers: Drivers
    attachments: Attachments
    objects: Objects
    plugins = (CSI,)

    def reconstruct(self) -> list[Disk]:
        return self.records.reconstruct()

    async def describe(self, volume: PodVolume) -> Description:
        csi = _csi_of(volume)
        rules = await self._rules(csi)
        if not volume.has_started:
            model.check_lifecycle(csi, rules)
        target = Target(volume.uid, CSI, csi.name)
        return Description(csi.unique_name, target, model.needs_attaching(csi, rules), not csi.inline)

    def path(self, volume: PodVolume) -> Path:
        return self.records.published(volume.uid, _csi_of(volume).name) / PUBLISHED

    async def needs_republish(self, volume: PodVolume) -> bool:
        return bool((await self._rules(_csi_of(volume))).get("requiresRepublish"))

    # -- the way up ------------------------------------------------------------------------------------------

    async def wait_for_attachment(self, volume: PodVolume) -> Attachment:
        csi = _csi_of(volume)
        rules = await self._rules(csi)
        if not model.needs_attaching(csi, rules):
            return Attachment()
        self.drivers.get(csi.driver)  # the event should name a missing driver, not a timeout
        try:
            limit_can_change = bool(rules.get(model.UPDATE_PERIOD))
            return await self.attachments.wait(csi.unique_name, csi.name, stop_if_full=limit_can_change)
        except AttachLimitExceeded:
            await self.drivers.recount(csi.driver)
            raise

    async def stage(self, volume: PodVolume, attachment: Attachment) -> None:
        csi = _csi_of(volume)
        driver = self.drivers.get(csi.driver)
        if not self._staging_path(driver, csi):
            return
        directory = self.records.staged(csi.unique_name)
        request = pb.NodeStageVolumeRequest(
            volume_id=csi.handle,
            publish_context=attachment.publish_context,
            staging_target_path=str(directory / STAGED),
            volume_capability=_capability(driver, volume),
            secrets=await self._secrets(csi, "stage"),
            volume_context=csi.attributes,
        )

        def write_record() -> None:
            self.records.write(directory, csi, attached=bool(attachment.uid), finished=True)
            (directory / STAGED).mkdir(mode=0o750, exist_ok=True)

        await _call_with_record(directory, write_record, partial(driver.call, "NodeStageVolume", request))

    async def publish(self, volume: PodVolume, attachment: Attachment) -> None:
        csi = _csi_of(volume)
        driver = self.drivers.get(csi.driver)
        rules = await self._rules(csi)
        request = await self._publish_request(driver, volume, rules, attachment)
        directory = self.records.published(volume.uid, csi.name)
        write_record = partial(self.records.write, directory, csi, attached=model.needs_attaching(csi, rules))
        await _call_with_record(
            directory,
            partial(write_record, finished=volume.has_started),
            partial(driver.call, "NodePublishVolume", request),
        )
        change = ownership.decide(
            volume,
            driver_policy=rules.get("fsGroupPolicy"),
            driver_applies_group=Capability.VOLUME_MOUNT_GROUP in driver.capabilities,
        )
        if change is not None:
            await asyncio.to_thread(ownership.apply, directory / PUBLISHED, change)
        await asyncio.to_thread(write_record, finished=True)

    async def _publish_request(
        self, driver: Driver, volume: PodVolume, rules: Mapping[str, Any], attachment: Attachment
    ) -> pb.NodePublishVolumeRequest:
        csi = _csi_of(volume)
        context = model.pod_context(volume.pod, csi, rules)
        secrets = await self._secrets(csi, "publish")
        if requests := model.token_requests(rules):
            carrier = secrets if rules.get("serviceAccountTokenInSecrets") else context
            carrier[model.TOKENS] = await self._tokens(volume.pod, requests)
        return pb.NodePublishVolumeRequest(
            volume_id=csi.handle,
            publish_context=attachment.publish_context,
            staging_target_path=self._staging_path(driver, csi),
            target_path=str(self.path(volume)),
            volume_capability=_capability(driver, volume),
            readonly=csi.read_only,
            secrets=secrets,
            volume_context=context,
        )

    async def expand(self, volume: PodVolume, size: int) -> None:
        csi = _csi_of(volume)
        driver = self.drivers.get(csi.driver)
        if Capability.EXPAND_VOLUME not in driver.capabilities:
            return
        request = pb.NodeExpandVolumeRequest(
            volume_id=csi.handle,
            volume_path=str(self.path(volume)),
            capacity_range=pb.CapacityRange(required_bytes=size),
            staging_target_path=self._staging_path(driver, csi),
            volume_capability=model.capability(csi, driver.capabilities),
            secrets=await self._secrets(csi, "expand"),
        )
        await driver.call("NodeExpandVolume", request)

    async def usage(self, volume: PodVolume) -> dict[str, int]:
        csi = _csi_of(volume)
        try:
            driver = self.drivers.get(csi.driver)
            if Capability.GET_VOLUME_STATS not in driver.capabilities:
                return {}
            request = pb.NodeGetVolumeStatsRequest(
                volume_id=csi.handle,
                volume_path=str(self.path(volume)),
                staging_target_path=self._staging_path(driver, csi),
            )
            return model.volume_stats(await driver.call("NodeGetVolumeStats", request, QUICK))
        except (VolumeError, DriverFailure) as error:
            log.debug("usage of a volume not read: %s", error, extra={"volume": csi.name})
            return {}

    # -- the way down ----------------------------------------------------------------------------------------

    async def unpublish(self, disk: str, target: Target) -> None:
        directory = self.records.published(target.uid, target.name)
        if disk == unidentified_name(CSI):
            # Nobody knows which driver to ask. The mount is in our directory, so we can remove it ourselves.
            await asyncio.to_thread(_unmount_without_driver, directory)
            return
        driver, handle = driver_and_handle(disk)
        request = pb.NodeUnpublishVolumeRequest(volume_id=handle, target_path=str(directory / PUBLISHED))
        await self._undo(directory, driver, "NodeUnpublishVolume", request)

    async def unstage(self, disk: str) -> None:
        directory = self.records.staged(disk)
        driver, handle = driver_and_handle(disk)
        request = pb.NodeUnstageVolumeRequest(volume_id=handle, staging_target_path=str(directory / STAGED))
        await self._undo(directory, driver, "NodeUnstageVolume", request)

    async def _undo(self, directory: Path, driver: str, method: str, request: object) -> None:
        if not await asyncio.to_thread(directory.exists):
            return  # the directory is made before the first call, so the driver was never asked
        try:
            await self.drivers.get(driver).call(method, request)
        except DriverFailure as error:
            # A disk that does not exist, and is not mounted, would otherwise keep its pod for ever.
            if not error.not_found or await asyncio.to_thread(is_mounted, directory):
                raise
        await asyncio.to_thread(clear, directory)

    # -- parts of requests -----------------------------------------------------------------------------------

    async def _rules(self, csi: CsiVolume) -> Mapping[str, Any]:
        return model.rules_of(await self.objects.csi_driver(csi.driver))

    def _staging_path(self, driver: Driver, csi: CsiVolume) -> str:
        """The path where a volume is staged; "" if its driver does not stage it."""
        if csi.inline or Capability.STAGE_UNSTAGE_VOLUME not in driver.capabilities:
            return ""
        return str(self.records.staged(csi.unique_name) / STAGED)

    async def _secrets(self, csi: CsiVolume, call: str) -> dict[str, str]:
        """The Secret for a call to the driver; empty if the volume names none."""
        if call not in csi.secrets:
            return {}
        return await read_secret(self.objects, *csi.secrets[call])

    async def _tokens(self, pod: Pod, requests: list[TokenRequest]) -> str:
        """The pod's tokens by audience, as JSON."""
        tokens = {}
        for request in requests:
            token = await self.objects.fresh_token(pod, request)
            tokens[request.audience] = {
                "token": token.value,
                "expirationTimestamp": o.format_time(token.expires_at),
            }
        return orjson.dumps(tokens).decode()


async def _call_with_record(
    directory: Path, write_record: Callable[[], None], call: Callable[[], Awaitable[object]]
) -> None:
    """Write the record, then call the driver. If it refuses the first call, the record goes again."""
    is_first_call = not await asyncio.to_thread(directory.exists)
    await asyncio.to_thread(write_record)
    try:
        await call()
    except DriverFailure as error:
        if error.uncertain or not is_first_call:
            raise
        try:
            await asyncio.to_thread(clear, directory)
        except OSError:
            raise error from None  # the driver has left something behind, which it must remove later
        raise VolumeError(str(error)) from error


def _unmount_without_driver(directory: Path) -> None:
    for path in mountinfo.mounted_below(directory):
        mountinfo.unmount(Path(path))
    clear(directory)


def _csi_of(volume: PodVolume) -> CsiVolume:
    if not volume.backing.volume:
        return model.inline(volume.pod, {"name": volume.name, "csi": volume.backing.source})
    return model.persistent(volume.backing.volume, read_only=volume.read_only)


def _capability(driver: Driver, volume: PodVolume) -> pb.VolumeCapability:
    """The pod's use of the volume. It names the fsGroup if the driver applies that itself."""
    group = ownership.fs_group(volume) if Capability.VOLUME_MOUNT_GROUP in driver.capabilities else None
    csi = _csi_of(volume)
    labelled = replace(csi, options=(*csi.options, *selinux.mount_options(volume.selinux_label)))
    return model.capability(labelled, driver.capabilities, group)
