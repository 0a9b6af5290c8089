"""The state of one disk, and what the CSI specification allows in each state. Pure.

    created --ControllerPublish--> attached --NodeStage--> staged --NodePublish--> published

The way back has the same steps in reverse. Any call may be repeated, and a step that was never taken may be
undone, since the caller cannot always know what has happened.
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
    """A request about one disk. `node` is empty if the call concerns no node."""

    method: str
    node: str
    handle: str
    request: Any


@dataclass
class Disk:
    handle: str
    size: int
    topology: Mapping[str, str] = field(default_factory=dict)
    """Only nodes with all these labels can reach it."""
    needs_attaching: bool = True
    needs_staging: bool = True
    file_system_size: int = 0
    """The disk is formatted at its first mount. From then on, only NodeExpandVolume changes this."""
    attached: set[str] = field(default_factory=set)
    staged: dict[str, str] = field(default_factory=dict)
    """The path on each node."""
    published: set[tuple[str, str]] = field(default_factory=set)
    """Each node and path."""
    given_up: set[str] = field(default_factory=set)
    """Kubernetes may detach it from these nodes by force. What they still do with it is not judged."""
    is_unknown: bool = False
    """A restore of etcd may have taken back what Kubernetes knew of it. No call is judged or refused."""

    def targets_on(self, node: str) -> list[str]:
        return sorted(path for where, path in self.published if where == node)

    def mounts_on(self, node: str) -> list[str]:
        staging_paths = [self.staged[node]] if node in self.staged else []
        return staging_paths + self.targets_on(node)

    def users(self) -> set[str]:
        """The nodes that have it attached or mounted."""
        mounting = self.staged.keys() | {node for node, _ in self.published}
        return self.attached | (mounting - self.given_up)


def judge(call: Call, disk: Disk) -> Iterator[tuple[Rule, str]]:
    """Each rule that concerns a call, with what is wrong. That is the empty string if the call obeys it."""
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
        return "ControllerExpandVolume has not made it that large"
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
