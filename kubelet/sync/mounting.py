"""Gives the worker of a pod its volumes, and keeps their content up to date.

Invariants:
- No container starts before all volumes of its pod are mounted. Until then the pod is in ContainerCreating.
- A refresh that fails or hangs never keeps a container from being restarted: it has a task of its own.

Upstream: `WaitForAttachAndMount` in volumemanager/volume_manager.go.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from pathlib import Path

from componentbase.clock import Clock
from componentbase.tasks import Background
from kubelet.objects.payload import AttachLimitExceeded, VolumeError
from kubelet.pods.lifecycle import Failure, WorkerState
from kubelet.pods.observed import PodView
from kubelet.sync.work import Recorder, Refresh, Work, log_fields
from kubelet.volumes.manager import VolumeManager

log = logging.getLogger(__name__)

ATTACH_LIMIT = "VolumeAttachmentLimitExceeded"
REPEAT_EVENT = 120.0  # seconds between two reports of volumes that fail in the same way


class Mounting:
    """Connects the workers with the volume manager, and reports its failures."""

    def __init__(self, volumes: VolumeManager, recorder: Recorder, clock: Clock, tasks: Background) -> None:
        self._volumes = volumes
        self._recorder = recorder
        self._clock = clock
        self._tasks = tasks

    async def mount_volumes(self, work: Work, view: PodView) -> Mapping[str, Path] | None:
        """Set up the volumes that the pod still lacks. Returns all paths by name, or None after a failure."""
        earlier_devices = self._volumes.devices(work.uid)
        try:
            return await self._volumes.ensure(work.pod, in_use=view.alive)
        except VolumeError as error:
            if isinstance(error, AttachLimitExceeded) and view.empty:
                self._fail_for_attach_limit(work, error)
            else:
                self._report_failure(work, "Unable to attach or mount volumes for pod; skipping pod", error)
            return None
        finally:
            # Kubernetes has an event of success only for raw block volumes.
            for name in sorted(self._volumes.devices(work.uid) - earlier_devices):
                message = f'MapVolume.MapPodDevice succeeded for volume "{name}"'
                self._recorder.event(work.pod, "Normal", "SuccessfulMountVolume", message)

    def _fail_for_attach_limit(self, work: Work, error: AttachLimitExceeded) -> None:
        """The node can take no more disks. The pod fails, so that its successor can go to another node."""
        log.info("Pod admission denied", extra=log_fields(work.pod, reason=ATTACH_LIMIT, err=error))
        self._recorder.event(work.pod, "Warning", ATTACH_LIMIT, str(error))
        work.become_failed(Failure(ATTACH_LIMIT, f"Pod was rejected: {error}"))

    def request_refresh(self, work: Work) -> None:
        """Have the volumes refreshed soon. Any number of requests during a refresh lead to one more."""
        if not work.pod["spec"].get("volumes"):
            return
        needs_task = work.volumes.refresh is Refresh.IDLE
        work.volumes.refresh = Refresh.DUE
        if needs_task:
            self._tasks.spawn(f"volumes/{work.uid}", self._refresh_while_due(work))

    async def _refresh_while_due(self, work: Work) -> None:
        try:
            while work.volumes.refresh is Refresh.DUE and work.state is not WorkerState.TERMINATED:
                work.volumes.refresh = Refresh.RUNNING
                try:
                    await self._volumes.refresh(work.pod)
                except VolumeError as error:
                    self._report_failure(work, "Unable to refresh volumes for pod", error)
        finally:
            work.volumes.refresh = Refresh.IDLE

    def _report_failure(self, work: Work, phrase: str, error: VolumeError) -> None:
        if work.state is WorkerState.TERMINATED:
            # The volumes were removed during a refresh.
            return
        now = self._clock.monotonic()
        message = str(error)
        if message == work.volumes.last_error and now < work.volumes.repeat_error_at:
            return
        work.volumes.last_error = message
        work.volumes.repeat_error_at = now + REPEAT_EVENT
        log.error(phrase, extra=log_fields(work.pod, err=message))
        self._recorder.event(work.pod, "Warning", "FailedMount", message)
