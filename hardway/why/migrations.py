"""Diagnoses a StorageVersionMigration that has failed, or does not finish."""

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why import daemons
from hardway.why.chain import Chain, Step
from hardway.why.clusterstate import ClusterState

UNFINISHED = "Keep the old encryption key or version until a migration has succeeded."


def migration(cluster: ClusterState, obj: Object) -> Chain:
    if o.condition_status(obj, "Succeeded") == "True":
        return []
    if o.condition_status(obj, "Failed") == "True":
        words = (o.condition(obj, "Failed") or {}).get("message", "")
        advice = f"Fix the cause, and create a new migration. {UNFINISHED}"
        return [Step(obj, "It has failed", by.MIGRATOR, words, advice)]
    if o.condition_status(obj, "Running") != "True":
        title = "It is waiting for its controller, or for an earlier migration of its resource"
        return daemons.awaited(cluster, obj, title, by.MIGRATOR)
    words = (o.condition(obj, "Running") or {}).get("message", "")
    if "transient error" in words:
        return [Step(obj, "It is retrying after an error", by.MIGRATOR, words, UNFINISHED)]
    return [
        Step(obj, "It is still running", by.MIGRATOR, words, passing=True),
        *daemons.leader(cluster, by.MANAGER),
    ]
