"""Runs a Job or a pod to completion."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from componentbase import tasks
from hardway.chaos.objects import helm
from hardway.chaos.running.testbed import READY_TIMEOUT
from kubeclient.informer import InformerFactory
from kubeclient.resources import JOBS, PODS
from kubeclient.rest import RestClient


def has_succeeded(obj: Object) -> bool:
    return o.condition_status(obj, "Complete") == "True" or o.status(obj).get("phase") == "Succeeded"


def _has_failed(obj: Object) -> bool:
    return o.condition_status(obj, "Failed") == "True" or o.status(obj).get("phase") == "Failed"


async def run(client: RestClient, obj: Object, create: Callable[[], Awaitable[object]]) -> Object:
    """Create a Job or pod, and return its state when it finishes or when Helm's timeout expires.

    The watch starts before the creation, because `ttlSecondsAfterFinished: 0` deletes a Job as soon as it
    finishes. Raises StatusError if the API server rejects the object.
    """
    latest = dict(obj)
    has_ended = asyncio.Event()

    def note(current: Object) -> None:
        latest.update(current)
        if has_succeeded(current) or _has_failed(current):
            has_ended.set()

    factory = InformerFactory(client)
    resource = JOBS.untyped if obj["kind"] == "Job" else PODS.untyped
    by_name = f"metadata.name={o.name(obj)}"
    informer = factory.informer(resource, namespace=o.namespace(obj), field_selector=by_name)
    informer.add_handler(note, lambda _, new: note(new), lambda _: has_ended.set())
    async with tasks.Background("job") as background:
        background.spawn("informer", factory.run())
        await factory.wait_synced(READY_TIMEOUT)
        try:
            await create()
        except StatusError as error:
            refusal = error  # raising it here would wrap it in an exception group
        else:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(has_ended.wait(), helm.TIMEOUT)
            return latest
    raise refusal


def job_of(cron_job: Object, number: int) -> Object:
    """Build a Job from a CronJob, like `kubectl create job --from`.

    Its name cannot collide with the CronJob controller's own Jobs, which have much higher numbers.
    """
    template = cron_job["spec"]["jobTemplate"]
    metadata = {
        "name": f"{o.name(cron_job)}-{number}",
        "namespace": o.namespace(cron_job),
        "labels": dict(o.labels(template)),
        "annotations": {**o.annotations_of(template), "cronjob.kubernetes.io/instantiate": "manual"},
        "ownerReferences": [o.owner_reference(cron_job, "batch/v1", "CronJob")],
    }
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": template["spec"]}
