"""Reports on Services and pods whether their ports are open on the machine.

A Service gets conditions, which decide whether its address is published (`apimachinery/publishing.py`). A pod
gets an event if it depends on a host port or on the local registry, and another program has that port.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Sequence

from apimachinery import errors, publishing
from apimachinery import objects as o
from apimachinery.api import Service
from apimachinery.objects import AnyObject, Object
from apimachinery.publishing import BALANCER_ERROR, CONFLICT, NODE_PORT_ERROR
from deploy.gateway.services import HOST_PORT, Row, host_port_name, machine_address
from kubeclient.events import NORMAL, WARNING, EventRecorder
from kubeclient.resources import PODS, SERVICES
from kubeclient.rest import RestClient

PERIOD = 5.0  # seconds between two searches for affected pods, while there is a conflict
REPEAT = 240.0  # seconds after which a pod's event is recorded again, so that `why` still takes it as recent


def _condition(kind: str, rows: Sequence[Row]) -> Object | None:
    """Return the condition that lists the conflicts of these port forwards, or None if they have none."""
    message = "; ".join(dict.fromkeys(row["conflict"] for row in rows if row["conflict"]))
    return {"type": kind, "status": "True", "reason": CONFLICT, "message": message} if message else None


def _confirmation(address: str, rows: Sequence[Row]) -> Object:
    moved = [
        f"Port {row['port']} needs root, so it is open as {row['socket'][2]}."
        for row in rows
        if row["port"] != row["socket"][2]
    ]
    message = " ".join([publishing.open_message(address), *moved])
    return {"type": BALANCER_ERROR, "status": "False", "reason": "PortsOpen", "message": message}


def conditions(service: Service, rows: Sequence[Row], now: float) -> list[Object]:
    """Return all conditions that a Service should have. `rows` are its own port forwards. Pure."""
    balancer = [row for row in rows if row["kind"] == "LoadBalancer"]
    address = publishing.assigned_address(service) if o.spec(service).get("type") == "LoadBalancer" else ""
    if address:
        balancer = [row for row in balancer if row["socket"][1] == machine_address(address)]
    confirmed = _confirmation(address, balancer) if address else None
    wanted = {
        BALANCER_ERROR: _condition(BALANCER_ERROR, balancer) or confirmed,
        NODE_PORT_ERROR: _condition(NODE_PORT_ERROR, [row for row in rows if row["kind"] == "NodePort"]),
    }
    found: list[Object] = [dict(each) for each in o.status(service).get("conditions") or ()]
    for kind, new in wanted.items():
        if new:
            found = o.set_condition_at(found, new, now)
        elif (o.find_condition(found, kind) or {}).get("reason") in (CONFLICT, "PortsOpen"):
            found = o.drop_condition(found, kind)
    return found


def pod_warnings(pod: AnyObject, rows: Sequence[Row], registry: tuple[str, str]) -> Iterator[str]:
    """Yield the conflicts that affect a pod. `registry` is the local registry's name and conflict. Pure."""
    containers = [*(o.spec(pod).get("initContainers") or ()), *o.spec(pod)["containers"]]
    ports = (port for each in containers for port in each.get("ports") or () if port.get("hostPort"))
    used = {(port.get("protocol", "TCP"), host_port_name(port["hostPort"])) for port in ports}
    for row in rows:
        if row["kind"] == HOST_PORT and row["conflict"] and (row["socket"][0], row["service"]) in used:
            yield f"Its host {row['service']} is not open at the address in the topology: {row['conflict']}"
    name, conflict = registry
    if conflict and any(each["image"].startswith(f"{name}/") for each in containers):
        yield f"A push to {name} does not reach the cluster's registry, because {conflict}"


class Conflicts:
    """Writes the state of the port forwards to the API."""

    def __init__(self, client: RestClient, recorder: EventRecorder) -> None:
        self._client, self._recorder = client, recorder
        self._services: Sequence[Service] = ()
        self._rows: Sequence[Row] = ()
        self._changed = asyncio.Event()
        self._warned: dict[tuple[str, str], float] = {}  # when each pod's UID got each message

    def update(self, services: Sequence[Service], rows: Sequence[Row]) -> None:
        """Record the port forwards that resulted from these versions of the Services."""
        self._services, self._rows = services, rows
        self._changed.set()

    async def report_services(self) -> None:
        """Wait for an update, and write the conditions that it changes. Raises the client's errors."""
        await self._changed.wait()
        self._changed.clear()
        services, by_service = self._services, dict[str, list[Row]]()
        for row in self._rows:
            by_service.setdefault(row["service"], []).append(row)
        failures = []
        for service in services:
            try:
                await self._write(service, by_service.get(o.key(service), ()))
            except errors.StatusError as error:
                # After a conflict or a deletion, the watch brings the next update.
                if not (errors.is_conflict(error) or errors.is_not_found(error)):
                    failures.append(error)
            except BaseException:
                self._changed.set()
                raise
        if failures:
            self._changed.set()
            raise failures[0]

    async def _write(self, service: Service, rows: Sequence[Row]) -> None:
        wanted = conditions(service, rows, time.time())
        if wanted == (o.status(service).get("conditions") or []):
            return
        body = {
            "metadata": {"resourceVersion": o.meta(service)["resourceVersion"]},
            "status": {"conditions": wanted or None},
        }
        name, namespace = o.name(service), o.namespace(service)
        written = await self._client.patch(SERVICES, name, body, namespace, subresource="status")
        for kind in (BALANCER_ERROR, NODE_PORT_ERROR):
            if (message := publishing.error(written, kind)) and message != publishing.error(service, kind):
                self._recorder.event(written, WARNING, CONFLICT, message)

    async def report_pods(self, registry: tuple[str, str]) -> None:
        """Record an event on each pod that a conflict affects. Raises the client's errors."""
        rows = [row for row in self._rows if row["kind"] == HOST_PORT and row["conflict"]]
        pods = (await self._client.list(PODS))["items"] if rows or registry[1] or self._warned else []
        now, warned = time.monotonic(), {}
        for pod in pods:
            typed = {**pod, "apiVersion": "v1", "kind": "Pod"}
            for message in pod_warnings(pod, rows, registry):
                since = self._warned.get((o.uid(pod), message))
                if since is None or now - since > REPEAT:
                    self._recorder.event(typed, WARNING, CONFLICT, message)
                    since = now
                warned[o.uid(pod), message] = since
            for uid, message in self._warned.keys() - warned.keys():
                if uid == o.uid(pod):
                    self._recorder.event(typed, NORMAL, "Resolved", f"the warning is withdrawn: {message}")
        self._warned = warned
