"""The controller in the proxy's pod. One loop keeps the proxy current, and a second one updates the API.

So a thousand statuses that wait to be written do not delay the removal of a terminating pod.
"""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from pathlib import Path

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import OwnerReference
from apimachinery.objects import Object
from componentbase import tasks
from componentbase.clock import Clock
from controllers.ingress import certificates, conditions, config, informers, loadbalancers
from controllers.ingress.cache import Cache, ref_of
from controllers.ingress.informers import Informers, NoticeRecorder
from controllers.ingress.loadbalancers import NAMESPACE
from controllers.ingress.model import ROUTES, Ref
from controllers.ingress.plan import Plan, compute_plan
from controllers.ingress.proxy import Proxy
from kubeclient import resources as r
from kubeclient.manager.loops import Recorder, ignore_not_found
from kubeclient.rest import APPLY, RestClient

AGENT = "ingress-controller"
WATCHED = {
    **dict.fromkeys((r.INGRESSCLASSES, r.INGRESSES, r.SERVICES, r.ENDPOINTSLICES, r.NAMESPACES)),
    **dict.fromkeys((informers.GATEWAYCLASSES, informers.GATEWAYS, informers.REFERENCEGRANTS)),
    **dict.fromkeys((informers.HTTPROUTES, informers.GRPCROUTES, informers.MIDDLEWARES)),
    informers.BACKENDTLSPOLICIES: None,
    r.PODS: f"metadata.namespace={NAMESPACE}",  # those of the proxy may have host ports
    r.SECRETS: "type!=helm.sh/release.v1",  # these are large
}
REFERRED_TO = ("Service", "Secret", "Namespace")  # only those matter to which the plan refers
WITH_STATUS = ("Ingress", "Gateway", *ROUTES)
EVERYTHING = Ref("", "")
REPEAT = 1200.0  # seconds after which a warning is recorded again, since the API deletes events after an hour

log = logging.getLogger(__name__)


class IngressController:
    """`owner` is the reference to the proxy's Deployment, with which its Services go."""

    def __init__(
        self,
        client: RestClient,
        recorder: Recorder,
        clock: Clock,
        *,
        settings: config.Settings,
        owner: OwnerReference,
        first_port: int = loadbalancers.FIRST_PORT,
    ) -> None:
        self._client, self._clock = client, clock
        self._settings, self._owner, self._first_port = settings, owner, first_port
        self._informers = Informers(client, WATCHED, self._changed)
        self._notices = NoticeRecorder(self._informers, recorder)
        self._proxy = Proxy(Path(settings.folder))
        self._served: Plan | None = None
        self._touched: set[Ref] = set()
        self._compile, self._report = asyncio.Event(), asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled."""
        serving = informers.on_change("serving", self._compile, self._serve)
        reporting = informers.on_change("status", self._report, self._update_api)
        await tasks.all_of([self._informers.run(), serving, reporting, self._repeat_warnings()])

    async def _repeat_warnings(self) -> None:
        while True:
            await self._clock.sleep(REPEAT)
            self._notices.expire()
            self._report.set()

    def _changed(self, old: Object | None, new: Object | None) -> None:
        if (obj := new or old) and obj["kind"] == "Pod" and not loadbalancers.is_proxy(obj):
            return
        if old and new and new["kind"] in WITH_STATUS and _inputs(old) == _inputs(new):
            self._report.set()
            return
        self._touched |= {ref_of(each) for each in (old, new) if each} or {EVERYTHING}
        self._compile.set()

    # -- the proxy -------------------------------------------------------------------------------------------

    async def _serve(self) -> None:
        touched, self._touched = self._touched, set()
        if not self._informers.synced:
            return
        served = self._served
        if served and not any(each.kind not in REFERRED_TO or each in served.referenced for each in touched):
            return
        try:
            plan, configuration = await asyncio.to_thread(self._compiled, self._informers.objects())
            await self._proxy.serve(configuration)
        except Exception:
            self._touched.add(EVERYTHING)
            raise
        self._served = plan
        self._report.set()

    def _compiled(self, objects: list[Object]) -> tuple[Plan, config.Config]:
        plan = compute_plan(Cache(objects, certificates.error_of), self._first_port)
        return plan, config.render(plan.frontends, plan.endpoints, self._settings)

    # -- the API ---------------------------------------------------------------------------------------------

    async def _update_api(self) -> None:
        """Write what the proxy now serves. A write that is refused does not hold up the others."""
        if (plan := self._served) is None:
            return
        self._notices.record(plan.notices)
        wanted = {each.service: loadbalancers.service(each, self._owner) for each in plan.load_balancers}
        unwanted = [
            each
            for each in self._informers.objects("Service")
            if loadbalancers.is_ours(each) and o.name(each) not in wanted
        ]
        writes = [partial(self._apply, each) for each in wanted.values()]
        writes += [partial(self._write_status, *each) for each in plan.statuses.items()]
        writes += [partial(self._delete, each) for each in unwanted]
        refusals = []
        for write in writes:
            try:
                await ignore_not_found(write())
            except errors.StatusError as error:
                if not errors.is_conflict(error):  # the newer version is on its way, and wakes this loop
                    refusals.append(error)
        if refusals:
            raise refusals[0]

    async def _apply(self, service: Object) -> None:
        found = self._informers.get(Ref.of(service))
        if found is not None and not loadbalancers.is_ours(found):
            log.error(
                "another Service has the name of ours, so it gets no address", extra={"key": o.key(found)}
            )
        elif found is None or not (o.is_terminating(found) or loadbalancers.is_current(found, service)):
            params = {"fieldManager": AGENT, "force": "true"}
            await self._client.patch(
                r.SERVICES, o.name(service), service, NAMESPACE, content_type=APPLY, params=params
            )

    async def _write_status(self, ref: Ref, wanted: Object) -> None:
        obj, gvr = self._informers.get(ref), self._informers.gvr(ref.kind)
        if obj is None or gvr is None:
            return
        status = conditions.merged(obj, wanted, o.format_time(self._clock.now()))
        if status != o.status(obj):
            await self._client.update_status(gvr, obj, status)

    async def _delete(self, service: Object) -> None:
        if not o.is_terminating(service):
            await self._client.delete_object(r.SERVICES, service)


def _inputs(obj: Object) -> tuple[object, ...]:
    """The parts of an object from which rules are made."""
    return o.generation(obj), o.spec(obj), o.annotations_of(obj)
