"""Provides the files of a `podCertificate` source, and renews them.

Each source has one task, which repeats these steps until the pod terminates:

    generate a key -> create a PodCertificateRequest -> watch it until the signer decides -> wait for renewal

Invariants:
- A private key is only in this process's memory and in the pod's tmpfs. Each certificate has a new key, and a
  restarted kubelet therefore requests new certificates. Running pods keep their files meanwhile.
- A denied or failed request is final, as in Kubernetes. A request that was deleted undecided is replaced.

Upstream: pkg/kubelet/podcertificate.
"""

import asyncio
import base64
import logging
import random
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from apimachinery import objects as o
from apimachinery.api import Pod, PodCertificateRequest
from apimachinery.errors import StatusError
from apimachinery.field import quote
from apimachinery.objects import AnyObject
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.log import V2, kobj
from componentbase.tasks import Background, wait_at_most
from kubeclient.informer import Informer
from kubeclient.resources import PODCERTIFICATEREQUESTS, SERVICEACCOUNTS
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.base.supervisor import supervise
from kubelet.objects.payload import VolumeError
from kubelet.objects.projectors import SourceKey
from pki import pem, podkeys

log = logging.getLogger(__name__)

NOT_ISSUED = "credential bundle is not issued yet"
FIRST_WAIT = 2.0  # seconds that a mount waits for the signer, so that a normal start has no warning
JITTER = 300.0  # the most seconds by which a renewal is delayed, so that pods do not renew together
OVERDUE = 600.0  # seconds after which a renewal that has not succeeded is reported
CLOCK_CHECK = 60.0  # the longest sleep, because timers stand still while the machine is suspended
ABANDON = 600.0  # seconds after which a request that the watch has never shown counts as deleted
REFUSALS = {"Denied": "was denied", "Failed": "failed"}

RecordEvent = Callable[[AnyObject, str, str, str], None]


class _Retry(Exception):
    """An attempt has ended without a decision of the signer."""


@dataclass(frozen=True, slots=True)
class _Credential:
    """An issued certificate chain with its key, both in PEM. The times are Unix seconds."""

    key: bytes = field(repr=False)
    chain: bytes
    renew_at: float
    expires_at: float


@dataclass(slots=True)
class _Projection:
    """The state of one source. `problem` says why it has no usable credential."""

    pod: Pod
    source: AnyObject
    credential: _Credential | None = None
    refusal: str = ""  # a key of REFUSALS
    problem: str = NOT_ISSUED
    decided: asyncio.Event = field(default_factory=asyncio.Event)

    def state(self, now: float) -> str:
        """Return the label `state` of the kubelet's metric."""
        if self.credential is None:
            return self.refusal.lower() or "not_yet_issued"
        if now > self.credential.expires_at:
            return "expired"
        return "overdue_for_refresh" if now > self.credential.renew_at + OVERDUE else "fresh"


class PodCertificates:
    """The `Projector` for certificates. `node` returns the Node, which is empty until it is registered."""

    def __init__(
        self,
        client: RestClient,
        clock: Clock,
        tasks: Background,
        node: Callable[[], AnyObject],
        record_event: RecordEvent,
        on_change: Callable[[str], None],
    ) -> None:
        self._client = client
        self._clock = clock
        self._tasks = tasks
        self._node = node
        self._record_event = record_event
        self._on_change = on_change
        self._projections: dict[SourceKey, _Projection] = {}
        self._renewals: dict[SourceKey, asyncio.Task[None]] = {}

    def follow(self, pod: Pod, key: SourceKey, source: AnyObject) -> None:
        if key not in self._projections:
            projection = self._projections[key] = _Projection(pod, source)
            name = f"certificate/{o.name(pod)}/{key.volume}/{key.position}"
            work = supervise(name, lambda: self._keep_fresh(projection), self._clock)
            self._renewals[key] = self._tasks.spawn(name, work)

    def forget_pod(self, uid: str) -> None:
        for key in [key for key in self._projections if key.uid == uid]:
            del self._projections[key]
            self._renewals.pop(key).cancel()

    async def files(self, key: SourceKey, source: AnyObject) -> Mapping[str, bytes]:
        projection = self._projections.get(key)
        if projection is None:
            raise VolumeError("the pod has terminated")
        await wait_at_most(FIRST_WAIT, projection.decided)
        if (credential := projection.credential) is None:
            raise VolumeError(projection.problem)
        contents = {
            "credentialBundlePath": credential.key + credential.chain,
            "keyPath": credential.key,
            "certificateChainPath": credential.chain,
        }
        return {source[member]: content for member, content in contents.items() if source.get(member)}

    def states(self) -> Counter[tuple[str, str]]:
        """Count the sources by signer and state."""
        now = self._clock.now()
        return Counter((each.source["signerName"], each.state(now)) for each in self._projections.values())

    async def _keep_fresh(self, projection: _Projection) -> None:
        while not projection.refusal:
            if projection.credential is not None:
                await self._sleep_until(projection.credential.renew_at)
            async with asyncio.TaskGroup() as group:
                warnings = group.create_task(self._warn_when_late(projection), name="late certificate")
                key, request = await self._request_until_decided(projection)
                warnings.cancel()
            self._accept_decision(projection, key, request)
            projection.decided.set()
            self._on_change(o.uid(projection.pod))

    async def _warn_when_late(self, projection: _Projection) -> None:
        if (credential := projection.credential) is None:
            return
        overdue = credential.renew_at + OVERDUE, "CertificateOverdueForRefresh", "refresh overdue"
        expired = credential.expires_at, "CertificateExpired", "expired"
        for time, reason, what in sorted((overdue, expired)):
            await self._sleep_until(time)
            self._record_event(projection.pod, "Warning", reason, f"PodCertificate {what}")

    async def _sleep_until(self, time: float) -> None:
        while (remaining := time - self._clock.now()) > 0:
            await self._clock.sleep(min(remaining, CLOCK_CHECK))

    async def _request_until_decided(self, projection: _Projection) -> tuple[bytes, PodCertificateRequest]:
        """Return a new private key, and the decided request for it."""
        key, stub = await asyncio.to_thread(podkeys.generate, projection.source["keyType"])
        backoff = Backoff(0.5, 60.0)
        while True:
            try:
                created = await self._create_request(projection.pod, projection.source, stub)
                projection.problem = NOT_ISSUED
                return key, await self._wait_for_decision(created)
            except (StatusError, ConnectionFailed, TimeoutError, _Retry) as error:
                projection.problem = f"{NOT_ISSUED}: {error}"
                fields = {"pod": kobj(projection.pod), "err": str(error)}
                log.warning("Failed to request a pod certificate, retrying", extra=fields)
            await self._clock.sleep(backoff.next())

    async def _create_request(self, pod: Pod, source: AnyObject, stub: bytes) -> PodCertificateRequest:
        if not (node := self._node()):
            raise _Retry("the node is not registered")
        name = pod["spec"].get("serviceAccountName") or "default"
        account = await self._client.get(SERVICEACCOUNTS, name, o.namespace(pod))
        request = _new_request(pod, account, node, source, stub)
        return await self._client.create(PODCERTIFICATEREQUESTS, request, o.namespace(pod))

    async def _wait_for_decision(self, created: PodCertificateRequest) -> PodCertificateRequest:
        # The Node authorizer allows a watch only if it selects the node's name.
        selector = f"spec.nodeName={created['spec']['nodeName']},metadata.name={o.name(created)}"
        informer = Informer(
            self._client, PODCERTIFICATEREQUESTS, namespace=o.namespace(created), field_selector=selector
        )
        ended = asyncio.Event()
        decided: list[PodCertificateRequest] = []

        def check(request: PodCertificateRequest) -> None:
            if o.status(request).get("conditions"):
                decided.append(request)
                ended.set()

        informer.add_handler(check, lambda _, new: check(new), lambda _: ended.set())
        async with asyncio.TaskGroup() as group:
            watch = group.create_task(informer.run(), name=f"watch/{o.key(created)}")
            await wait_at_most(ABANDON, ended)
            while not ended.is_set() and informer.store.list():
                await wait_at_most(ABANDON, ended)
            watch.cancel()
        if not decided:
            raise _Retry(f"PodCertificateRequest {quote(o.key(created))} appears to have been deleted")
        return decided[0]

    def _accept_decision(self, projection: _Projection, key: bytes, request: PodCertificateRequest) -> None:
        status = request["status"]
        condition = status["conditions"][0]  # validation allows only one
        if (kind := condition["type"]) in REFUSALS:
            reason = f"reason={quote(condition.get('reason', ''))}"
            message = f"message={quote(condition.get('message', ''))}"
            projection.credential, projection.refusal = None, kind
            projection.problem = f"PodCertificateRequest was permanently {kind.lower()}: {reason} {message}"
            note = f"PodCertificateRequest {o.key(request)} {REFUSALS[kind]}, {reason}, {message}"
            self._record_event(projection.pod, "Warning", kind, note)
            return
        chain = pem.encode_certificates(block.der for block in pem.blocks(status["certificateChain"]))
        # If this node's clock is far ahead, the renewal would be due at once, again and again.
        renew_at = max(o.parse_time(status["beginRefreshAt"]), self._clock.now() + CLOCK_CHECK)
        renew_at += random.uniform(0, JITTER)
        projection.credential = _Credential(key, chain, renew_at, o.parse_time(status["notAfter"]))
        log.log(V2, "Pod certificate issued", extra={"pod": kobj(projection.pod), "request": kobj(request)})


def _new_request(
    pod: Pod, account: AnyObject, node: AnyObject, source: AnyObject, stub: bytes
) -> PodCertificateRequest:
    """Build a request that belongs to the pod, so that it is deleted with the pod."""
    request: PodCertificateRequest = {
        "apiVersion": PODCERTIFICATEREQUESTS.api_version,
        "kind": PODCERTIFICATEREQUESTS.kind,
        "metadata": {
            "generateName": "req-",
            "namespace": o.namespace(pod),
            "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": o.name(pod), "uid": o.uid(pod)}],
        },
        "spec": {
            "signerName": source["signerName"],
            "podName": o.name(pod),
            "podUID": o.uid(pod),
            "serviceAccountName": o.name(account),
            "serviceAccountUID": o.uid(account),
            "nodeName": o.name(node),
            "nodeUID": o.uid(node),
            "stubPKCS10Request": base64.b64encode(stub).decode(),
        },
    }
    if seconds := source.get("maxExpirationSeconds"):
        request["spec"]["maxExpirationSeconds"] = seconds
    if annotations := source.get("userAnnotations"):
        request["spec"]["unverifiedUserAnnotations"] = annotations
    return request
