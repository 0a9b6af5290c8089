"""Checks for risks to data: claims that are shared, deleted or left behind, and deleted CRDs."""

from __future__ import annotations

import itertools
import re
from collections import defaultdict

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.application.verdict import advice
from hardway.application.verdict.findings import Cause, Judgement
from hardway.chaos.checks.observed import NEVER, PodHistory, Snapshot
from hardway.chaos.objects import claims, helm
from hardway.chaos.objects.claims import Mount
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubeclient.resources import CUSTOMRESOURCEDEFINITIONS

FOR_ONE_WORKER = {"ReadWriteOnce", "ReadWriteOncePod"}
TEMPORARY = re.compile(r"(/var)?/(tmp|run|cache)(/.*)?")  # data in these directories is temporary anyway
MADE_BY_UPGRADE = "The upgrade created this object, so the rollback deletes it with all data written since."
TO_RETIRE = f"To retire it, annotate it with {advice.KEEP_POLICY} one release earlier."
KEEP_IN_ROLLBACK = f"Annotate it with {advice.KEEP_POLICY} in the new version."
_IMAGE = re.compile(r"(?P<program>[^:@]*)(:v?(?P<major>[0-9]+)(?![0-9a-f]))?")


def judge(judgement: Judgement) -> None:
    _judge_sharing(judgement)
    _note_empty_dirs(judgement)
    snapshots = judgement.observed.snapshots
    for before, after in itertools.pairwise(snapshots):
        _judge_definitions(judgement, before, after)
        old_mounts, new_mounts = _mounts(before), _mounts(after)
        for ref, claim in before.claims.items():
            is_ours = ref in before.objects or ref in old_mounts
            if not is_ours or o.is_terminating(claim):
                continue
            if not _survives(claim, after):
                _judge_deletion(judgement, claim, before, after)
            elif after.step == "upgrade" and ref in old_mounts:
                _judge_mounts(judgement, old_mounts[ref], new_mounts.get(ref, []))


def _note_empty_dirs(judgement: Judgement) -> None:
    observed = judgement.observed
    for ref in dict.fromkeys(pod.workload for pod in observed.pods if pod.deleted != NEVER):
        paths = [path for path in claims.empty_dirs(observed.objects[ref]) if not TEMPORARY.fullmatch(path)]
        if paths:
            text = (
                f"Each replaced pod lost its `emptyDir` at {', '.join(paths)}. "
                "Use a claim for persistent data."
            )
            judgement.note(ref, text)


# -- two writers


def _judge_sharing(judgement: Judgement) -> None:
    """Report two pods of a workload that wanted to write to the same single-node claim at the same time.

    The finding is the same whether or not the pods happened to be scheduled to the same worker.
    """
    observed = judgement.observed
    known = {ref: claim for snapshot in observed.snapshots for ref, claim in snapshot.claims.items()}
    writers: dict[tuple[Ref, Ref], list[PodHistory]] = defaultdict(list)
    for history in observed.pods:
        pod = {**history.pod, "apiVersion": "v1", "kind": "Pod"}
        for claim in dict.fromkeys(mount.claim for mount in claims.mounts(pod) if mount.is_writable):
            if claim in known and FOR_ONE_WORKER.issuperset(known[claim]["spec"]["accessModes"]):
                writers[history.workload, claim].append(history)
    for (ref, claim), histories in writers.items():
        for first, second in itertools.pairwise(histories):
            workload = observed.object_at(ref, second.created)
            if second.created < _end_of_use(first, workload, known[claim]):
                assumed = (
                    "The external claim is ReadWriteOnce." if judgement.config.is_external(claim) else ""
                )
                cause = shared_volume(workload)._replace(assumed=assumed)
                judgement.add(cause, f"Two of the workload's pods needed {claim} at the same time.")


def _end_of_use(history: PodHistory, workload: Object, claim: Object) -> float:
    """Return the time until which a pod counts as using its claim.

    A rolling update starts a new pod while the old pod is still terminating, even with `maxSurge: 0`.
    """
    is_rolling = (
        workload["kind"] == "Deployment" and workloads.strategy_of(workload).get("type") != "Recreate"
    )
    is_guarded = "ReadWriteOncePod" in claim["spec"]["accessModes"]
    return history.gone if is_rolling and not is_guarded else history.deleted


def shared_volume(workload: Object) -> Cause:
    ref = Ref.to(workload)
    # Server-side apply cannot remove the defaulted `rollingUpdate` field, which `Recreate` forbids.
    for_helm_4 = " Helm 4 needs `--server-side=false` for that upgrade." if ref.kind == "Deployment" else ""
    text = (
        "The claim attaches to one worker, where a second pod can write to the same files. "
        "On another worker, the second pod waits for ever for the volume to be detached."
    )
    if workloads.wanted_pods(workload) <= 1:
        change = f"Use the `Recreate` strategy, which stops the old pod first.{for_helm_4}"
        return Cause("shared-volume", ref, text, change, workloads.strategy_field(workload))
    change = f"Run one pod, with the `Recreate` strategy.{for_helm_4}" if for_helm_4 else "Run one pod."
    change += (
        " Running several pods requires a program that replicates or shares its data, and suitable claims."
    )
    return Cause("shared-volume", ref, text, change, "spec.replicas")


# -- upgrades and rollbacks


def _mounts(snapshot: Snapshot) -> dict[Ref, list[Mount]]:
    by_claim: dict[Ref, list[Mount]] = {}
    for obj in snapshot.objects.values():
        for mount in claims.mounts(obj):
            by_claim.setdefault(mount.claim, []).append(mount)
    return by_claim


def _survives(claim: Object, snapshot: Snapshot) -> bool:
    """Return True if the claim still exists in the snapshot and is not being deleted."""
    later = snapshot.claims.get(Ref.to(claim), {})
    return o.uid(later) == o.uid(claim) and not o.is_terminating(later)


def _judge_deletion(judgement: Judgement, claim: Object, before: Snapshot, after: Snapshot) -> None:
    ref = Ref.to(claim)
    if after.step == "rollback" and not _survives(claim, judgement.observed.snapshots[0]):
        judgement.note(ref, MADE_BY_UPGRADE)
        return
    text = (
        "With the `Delete` reclaim policy, the claim's data is lost. With `Retain`, "
        "a new claim will not bind to the old volume."
    )
    change = f"Keep the claim under the same name, as an ordinary object rather than a hook. {TO_RETIRE}"
    about, field, diff = ref, "metadata.name", ""
    if ref not in before.objects:
        diff = _without_ordinal(ref.name)
        about, field = _mounts(before)[ref][0].workload, "spec.persistentVolumeClaimRetentionPolicy"
        change = (
            "Keep the StatefulSet's name and replica count, "
            "or set its retention policy to `Retain` one release earlier."
        )
    elif helm.events(claim):
        change = (
            "Keep the claim under the same name, as an ordinary object rather than a hook. "
            f"{advice.adopt(ref)}"
        )
    elif after.step == "rollback":
        change = KEEP_IN_ROLLBACK
    cause = Cause("claim-deleted", about, text, change, field, diff=diff)
    judgement.add(cause, f"The {after.step} deleted {ref}.")


def _without_ordinal(name: str) -> str:
    """Replace a claim name's ordinal with `N`, so that all claims of one template produce one finding."""
    return re.sub("-[0-9]+$", "-N", name)


def _judge_definitions(judgement: Judgement, before: Snapshot, after: Snapshot) -> None:
    for ref, obj in before.objects.items():
        if not workloads.is_a(obj, CUSTOMRESOURCEDEFINITIONS) or ref in after.objects:
            continue
        if after.step == "rollback" and ref not in judgement.observed.snapshots[0].objects:
            judgement.note(ref, MADE_BY_UPGRADE)
            continue
        kind = obj["spec"]["names"]["kind"]
        text = f"Deleting the CRD also deletes every {kind} in the cluster. A rollback does not restore them."
        change = (
            "Keep the CRD in the chart's templates. "
            f"{TO_RETIRE} Do the same before moving it to the `crds` folder."
        )
        if after.step == "rollback":
            change = KEEP_IN_ROLLBACK
        cause = Cause("crd-deleted", ref, text, change, "metadata.name")
        judgement.add(cause, f"The {after.step} deleted the CRD.")


def _judge_mounts(judgement: Judgement, old: list[Mount], new: list[Mount]) -> None:
    """Report a claim that an upgrade leaves unmounted, mounts elsewhere, or gives to another major version.

    If a server has stopped mounting the claim, a backup Job that still mounts it does not count.
    """
    if any(map(_is_server_mount, old)):
        old, new = list(filter(_is_server_mount, old)), list(filter(_is_server_mount, new))
    claim = old[0].claim
    if not new:
        text = "The claim keeps its data, but the new version does not see it."
        change = "Keep the names of the claim, its template and its StatefulSet, or migrate the data first."
        field, diff = "spec.template.spec.volumes", _without_ordinal(claim.name)
        cause = Cause("claim-left-behind", old[0].workload, text, change, field, diff=diff)
        judgement.add(cause, f"After the upgrade, no pod mounts {claim}.")
        return
    workload = new[0].workload
    old_places, new_places = (dict.fromkeys(map(_place, mounts)) for mounts in (old, new))
    if not old_places.keys() <= new_places.keys():
        text = (
            f"The workload's data was mounted at {', '.join(old_places)}, "
            f"and is now at {', '.join(new_places)}."
        )
        text += " Check that the program still finds its data."
        diff = f"{' '.join(old_places)} to {' '.join(new_places)}"
        judgement.cannot_judge("mount-changed", workload, text, diff)
    old_image, new_image = _main_image(old), _main_image(new)
    if _generation(old_image) != _generation(new_image):
        text = (
            f"{new_image} will use the data written by {old_image}. "
            "Check its upgrade notes to confirm that it can read that data."
        )
        judgement.cannot_judge(
            "data-format", workload, text, f"{_generation(old_image)} to {_generation(new_image)}"
        )


def _is_server_mount(mount: Mount) -> bool:
    return mount.workload.kind not in ("Job", "CronJob") and not mount.is_for_init


def _place(mount: Mount) -> str:
    return f"{mount.path} (subPath {mount.sub_path})" if mount.sub_path else mount.path


def _main_image(mounts: list[Mount]) -> str:
    writer = next((mount for mount in mounts if mount.is_writable), mounts[0])
    return str(writer.container.get("image", ""))


def _generation(image: str) -> str:
    """Return an image's program name and major version, ignoring its registry and commit-hash tags."""
    match = _IMAGE.match(image.rpartition("/")[2])
    assert match is not None  # every part of the pattern is optional
    return f"{match['program']} {match['major']}" if match["major"] else match["program"]
