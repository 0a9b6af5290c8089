"""What the kubelet and the attach/detach controller agree on: the names of disks, and their states. Pure.

A disk is known by its *unique name*, `kubernetes.io/<plugin>/<id>`. The name of a PersistentVolume would not
do: the object can be deleted under a running pod, and two objects can name one disk.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from enum import Enum
from typing import Any

CSI = "csi"
ISCSI = "iscsi"


class State(Enum):
    """Whether a call, such as the one that attaches a disk, is in effect."""

    NO = "no"
    UNCERTAIN = "uncertain"
    """It may be. So it must be repeated before the disk is used, and undone before the disk is given away."""
    YES = "yes"


def unique_name(driver: str, handle: str) -> str:
    """The name of a CSI disk in the status of a Node."""
    return f"kubernetes.io/{CSI}/{driver}^{handle}"


def iscsi_unique_name(source: Mapping[str, Any]) -> str:
    return f"kubernetes.io/{ISCSI}/{source['targetPortal']}:{source['iqn']}:{source.get('lun', 0)}"


def plugin_of(disk: str) -> str:
    return disk.removeprefix("kubernetes.io/").partition("/")[0]


def driver_and_handle(disk: str) -> tuple[str, str]:
    """The reverse of `unique_name`."""
    driver, _, handle = disk.removeprefix(f"kubernetes.io/{CSI}/").partition("^")
    return driver, handle


def attachment_name(disk: str, node: str) -> str:
    """The name of a VolumeAttachment. It depends only on disk and node, so nothing is attached twice."""
    driver, handle = driver_and_handle(disk)
    digest = hashlib.sha256(f"{handle}{driver}{node}".encode()).hexdigest()
    return f"csi-{digest}"
