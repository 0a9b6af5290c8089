"""Keeps the record of each disk on this node, and makes the calls that `states` chooses.

Invariants:
- A disk has one call at a time, as the CSI specification demands. Disks do not wait for each other.
- A driver may finish a call that was cancelled. So a call runs to its end, also if its pod is deleted.
- A pod waits only until its own mounts are gone. A task of the disk unstages it, however long that takes.

Upstream: volumemanager/reconciler, and pkg/volume/util/operationexecutor.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from apimachinery import objects as o
from apimachinery.api import Node
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.csi.volumes import State, plugin_of
from componentbase.tasks import Background, forever
from kubelet.objects.payload import VolumeError
from kubelet.volumes import expansion, states
from kubelet.volumes.attachments import Attachment
from kubelet.volumes.mounter import Mounter, PodVolume
from kubelet.volumes.states import Disk, Step, Target

log = logging.getLogger(__name__)

RETRY = (0.5, 30.0)  # seconds until a failed call to unstage is repeated
UNSTAGE_WAIT = 2.0  # seconds for which a pod's clean-up waits until its disks are free
REPUBLISH = 50.0  # seconds between two NodePublishVolume for drivers with requiresRepublish; pods sync at 60


@dataclass(eq=False)
class _Entry:
    """The record of a disk, with what its calls need."""

    disk: Disk
    mounter: Mounter
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    attachment: Attachment = field(default_factory=Attachment)
    volumes: dict[Target, PodVolume] = field(default_factory=dict)
    """It lacks a reconstructed mount until its pod asks for it."""
    republish_at: dict[Target, float] = field(default_factory=dict)
    expanding: asyncio.Task[None] | None = None
    releasing: asyncio.Task[None] | None = None
    selinux_label: str | None = None
    """The label with which its first pod has had it mounted. It holds until the disk is released."""

    def forget(self, target: Target) -> None:
        self.disk.mounts.pop(target, None)
        self.volumes.pop(target, None)
        self.republish_at.pop(target, None)


class Reconciler:
    """The disks of this node. `node` returns the Node as last seen, `report` writes its status."""

    def __init__(
        self,
        mounters: Iterable[Mounter],
        expander: expansion.Expander,
        node: Callable[[], Node],
        report: Callable[[], Awaitable[None]],
        clock: Clock,
        tasks: Background,
    ) -> None:
        self._expander = expander
        self._node = node
        self._report = report
        self._clock = clock
        self._tasks = tasks
        self._has_read_node = False
        self._mounters: dict[str, Mounter] = {}
        self._entries: dict[str, _Entry] = {}
        # This comes before the first status of the Node, which would otherwise give all disks away.
        for mounter in mounters:
            self._mounters |= dict.fromkeys(mounter.plugins, mounter)
            self._entries |= {disk.name: _Entry(disk, mounter) for disk in mounter.reconstruct()}

    def in_use(self) -> list[str]:
        """The names for `status.volumesInUse`."""
        if not self._has_read_node and self._node():
            self._has_read_node = True
            self._reconstruct_from_node()
        return states.volumes_in_use(self._disks())

    def _reconstruct_from_node(self) -> None:
        """Add the disks that the earlier kubelet has reported. Their files may be damaged."""
        for name in o.status(self._node()).get("volumesInUse") or ():
            if plugin_of(name) in self._mounters and name not in self._entries:
                disk = Disk(name, attached=State.UNCERTAIN, staged=State.UNCERTAIN, is_reconstructed=True)
                self._entries[name] = _Entry(disk, self._mounters[plugin_of(name)])
        self._release_unused()

    def _disks(self) -> Iterable[Disk]:
        return (entry.disk for entry in self._entries.values())

    # -- a pod's mounts --------------------------------------------------------------------------------------

    async def mount(self, volume: PodVolume) -> Path:
        """Take all steps until the pod can use the volume. Returns its path. Raises the error of a step."""
        mounter = self._mounters[volume.backing.plugin]
        name, target, needs_attachment, can_expand = await mounter.describe(volume)
        self._leave_other_disks(name, target)
        entry = self._entries.setdefault(name, _Entry(Disk(name), mounter))
        _claim_label(entry, volume)
        entry.volumes[target] = volume
        self._identify(entry.disk, target)
        states.want(
            entry.disk,
            target,
            needs_attachment=needs_attachment,
            can_expand=can_expand and not volume.read_only,
            has_started=volume.has_started,
        )
        self._release_unused()
        await self._take_all_steps(entry, target)
        entry.disk.mounts[target].has_started = True
        return mounter.path(volume)

    def _leave_other_disks(self, name: str, target: Target) -> None:
        """A PersistentVolume can be replaced by one of the same name. Raises `VolumeError`."""
        for other, entry in self._entries.items():
            if target not in entry.disk.mounts or other in (name, states.unidentified_name(target.plugin)):
                continue
            if entry.disk.mounts[target].published is not State.NO:
                raise VolumeError(f"the volume is now {name}, but the pod still has {other}")
            entry.forget(target)

    def _identify(self, disk: Disk, target: Target) -> None:
        """If a mount was found without a record, its pod has now told us the disk."""
        unidentified = self._entries.get(states.unidentified_name(target.plugin))
        if unidentified is not None and target in unidentified.disk.mounts:
            disk.mounts[target] = unidentified.disk.mounts.pop(target)
            disk.staged = State.UNCERTAIN
            disk.is_reconstructed = True

    async def unmount(self, uid: str) -> None:
        """Unpublish all volumes of a pod that has terminated. Idempotent. Raises OSError."""
        found = [
            (entry, target)
            for entry in self._entries.values()
            for target in entry.disk.mounts
            if target.uid == uid
        ]
        for entry, target in found:
            entry.disk.mounts[target].wanted = False
        # One volume that is stuck must not keep the others from going to another node.
        results = await asyncio.gather(*(self._unmount_one(*each) for each in found), return_exceptions=True)
        for (_, target), error in zip(found, results, strict=True):
            if error is not None:
                raise OSError(
                    f'UnmountVolume.TearDown failed for volume "{target.name}" : {error}'
                ) from error

    async def _unmount_one(self, entry: _Entry, target: Target) -> None:
        await self._take_all_steps(entry, target)
        entry.forget(target)
        self._release_unused()
        if entry.releasing is not None:
            # The claim can be deleted once the pod is gone. Usually its disk is unstaged by then.
            await asyncio.wait([entry.releasing], timeout=UNSTAGE_WAIT)

    async def _take_all_steps(self, entry: _Entry, target: Target) -> None:
        while step := states.next_step(entry.disk, target):
            if step is Step.VERIFY_ATTACHED:
                # This only waits. So it needs no lock, and ends when the pod is deleted.
                await self._verify_attached(entry, entry.volumes[target])
            else:
                await self._run_to_end(entry, partial(self._take_step, entry, target))

    async def _verify_attached(self, entry: _Entry, volume: PodVolume) -> None:
        attachment = await entry.mounter.wait_for_attachment(volume)
        if attachment.uid != entry.attachment.uid and entry.disk.staged is State.YES:
            # It was detached by force, and attached again. What was staged before has lost its device.
            entry.disk.staged = State.UNCERTAIN
        entry.attachment = attachment
        entry.disk.attached = State.YES

    async def _take_step(self, entry: _Entry, target: Target) -> None:
        disk, mounter = entry.disk, entry.mounter
        # It is chosen again, because the record may have changed during the wait for the lock.
        match step := states.next_step(disk, target):
            case Step.STAGE:
                _check_access_mode(disk, target, entry.volumes[target])
                await _record_staging(disk, step, mounter.stage(entry.volumes[target], entry.attachment))
            case Step.PUBLISH:
                _check_access_mode(disk, target, entry.volumes[target])
                call = mounter.publish(entry.volumes[target], entry.attachment)
                await _record_publishing(disk.mounts[target], step, call)
                entry.republish_at[target] = self._clock.monotonic() + REPUBLISH
            case Step.EXPAND:
                # The pod has just read its claim, unless it then had to wait for an attachment.
                is_fresh = not disk.mounts[target].needs_attachment
                await self._expander.expand(disk, entry.volumes[target], mounter, claim_is_fresh=is_fresh)
            case Step.UNPUBLISH:
                await _record_publishing(disk.mounts[target], step, mounter.unpublish(disk.name, target))

    async def _run_to_end(self, entry: _Entry, work: Callable[[], Awaitable[None]]) -> None:
        """Run `work` with the disk's lock, and raise its error. It goes on if the caller is cancelled."""
        errors: list[Exception] = []

        async def run() -> None:
            try:
                async with entry.lock:
                    await work()
            except Exception as error:
                errors.append(error)

        await asyncio.shield(self._tasks.spawn(entry.disk.name, run()))
        if errors:
            raise errors[0]

    # -- disks without pods ----------------------------------------------------------------------------------

    def _release_unused(self) -> None:
        for entry in self._entries.values():
            if _is_idle(entry.releasing) and states.next_step_without_pods(entry.disk, self._disks()):
                entry.releasing = self._tasks.spawn(f"release/{entry.disk.name}", self._release(entry))

    async def _release(self, entry: _Entry) -> None:
        """Unstage a disk and give it back to the controller, unless a pod asks for it meanwhile."""
        disk = entry.disk
        backoff = Backoff(*RETRY)
        while (step := states.next_step_without_pods(disk, self._disks())) is Step.UNSTAGE:
            try:
                async with entry.lock:
                    # A call that was under way may have been refused, or a pod may have come.
                    if states.next_step_without_pods(disk, self._disks()) is step:
                        await _record_staging(disk, step, entry.mounter.unstage(disk.name))
            except Exception as error:
                log.error("UnmountDevice failed", extra={"volume": disk.name, "err": error})
                await self._clock.sleep(backoff.next())
        if step is not Step.RELEASE:
            return
        del self._entries[disk.name]
        try:
            if disk.attached is not State.NO:
                await self._report()
        except Exception as error:  # the next regular report does it
            log.warning("volume not in use any more, but not reported: %s", error)

    # -- volumes of running pods -----------------------------------------------------------------------------

    def _find(self, uid: str, name: str) -> list[tuple[_Entry, Target, PodVolume]]:
        """The mount of a pod's volume, if it has one."""
        return [
            (entry, target, volume)
            for entry in self._entries.values()
            for target, volume in entry.volumes.items()
            if (target.uid, volume.name) == (uid, name)
        ]

    async def usage(self, uid: str, name: str) -> Mapping[str, int]:
        for entry, _, volume in self._find(uid, name):
            return await entry.mounter.usage(volume)
        return {}

    async def republish(self, uid: str, name: str) -> None:
        """Publish a volume again, if its driver wants that (KEP-1855) and it is time."""
        for entry, target, volume in self._find(uid, name):
            is_due = entry.republish_at.get(target, 0.0) <= self._clock.monotonic()
            if not is_due or not await entry.mounter.needs_republish(volume):
                continue
            if entry.disk.attached is State.UNCERTAIN:
                await self._verify_attached(entry, volume)
            await self._run_to_end(entry, partial(self._publish_again, entry, target))

    async def _publish_again(self, entry: _Entry, target: Target) -> None:
        """A failure changes no state: the pod keeps the content that it has."""
        if target in _usable_targets(entry):
            entry.republish_at[target] = self._clock.monotonic() + REPUBLISH
            await entry.mounter.publish(replace(entry.volumes[target], has_started=True), entry.attachment)

    async def run(self) -> None:
        """Expand the disks of running pods when their claims grow. It runs until cancelled."""
        await forever("expansion of volumes", self._check_sizes, expansion.INTERVAL, clock=self._clock)

    async def _check_sizes(self) -> None:
        for entry in self._entries.values():
            if _is_idle(entry.expanding) and _volume_to_expand(entry):
                entry.expanding = self._tasks.spawn(f"expand/{entry.disk.name}", self._expand_in_use(entry))

    async def _expand_in_use(self, entry: _Entry) -> None:
        backoff = Backoff(*expansion.RETRY)
        while True:
            try:
                async with entry.lock:
                    if volume := _volume_to_expand(entry):
                        await self._expander.expand(entry.disk, volume, entry.mounter)
                return
            except Exception as error:
                log.warning("volume not expanded: %s", error, extra={"volume": entry.disk.name})
                await self._clock.sleep(backoff.next())


async def _record_staging(disk: Disk, step: Step, call: Awaitable[None]) -> None:
    before, disk.staged = disk.staged, State.UNCERTAIN
    try:
        await call
    except Exception as error:
        disk.staged = states.after_failure(step, before, was_refused=isinstance(error, VolumeError))
        raise
    disk.staged = states.after_success(step)


async def _record_publishing(mount: states.Mount, step: Step, call: Awaitable[None]) -> None:
    before, mount.published = mount.published, State.UNCERTAIN
    try:
        await call
    except Exception as error:
        mount.published = states.after_failure(step, before, was_refused=isinstance(error, VolumeError))
        raise
    mount.published = states.after_success(step)


def _claim_label(entry: _Entry, volume: PodVolume) -> None:
    """A file system has one SELinux label. Raises `VolumeError` if a new pod needs another."""
    if entry.selinux_label is None:
        entry.selinux_label = volume.selinux_label
    if entry.selinux_label != volume.selinux_label and not volume.has_started:
        raise VolumeError(
            f"conflicting SELinux labels of volume {volume.backing.name or volume.name}: "
            f'"{entry.selinux_label}" and "{volume.selinux_label}"'
        )


def _check_access_mode(disk: Disk, target: Target, volume: PodVolume) -> None:
    """The scheduler checks this too, but a pod with a `nodeName` does not pass it (KEP-2485)."""
    is_for_one_pod = volume.backing.access_modes == ["ReadWriteOncePod"]
    has_it_already = volume.has_started or disk.mounts[target].published is not State.NO
    if is_for_one_pod and not has_it_already and states.is_published_to_other_pod(disk, target.uid):
        raise VolumeError("volume uses the ReadWriteOncePod access mode and is already in use by another pod")


def _usable_targets(entry: _Entry) -> list[Target]:
    return [
        target
        for target, mount in entry.disk.mounts.items()
        if mount.wanted and mount.has_started and mount.published is State.YES
    ]


def _volume_to_expand(entry: _Entry) -> PodVolume | None:
    """A volume through which the disk can be expanded while it is in use."""
    if entry.disk.expanded is State.NO:
        return None
    targets = [target for target in _usable_targets(entry) if entry.disk.mounts[target].can_expand]
    return entry.volumes[targets[0]] if targets else None


def _is_idle(task: asyncio.Task[None] | None) -> bool:
    return task is None or task.done()
