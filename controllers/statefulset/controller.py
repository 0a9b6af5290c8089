"""The StatefulSet controller keeps one pod for each ordinal, with a lasting name and lasting volumes.

A ReplicaSet's pods are interchangeable, so it only counts them. Here each pod has an identity (`identity.py`)
and its own claims (`claims.py`), and their order matters (`plan.py`). No ReplicaSet holds the earlier
templates. They are stored as ControllerRevisions (`controllers/history.py`).

Invariants:

- A template is stored as a revision before any pod is made from it.
- A pod's claims are created before the pod. They get their last owner before a scale-down deletes the pod.
- No sync decides before the caches show the pods and claims as the last one left them.
- The status is written even if the plan fails.

Upstream: `stateful_set.go` and `stateful_pod_control.go` in `pkg/controller/statefulset`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar, cast

from apimachinery import errors, objects
from apimachinery.api import (
    ControllerRevision,
    PersistentVolumeClaim,
    Pod,
    PodTemplateSpec,
    StatefulSet,
)
from componentbase import features
from componentbase.log import V2, kobj
from controllers import history
from controllers.claims import Claimer, selector_of
from controllers.podcontrol import (
    enqueue_owner,
    enqueue_when_available,
    namespace_terminating,
    run_with_slow_start,
)
from controllers.runtime import (
    SETTLE_RETRY,
    Context,
    Controller,
    TryAgain,
    ignore_not_found,
    in_namespace,
)
from controllers.statefulset import claims, identity, metrics
from controllers.statefulset.plan import Plan, View, compute_plan, compute_status, revision_for
from kubeclient.resources import CONTROLLERREVISIONS, PERSISTENTVOLUMECLAIMS, PODS, STATEFULSETS
from kubeclient.rest import ConnectionFailed

BURST = 500  # pods of a Parallel set created or deleted in one sync
# Kubernetes has the same misspelling in this event.
CONFLICT = (
    "PersistentVolumeClaim {} has a conflicting OwnerReference that acts as a manging controller, "
    "the retention policy is ignored for this claim"
)


@dataclass(frozen=True, slots=True)
class Revisions:
    """The stored templates of one set. `current` and `update` are names, and differ during an update."""

    by_name: Mapping[str, ControllerRevision]
    current: str
    update: str
    history: history.History

    def template_of(self, name: str) -> PodTemplateSpec:
        """A revision holds a patch for the set. Without the patch's directive, that is the template."""
        template = dict(objects.dig(self.by_name[name], "data", "spec", "template"))
        template.pop("$patch", None)
        return cast("PodTemplateSpec", template)


class StatefulSetController(Controller):
    """Its keys name StatefulSets."""

    name: ClassVar[str] = "statefulset-controller"
    queue_name: ClassVar[str] = "statefulset"
    account: ClassVar[str] = "statefulset-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=ctx.options.concurrent_statefulset_syncs)
        self.sets = self.watch(STATEFULSETS, self.enqueue)
        self.pods = self.watch(PODS, enqueue_owner(self, STATEFULSETS.kind, self._enqueue_adopters))
        self.claims = self.watch(PERSISTENTVOLUMECLAIMS, self._enqueue_sets_of_claim)
        self.revisions = self.watch(
            CONTROLLERREVISIONS, enqueue_owner(self, STATEFULSETS.kind, self._enqueue_adopters_of_revision)
        )
        self.wrote_pods = self.written_to(PODS)
        self.wrote_claims = self.written_to(PERSISTENTVOLUMECLAIMS)
        self.wrote_revisions = self.written_to(CONTROLLERREVISIONS)
        self.claimer = Claimer(self.client, STATEFULSETS, self.pods)
        self.revision_claimer = Claimer(self.client, STATEFULSETS, self.revisions)

    async def sync(self, key: str) -> float | None:
        """Claim the pods, store the template, take one step, and report it (`UpdateStatefulSet`)."""
        stateful_set = self.sets.store.get(key)
        all_written = (self.wrote_pods, self.wrote_claims, self.wrote_revisions)
        if stateful_set is None:
            # It was deleted. What it owned is left to the garbage collector.
            for written in all_written:
                written.forget(key)
            metrics.forget(key)
            return None
        if not all(written.settled(key) for written in all_written):
            return SETTLE_RETRY

        # The right labels are not enough: a pod also needs a name with an ordinal.
        is_member = partial(identity.is_member, stateful_set)
        owned = await self.claimer.claim(stateful_set, selector_of(stateful_set), is_member)
        revisions = await self._sync_revisions(stateful_set, owned)
        cached_claims = in_namespace(self.claims, objects.namespace(stateful_set))
        claims_by_name = {objects.name(claim): claim for claim in cached_claims}
        default = 1 if features.enabled("MaxUnavailableStatefulSet") else None
        view = View(
            stateful_set,
            owned,
            revisions.current,
            revisions.update,
            claims_by_name,
            self.clock.now(),
            default,
        )
        metrics.report(view)
        enqueue_when_available(self, stateful_set, owned)

        failure = await self._try_plan(view, compute_plan(view), revisions)
        status = compute_status(view, objects.status(stateful_set).get("collisionCount"))
        await self.write_status(STATEFULSETS, stateful_set, status)
        await history.drop_surplus(self.client, stateful_set, revisions.history, self.wrote_revisions)
        if failure is not None:
            raise failure
        return None

    async def _sync_revisions(self, stateful_set: StatefulSet, owned: Sequence[Pod]) -> Revisions:
        """Make sure that the newest revision holds the set's template (`getStatefulSetRevisions`)."""
        status = objects.status(stateful_set)
        current = status.get("currentRevision") or ""
        stored = await self.revision_claimer.claim(stateful_set, selector_of(stateful_set))
        in_use = {identity.revision_of(pod) for pod in owned} | {current}
        changes = history.compute_history(stateful_set, STATEFULSETS, stored, in_use)
        try:
            newest = await history.ensure_current(self.client, stateful_set, STATEFULSETS, changes)
        except history.NameCollision as collision:
            # The count is part of the hash, so the next sync tries another name.
            count = (status.get("collisionCount") or 0) + 1
            await self.write_status(
                STATEFULSETS, stateful_set, {"replicas": 0, **status, "collisionCount": count}
            )
            raise TryAgain(str(collision)) from collision

        by_name = {objects.name(revision): revision for revision in [*stored, newest]}
        update = objects.name(newest)
        if current not in by_name:
            current = update  # the set is new, or someone has deleted that revision
        return Revisions(by_name, current, update, changes)

    # -- executing the plan ----------------------------------------------------------------------------------

    async def _try_plan(self, view: View, plan: Plan, revisions: Revisions) -> Exception | None:
        """A failure is returned and not raised, so that the status is still written."""
        try:
            await self._execute_plan(view, plan, revisions)
        except errors.StatusError as error:
            return None if namespace_terminating(error) else error
        except (ConnectionFailed, TimeoutError, TryAgain) as error:
            return error
        return None

    async def _execute_plan(self, view: View, plan: Plan, revisions: Revisions) -> None:
        stateful_set = view.stateful_set
        condemned_uids = {objects.uid(pod) for pod in plan.condemned}

        async def delete_condemned_or_outdated(pod: Pod) -> None:
            purpose = "scale down" if objects.uid(pod) in condemned_uids else "update"
            await self._delete_pod(stateful_set, pod, purpose)

        for pod in plan.repair:
            await self._repair_pod(view, pod)
        await run_with_slow_start(
            plan.restart[:BURST], lambda pod: self._delete_pod(stateful_set, pod, "recreation")
        )
        for pod in plan.claim_for:
            await self._create_claims(view, identity.ordinal_of(pod))
        await run_with_slow_start(
            plan.create[:BURST], lambda ordinal: self._create_pod(view, ordinal, revisions)
        )
        # Once a condemned pod is gone, no sync looks at its claims again.
        for pod in plan.condemned:
            await self._maybe_update_claim_owners(view, pod)
        await run_with_slow_start(plan.delete[:BURST], delete_condemned_or_outdated)

    async def _repair_pod(self, view: View, pod: Pod) -> None:
        """Repair the labels of a pod and the owners of its claims (`UpdateStatefulPod`)."""
        changed = await self._maybe_update_claim_owners(view, pod)
        relabeled = identity.restore_labels(view.stateful_set, pod)
        if relabeled is not None and not objects.is_terminating(pod):
            stored = await self.client.update(PODS, relabeled)
            self.wrote_pods.wrote(objects.key(view.stateful_set), stored)
            changed = True
        if changed:
            self._record_pod_event(view.stateful_set, "Update", objects.name(pod))

    async def _maybe_update_claim_owners(self, view: View, pod: Pod) -> bool:
        """Apply the retention policy. Returns True if that changed a claim."""
        updates = claims.compute_owner_updates(view.stateful_set, pod, view.claims)
        for claim in updates:
            stored = await ignore_not_found(self.client.update(PERSISTENTVOLUMECLAIMS, claim))
            if stored is not None:
                self.wrote_claims.wrote(objects.key(view.stateful_set), stored)
        return bool(updates)

    async def _create_pod(self, view: View, ordinal: int, revisions: Revisions) -> None:
        """Create the ordinal's claims, then its pod (`CreateStatefulPod`)."""
        stateful_set = view.stateful_set
        revision = revision_for(view, ordinal)
        pod = identity.build_pod(stateful_set, revisions.template_of(revision), revision, ordinal)
        name = objects.name(pod)
        try:
            await self._create_claims(view, ordinal)
            created = await self.client.create(PODS, pod, objects.namespace(stateful_set))
            self.wrote_pods.wrote(objects.key(stateful_set), created)
        except TryAgain as error:
            self._record_pod_event(stateful_set, "Create", name, error)
            raise
        except errors.StatusError as error:
            if not errors.is_already_exists(error) and not namespace_terminating(error):
                self._record_pod_event(stateful_set, "Create", name, error)
            raise
        for claim in claims.find_conflicting(stateful_set, ordinal, view.claims):
            self.warn(stateful_set, STATEFULSETS, "ConflictingController", CONFLICT.format(claim))
        self.log.log(
            V2, "Created Pod of StatefulSet", extra={"statefulSet": kobj(stateful_set), "pod": kobj(pod)}
        )
        self._record_pod_event(stateful_set, "Create", name)

    async def _create_claims(self, view: View, ordinal: int) -> None:
        """Raises TryAgain if a claim is being deleted, or is refused."""
        stateful_set = view.stateful_set
        pod = f"Pod {identity.pod_name(stateful_set, ordinal)} in StatefulSet {objects.name(stateful_set)}"
        for claim in claims.find_missing(stateful_set, ordinal, view.claims):
            try:
                created = await self.client.create(
                    PERSISTENTVOLUMECLAIMS, claim, objects.namespace(stateful_set)
                )
            except errors.StatusError as error:
                if errors.is_already_exists(error):
                    continue
                if namespace_terminating(error):
                    raise
                text = f"Create Claim {objects.name(claim)} for {pod} failed error: {error}"
                self.warn(stateful_set, STATEFULSETS, "FailedCreate", text)
                raise TryAgain(f"failed to create PVC {objects.name(claim)}: {error}") from error
            self.wrote_claims.wrote(objects.key(stateful_set), created)
            self.event(
                stateful_set,
                STATEFULSETS,
                "SuccessfulCreate",
                f"Create Claim {objects.name(claim)} {pod} success",
            )
        if name := claims.find_terminating(stateful_set, ordinal, view.claims):
            raise TryAgain(f"pvc {name} is being deleted")

    async def _delete_pod(self, stateful_set: StatefulSet, pod: Pod, purpose: str) -> None:
        fields = {"statefulSet": kobj(stateful_set), "pod": kobj(pod)}
        self.log.log(V2, "Pod of StatefulSet is terminating for %s", purpose, extra=fields)
        try:
            await self.client.delete_object(PODS, pod)  # and not its replacement, which has the same name
        except errors.StatusError as error:
            if not errors.is_not_found(error) and not errors.is_conflict(error):
                self._record_pod_event(stateful_set, "Delete", objects.name(pod), error)
                raise
        self.wrote_pods.deleted(objects.key(stateful_set), pod)
        self._record_pod_event(stateful_set, "Delete", objects.name(pod))

    def _record_pod_event(
        self, stateful_set: StatefulSet, verb: str, pod: str, error: Exception | None = None
    ) -> None:
        text = f"{verb} Pod {pod} in StatefulSet {objects.name(stateful_set)}"
        if error is None:
            self.event(stateful_set, STATEFULSETS, f"Successful{verb}", f"{text} successful")
        else:
            self.warn(stateful_set, STATEFULSETS, f"Failed{verb}", f"{text} failed error: {error}")

    # -- from events to keys ---------------------------------------------------------------------------------

    def _enqueue_sets_of_claim(self, claim: PersistentVolumeClaim) -> None:
        """Find the set by the claim's name, because a claim may have any owner."""
        for stateful_set in in_namespace(self.sets, objects.namespace(claim)):
            templates = identity.claim_templates(stateful_set)
            prefixes = tuple(
                f"{objects.name(template)}-{objects.name(stateful_set)}-" for template in templates
            )
            if objects.name(claim).startswith(prefixes):
                self.enqueue(stateful_set)

    def _enqueue_adopters_of_revision(self, revision: ControllerRevision) -> None:
        for stateful_set in in_namespace(self.sets, objects.namespace(revision)):
            if objects.name(revision).startswith(f"{objects.name(stateful_set)}-"):
                self.enqueue(stateful_set)

    def _enqueue_adopters(self, pod: Pod) -> None:
        """A terminating orphan cannot be adopted, but its name will be free."""
        for stateful_set in in_namespace(self.sets, objects.namespace(pod)):
            if identity.is_member(stateful_set, pod):
                self.enqueue(stateful_set)
