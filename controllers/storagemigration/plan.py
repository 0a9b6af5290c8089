"""Which migration of a resource is next, and the conditions of a migration and of its CRD. Pure.

A migration has four stages. Its result is written before `Running` ends, so that a manager that is killed in
between still updates the CRD.

    waiting -> Running -> Running, and Succeeded or Failed -> only Succeeded or Failed

Upstream: `migrationrunner.go` and `util.go` in `pkg/controller/storageversionmigrator`.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from apimachinery import objects as o
from apimachinery.api import (
    Condition,
    CustomResourceDefinition,
    CustomResourceDefinitionCondition,
    CustomResourceDefinitionStatus,
    StorageVersionMigration,
    StorageVersionMigrationStatus,
)

MIGRATING = "StorageMigrating"  # the condition of a CRD
LONGEST_ERROR = 4096  # characters; a webhook's message could exceed the limit of a condition


@dataclass(slots=True)
class Progress:
    """The number of objects that the resource has, and of those that may still be stored in an old form."""

    total: int = 0
    left: int = 0


def resource_of(migration: StorageVersionMigration) -> str:
    """The migrated resource as `resource.group`, which is also the name of its CRD."""
    target = o.spec(migration)["resource"]
    return ".".join(filter(None, (target["resource"], target.get("group"))))


def is_running(migration: StorageVersionMigration) -> bool:
    return o.condition_status(migration, "Running") == "True"


def has_result(migration: StorageVersionMigration) -> bool:
    return "True" in (o.condition_status(migration, "Succeeded"), o.condition_status(migration, "Failed"))


def choose_next(migrations: Iterable[StorageVersionMigration]) -> StorageVersionMigration | None:
    """The running one of a resource's migrations, or else the oldest that waits."""
    unfinished = [each for each in migrations if is_running(each) or not has_result(each)]
    return min(
        unfinished, key=lambda each: (not is_running(each), o.created_at(each), o.name(each)), default=None
    )


# -- the status of a migration -------------------------------------------------------------------------------


def running(progress: Progress, transient_error: str = "") -> Condition:
    text = "The migration is running"
    if progress.left:
        text += f", {progress.left}/{progress.total} objects not yet migrated"
    elif progress.total:
        text += f", {progress.total} objects verified migrated"
    if transient_error:
        text += f"; transient error: {transient_error[:LONGEST_ERROR]}"
    return {"type": "Running", "status": "True", "reason": "MigrationRunning", "message": text}


def failed(message: str) -> Condition:
    reason = "StorageVersionMigrationFailed"
    return {"type": "Failed", "status": "True", "reason": reason, "message": message[:LONGEST_ERROR]}


SUCCEEDED: Condition = {
    "type": "Succeeded",
    "status": "True",
    "reason": "StorageVersionMigrationSucceeded",
    "message": "Migration completed",
}
COMPLETED: Condition = {
    "type": "Running",
    "status": "False",
    "reason": "MigrationCompleted",
    "message": "Migration completed",
}


def compute_status(
    migration: StorageVersionMigration, changed: Iterable[Condition], now: float
) -> StorageVersionMigrationStatus:
    conditions = o.status(migration).get("conditions") or []
    for condition in changed:
        conditions = o.set_condition_at(conditions, condition, now)
    return {**o.status(migration), "conditions": conditions}


# -- the status of its CRD -----------------------------------------------------------------------------------


def compute_crd_at_start(
    crd: CustomResourceDefinition, migration: StorageVersionMigration, now: float
) -> CustomResourceDefinitionStatus:
    """The CRD's conditions. They record its generation, so that the end can tell if it has changed."""
    return _crd_conditions(crd, "True", "MigrationRunning", _crd_running_message(migration), now)


def compute_crd_at_end(
    crd: CustomResourceDefinition, migration: StorageVersionMigration, now: float
) -> CustomResourceDefinitionStatus | None:
    """The changed fields of the CRD's status, or None if the CRD does not wait for this migration.

    Users remove a version once `storedVersions` lacks it, and objects in that version are then unreadable. So
    the list shrinks only after a success, and only if the storage version cannot have changed meanwhile.
    """
    started = o.condition(crd, MIGRATING)
    if started is None or started.get("message") != _crd_running_message(migration):
        return None
    if o.condition_status(migration, "Succeeded") != "True":
        return _crd_conditions(crd, "False", "MigrationFailed", "The migration has failed", now)
    text = "The migration has succeeded"
    if started.get("observedGeneration") != o.generation(crd):
        text += " but the stored versions have not been updated due to a generation mismatch"
        return _crd_conditions(crd, "False", "MigrationSucceeded", text, now)
    text += " and the stored versions have been updated"
    status = _crd_conditions(crd, "False", "MigrationSucceeded", text, now)
    status["storedVersions"] = [each["name"] for each in crd["spec"]["versions"] if each["storage"]]
    return status


def _crd_running_message(migration: StorageVersionMigration) -> str:
    return f"Migration {o.name(migration)} is running"


def _crd_conditions(
    crd: CustomResourceDefinition, value: str, reason: str, message: str, now: float
) -> CustomResourceDefinitionStatus:
    condition: CustomResourceDefinitionCondition = {
        "type": MIGRATING,
        "status": value,
        "reason": reason,
        "message": message,
        "observedGeneration": o.generation(crd),
    }
    return {"conditions": o.set_condition_at(o.status(crd).get("conditions") or [], condition, now)}
