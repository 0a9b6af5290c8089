"""Creates the objects of an application, and removes them again.

The cluster may have other users. So nothing is updated, and the installation is refused before its first
write if it would take over what exists. Each deletion names the UID of an object that this run has made.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import functools
import itertools
import re
import time
import uuid
from dataclasses import dataclass

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.tasks import deadline
from hardway.chaos.application.manifests import Application, Manifest
from hardway.chaos.checks.observed import Observed, Remark
from hardway.chaos.load.service import FAILURES
from hardway.chaos.load.setup import insist
from hardway.chaos.running.maintenance import api, workloads
from hardway.why import kinds
from hardway.why.chain import Ref
from kubeclient import resources as r
from kubeclient.resources import GVR
from kubeclient.rest import RestClient

MADE_BY = "chaos.hardway.dev/run"  # tells our object from another's if the response to its creation is lost
SERVED_BY_PODS = (r.MUTATINGWEBHOOKCONFIGURATIONS, r.VALIDATINGWEBHOOKCONFIGURATIONS, r.APISERVICES)
USABLE_TIMEOUT = 30.0
REMOVE_TIMEOUT = 120.0
POLL = 0.25


class _Stage(enum.IntEnum):
    """Objects are created after those that they need, and removed before them."""

    DEFINITIONS = enum.auto()
    CONFIGURATION = enum.auto()
    PODS = enum.auto()
    CUSTOM_RESOURCES = enum.auto()
    WEBHOOKS = enum.auto()


def _stage(obj: Object) -> _Stage:
    if workloads.is_a(obj, r.NAMESPACES, r.CUSTOMRESOURCEDEFINITIONS):
        return _Stage.DEFINITIONS
    if workloads.is_workload(obj) or workloads.is_batch(obj):
        return _Stage.PODS
    if workloads.is_custom(obj):
        return _Stage.CUSTOM_RESOURCES
    if workloads.is_a(obj, *SERVED_BY_PODS):
        return _Stage.WEBHOOKS
    return _Stage.CONFIGURATION


def _is_claim_of(claim: Object, stateful_set: Object) -> bool:
    templates = o.spec(stateful_set).get("volumeClaimTemplates") or ()
    prefixes = (f"{o.name(template or {})}-{o.name(stateful_set)}-" for template in templates)
    return any(re.fullmatch(re.escape(prefix) + "[0-9]+", o.name(claim)) for prefix in prefixes)


def _would_take_over(obj: Object, existing: Object) -> bool:
    """A controller adopts what its selector matches. A Service would send our requests to another's pods."""
    if existing["kind"] == "PersistentVolumeClaim":
        return workloads.is_a(obj, r.STATEFULSETS) and _is_claim_of(existing, obj)
    if existing["kind"] == "ReplicaSet":
        may_select = workloads.is_a(obj, r.DEPLOYMENTS) and not o.controller_of(existing)
    else:
        may_select = workloads.is_workload(obj) or workloads.is_a(obj, r.SERVICES, r.PODDISRUPTIONBUDGETS)
    return may_select and workloads.selects(obj, existing)


@dataclass
class _Created:
    """An object that we have sent. It has no UID until we know that it is ours."""

    resource: GVR
    obj: Object
    uid: str = ""


class Installation:
    def __init__(self, client: RestClient, application: Application, observed: Observed) -> None:
        self.client = client
        self._manifests = sorted(application.manifests.values(), key=lambda each: _stage(each.obj))
        self._observed = observed
        self._run_id = str(uuid.uuid4())
        self._created: list[_Created] = []
        self._namespaces: set[str] = set()  # those that can take pods

    # -- creating

    async def create(self) -> None:
        """`remove` must follow, also after an error. Raises ManifestError, and the client's errors."""
        await self._refuse_existing_objects()
        await self._refuse_takeovers()
        for manifest in self._manifests:
            try:
                await self._install(manifest)
            except errors.StatusError as error:
                causes = o.dig(error.status, "details", "causes") or [{}]
                raise manifest.error(error.message, causes[0].get("field", "")) from None

    async def _resource_of(self, api_version: str, kind: str) -> GVR | None:
        return await api.ask(self.client, lambda cluster: kinds.of(cluster, api_version, kind))

    async def _refuse_existing_objects(self) -> None:
        for manifest in self._manifests:
            ref = manifest.ref
            resource = await self._resource_of(ref.api_version, ref.kind)
            if resource is None and not workloads.is_custom(manifest.obj):
                known = [each.api_version for each in kinds.BUILT_IN if each.kind == ref.kind]
                hint = f"; use {known[0]}" if known else ""
                raise manifest.error(f"the API has no {ref.kind} in {ref.api_version}{hint}", "apiVersion")
            if resource is None or resource == r.NAMESPACES:
                continue
            if await api.find(self.client, resource, ref.name, ref.namespace):
                raise manifest.error("it exists already, and a run overwrites nothing")

    async def _refuse_takeovers(self) -> None:
        for namespace in sorted({each.ref.namespace for each in self._manifests} - {""}):
            manifests = [each for each in self._manifests if each.ref.namespace == namespace]
            for resource in (r.PODS, r.REPLICASETS, r.PERSISTENTVOLUMECLAIMS):
                listed = await api.list_all(self.client, resource, namespace)
                for manifest, existing in itertools.product(manifests, listed):
                    if _would_take_over(manifest.obj, existing):
                        problem = f"it would use {Ref.to(existing)}, which exists already"
                        raise manifest.error(f"{problem}; choose another namespace")

    async def _install(self, manifest: Manifest) -> None:
        ref = manifest.ref
        resource = await self._resource_of(ref.api_version, ref.kind)
        if resource is None:
            text = f"It is left out, since no CustomResourceDefinition serves its kind in {ref.api_version}."
            self._observed.unjudged.append(Remark(ref, text))
            return
        if resource == r.NAMESPACES and await api.find(self.client, resource, ref.name, ""):
            text = "It exists already, so its labels and annotations are not applied."
            self._observed.notes.append(Remark(ref, text))
            return
        if resource.namespaced:
            await self._provide_namespace(ref.namespace)
        stored = await api.uninterrupted(self._create(resource, manifest.obj))
        if resource == r.CUSTOMRESOURCEDEFINITIONS:
            await self._wait_until_served(stored)
        else:
            self._observed.objects[ref] = stored

    async def _create(self, resource: GVR, obj: Object) -> Object:
        metadata = {**obj["metadata"], "annotations": {**o.annotations_of(obj), MADE_BY: self._run_id}}
        created = _Created(resource, {**obj, "metadata": metadata})
        self._created.append(created)
        try:
            stored = await insist(lambda: self.client.create(resource.untyped, created.obj))
        except errors.StatusError as error:
            own = await self._find_own(created) if errors.is_already_exists(error) else None
            if own is None:
                raise
            stored = own
        created.uid = o.uid(stored)
        return stored

    async def _find_own(self, created: _Created) -> Object | None:
        found = await api.find(self.client, created.resource, o.name(created.obj), o.namespace(created.obj))
        if found is None:
            return None
        if created.uid:
            return found if o.uid(found) == created.uid else None
        return found if o.annotations_of(found).get(MADE_BY) == self._run_id else None

    async def _provide_namespace(self, name: str) -> None:
        if name in self._namespaces:
            return
        if not await api.find(self.client, r.NAMESPACES, name, ""):
            namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
            await api.uninterrupted(self._create(r.NAMESPACES, namespace))
        async with deadline(USABLE_TIMEOUT, f"the default ServiceAccount of the namespace {name}"):
            while not await api.find(self.client, r.SERVICEACCOUNTS, "default", name):  # noqa: ASYNC110
                await asyncio.sleep(POLL)
        self._namespaces.add(name)

    async def _wait_until_served(self, definition: Object) -> None:
        spec = definition["spec"]
        versions = [f"{spec['group']}/{each['name']}" for each in spec["versions"] if each["served"]]
        async with deadline(USABLE_TIMEOUT, f"the discovery of {o.name(definition)}"):
            for version in versions:
                while not await self._resource_of(version, spec["names"]["kind"]):  # noqa: ASYNC110
                    await asyncio.sleep(POLL)

    # -- removing

    async def remove(self) -> list[Ref]:
        """Delete what `create` has made, and wait until it is gone. Returns what may be left."""
        give_up_at = time.monotonic() + REMOVE_TIMEOUT
        with contextlib.suppress(*FAILURES):
            for stage in reversed(_Stage):
                batch = [each for each in self._created if _stage(each.obj) == stage]
                for created in batch:
                    await self._delete(created)
                for created in batch:
                    await self._wait_until_gone(created, give_up_at)
                    await self._add_claims(created)
        return [Ref.to(each.obj) for each in self._created]

    async def _delete(self, created: _Created) -> None:
        own = await self._find_own(created)
        if own is None:
            return
        created.uid = o.uid(own)
        # In the foreground, an owner stays until its pods are gone.
        policy = "Foreground" if _stage(own) == _Stage.PODS else "Background"
        options = {"preconditions": {"uid": created.uid}, "propagationPolicy": policy}
        delete = functools.partial(self.client.delete, created.resource, o.name(own), o.namespace(own))
        with contextlib.suppress(errors.StatusError):  # if it stays, `remove` reports it
            await insist(lambda: delete(options=options))

    async def _wait_until_gone(self, created: _Created, give_up_at: float) -> None:
        while await self._find_own(created):
            if time.monotonic() > give_up_at:
                return
            await asyncio.sleep(POLL)
        self._created.remove(created)

    async def _add_claims(self, created: _Created) -> None:
        """A StatefulSet leaves its claims behind. `create` has made sure that none was there before."""
        if created.resource != r.STATEFULSETS or not created.uid:
            return
        for claim in await api.list_all(self.client, r.PERSISTENTVOLUMECLAIMS, o.namespace(created.obj)):
            labels = o.dig(created.obj, "spec", "selector", "matchLabels") or {}
            if _is_claim_of(claim, created.obj) and labels.items() <= o.labels(claim).items():
                self._created.append(_Created(r.PERSISTENTVOLUMECLAIMS, claim, o.uid(claim)))
