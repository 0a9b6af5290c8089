"""Models the state of one disk, and which calls the CSI specification allows in each state.

ControllerPublishVolume attaches a created disk, NodeStageVolume stages it, and NodePublishVolume publishes
it. Teardown takes the same steps in reverse. Any call may be repeated, and a step that never happened may be
undone, because the caller cannot always know the outcome of an earlier call. This module does no I/O.
"""

from __future__ import annotations

import enum
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from componentbase.csi.pb import csi_pb2 as pb

Mode = pb.VolumeCapability.AccessMode
MULTI_NODE = (Mode.MULTI_NODE_READER_ONLY, Mode.MULTI_NODE_SINGLE_WRITER, Mode.MULTI_NODE_MULTI_WRITER)


class Rule(enum.StrEnum):
    ORDER = "CSI calls keep their order"
    ONE_WRITER = "disk has one writer"
    DELETION = "disk in use stays"


class Call(NamedTuple):
    """A CSI request for one disk. `node` is empty if the call does not involve a node."""

    method: str
    node: str
    handle: str
    request: Any


@dataclass
class Disk:
    handle: str
    size: int
    topology: Mapping[str, str] = field(default_factory=dict)
    """The labels that a node must have in order to access the disk."""
    needs_attaching: bool = True
    needs_staging: bool = True
    file_system_size: int = 0
    """The size of the file system, which is set at the first mount and changed only by NodeExpandVolume."""
    attached: set[str] = field(default_factory=set)
    staged: dict[str, str] = field(default_factory=dict)
    """The staging path on each node."""
    published: set[tuple[str, str]] = field(default_factory=set)
    """The (node, target path) pairs at which the disk is published."""
    given_up: set[str] = field(default_factory=set)
    """The nodes from which Kubernetes may force-detach the disk. Their later calls for it are excused."""
    is_unknown: bool = False
    """True if an etcd restore may have erased Kubernetes' record of the disk.

    Its calls are then never reported or rejected.
    """

    def targets_on(self, node: str) -> list[str]:
        return sorted(path for where, path in self.published if where == node)

    def mounts_on(self, node: str) -> list[str]:
        staging_paths = [self.staged[node]] if node in self.staged else []
        return staging_paths + self.targets_on(node)

    def users(self) -> set[str]:
        """Return the nodes on which the disk is attached or mounted."""
        mounting = self.staged.keys() | {node for node, _ in self.published}
        return self.attached | (mounting - self.given_up)


def judge(call: Call, disk: Disk) -> Iterator[tuple[Rule, str]]:
    """Yield (rule, problem) for each rule that applies to a CSI call. `problem` is "" if it is obeyed."""
    if call.method == "DeleteVolume":
        yield Rule.DELETION, _in_use_on(disk.users())
    if call.method in ("ControllerPublishVolume", "NodeStageVolume", "NodePublishVolume"):
        yield Rule.ONE_WRITER, _find_other_writer(call, disk)
    if find_missing_step := _PRECONDITIONS.get(call.method):
        yield Rule.ORDER, find_missing_step(call, disk)


def _in_use_on(nodes: set[str]) -> str:
    return f"it is in use on {' and '.join(sorted(nodes))}" if nodes else ""


def _find_other_writer(call: Call, disk: Disk) -> str:
    mode = call.request.volume_capability.access_mode.mode
    if mode in MULTI_NODE:
        return ""
    is_for_one_pod = call.method == "NodePublishVolume" and mode == Mode.SINGLE_NODE_SINGLE_WRITER
    if is_for_one_pod and set(disk.targets_on(call.node)) - {call.request.target_path}:
        return "it is published for another pod"
    return _in_use_on(disk.users() - {call.node})


def _before_staging(call: Call, disk: Disk) -> str:
    return "it is not attached" if disk.needs_attaching and call.node not in disk.attached else ""


def _before_publishing(call: Call, disk: Disk) -> str:
    if disk.needs_staging and disk.staged.get(call.node) != call.request.staging_target_path:
        return "it is not staged at that path"
    return _before_staging(call, disk)


def _before_expanding(call: Call, disk: Disk) -> str:
    if call.request.volume_path not in disk.mounts_on(call.node):
        return "it is not mounted at that path"
    if call.request.capacity_range.required_bytes > disk.size:
        return "ControllerExpandVolume has not expanded it to that size"
    return ""


def _before_unstaging(call: Call, disk: Disk) -> str:
    return "it is still published" if disk.targets_on(call.node) else ""


def _before_detaching(call: Call, disk: Disk) -> str:
    return _before_unstaging(call, disk) or ("it is still staged" if call.node in disk.staged else "")


_PRECONDITIONS = {
    "NodeStageVolume": _before_staging,
    "NodePublishVolume": _before_publishing,
    "NodeExpandVolume": _before_expanding,
    "NodeUnstageVolume": _before_unstaging,
    "ControllerUnpublishVolume": _before_detaching,
}
