"""Stored objects for the tests of backups."""

from __future__ import annotations

from apimachinery.objects import Object
from controllers.localpath import plan as localpath


def volume(name: str, host: str) -> Object:
    """A volume as the provisioner makes it. `name` begins with pvc-."""
    metadata = {"name": f"of-{name}", "namespace": "default", "uid": name.removeprefix("pvc-")}
    claim = {"metadata": metadata, "spec": {"resources": {"requests": {"storage": "1Mi"}}}}
    return localpath.new_volume(claim, {"metadata": {"name": "local-path"}}, host, localpath.Settings())


def by_hand(name: str, path: str, host: str = "") -> Object:
    """A hostPath PersistentVolume, which may be tied to a host."""
    spec = {"hostPath": {"path": path}, "claimRef": {"namespace": "default", "name": f"of-{name}"}}
    return {
        "metadata": {"name": name},
        "spec": spec | ({"nodeAffinity": localpath.affinity(host)} if host else {}),
    }
