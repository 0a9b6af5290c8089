"""One sync of a Deployment: take one step towards its spec, and write its status.

A sync never waits for pods. It scales what it may scale now, and returns. The ReplicaSets' events cause the
next sync. The decisions are made in pure files: `rollout.py` has the sizes, `revisions.py` the templates and
their numbers, and `status.py` the conditions. This file executes them.

Invariants:

- The name of a ReplicaSet follows from its template. So a create that is repeated after a crash fails with
  AlreadyExists, and makes no second set.
- The new ReplicaSet has the highest revision, and the Deployment has the same one.
- Each update carries a resourceVersion. If the object has changed meanwhile, the sync fails and starts over.

Upstream: `sync.go`, `rolling.go` and `recreate.go` in `pkg/controller/deployment`.
"""

from __future__ import annotations

from collections.abc import Sequence

from apimachinery import errors, objects
from apimachinery.api import Deployment, DeploymentCondition, Pod, ReplicaSet
from componentbase.log import V2, kobj
from controllers.deployment import proportional, revisions, rollout, status
from controllers.podcontrol import namespace_terminating
from controllers.pods import is_finished
from controllers.runtime import Controller, TryAgain, controlled, ignore_not_found
from kubeclient.informer import Informer
from kubeclient.manager.written import Written
from kubeclient.resources import DEPLOYMENTS, REPLICASETS


class HashCollision(TryAgain):
    """Raised when a different ReplicaSet already has the new one's name. The next sync uses another hash."""


class DeploymentSync:
    """Performs one sync of a Deployment, on copies of the cached objects that it updates as it writes."""

    def __init__(
        self,
        deployment: Deployment,
        owned: Sequence[ReplicaSet],
        *,
        controller: Controller,
        written: Written,
        deployments: Informer[Deployment],
        pods: Informer[Pod],
    ) -> None:
        self.deployment = deployment  # it collects conditions, which are written with the status
        self._key = objects.key(deployment)
        self._sets_by_name = {objects.name(replica_set): replica_set for replica_set in owned}
        new_set = revisions.find_new(deployment, owned)
        self._name_of_new_set = "" if new_set is None else objects.name(new_set)
        self._controller = controller
        self._client = controller.client
        self._clock = controller.clock
        self._written = written
        self._deployments = deployments
        self._pods = pods

    @property
    def new_set(self) -> ReplicaSet | None:
        """Return the ReplicaSet that has the Deployment's current template, or None if it does
        not exist yet.
        """
        return self._sets_by_name.get(self._name_of_new_set)

    @property
    def old_sets(self) -> list[ReplicaSet]:
        return [
            replica_set for name, replica_set in self._sets_by_name.items() if name != self._name_of_new_set
        ]

    @property
    def all_sets(self) -> list[ReplicaSet]:
        return list(self._sets_by_name.values())

    async def take_step(self) -> float | None:
        """Take the next step of scaling, rollback or rollout, and update the Deployment's status.

        Returns the seconds until the progress deadline, or None.
        """
        self._note_pause_or_resume()
        await self._give_new_set_highest_revision()

        if objects.is_terminating(self.deployment):
            return await self._write_status(rolling_out=False)

        if self.deployment["spec"].get("paused"):
            await self._scale_without_rolling()
            await self._delete_obsolete_sets()
            return await self._write_status(rolling_out=False)

        rollback = revisions.compute_rollback(self.deployment, self.all_sets)
        if rollback is not None:
            await self._restore_old_template(rollback)
            return None

        if proportional.is_scaling_event(self.deployment, self.all_sets):
            await self._scale_without_rolling()
            return await self._write_status(rolling_out=False)

        if rollout.is_rolling(self.deployment):
            await self._advance_rolling_update()
        else:
            await self._advance_recreate()
        return await self._write_status(rolling_out=True)

    # -- the steps -------------------------------------------------------------------------------------------

    async def _advance_rolling_update(self) -> None:
        """Scale up the new ReplicaSet within maxSurge, or else scale down old ones (`rolloutRolling`)."""
        new_set = await self._ensure_new_set()
        scalings = rollout.compute_rolling(self.deployment, new_set, self.old_sets)
        if scalings:
            await self._scale_sets(scalings)
        elif self._is_rollout_complete():
            await self._delete_obsolete_sets()

    async def _advance_recreate(self) -> None:
        """Stop all old pods, and start new ones only when those have ended (`rolloutRecreate`)."""
        scalings = rollout.scale_to_zero(self.old_sets)
        if scalings:
            await self._scale_sets(scalings)
            return
        if any(self._may_have_running_pods(old_set) for old_set in self.old_sets):
            return
        new_set = await self._ensure_new_set()
        size = objects.replicas(new_set)
        wanted = objects.replicas(self.deployment)
        if size != wanted:
            await self._scale_sets([rollout.Scale(objects.name(new_set), size, wanted)])
        elif self._is_rollout_complete():
            await self._delete_obsolete_sets()

    async def _scale_without_rolling(self) -> None:
        """Scale the ReplicaSets proportionally to `spec.replicas`, without advancing the rollout.

        The ratio of new to old pods is kept, because the new template may be broken.
        """
        await self._scale_sets(proportional.compute_scaling(self.deployment, self.new_set, self.old_sets))

    async def _restore_old_template(self, rollback: revisions.Rollback) -> None:
        """Write the earlier template into the spec. The next syncs roll it out like any other change."""
        await self._client.update(DEPLOYMENTS, rollback.deployment)
        self._controller.event(self.deployment, DEPLOYMENTS, rollback.reason, rollback.message, rollback.type)

    def _is_rollout_complete(self) -> bool:
        return status.is_complete(self.deployment, objects.status(self.deployment))

    def _may_have_running_pods(self, replica_set: ReplicaSet) -> bool:
        if objects.status(replica_set).get("replicas"):
            return True
        # That count leaves out terminating pods, whose containers still run.
        pods = controlled(self._pods, objects.namespace(replica_set), objects.uid(replica_set))
        return any(not is_finished(pod) for pod in pods)

    # -- the new ReplicaSet ----------------------------------------------------------------------------------

    async def _give_new_set_highest_revision(self) -> None:
        """Give the new ReplicaSet a higher revision than all old ones.

        After a rollback, an old ReplicaSet becomes the new one again, and its revision must show that it is
        the latest.

        The ReplicaSet also gets the Deployment's annotations and minReadySeconds, which change without a
        rollout.
        """
        new_set = self.new_set
        if new_set is None:
            return
        annotations = revisions.renewed_annotations(self.deployment, new_set, self._next_revision())
        min_ready_seconds = self.deployment["spec"].get("minReadySeconds") or 0
        same_min_ready = min_ready_seconds == (new_set["spec"].get("minReadySeconds") or 0)
        if annotations != objects.annotations_of(new_set) or not same_min_ready:
            changed = objects.with_metadata(new_set, annotations=annotations)
            changed["spec"] = {**new_set["spec"], "minReadySeconds": min_ready_seconds}
            new_set = await self._update_set(changed)
        if objects.condition(self.deployment, status.PROGRESSING) is None:
            # The progress deadline counts from this condition, so there must be one.
            self._note_progress(
                "True", "FoundNewReplicaSet", f'Found new replica set "{objects.name(new_set)}"'
            )
        await self._copy_revision_to_deployment(new_set)

    def _next_revision(self) -> int:
        return revisions.max_revision(self.old_sets) + 1

    async def _ensure_new_set(self) -> ReplicaSet:
        """Return the ReplicaSet for the current template, creating it if necessary (`getNewReplicaSet`)."""
        if self.new_set is not None:
            return self.new_set
        new_set = await self._create_new_set()
        self._name_of_new_set = objects.name(new_set)
        self._sets_by_name[self._name_of_new_set] = new_set
        await self._copy_revision_to_deployment(new_set)
        return new_set

    async def _create_new_set(self) -> ReplicaSet:
        size = rollout.new_size(self.deployment, None, self.old_sets)
        wanted = revisions.build_new(
            self.deployment,
            objects.owner_reference(self.deployment, DEPLOYMENTS.api_version, DEPLOYMENTS.kind),
            size=size,
            maximum=rollout.maximum(self.deployment),
            new_revision=self._next_revision(),
        )
        name = objects.name(wanted)
        try:
            created = await self._client.create(REPLICASETS, wanted)
        except errors.StatusError as error:
            if errors.is_already_exists(error):
                return await self._resolve_name_collision(wanted)
            if not namespace_terminating(error):
                await self._report_failed_create(name, error)
            raise
        self._written.wrote(self._key, created)
        self._report_scaling(rollout.Scale(name, before=0, size=size))
        self._note_progress("True", "NewReplicaSetCreated", f'Created new replica set "{name}"')
        return created

    async def _resolve_name_collision(self, wanted: ReplicaSet) -> ReplicaSet:
        """Return the existing ReplicaSet with this name, if it is ours and only missing from the cache.

        Otherwise increment `collisionCount`, which changes the hash in the name, and raise HashCollision.
        """
        existing = await self._client.get(REPLICASETS, objects.name(wanted), objects.namespace(wanted))
        same_template = revisions.same_template(existing["spec"]["template"], wanted["spec"]["template"])
        if same_template and objects.is_controlled_by(existing, self.deployment):
            return existing
        new_status = objects.status(self.deployment).copy()
        new_status["collisionCount"] = (new_status.get("collisionCount") or 0) + 1
        await self._client.update_status(DEPLOYMENTS, self.deployment, new_status)
        raise HashCollision(f"found a hash collision for the replica set {objects.name(wanted)}")

    async def _report_failed_create(self, name: str, error: errors.StatusError) -> None:
        """Report a ReplicaSet that could not be created, in an event and in the status.

        The sync is about to fail before it writes the status. So the reason is written here.
        """
        message = f'Failed to create new replica set "{name}": {error}'
        self._controller.warn(self.deployment, DEPLOYMENTS, "ReplicaSetCreateError", message)
        status_before = objects.status(self.deployment)
        self._note_progress("False", "ReplicaSetCreateError", message)
        if objects.status(self.deployment) != status_before:
            await ignore_not_found(self._client.update(DEPLOYMENTS, self.deployment, subresource="status"))

    async def _copy_revision_to_deployment(self, new_set: ReplicaSet) -> None:
        """Write the new set's revision into the Deployment.

        `kubectl rollout` reads the current revision from an annotation of the Deployment.
        """
        revision = revisions.revision(new_set)
        if revisions.revision(self.deployment) == revision:
            return
        annotations = {**objects.annotations_of(self.deployment), revisions.REVISION: str(revision)}
        changed = objects.with_metadata(self.deployment, annotations=annotations)
        # An ordinary update of annotations would raise the Deployment's generation.
        stored = await self._client.update(DEPLOYMENTS, changed, subresource="status")
        # The last write of this sync needs the new resourceVersion.
        self.deployment = {**self.deployment, "metadata": stored["metadata"]}

    # -- writes to ReplicaSets -------------------------------------------------------------------------------

    async def _scale_sets(self, scalings: Sequence[rollout.Scale]) -> None:
        desired = objects.replicas(self.deployment)
        maximum = rollout.maximum(self.deployment)
        for scaling in scalings:
            replica_set = self._sets_by_name[scaling.name]
            # They record the Deployment's size. That is how a later sync notices that the user has scaled it.
            annotations = revisions.size_annotations(replica_set, desired=desired, maximum=maximum)
            if scaling.size == scaling.before and annotations == objects.annotations_of(replica_set):
                continue
            changed = objects.with_metadata(replica_set, annotations=annotations)
            changed["spec"] = {**replica_set["spec"], "replicas": scaling.size}
            await self._update_set(changed)
            self._report_scaling(scaling)

    async def _update_set(self, changed: ReplicaSet) -> ReplicaSet:
        """Update a ReplicaSet in the API, and record the result for the rest of this sync and for the next
        one.
        """
        stored = await self._client.update(REPLICASETS, changed)
        self._sets_by_name[objects.name(stored)] = stored
        self._written.wrote(self._key, stored)
        return stored

    def _report_scaling(self, scaling: rollout.Scale) -> None:
        if scaling.size == scaling.before:
            return
        what = "Scaled up replica set" if scaling.size > scaling.before else "Scaled down replica set"
        message = f"{what} {scaling.name} from {scaling.before} to {scaling.size}"
        self._controller.event(self.deployment, DEPLOYMENTS, "ScalingReplicaSet", message)
        set_key = f"{objects.namespace(self.deployment)}/{scaling.name}"
        self._log_decision(what, replicaSet=set_key, oldReplicas=scaling.before, replicas=scaling.size)

    async def _delete_obsolete_sets(self) -> None:
        """Delete the empty old ReplicaSets beyond `revisionHistoryLimit`. The others are kept
        for rollbacks.
        """
        for old_set in revisions.obsolete(self.deployment, self.old_sets):
            self._log_decision("Trying to cleanup replica set for deployment", replicaSet=kobj(old_set))
            request = self._client.delete_object(REPLICASETS, old_set, propagationPolicy="Background")
            if await ignore_not_found(request) is not None:
                self._written.deleted(self._key, old_set)

    def _log_decision(self, message: str, **fields: object) -> None:
        self._controller.log.log(V2, message, extra={"deployment": self._key, **fields})

    # -- the status: `_note_*` changes only our copy ---------------------------------------------------------

    def _note_pause_or_resume(self) -> None:
        """Note in the conditions that the Deployment was paused or resumed.

        The time of a pause must not count towards the progress deadline.
        """
        conditions = status.paused_condition(self.deployment, self._clock.now())
        if conditions is not None and not objects.is_terminating(self.deployment):
            self._note_conditions(conditions)

    def _note_progress(self, condition_status: str, reason: str, message: str) -> None:
        """Set the Progressing condition in our copy of the Deployment, if it has a progress deadline."""
        if not status.has_deadline(self.deployment):
            return
        now = self._clock.now()
        progressing = status.make_condition(status.PROGRESSING, condition_status, reason, message, now)
        conditions = objects.status(self.deployment).get("conditions") or []
        self._note_conditions(status.put_condition(conditions, progressing))

    def _note_conditions(self, conditions: list[DeploymentCondition]) -> None:
        new_status = objects.status(self.deployment).copy()
        new_status["conditions"] = conditions
        self.deployment = objects.with_status(self.deployment, new_status)

    async def _write_status(self, *, rolling_out: bool) -> float | None:
        """Write the Deployment's status if it has changed. Progress is evaluated only if `rolling_out` is
        set.

        Returns the seconds until the progress deadline. A stuck rollout causes no events, so it needs a
        timer.
        """
        now = self._clock.now()
        new_status = status.compute_status(
            self.deployment, self.new_set, self.old_sets, now, rolling_out=rolling_out
        )
        # Our own copy has conditions that are not stored yet. So only the cache can say what is new.
        cached = self._deployments.store.get(self._key)
        if cached is None or new_status != objects.status(cached):
            await ignore_not_found(self._client.update_status(DEPLOYMENTS, self.deployment, new_status))
        if not rolling_out:
            return None
        return status.deadline_in(self.deployment, new_status, now)
