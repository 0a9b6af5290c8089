"""Explains a hostPath that exists on the user's machine, but not on the pod's node."""

from __future__ import annotations

import json

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.advice import hardway, selected
from hardway.why import claimuse
from hardway.why.clusterstate import ClusterState
from kubeclient.resources import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES


def _how_to_share(folder: str) -> str:
    if selected().made_by == "kind":
        mount = f"extraMounts: [{{hostPath: {folder}, containerPath: {folder}}}]"
        return f"add `{mount}` to the node in kind's configuration, and create the cluster again"
    restart = f"`{hardway('down')}` and `{hardway('up')}`"
    return f"add `shares: [{{folder: {folder}}}]` to the topology, and run {restart}"


def advice(cluster: ClusterState, pod: Object) -> dict[str, str]:
    """Return the `shares` entry to add, as a sentence, for each of the pod's paths that needs one."""
    node = o.spec(pod).get("nodeName", "")
    folders = {path: cluster.folder_to_share(node, path) for path in _paths(cluster, pod)} if node else {}
    return {
        path: f"{path} exists on your machine, but the node {node} has its own files. To use your machine's, "
        f"{_how_to_share(json.dumps(folder, ensure_ascii=False))}."
        for path, folder in folders.items()
        if folder
    }


def _paths(cluster: ClusterState, pod: Object) -> list[str]:
    """Return the node's paths that the pod mounts, directly or through a PersistentVolume."""
    namespace = o.namespace(pod)
    claims = (cluster.get(PERSISTENTVOLUMECLAIMS, namespace, name) for name in claimuse.claim_names(pod))
    names = filter(None, (o.dig(claim, "spec", "volumeName") for claim in claims))
    bound = (o.spec(cluster.get(PERSISTENTVOLUMES, "", name) or {}) for name in names)
    sources = [*(o.spec(pod).get("volumes") or ()), *bound]
    return [path for each in sources for kind in ("hostPath", "local") if (path := o.dig(each, kind, "path"))]
