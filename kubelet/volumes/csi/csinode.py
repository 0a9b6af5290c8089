"""The drivers of a node in the API: its CSINode, and an annotation and labels of its Node. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

import orjson

from componentbase.csi.pb import csi_pb2 as pb

Object = Mapping[str, Any]
Infos = Mapping[str, pb.NodeGetInfoResponse]  # by driver
NODE_IDS = "csi.volume.kubernetes.io/nodeid"


class TopologyConflict(Exception):
    """The driver reports another topology than the node's labels show."""


def drivers_of(csi_node: Object) -> list[Object]:
    return list((csi_node.get("spec") or {}).get("drivers") or ())


def new_csi_node(node: Object) -> dict[str, Any]:
    """An empty CSINode, which is deleted together with its Node."""
    metadata = node["metadata"]
    owner = {"apiVersion": "v1", "kind": "Node", "name": metadata["name"], "uid": metadata["uid"]}
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "CSINode",
        "metadata": {"name": metadata["name"], "ownerReferences": [owner]},
        "spec": {"drivers": []},
    }


def listed(csi_node: Object, present: Infos, gone: Collection[str]) -> list[Object]:
    """The drivers of the CSINode after a change. Entries of other drivers are left alone."""
    kept = [each for each in drivers_of(csi_node) if each["name"] not in present and each["name"] not in gone]
    return [*kept, *(_entry(name, info) for name, info in sorted(present.items()))]


def renamed(csi_node: Object, present: Infos) -> set[str]:
    """The drivers whose entries must be removed first, because their identity cannot change."""
    keys = ("nodeID", "topologyKeys")
    entries = {name: _entry(name, info) for name, info in present.items()}
    return {
        each["name"]
        for each in drivers_of(csi_node)
        if each["name"] in entries and any(each.get(k) != entries[each["name"]].get(k) for k in keys)
    }


def _entry(name: str, info: pb.NodeGetInfoResponse) -> Object:
    entry: dict[str, Any] = {"name": name, "nodeID": info.node_id}
    if keys := sorted(info.accessible_topology.segments):
        entry["topologyKeys"] = keys
    if info.max_volumes_per_node > 0:
        entry["allocatable"] = {"count": info.max_volumes_per_node}
    return entry


def node_patch(node: Object, present: Infos, gone: Collection[str]) -> dict[str, Any]:
    """A merge patch with the node ids and topology labels; empty if the Node is right.

    Labels stay when a driver leaves, because its volumes still refer to them. Raises `TopologyConflict`.
    """
    metadata = node["metadata"]
    labels, held = metadata.get("labels") or {}, metadata.get("annotations") or {}
    wanted: dict[str, str] = {}
    for name, info in present.items():
        # A map of protobuf has another order in each process.
        for key, value in sorted(info.accessible_topology.segments.items()):
            if labels.get(key, value) != value or wanted.get(key, value) != value:
                raise TopologyConflict(
                    f"detected topology value collision: driver {name} reported {key!r}:{value!r} but "
                    f"existing label is {key!r}:{wanted.get(key, labels.get(key))!r}"
                )
            wanted[key] = value
    before = orjson.loads(held.get(NODE_IDS) or "{}")
    ids = {name: value for name, value in before.items() if name not in gone}
    ids |= {name: info.node_id for name, info in present.items()}
    patch: dict[str, Any] = {}
    if fresh := {key: value for key, value in wanted.items() if key not in labels}:
        patch["labels"] = fresh
    if ids != before:
        text = orjson.dumps(ids, option=orjson.OPT_SORT_KEYS).decode()
        patch["annotations"] = {NODE_IDS: text if ids else None}
    return {"metadata": patch} if patch else {}
