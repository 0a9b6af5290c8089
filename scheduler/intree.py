"""The CSI drivers that have taken over the clouds' in-tree disks (upstream: csi-translation-lib). Pure."""

from __future__ import annotations

from apimachinery.objects import AnyObject

Disk = tuple[str, str]
"""The name of a CSI driver, and the id of one of its volumes."""

# The field of a volume source: the field of its id, its old provisioner, and its driver.
_SOURCES = {
    "awsElasticBlockStore": ("volumeID", "kubernetes.io/aws-ebs", "ebs.csi.aws.com"),
    "azureDisk": ("diskURI", "kubernetes.io/azure-disk", "disk.csi.azure.com"),
    "cinder": ("volumeID", "kubernetes.io/cinder", "cinder.csi.openstack.org"),
    "gcePersistentDisk": ("pdName", "kubernetes.io/gce-pd", "pd.csi.storage.gke.io"),
    "portworxVolume": ("volumeID", "kubernetes.io/portworx-volume", "pxd.portworx.com"),
}
_DRIVERS = {provisioner: driver for _, provisioner, driver in _SOURCES.values()}


def driver_of(provisioner: str) -> str:
    return _DRIVERS.get(provisioner, provisioner)


def migrated_disk(source: AnyObject) -> Disk | None:
    """The disk of a pod's volume or of a PersistentVolume's spec, if it is of these kinds."""
    for kind in source.keys() & _SOURCES.keys():
        id_field, _, driver = _SOURCES[kind]
        disk_id = source[kind].get(id_field, "")
        if kind == "awsElasticBlockStore":
            disk_id = disk_id.rpartition("/")[2]  # it may be written as aws://zone/id
        return driver, disk_id
    return None
