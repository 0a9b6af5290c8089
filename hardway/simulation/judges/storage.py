"""Connects the simulated CSI driver, which tracks the disks, to the judges, which track the API objects."""

from __future__ import annotations

from pathlib import Path

from apimachinery import objects as o
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.chaos.checks.etcd.violation import Violation
from hardway.simulation.changes import Change
from hardway.simulation.cluster import SimulatedCluster
from hardway.simulation.judges.etcdclients import Listener
from hardway.simulation.judges.history import History
from hardway.simulation.judges.rules import disks, progress
from hardway.simulation.judges.rules.volumes import VOLUME
from hardway.simulation.storage.disks import Call
from hardway.simulation.storage.driver import ATTACH, DETACH, Judgement
from hardway.simulation.storage.objects import SIDECARS

GIVEN_UP = Case("the disk was detached by force, or an etcd restore lost track of it")


class StorageJudge:
    def __init__(self, cluster: SimulatedCluster, history: History, listener: Listener) -> None:
        self._cluster = cluster
        self._history = history
        self._listener = listener

    def note_change(self, change: Change) -> None:
        """Tell the CSI driver if a change starts a permitted forced detach.

        Call this before the change is added to the history.
        """
        if change.kind == disks.ATTACHMENT and progress.forced_detach(change, self._history):
            self._cluster.storage.excuse_detach(disks.volume_of(change.old), change.old["spec"]["nodeName"])

    def note_judgement(self, judgement: Judgement) -> None:
        rule = judgement.rule.value
        self._listener.count(rule, GIVEN_UP if judgement.is_excused else JUDGED)
        if judgement.problem and not judgement.is_excused:
            self._report(
                rule, str(judgement), judgement.call.handle, self._responsible_daemon(judgement.call)
            )

    def _responsible_daemon(self, call: Call) -> str:
        """Return the daemon that is responsible for a CSI call.

        The attacher only follows the controller manager, which in turn relies on the kubelet's
        `volumesInUse`.
        """
        node = self._history.get("Node", call.node)
        in_use = o.dig(node, "status", "volumesInUse") or []
        is_released = node is not None and not any(name.endswith(f"^{call.handle}") for name in in_use)
        if call.method.startswith("Node") or (call.method == DETACH and is_released):
            return f"{call.node}/kubelet"
        return self._history.daemon_of("controllers" if call.method in (ATTACH, DETACH) else SIDECARS)

    def judge_unmount(self, call: Call) -> None:
        if call.method != "NodeUnpublishVolume":
            return
        rule = "containers keep their disks"
        self._listener.count(rule)
        for container in self._cluster.containers(call.node):
            if container.pod_uid in Path(call.request.target_path).parts:
                pod = f"{container.namespace}/{container.pod}"
                what = f"the disk {call.handle} was unmounted while Pod {pod} was running"
                self._report(rule, what, call.handle, f"{call.node}/kubelet")

    def find_leftovers(self) -> None:
        """Report disks that are still mounted on or attached to a node without a VolumeAttachment.

        The cluster must have converged, so that only the VolumeAttachments that pods need are left.
        """
        rule = "no disk is forgotten"
        for handle, disk in self._cluster.storage.disks.items():
            self._listener.count(rule, GIVEN_UP if disk.is_unknown else JUDGED)
            if disk.is_unknown:
                continue
            known = disks.attachments_of(handle, self._history)
            for node in sorted(set(self._cluster.hosts("worker")) - known.keys()):
                if disk.mounts_on(node):
                    self._report(
                        rule, f"the disk {handle} is still mounted on {node}", handle, f"{node}/kubelet"
                    )
                elif node in disk.attached:
                    self._report(rule, f"the disk {handle} is still attached to {node}", handle, SIDECARS)

    def _report(self, rule: str, what: str, handle: str, daemon: str) -> None:
        self._listener.report(Violation(rule, what, objects=(f"{VOLUME} {handle}",), daemon=daemon))
