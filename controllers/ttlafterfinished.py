"""Deletes finished Jobs `ttlSecondsAfterFinished` after they finish (KEP-592)."""

from __future__ import annotations

from typing import ClassVar

from apimachinery import objects as o
from apimachinery.api import Job
from componentbase.log import V2
from controllers.runtime import Context, Controller, ignore_not_found
from kubeclient.resources import JOBS


def seconds_left(job: Job, now: float) -> float | None:
    """Seconds until the job is deleted, negative when overdue; None when it is not finished or has no TTL."""
    ttl = o.spec(job).get("ttlSecondsAfterFinished")
    if ttl is None or o.is_terminating(job):
        return None
    for kind in ("Complete", "Failed"):
        found = o.condition(job, kind)
        if found is not None and found.get("status") == "True":
            return o.parse_time(found.get("lastTransitionTime")) + float(ttl) - now
    return None


class TTLAfterFinishedController(Controller):
    name: ClassVar[str] = "ttl-after-finished-controller"
    queue_name: ClassVar[str] = "ttl_jobs_to_delete"
    account: ClassVar[str] = "ttl-after-finished-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=ctx.options.concurrent_ttl_after_finished_syncs)
        self.jobs = self.watch(JOBS, self.enqueue)

    async def sync(self, key: str) -> float | None:
        job = self.jobs.store.get(key)
        left = seconds_left(job, self.clock.now()) if job is not None else None
        if job is None or left is None:
            return None
        if left > 0:
            return left
        # Read it from the API again: the TTL may have been raised, and a deletion is final.
        fresh = await ignore_not_found(self.client.get(JOBS, o.name(job), o.namespace(job)))
        left = seconds_left(fresh, self.clock.now()) if fresh is not None else None
        if fresh is None or left is None or left > 0:
            return left
        self.log.log(V2, "Cleaning up Job", extra={"job": key})
        options = {"propagationPolicy": "Foreground", "preconditions": o.preconditions(fresh)}
        await ignore_not_found(self.client.delete_object(JOBS, fresh, **options))
        return None
