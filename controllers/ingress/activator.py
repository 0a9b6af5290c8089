"""Runs the proxy only while an Ingress or a Gateway needs it. This loop is a part of the add-on manager.

The add-on holds a PodTemplate, from which the activator makes a Deployment. Without the add-on it only
warns Ingresses and Gateways that their class is missing.
"""

from __future__ import annotations

import asyncio
import base64

from apimachinery import objects as o
from apimachinery.objects import AnyObject, Object
from componentbase import tasks
from componentbase.clock import TimerClock
from controllers.ingress import classes, conditions, gateways, informers, loadbalancers
from controllers.ingress.cache import Cache
from controllers.ingress.informers import Informers, NoticeRecorder
from controllers.ingress.loadbalancers import LABELS, NAME, NAMESPACE
from controllers.ingress.model import CONTROLLER
from kubeclient import resources as r
from kubeclient.manager.loops import Recorder, ignore_already_exists, ignore_not_found
from kubeclient.rest import APPLY, RestClient

AGENT = "ingress-starter"
LINGER = 60.0  # seconds that the proxy stays after its last use. It takes back statuses in this time.
MADE_FROM = "hardway.dev/template-version"
KEY = f"{NAMESPACE}/{NAME}"
WATCHED = {
    **dict.fromkeys((r.PODTEMPLATES, r.DEPLOYMENTS), f"metadata.namespace={NAMESPACE},metadata.name={NAME}"),
    **dict.fromkeys((r.INGRESSCLASSES, r.INGRESSES, informers.GATEWAYCLASSES, informers.GATEWAYS)),
}


def deployment_of(template: Object) -> Object:
    """The manifest of the proxy's Deployment. It leaves the number of replicas to the user. Pure."""
    spec = {"selector": {"matchLabels": LABELS}, "template": template["template"]}
    if loadbalancers.host_ports(template["template"]):  # no node may be free for a second pod
        spec["strategy"] = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
    return {
        "apiVersion": r.DEPLOYMENTS.api_version,
        "kind": r.DEPLOYMENTS.kind,
        "metadata": {
            "name": NAME,
            "namespace": NAMESPACE,
            "labels": {**LABELS, **loadbalancers.MANAGED},
            "annotations": {MADE_FROM: o.meta(template)["resourceVersion"]},
            "ownerReferences": [o.owner_reference(template, "v1", "PodTemplate")],
        },
        "spec": spec,
    }


class Activator:
    """Keeps the classes, and the proxy's Deployment with its fallback certificate."""

    def __init__(self, client: RestClient, recorder: Recorder, clock: TimerClock) -> None:
        self._client, self._clock = client, clock
        self._changed = asyncio.Event()
        self._informers = Informers(client, WATCHED, lambda *_: self._changed.set())
        self._notices = NoticeRecorder(self._informers, recorder)
        self._unused_since: float | None = None
        self._certified = ""  # the uid of the Deployment that has its certificate

    async def run(self) -> None:
        """Run until cancelled."""
        await tasks.all_of([self._informers.run(), informers.on_change(AGENT, self._changed, self._step)])

    async def _step(self) -> None:
        cache = Cache(self._informers.objects())
        template, found = cache.get("PodTemplate", KEY), cache.get("Deployment", KEY)
        if not self._informers.synced:
            return
        if template is None or o.is_terminating(template):
            self._notices.record(classes.unserved(cache))
            return
        if found is not None and not loadbalancers.is_ours(found):
            raise ValueError(f"the Deployment {KEY} is not ours, so the proxy cannot start")
        if classes.our_ingresses(cache) or classes.our_gateways(cache):
            self._unused_since = None
            await self._start(template, found)
        elif found is not None:
            await self._stop_later(found)
        if mark := classes.default_mark(cache):
            await self._client.patch(r.INGRESSCLASSES, classes.NAME, {"metadata": {"annotations": mark}})
        if await self._sync_gateway_classes(cache):
            self._notices.record(classes.unserved(cache))

    async def _start(self, template: Object, found: AnyObject | None) -> None:
        wanted = deployment_of(template)
        if found is None or o.annotations_of(found).get(MADE_FROM) != o.annotations_of(wanted)[MADE_FROM]:
            params = {"fieldManager": AGENT, "force": "true"}
            found = await self._client.patch(
                r.DEPLOYMENTS, NAME, wanted, NAMESPACE, content_type=APPLY, params=params
            )
        if self._certified != o.uid(found):
            secret = await asyncio.to_thread(_fallback_secret, found)
            await ignore_already_exists(self._client.create(r.SECRETS, secret, NAMESPACE))
            self._certified = o.uid(found)

    async def _stop_later(self, deployment: AnyObject) -> None:
        now = self._clock.monotonic()
        if self._unused_since is None:
            self._unused_since = now
            self._clock.call_later(LINGER + 1, self._changed.set)
        elif now - self._unused_since >= LINGER:
            request = self._client.delete_object(r.DEPLOYMENTS, deployment, propagationPolicy="Background")
            await ignore_not_found(request)

    async def _sync_gateway_classes(self, cache: Cache) -> bool:
        """Make our GatewayClass, and accept all classes that name us. False if ours is not there yet."""
        gvr, owner = self._informers.gvr("GatewayClass"), cache.get("IngressClass", classes.NAME)
        if gvr is None or owner is None:
            return owner is not None
        for each in classes.our_gateway_classes(cache):
            status = conditions.dated(
                gateways.class_status(each), o.status(each), o.format_time(self._clock.now())
            )
            if status["conditions"] != o.status(each).get("conditions"):
                await ignore_not_found(self._client.update_status(gvr, each, status))
        if cache.get("GatewayClass", classes.NAME) is not None:
            return True
        reference = o.owner_reference(owner, r.INGRESSCLASSES.api_version, r.INGRESSCLASSES.kind)
        made = {
            "apiVersion": gvr.api_version,
            "kind": gvr.kind,
            "metadata": {"name": classes.NAME, "ownerReferences": [reference]},  # it goes with the add-on
            "spec": {"controllerName": CONTROLLER},
        }
        await ignore_already_exists(self._client.create(gvr, made))
        return False


def _fallback_secret(deployment: AnyObject) -> Object:
    """A certificate that nobody trusts, for names that have none."""
    from pki.selfsigned import serving_pair  # cryptography is large, and most clusters never need this

    pair = (base64.b64encode(each).decode() for each in serving_pair("default.ingress.hardway.internal"))
    owner = o.owner_reference(deployment, r.DEPLOYMENTS.api_version, r.DEPLOYMENTS.kind)
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": loadbalancers.FALLBACK_SECRET,
            "namespace": NAMESPACE,
            "ownerReferences": [owner],
        },
        "type": "kubernetes.io/tls",
        "data": dict(zip(("tls.crt", "tls.key"), pair, strict=True)),
    }
