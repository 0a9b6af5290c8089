"""Says whether the Corefile is refused: on the page `/corefile`, and in events of its ConfigMap."""

from __future__ import annotations

import asyncio
import logging
import socket
from typing import Literal

from apimachinery.errors import StatusError
from componentbase.backoff import Backoff
from componentbase.tasks import wait_at_most
from kubeclient.events import NORMAL, WARNING, EventRecorder
from kubeclient.resources import CONFIGMAPS
from kubeclient.rest import ConnectionFailed, RestClient

logger = logging.getLogger(__name__)

REPEAT = 600.0  # seconds. The API server deletes an event that is not repeated for an hour
InForce = Literal["current", "last good", "default"]


class CorefileStatus:
    """`error` is why the present file is refused, or "". `in_force` says which one is served."""

    def __init__(self) -> None:
        self.error = ""
        self.in_force: InForce = "current"
        self.changed = asyncio.Event()

    def update(self, error: str, in_force: InForce) -> None:
        if (error, in_force) != (self.error, self.in_force):
            self.error, self.in_force = error, in_force
            self.changed.set()


async def record_events(status: CorefileStatus, client: RestClient, configmap: str) -> None:
    """Record each refusal and its end, until cancelled. `configmap` is NAMESPACE/NAME."""
    namespace, _, name = configmap.partition("/")
    recorder = EventRecorder(client, "clusterdns", socket.gethostname())
    backoff = Backoff(1.0, 60.0)
    async with client, asyncio.TaskGroup() as group:
        group.create_task(recorder.run(), name="events")
        while True:
            await wait_at_most(REPEAT if status.error else None, status.changed)
            try:
                # `kubectl describe` finds events by the object's uid.
                subject = await client.get(CONFIGMAPS, name, namespace)
            except (StatusError, ConnectionFailed, OSError) as error:
                logger.warning("no event for the ConfigMap %s yet: %s", configmap, error)
                await asyncio.sleep(backoff.next())
                continue
            backoff.reset()
            status.changed.clear()
            if status.error:
                message = f"{status.error}. The {status.in_force} Corefile is in force"
                recorder.event(subject, WARNING, "InvalidCorefile", message)
            else:
                recorder.event(subject, NORMAL, "CorefileLoaded", "The current Corefile is in force")
