"""The names and labels of the simulated CSI driver, and the API objects that install it."""

from __future__ import annotations

from apimachinery.objects import Object

DRIVER = "disks.simulate.hardway.dev"
# The driver uses its own labels, because a user can edit a Node's standard ones without moving it.
ZONE_LABEL = f"{DRIVER}/zone"
NODE_LABEL = f"{DRIVER}/node"
SIDECARS = "csi-sidecars"  # the unit name of the sidecars
ATTACHER_FINALIZER = f"external-attacher/{DRIVER.replace('.', '-')}"
LOCAL = "local"
"""A StorageClass parameter. If it is "true", each disk is local to a single node."""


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
