"""Finds the audiences for which a node may request the tokens of a pod."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.persistentvolumes import claim_name
from apiserver.admission.base import Context

# The real kubelet hands these old sources of volumes to CSI drivers.
_MIGRATED = {
    "awsElasticBlockStore": "ebs.csi.aws.com",
    "azureDisk": "disk.csi.azure.com",
    "azureFile": "file.csi.azure.com",
    "cinder": "cinder.csi.openstack.org",
    "gcePersistentDisk": "pd.csi.storage.gke.io",
    "portworxVolume": "pxd.portworx.com",
    "vsphereVolume": "csi.vsphere.vmware.com",
}


class Missing(Exception):
    """A claim, volume or driver of the pod does not exist."""


async def pod_names_audience(context: Context, pod: Object, audience: str) -> bool:
    """True if a projected volume of the pod, or the CSI driver of one of its volumes, has this audience.

    The audience "" is the API server's own. Raises Missing if only a missing object could have it.
    """
    projected = (
        source["serviceAccountToken"]
        for volume in o.spec(pod).get("volumes") or ()
        for source in (volume.get("projected") or {}).get("sources") or ()
        if source.get("serviceAccountToken") is not None
    )
    if any((token.get("audience") or "") == audience for token in projected):
        return True
    missing = []
    for volume in o.spec(pod).get("volumes") or ():
        try:
            if audience in await _audiences_of_driver(context, pod, volume):
                return True
        except Missing as error:
            missing.append(error)
    if missing:
        raise missing[0]
    return False


async def _audiences_of_driver(context: Context, pod: Object, volume: Object) -> list[str]:
    source = volume
    if name := claim_name(pod, volume):
        claim = await _spec_of(context, "persistentvolumeclaim", name, o.namespace(pod))
        source = await _spec_of(context, "persistentvolume", claim.get("volumeName", ""))
    migrated = next((driver for field, driver in _MIGRATED.items() if field in source), "")
    name = source.get("csi", {}).get("driver") or migrated
    if not name:
        return []
    driver = await _spec_of(context, "csidriver.storage.k8s.io", name)
    return [request.get("audience", "") for request in driver.get("tokenRequests") or ()]


async def _spec_of(context: Context, kind: str, name: str, namespace: str = "") -> Object:
    singular, _, group = kind.partition(".")
    found = await context.current(group, f"{singular}s", namespace, name)
    if found is None:
        raise Missing(f'{kind} "{name}" not found')
    return dict(o.spec(found))
