"""Bound claims for tests."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.kubelet.world import World

VOLUME = {"name": "v", "persistentVolumeClaim": {"claimName": "data"}}
CLAIM: dict[str, Any] = {
    "metadata": {"name": "data", "uid": "c1"},
    "spec": {"volumeName": "pv"},
    "status": {"phase": "Bound"},
}


def pv(hostname: str = "worker-0", **source: Any) -> dict[str, Any]:
    rule = {"key": "kubernetes.io/hostname", "operator": "In", "values": [hostname]}
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}}
    return {"spec": {"claimRef": {"uid": "c1"}, "nodeAffinity": affinity, **source}}


async def bind_claim(world: World, uid: str, **spec: Any) -> Path:
    """Write the claim `data` and its volume `pv`. Returns the volume's directory."""
    directory = world.root / uid
    directory.mkdir()
    volume = pv(local={"path": str(directory)}, claimRef={"uid": uid}, **spec)
    volume |= {"metadata": {"name": "pv"}, "status": {"phase": "Bound"}}
    await world.api.write("/api/v1/persistentvolumes/pv", volume)
    claim = {**CLAIM, "metadata": {"name": "data", "namespace": "default", "uid": uid}}
    await world.api.write("/api/v1/namespaces/default/persistentvolumeclaims/data", claim)
    return directory
