"""Follows the objects of several kinds, of which the custom ones come and go with their CRDs."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable

from apimachinery import objects as o
from apimachinery.api import CustomResourceDefinition
from apimachinery.objects import AnyObject, Object
from componentbase import tasks
from componentbase.backoff import Backoff
from controllers.ingress.grants import GROUP
from controllers.ingress.model import Notice, Ref
from kubeclient.informer import Informer
from kubeclient.manager.loops import Recorder
from kubeclient.resources import CUSTOMRESOURCEDEFINITIONS, GVR
from kubeclient.rest import RestClient

GATEWAYCLASSES = GVR(GROUP, "v1", "gatewayclasses", False, "GatewayClass")
GATEWAYS = GVR(GROUP, "v1", "gateways", True, "Gateway")
HTTPROUTES = GVR(GROUP, "v1", "httproutes", True, "HTTPRoute")
GRPCROUTES = GVR(GROUP, "v1", "grpcroutes", True, "GRPCRoute")
REFERENCEGRANTS = GVR(GROUP, "v1", "referencegrants", True, "ReferenceGrant")
BACKENDTLSPOLICIES = GVR(GROUP, "v1", "backendtlspolicies", True, "BackendTLSPolicy")
MIDDLEWARES = GVR("traefik.io", "v1alpha1", "middlewares", True, "Middleware")
# The groups of CRDs, each with its versions that have the same fields.
VERSIONS = {GROUP: ("v1", "v1beta1"), MIDDLEWARES.group: (MIDDLEWARES.version,)}
# A policy that we miss would send requests in plain text, so its experimental versions are read too.
POLICY_VERSIONS = ("v1", "v1alpha3", "v1alpha2")

Changed = Callable[[Object | None, Object | None], None]
"""Gets the old and the new object. Both are None if a kind has come, has gone, or was listed."""


class Informers:
    """The informers of some kinds. `selectors` has a field selector for each kind, or None."""

    def __init__(self, client: RestClient, selectors: dict[GVR, str | None], changed: Changed) -> None:
        self._client, self._selectors, self._changed = client, selectors, changed
        self._informers: dict[str, Informer] = {}
        self._waiting = {gvr.kind for gvr in selectors}

    @property
    def synced(self) -> bool:
        """True if each kind has been listed, or is known to be absent."""
        return not self._waiting

    def gvr(self, kind: str) -> GVR | None:
        """The resource of a kind, in the version that is served. None without its CRD."""
        return self._informers[kind].gvr if kind in self._informers else None

    def get(self, ref: Ref) -> Object | None:
        return self._informers[ref.kind].store.get(ref.key) if ref.kind in self._informers else None

    def objects(self, *kinds: str) -> list[Object]:
        """The objects of these kinds, or of all."""
        chosen = (informer for kind, informer in self._informers.items() if not kinds or kind in kinds)
        return [obj for informer in chosen for obj in informer.store.list()]

    async def run(self) -> None:
        """Run until cancelled."""
        await tasks.all_of(
            self._follow_custom(gvr) if gvr.group in VERSIONS else self._follow(gvr, selector)
            for gvr, selector in self._selectors.items()
        )

    async def _follow(self, gvr: GVR, selector: str | None = None) -> None:
        informer = self._informers[gvr.kind] = Informer(self._client, gvr, field_selector=selector)
        changed = self._changed
        informer.add_handler(lambda new: changed(None, new), changed, lambda old: changed(old, None))
        self._waiting.add(gvr.kind)
        try:
            await tasks.all_of([informer.run(), self._settle(informer, gvr.kind)])
        finally:
            del self._informers[gvr.kind]

    async def _settle[ObjectT: AnyObject](self, informer: Informer[ObjectT], kind: str) -> None:
        await _listed(informer)
        self._waiting.discard(kind)
        self._changed(None, None)

    async def _follow_custom(self, gvr: GVR) -> None:
        """Follow a kind while its CRD is established."""
        crds = Informer(
            self._client, CUSTOMRESOURCEDEFINITIONS, field_selector=f"metadata.name={gvr.qualified}"
        )
        redefined = asyncio.Event()
        crds.add_handler(*[lambda *_: redefined.set()] * 3)

        async def until_not(version: str) -> None:
            while served_version(crds.store.get(gvr.qualified)) == version:
                redefined.clear()
                await redefined.wait()

        async def follow() -> None:
            await _listed(crds)
            while True:
                if version := served_version(crds.store.get(gvr.qualified)):
                    await tasks.until_one_returns(
                        self._follow(gvr._replace(version=version)), until_not(version)
                    )
                else:
                    await self._settle(crds, gvr.kind)
                    await until_not("")

        await tasks.all_of([crds.run(), follow()])


async def _listed[ObjectT: AnyObject](informer: Informer[ObjectT]) -> None:
    """Wait for the first list. The informer logs each failure, and tries again."""
    while not informer.synced:
        try:
            await informer.wait_synced(60)
        except TimeoutError:
            continue


def served_version(crd: CustomResourceDefinition | None) -> str:
    """The version in which to read the objects of a CRD, or "". Pure."""
    if crd is None or o.is_terminating(crd):
        return ""
    if o.condition_status(crd, "Established") != "True":
        return ""
    served = {each["name"] for each in o.spec(crd)["versions"] if each.get("served")}
    is_policy = o.name(crd) == BACKENDTLSPOLICIES.qualified
    readable = POLICY_VERSIONS if is_policy else VERSIONS[o.spec(crd)["group"]]
    return next((version for version in readable if version in served), "")


async def on_change(name: str, changed: asyncio.Event, step: Callable[[], Awaitable[None]]) -> None:
    """Run `step` whenever `changed` is set, until cancelled. A step that fails is repeated with back-off."""

    async def once() -> None:
        await changed.wait()
        changed.clear()
        try:
            await step()
        except Exception:
            changed.set()
            raise

    await tasks.forever(name, once, 0, backoff=Backoff(0.2, 10.0))


class NoticeRecorder:
    """Records each notice as a warning after each write to its object, and an event when it no longer holds.

    `hardway why` finds the warnings that hold from these events.
    """

    def __init__(self, informers: Informers, recorder: Recorder) -> None:
        self._informers, self._recorder = informers, recorder
        self._recorded: dict[tuple[str, Notice], object] = {}

    def record(self, notices: Iterable[Notice]) -> None:
        """`notices` are all that hold now."""
        current = {}
        for notice in notices:
            if (obj := self._informers.get(notice.about)) is not None:
                current[key := (o.uid(obj), notice)] = _version(obj)
                if self._recorded.get(key) != current[key]:
                    self._recorder.event(obj, "Warning", notice.reason, notice.message)
        for uid, notice in self._recorded.keys() - current.keys():
            if (obj := self._informers.get(notice.about)) is not None and o.uid(obj) == uid:
                self._recorder.event(obj, "Normal", "Resolved", f"the warning is withdrawn: {notice.message}")
        self._recorded = current

    def expire(self) -> None:
        """Make the next `record` repeat all warnings."""
        self._recorded = dict.fromkeys(self._recorded)


def _version(obj: Object) -> object:
    """Changes with each write but one of the status. The generation does not count annotations."""
    writes = (each for each in o.meta(obj).get("managedFields") or () if not each.get("subresource"))
    return o.generation(obj), [each.get("time") for each in writes]
