"""Volumes of pods for tests below the level of a whole kubelet."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any
from unittest import mock

from kubelet.volumes.attachments import Attachment
from kubelet.volumes.claims import Backing
from kubelet.volumes.intree.volumes import InTreeVolumes
from kubelet.volumes.mounter import PodVolume


def pod_volume(
    uid: str, backing: Backing, *, read_only: bool = False, has_started: bool = False, **security: Any
) -> PodVolume:
    volume = {"name": "v", "persistentVolumeClaim": {"claimName": "data", "readOnly": read_only}}
    spec = {"volumes": [volume], "securityContext": security}
    return PodVolume(
        {"metadata": {"uid": uid, "namespace": "default"}, "spec": spec}, "v", backing, has_started
    )


def in_tree(root: Path, **secret: str) -> InTreeVolumes:
    """The mounter of a kubelet that has just started."""
    objects = mock.AsyncMock()
    objects.secret.return_value = {
        "data": {key: base64.b64encode(text.encode()) for key, text in secret.items()}
    }
    return InTreeVolumes(root, "worker-0", mock.Mock(), objects, lambda uid: uid != "finished")


async def set_up(root: Path, volume: PodVolume, **secret: str) -> Path:
    mounter = in_tree(root, **secret)
    await mounter.publish(volume, Attachment())
    return mounter.path(volume)


async def tear_down(root: Path, uid: str) -> None:
    """Unmount what a restarted kubelet finds of a pod."""
    mounter = in_tree(root)
    for disk in mounter.reconstruct():
        for target in disk.mounts:
            if target.uid == uid:
                await mounter.unpublish(disk.name, target)
