"""The loop over pods that use devices, and over claims."""

from __future__ import annotations

from typing import ClassVar

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import Pod, PodResourceClaim, ResourceClaim, ResourceClaimTemplate
from apimachinery.resourceclaims import has_claims
from controllers import pods
from controllers.resourceclaims import plan as rc
from controllers.runtime import SETTLE_RETRY, Context, Controller, controlled, ignore_not_found, in_namespace
from kubeclient.resources import PODS, RESOURCECLAIMS, RESOURCECLAIMTEMPLATES
from kubeclient.rest import MERGE

POD, CLAIM = "pod:", "claim:"  # prefixes of keys
WORKERS = 10


class ResourceClaimController(Controller):
    name: ClassVar[str] = "resourceclaim-controller"
    queue_name: ClassVar[str] = "resource_claim"
    account: ClassVar[str] = "resource-claim-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=WORKERS, component="resource_claim")
        self.pods = self.watch(PODS, self._on_pod)
        self.pods.add_index("resourceclaim", _keys_of_claims)
        self.claims = self.watch(RESOURCECLAIMS, self._on_claim)
        self.templates = self.watch(RESOURCECLAIMTEMPLATES, self._on_template)
        self.written = self.written_to(RESOURCECLAIMS)

    async def sync(self, key: str) -> float | None:
        if not self.written.settled(key):
            return SETTLE_RETRY
        if key.startswith(POD):
            pod = self.pods.store.get(key.removeprefix(POD))
            if pod is None:
                self.written.forget(key)
            else:
                await self._sync_pod(key, pod)
        else:
            claim = self.claims.store.get(key.removeprefix(CLAIM))
            if claim is None:
                self.written.forget(key)
            else:
                await self._sync_claim(key, claim)
        return None

    # -- pods ------------------------------------------------------------------------------------------------

    async def _sync_pod(self, key: str, pod: Pod) -> None:
        mine = controlled(self.claims, o.namespace(pod), o.uid(pod))
        plan = rc.compute_pod(pod, mine)
        made = dict(plan.found or {})
        for entry in plan.make:
            made[entry["name"]] = await self._make(key, pod, entry)
        if made:
            body = {
                "metadata": {"uid": o.uid(pod)},
                "status": {"resourceClaimStatuses": rc.build_statuses(pod, made)},
            }
            await ignore_not_found(
                self.client.patch(
                    PODS, o.name(pod), body, o.namespace(pod), content_type=MERGE, subresource="status"
                )
            )
        if pods.node_name(pod):
            await self._reserve(pod)

    async def _make(self, key: str, pod: Pod, entry: PodResourceClaim) -> str:
        """Create the claim of one entry and return its name."""
        name, namespace = entry["resourceClaimTemplateName"], o.namespace(pod)
        template = self.templates.store.get(f"{namespace}/{name}")
        try:
            if template is None:
                raise errors.not_found("resource.k8s.io", "resourceclaimtemplate", name)
            claim = rc.build_claim(pod, entry, template)
            created = await self.client.create(RESOURCECLAIMS, claim, namespace)
        except errors.StatusError as error:
            step = f"create ResourceClaim {o.name(pod)}-{entry['name']}-"
            if template is None:
                step = f'resource claim template "{name}"'
            text = f"PodResourceClaim {entry['name']}: {step}: {error}"
            self.warn(pod, PODS, "FailedResourceClaimCreation", text)
            raise
        self.written.wrote(key, created)
        return o.name(created)

    async def _reserve(self, pod: Pod) -> None:
        for name in rc.claims_of(pod):
            claim = self.claims.store.get(f"{o.namespace(pod)}/{name}")
            status = rc.compute_reservation(claim, pod) if claim is not None else None
            if claim is not None and status is not None:
                await self.client.update_status(RESOURCECLAIMS, claim, status)

    # -- claims ----------------------------------------------------------------------------------------------

    async def _sync_claim(self, key: str, claim: ResourceClaim) -> None:
        plan = rc.compute_claim(claim, await self._living(claim))
        if plan.status is not None:
            claim = await self.client.update_status(RESOURCECLAIMS, claim, plan.status)
            self.written.wrote(key, claim)
        if plan.remove_finalizer:
            body = o.without_finalizer(claim, rc.FINALIZER)
            await ignore_not_found(self.client.update(RESOURCECLAIMS, body))
        if plan.delete:
            await ignore_not_found(self.client.delete_object(RESOURCECLAIMS, claim))

    async def _living(self, claim: ResourceClaim) -> dict[str, Pod]:
        """The claim's pods by UID.

        A pod that the cache lacks is read from the API: it may be brand-new, and its devices must not be
        given to another one.
        """
        owner, namespace = o.controller_of(claim), o.namespace(claim)
        wanted = {user["uid"]: user["name"] for user in rc.users(claim) if rc.is_pod(user)}
        found = {}
        for uid, name in wanted.items():
            pod = self.pods.store.get(f"{namespace}/{name}")
            if pod is None or o.uid(pod) != uid:
                pod = await ignore_not_found(self.client.get(PODS, name, namespace))
            if pod is not None and o.uid(pod) == uid:
                found[uid] = pod
        if owner is not None and owner["uid"] not in wanted:
            pod = self.pods.store.get(f"{namespace}/{owner['name']}")
            if pod is not None and o.uid(pod) == owner["uid"]:
                found[owner["uid"]] = pod
        return found

    # -- waking up -------------------------------------------------------------------------------------------

    def _on_pod(self, pod: Pod) -> None:
        if not has_claims(pod):
            return
        self.queue.add(POD + o.key(pod))
        for name in rc.claims_of(pod):
            self.queue.add(f"{CLAIM}{o.namespace(pod)}/{name}")

    def _on_template(self, template: ResourceClaimTemplate) -> None:
        for pod in in_namespace(self.pods, o.namespace(template)):
            self._on_pod(pod)

    def _on_claim(self, claim: ResourceClaim) -> None:
        """Enqueue the claim and its pods: a deleted claim is created again, an allocated one is reserved."""
        self.queue.add(CLAIM + o.key(claim))
        for pod in self.pods.store.by_index("resourceclaim", o.key(claim)):
            self.queue.add(POD + o.key(pod))
        owner = o.controller_of(claim)
        if owner is not None and owner.get("kind") == "Pod":
            self.queue.add(f"{POD}{o.namespace(claim)}/{owner['name']}")


def _keys_of_claims(pod: Pod) -> list[str]:
    if not has_claims(pod):
        return []
    return [f"{o.namespace(pod)}/{name}" for name in rc.claims_of(pod)]
