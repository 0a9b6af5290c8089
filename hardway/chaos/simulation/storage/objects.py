"""The names of the simulated driver, and the objects that install it. Pure."""

from __future__ import annotations

from apimachinery.objects import Object

DRIVER = "disks.simulate.hardway.dev"
# The driver has labels of its own. A user may change a Node's usual ones, but that moves no machine.
ZONE_LABEL = f"{DRIVER}/zone"
NODE_LABEL = f"{DRIVER}/node"
SIDECARS = "csi-sidecars"  # their unit
ATTACHER_FINALIZER = f"external-attacher/{DRIVER.replace('.', '-')}"
LOCAL = "local"
"""With "true" for this parameter of a StorageClass, a disk is a part of one node."""


def csi_driver() -> Object:
    # The disks have no files whose group could be changed.
    return {"metadata": {"name": DRIVER}, "spec": {"attachRequired": True, "fsGroupPolicy": "None"}}


def storage_class(name: str, *, local: bool = False) -> Object:
    return {
        "metadata": {"name": name},
        "provisioner": DRIVER,
        "parameters": {LOCAL: "true"} if local else {},
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    }
