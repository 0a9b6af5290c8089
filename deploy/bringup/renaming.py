"""Preserves a renamed worker's folder, its volumes and the user's labels, annotations and taints.

The folder is renamed while the worker is down. A record in the folder stores the old Node objects until the
API is up.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from apimachinery import atomicfile, strictpath
from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access.api import Api, unless_gone
from deploy.bringup import drain, journal, podnetwork
from deploy.bringup.handover import VOLUMES, Handover
from deploy.bringup.journal import Move
from deploy.hosts.edits import SET_ASIDE, Edits
from deploy.images.stored import rename_node
from deploy.inventory import objects, volumes
from deploy.inventory.folders import former_workers
from deploy.plan import folder
from deploy.plan.state import State
from deploy.topology import Host, Topology

FORMAT = 1
RECORD = "renamed.json"
# Kubernetes sets taints and annotations with these prefixes itself on every new Node.
AUTOMATIC = ("node.kubernetes.io/", "node.cloudprovider.kubernetes.io/", "csi.volume.kubernetes.io/")


def pairs(old: Mapping[str, str], new: Sequence[Host]) -> dict[str, str]:
    """Map each old worker to the new worker with its address, or else to the next unmatched new worker.

    `old` maps the old workers' names to their addresses.
    """
    by_address = {host.address: host.name for host in new}
    found = {name: by_address[address] for name, address in old.items() if address in by_address}
    others = [name for name in old if name not in found]
    free = [host.name for host in new if host.name not in found.values()]
    return found | dict(zip(others, free, strict=False))


def is_unfinished(state: State) -> bool:
    """Return True if a worker rename is unfinished, so that API objects may still have the old name."""
    return any(strictpath.glob(state.root, f"hosts/*/{RECORD}"))


def remember(base: Path, name: str, stored: Mapping[str, Object]) -> None:
    """Record the previous name, `name`, of the host whose folder is `base`. Raises OSError."""
    nodes = {name: stored.get(objects.NODES + name, {})} | _old_nodes(base)
    atomicfile.write(base / RECORD, json.dumps({"format": FORMAT, "nodes": nodes}).encode())


def _old_nodes(base: Path) -> dict[str, Object]:
    """Return a renamed worker's old Nodes by name. Repeated renames can leave more than one."""
    if not strictpath.exists(base / RECORD):
        return {}
    record = json.loads((base / RECORD).read_bytes())
    if record["format"] != FORMAT:
        raise ValueError(f"{base / RECORD} was written by a later version of Hardway")
    return dict(record["nodes"])


def planned(topology: Topology, applied: Topology, state: State) -> dict[str, str]:
    """Map each former worker that a new worker replaces to the new name. Raises OSError."""
    addresses = {host.name: host.address for host in applied.by_role("worker")}
    # The journal refers to folders by worker name, so those workers' volumes move by a handover instead.
    busy = {name for move in journal.read(state) for name in (move.source, move.target)}
    old = {
        name: addresses.get(name, "")
        for name in former_workers(topology, state)
        if name not in busy and (name in addresses or _old_nodes(state.host(name)))
    }
    new = [host for host in topology.by_role("worker") if not strictpath.exists(state.host(host.name))]
    return pairs(old, new)


def rename_folders(topology: Topology, applied: Topology, state: State, say: Callable[[str], None]) -> None:
    """Rename each former worker's folder after the new worker that replaces it. Raises OSError."""
    for name, new_name in planned(topology, applied, state).items():
        base, keys = state.host(name), state.root / "pki" / name
        remember(base, name, objects.current(topology, state, objects.FOR_PLACEMENT))
        podnetwork.drop_ours(base)  # the new Node gets a different pod CIDR
        folder.remove(base / "var-lib/kubelet/pki")  # certificates for the old name
        edits = Edits(base)
        if naming := [path for path in edits.edited() if name.encode() in edits.place(path).read_bytes()]:
            edits.set_aside(naming)
            say(
                f"warning: {new_name}: your edits to {', '.join(naming)} contain the old host name, so "
                f"they were moved to {SET_ASIDE}"
            )
        if strictpath.is_dir(keys) and not strictpath.exists(keys.with_name(new_name)):
            keys.rename(keys.with_name(new_name))
        rename_node(state.images, name, new_name)
        base.rename(state.host(new_name))
        atomicfile.sync_folder_if_possible(base.parent)
        say(f"{new_name}: took over the files of {name}")


def rename_objects(topology: Topology, handover: Handover, api: Api) -> None:
    """Transfer volumes and Node settings to renamed workers. Raises Unreachable, APIError or OSError."""
    present = {host.name for host in topology.hosts}
    for record in sorted(strictpath.glob(handover.state.root, f"hosts/*/{RECORD}")):
        new_name = record.parent.name
        for name, node in _old_nodes(record.parent).items():
            if name == new_name:  # the user has reverted the rename
                continue
            with unless_gone():  # the record may lack the last writes before a crash
                node = node if name in present else api.get(f"/api/v1/nodes/{name}")
            _inherit(api, node, new_name)
            tied = [each for each in api.get(VOLUMES)["items"] if volumes.host_of(each) == name]
            if moves := [Move.of(each, name, new_name) for each in tied if not o.is_terminating(each)]:
                handover.move(api, moves)
            if name not in present:
                drain.forget_with_pods(api, name)
        record.unlink()


def _inherit(api: Api, old: Object, name: str) -> None:
    """Copy the old Node's labels, annotations and taints to the Node `name`, without overwriting any."""

    def change(new: Object) -> Object:
        annotations = {
            key: text for key, text in o.annotations_of(old).items() if not key.startswith(AUTOMATIC)
        }
        own = [taint for taint in o.spec(old).get("taints") or () if not taint["key"].startswith(AUTOMATIC)]
        taints = {(each["key"], each["effect"]): each for each in (*own, *(o.spec(new).get("taints") or ()))}
        metadata = {
            "labels": {**o.labels(old), **o.labels(new)},
            "annotations": {**annotations, **o.annotations_of(new)},
        }
        return {"metadata": metadata, "spec": {"taints": list(taints.values())}}

    with unless_gone():
        drain.patch_node(api, name, change)
