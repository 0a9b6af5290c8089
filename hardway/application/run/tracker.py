"""Keeps a run's record up to date as the release changes: its workloads, Service ports and snapshots."""

from __future__ import annotations

import asyncio
import copy
import functools
import time
from dataclasses import replace
from typing import cast

from apimachinery import objects as o
from apimachinery.api import Service
from apimachinery.objects import Object
from hardway.application.options import ZONE
from hardway.application.release import jobs
from hardway.application.release.release import Release
from hardway.chaos.checks.observed import NEVER, PodHistory, Remark, Requests, ServiceVersion, Snapshot, Stall
from hardway.chaos.objects import helm
from hardway.chaos.running.maintenance import api, workloads
from hardway.chaos.running.maintenance.observer import POLL, PROGRESS_TIMEOUT, Observer
from hardway.why.chain import Ref
from kubeclient import resources as r

SETTLE = 1.0  # seconds without a change, after which the EndpointSlices count as complete


class Tracker:
    def __init__(self, release: Release, observer: Observer, *, runs_cron_jobs: bool = False) -> None:
        self._runs_cron_jobs = runs_cron_jobs
        self.release = release
        self.observer = observer
        self.client = release.owned.client
        self._observed = observer.observed
        release.on_change = self._follow

    def _follow(self, ref: Ref, stored: Object | None) -> None:
        judged = self.observer.workloads
        if stored is None and ref in judged:
            judged.remove(ref)
        elif stored and workloads.is_workload(stored) and ref not in (*judged, *self._observed.not_started):
            judged.append(ref)
        for port in self._observed.requests:
            if port.ref == ref and not port.is_removed:
                _follow_service(port, stored or {})

    def has_settled(self, workload: Ref) -> bool:
        """Return True if a workload is fully ready and has reached its autoscaler's minimum, if it has one.

        A chart with an autoscaler omits `replicas`, so its workload starts with a single pod.
        """
        if not self.observer.is_complete(workload):
            return False
        autoscaler = workloads.autoscaler_of(workload, self.release.objects.values())
        pods = len(self.observer.pods(workload))
        return autoscaler is None or pods == 0 or pods >= o.spec(autoscaler)["minReplicas"]

    async def note_stall(self, step: str, obj: Object) -> None:
        chain = await api.why(self.client, obj)
        self._observed.stalls.append(Stall(step, time.monotonic(), Ref.to(obj), chain))

    async def note_zones(self) -> None:
        for node in await api.list_all(self.client, r.NODES, ""):
            if zone := o.labels(node).get(ZONE):
                self._observed.zones[o.name(node)] = zone

    async def wait_for_endpoints(self) -> None:
        """Wait until every Service that has ports also has endpoints.

        This can take a while, for example when a database has to elect its primary.
        """
        endpoints, began = self.observer.endpoints, time.monotonic()
        services = [
            ref
            for ref, obj in self.release.objects.items()
            if workloads.is_a(obj, r.SERVICES)
            and o.spec(obj).get("ports")
            and o.spec(obj)["type"] != "ExternalName"
        ]
        while services and (now := time.monotonic()) < began + PROGRESS_TIMEOUT:
            if all(map(endpoints.has_any, services)) and now >= max(began, endpoints.changed_at) + SETTLE:
                return
            await asyncio.sleep(POLL)

    async def take_snapshot(self, step: str, began: float, *, is_complete: bool = True) -> None:
        snapshot = Snapshot(step, began, dict(self.release.objects), is_complete=is_complete)
        for ref, obj in self.release.objects.items():
            if workloads.is_workload(obj):
                snapshot.objects[ref] = self._observed.objects[ref] = self.observer.current(ref)
                snapshot.pods.extend(
                    _copy_for_snapshot(pod) for pod in self.observer.pods(ref) if pod.deleted == NEVER
                )
            elif self.observer.endpoints.has_foreign(ref):
                snapshot.with_foreign_endpoints.add(ref)
        snapshot.namespaces.extend(await api.list_all(self.client, r.NAMESPACES, ""))
        for namespace in sorted({ref.namespace for ref in self._observed.objects} - {""}):
            for claim in await api.list_all(self.client, r.PERSISTENTVOLUMECLAIMS, namespace):
                snapshot.claims[Ref.to(claim)] = claim
            snapshot.policies.extend(await api.list_all(self.client, r.NETWORKPOLICIES, namespace))
        self._observed.snapshots.append(snapshot)

    async def run_cron_jobs(self) -> None:
        """Run each of the application's CronJobs once, if the user has asked for that.

        Their pods may match a Service or a PodDisruptionBudget, or need a volume that is already in use.
        """
        async with asyncio.TaskGroup() as group:
            for ref, obj in self.release.objects.items():
                if workloads.is_a(obj, r.CRONJOBS):
                    group.create_task(self._run_cron_job(obj), name=str(ref))

    async def _run_cron_job(self, cron_job: Object) -> None:
        ref = Ref.to(cron_job)
        if cron_job["spec"].get("suspend"):
            self._observed.notes.append(Remark(ref, "The CronJob is suspended, so it did not run."))
            return
        if not self._runs_cron_jobs:
            text = "The CronJob was not tested. Use --run-cronjobs to run it once, even if it is not due."
            self._observed.notes.append(Remark(ref, text))
            return
        job = jobs.job_of(cron_job, len(self._observed.snapshots))
        ended = await jobs.run(self.client, job, functools.partial(self.release.owned.create, r.JOBS, job))
        if not jobs.has_succeeded(ended):
            chain = await api.why(self.client, ended)
            self._observed.stalls.append(Stall("job", time.monotonic(), ref, chain))

    async def note_stuck_jobs(self) -> None:
        """Record each Job that cannot run and has therefore not been tested. Helm hooks are excluded."""
        for obj in self.release.objects.values():
            created = self.release.owned.last_created(Ref.to(obj))
            if created and workloads.is_a(obj, r.JOBS) and not helm.events(obj):
                job = await self.release.owned.read(created)
                chain = await api.why(self.client, job) if job and not job["spec"].get("suspend") else []
                if chain and not chain[-1].passing:
                    self._observed.stalls.append(Stall("job", time.monotonic(), Ref.to(obj), chain))


def _copy_for_snapshot(history: PodHistory) -> PodHistory:
    """Copy a pod's history for a snapshot, because the pod may later lose its IP or change its Services."""
    services = {
        ref: copy.copy(each) for ref, each in history.services.items() if each.listed[-1].end == NEVER
    }
    return replace(history, services=services)


def _follow_service(port: Requests, service: Object) -> None:
    spec = o.spec(service)
    same = [each for each in spec.get("ports", ()) if (each["port"], each["protocol"]) == (port.port, "TCP")]
    if not same or spec.get("clusterIP") != port.address:
        port.is_removed = True
        return
    port.earlier.append(ServiceVersion(time.monotonic(), port.service, port.target_port))
    port.service = cast("Service", service)
    port.target_port = same[0]["targetPort"]
