"""Installs one version of an application, and replaces it with another, as Helm does without `--wait`.

    1. An upgrade is refused if it adds an object that already exists outside the release.
    2. The `pre-STEP` hooks run one at a time.
    3. Each object is created or updated. Helm 3 uses a three-way merge, and Helm 4 uses server-side apply.
    4. Objects that are not in the new version are deleted.
    5. The `post-STEP` hooks run.

If a step fails, an upgrade or rollback skips the later steps, unless `remedy_for` provides a workaround.
An installation continues after a failed hook, so that the rest of the application is still tested.
"""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import Awaitable, Callable, Sequence

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.tasks import deadline
from hardway.application.inputs.manifests import Application, Manifest
from hardway.application.release import jobs, preflight
from hardway.chaos.checks.observed import FailedHook, Observed, Refusal, Remark, Remedy, Update
from hardway.chaos.objects import argocd, helm, references
from hardway.chaos.owned import POLL, Owned, identity
from hardway.chaos.running.maintenance import api, workloads
from hardway.why.chain import Ref
from kubeclient import resources as r

USABLE_TIMEOUT = 30.0


class Release:
    """Installs, upgrades and rolls back an application as Helm does.

    The caller must call `Owned.remove_all` afterwards, even after an error.
    """

    def __init__(self, owned: Owned, observed: Observed) -> None:
        self.owned = owned
        self.objects: dict[Ref, Object] = {}
        """The release's current objects. A custom resource without a CRD is represented by its manifest."""
        self.on_change: Callable[[Ref, Object | None], None] = lambda ref, stored: None
        self.remedy_for: Callable[[Refusal], Remedy | None] = lambda refusal: None
        self._client = owned.client
        self._observed = observed
        self._step = "install"
        self._applied: dict[Ref, Manifest] = {}  # keyed by identity; excludes hooks and the `crds` folder
        self._adopted: set[Ref] = set()
        self._namespaces: set[str] = set()  # namespaces that are ready for pods

    async def check(self, manifests: Sequence[Manifest]) -> None:
        """Raise ManifestError if a manifest conflicts with an existing object in the cluster.

        Call this before any other method, with the manifests of all versions.
        """
        volumes = await api.list_all(self._client, r.PERSISTENTVOLUMES, "")
        self.owned.foreign_volumes.update(map(o.name, volumes))
        await preflight.check(self._client, manifests, volumes)

    async def install(self, version: Application, stand_ins: Sequence[Manifest] = ()) -> None:
        """Install a version and run its hooks. Raises ManifestError if the API server rejects an object.

        Other errors from the API client propagate.
        """
        manifests = list(version.manifests.values())
        # Helm creates the namespace and the CRDs from the `crds` folder before it runs any hook.
        await self._apply_all([each for each in manifests if helm.stage(each.obj) == helm.Stage.DEFINITIONS])
        for manifest in stand_ins:  # these are not part of any version, so no upgrade deletes them
            await self._attempt(manifest, self._create(manifest))
        await self._run_hooks("pre-install", version)
        await self._apply_all([each for each in manifests if helm.stage(each.obj) != helm.Stage.DEFINITIONS])
        await self._run_hooks("post-install", version)

    async def replace(self, step: str, version: Application) -> bool:
        """Upgrade or roll back to a version. On failure, record the cause and return False."""
        self._step = step
        manifests = [each for each in version.manifests.values() if not helm.is_installed_once(each.template)]
        return (
            (step != "upgrade" or await self._check_ownership(manifests))
            and await self._run_hooks(f"pre-{step}", version)
            and await self._apply_all(manifests)
            and await self._prune(manifests)
            and await self._run_hooks(f"post-{step}", version)
        )

    async def _attempt(self, manifest: Manifest, write: Awaitable[bool | None]) -> bool:
        """Perform an API write for a manifest, and return whether it succeeded.

        The write fails if it returns False, or if the API server rejects it and no workaround applies. During
        the installation, a rejection raises ManifestError instead.
        """
        try:
            return await write is not False
        except errors.StatusError as error:
            causes = o.dig(error.status, "details", "causes") or [{}]
            field = causes[0].get("field", "")
            if self._step == "install":
                raise manifest.error(error.message, field) from None
            refusal = self._refusal(manifest, error.message, field)
        return await self._work_around(manifest, refusal)

    def _note(self, ref: Ref, stored: Object | None) -> None:
        if stored is None:
            self.objects.pop(ref, None)
        else:
            self.objects[ref] = self._observed.objects[ref] = stored
        self.on_change(ref, stored)

    # -- refusals

    def _refusal(self, manifest: Manifest, message: str, field: str) -> Refusal:
        earlier = self._applied.get(identity(manifest.ref))
        old_manifest = earlier.obj if earlier else None
        stored = self.objects.get(earlier.ref if earlier else manifest.ref)
        return Refusal(self._step, manifest.obj, message, field, old_manifest, stored)

    async def _check_ownership(self, manifests: Sequence[Manifest]) -> bool:
        """Return False if the upgrade adds an object that already exists outside the release.

        Hooks, CRDs from the `crds` folder and a StatefulSet's claims do not belong to the release.
        """
        results = []
        for manifest in manifests:
            ref = manifest.ref
            if identity(ref) in self._applied or workloads.is_a(manifest.obj, r.NAMESPACES):
                continue
            resource = await preflight.resource_of(self._client, ref.api_version, ref.kind)
            stored = await api.find(self._client, resource, ref.name, ref.namespace) if resource else None
            if stored and helm.may_adopt(stored):
                self._adopted.add(ref)
            elif stored:
                refusal = self._refusal(manifest, helm.NOT_OWNED, "metadata.name")
                results.append(await self._work_around(manifest, refusal))
        return all(results)

    async def _work_around(self, manifest: Manifest, refusal: Refusal) -> bool:
        """Record a rejected write, and return True if an accepted workaround lets the upgrade continue."""
        is_ours = self.owned.last_created(manifest.ref) is not None
        remedy = self.remedy_for(refusal) if is_ours else None
        self._observed.refusals.append(refusal._replace(remedy=remedy))
        if remedy is None:
            return False
        try:
            await self._apply_remedy(manifest, refusal, remedy)
        except errors.StatusError as error:
            self._observed.refusals.append(self._refusal(manifest, error.message, ""))
            return False
        return True

    async def _apply_remedy(self, manifest: Manifest, refusal: Refusal, remedy: Remedy) -> None:
        if remedy == Remedy.ADOPT:
            self._adopted.add(manifest.ref)
        elif remedy == Remedy.CLIENT_SIDE:
            self.owned.server_side = False  # Helm uses the same mode for the rollback
            await self._apply(manifest)
        else:
            assert refusal.old_manifest and refusal.stored  # these remedies apply only to updates
            await self._delete_and_wait(manifest.ref, "Orphan" if remedy == Remedy.ORPHAN else "Foreground")
            await self._apply(manifest)
            after = self.objects[manifest.ref]
            self._observed.updates.append(Update(refusal.old_manifest, manifest.obj, refusal.stored, after))

    async def _delete_and_wait(self, ref: Ref, policy: str) -> None:
        if created := self.owned.last_created(ref):
            await self.owned.delete(created, policy)
            await self.owned.wait_until_gone(created, time.monotonic() + helm.TIMEOUT)

    # -- ordinary objects

    async def _apply_all(self, manifests: Sequence[Manifest]) -> bool:
        ordered = sorted(manifests, key=lambda each: helm.stage(each.obj))
        results = [await self._attempt(manifest, self._apply(manifest)) for manifest in ordered]
        return all(results)

    async def _apply(self, manifest: Manifest) -> None:
        earlier = self._applied.get(identity(manifest.ref))
        if earlier and argocd.is_recreated(manifest.obj):
            await self._delete_and_wait(manifest.ref, "Foreground")
        await self._write(manifest, may_exist=earlier is not None or manifest.ref in self._adopted)
        if earlier and earlier.ref != manifest.ref:  # the object's apiVersion has changed
            self.objects.pop(earlier.ref, None)
        if not helm.is_installed_once(manifest.template):
            self._applied[identity(manifest.ref)] = manifest

    async def _write(self, manifest: Manifest, *, may_exist: bool = False) -> None:
        """Create an object, or update it if it may already exist.

        Server-side apply does not distinguish between creating and updating.
        """
        may_update = may_exist or self.owned.server_side
        if not (may_update and await self._update(manifest)):
            await self._create(manifest)

    async def _update(self, manifest: Manifest) -> bool:
        """Update an object from its manifest, and return False if the run has no such object."""
        ref = manifest.ref
        created = self.owned.last_created(ref)
        resource = await preflight.resource_of(self._client, ref.api_version, ref.kind)
        update = await self.owned.update(created, resource, manifest.obj) if created and resource else None
        if update is None:
            return False
        if self._step == "upgrade":
            self._observed.updates.append(update)
        await self._note_written(ref, update.after)
        return True

    async def _create(self, manifest: Manifest) -> None:
        ref = manifest.ref
        resource = await preflight.resource_of(self._client, ref.api_version, ref.kind)
        if resource is None:
            self.objects[ref] = manifest.obj
            return
        if resource == r.NAMESPACES and await api.find(self._client, resource, ref.name, ""):
            text = "The namespace already exists, so its labels and annotations are not applied."
            self._observed.notes.append(Remark(ref, text))
            return
        if resource.namespaced:
            await self._provide_namespace(ref.namespace)
        await self._note_written(ref, await self.owned.create(resource, manifest.obj))

    async def _note_written(self, ref: Ref, stored: Object) -> None:
        if workloads.is_a(stored, r.CUSTOMRESOURCEDEFINITIONS):
            await self._wait_until_served(stored)
        self._note(ref, stored)

    async def _provide_namespace(self, name: str) -> None:
        if name in self._namespaces:
            return
        if not await api.find(self._client, r.NAMESPACES, name, ""):
            namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
            await self.owned.create(r.NAMESPACES, namespace)
        async with deadline(USABLE_TIMEOUT, f"the default ServiceAccount of the namespace {name}"):
            while not await api.find(self._client, r.SERVICEACCOUNTS, "default", name):  # noqa: ASYNC110
                await asyncio.sleep(POLL)
        self._namespaces.add(name)

    async def _wait_until_served(self, definition: Object) -> None:
        spec = definition["spec"]
        kind = spec["names"]["kind"]
        versions = [f"{spec['group']}/{each['name']}" for each in spec["versions"] if each["served"]]
        async with deadline(USABLE_TIMEOUT, f"the discovery of {o.name(definition)}"):
            for version in versions:
                while not await preflight.resource_of(self._client, version, kind):  # noqa: ASYNC110
                    await asyncio.sleep(POLL)

    async def _prune(self, manifests: Sequence[Manifest]) -> bool:
        wanted = {identity(each.ref) for each in manifests}
        results = []
        for key, manifest in list(self._applied.items()):
            if key not in wanted and not helm.is_kept(manifest.obj) and not argocd.is_kept(manifest.obj):
                results.append(await self._attempt(manifest, self._delete(manifest.ref)))
        return all(results)

    async def _delete(self, ref: Ref) -> None:
        if created := self.owned.last_created(ref):
            await self.owned.delete(created)
        self._note(ref, None)

    # -- hooks

    async def _run_hooks(self, event: str, version: Application) -> bool:
        """Run the hooks for a Helm event in order, and return True if all of them succeeded.

        A successful hook is not deleted until the last hook has finished, because a later hook may need it.
        """
        hooks = [hook for hook in version.hooks if event in helm.events(hook.obj)]
        succeeded = []
        for hook in sorted(hooks, key=lambda each: helm.hook_order(each.obj)):
            if await self._attempt(hook, self._run_hook(event, hook, version)):
                succeeded.append(hook)
            elif self._step != "install":
                break
        for hook in reversed(succeeded):
            await self._delete_hook(hook, helm.ON_SUCCESS)
        return len(succeeded) == len(hooks)

    async def _run_hook(self, event: str, hook: Manifest, version: Application) -> bool:
        await self._delete_hook(hook, helm.BEFORE_CREATION)
        if not workloads.is_a(hook.obj, r.JOBS, r.PODS):
            await self._write(hook)
            return True
        ended = await jobs.run(self._client, hook.obj, functools.partial(self._write, hook))
        if jobs.has_succeeded(ended):
            return True
        needed = dict.fromkeys(need.ref for need in references.needs(hook.obj))
        absent = tuple(ref for ref in needed if version.find(ref) and ref not in self.objects)
        chain = await api.why(self._client, ended)
        self._observed.failed_hooks.append(FailedHook(event, hook.ref, chain, absent))
        await self._delete_hook(hook, helm.ON_FAILURE)
        return False

    async def _delete_hook(self, hook: Manifest, policy: str) -> None:
        created = self.owned.last_created(hook.ref)
        if created and policy in helm.deletion_policies(hook.obj):
            await self._delete(hook.ref)
            # While the old hook exists, the API server rejects a new hook with the same name.
            await self.owned.wait_until_gone(created, time.monotonic() + helm.TIMEOUT)
