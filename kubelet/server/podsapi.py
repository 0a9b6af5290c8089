"""The Pods API (KEP-4188): agents on the same machine list and watch the node's pods without the API server.

It is served at `<root-dir>/pods-api/pods-api.sock`. A pod's status is the kubelet's newest, so it is also
current while the API server is down.

A watch has no queue. After each change it sends the pods that differ from what it has sent before. So a slow
client may skip a state, but always gets the last one.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import grpc
import grpc.aio
from prometheus_client import Counter

from apimachinery import objects as o
from apimachinery.api import Pod
from componentbase import metrics
from kubeclient.ratelimit import TokenBucket
from kubelet.agent import Kubelet
from kubelet.base import unixgrpc
from kubelet.pb import pods_pb2 as pb
from kubelet.pods.lifecycle import Deletion

VERSION = "v1alpha1"
SOCKET = Path("pods-api") / "pods-api.sock"
RATE, BURST = 100.0, 10
"""Lists and gets per second and at once, over all clients. More are refused."""

_LABELS = ("server_api_version", "status_code")
REQUESTS = metrics.counter("kubelet_pod_requests_total", "Requests to the Pods API.", _LABELS)
LISTS = metrics.counter("kubelet_pod_requests_list_total", "Lists of the Pods API.", _LABELS)
GETS = metrics.counter("kubelet_pod_requests_get_total", "Gets of the Pods API.", _LABELS)
WATCHES = metrics.counter("kubelet_pod_requests_watch_total", "Watches of the Pods API that ended.", _LABELS)

type Context = grpc.aio.ServicerContext[bytes, bytes]
type Change = tuple[pb.EventType, Pod]


def compute_changes(sent: Mapping[str, Pod], pods: Mapping[str, Pod]) -> list[Change]:
    """The events that turn the pods that a client has into the present ones. Both are by uid. Pure."""
    changes: list[Change] = [
        (pb.DELETED, {"metadata": {"name": o.name(pod), "namespace": o.namespace(pod), "uid": uid}})
        for uid, pod in sent.items()
        if uid not in pods
    ]
    changed = ((uid, pod) for uid, pod in pods.items() if sent.get(uid) != pod)
    return changes + [(pb.MODIFIED if uid in sent else pb.ADDED, pod) for uid, pod in changed]


class PodsApi:
    """The methods of the service."""

    def __init__(self, kubelet: Kubelet) -> None:
        self._kubelet = kubelet
        self._clock = kubelet.clock
        self._bucket = TokenBucket(RATE, BURST, self._clock.monotonic())

    async def serve(self) -> None:
        """Serve until cancelled. Raises OSError."""
        methods: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {
            "ListPods": grpc.unary_unary_rpc_method_handler(self._list),
            "GetPod": grpc.unary_unary_rpc_method_handler(self._get),
            "WatchPods": grpc.unary_stream_rpc_method_handler(self._watch),
        }
        service = grpc.method_handlers_generic_handler(f"{VERSION}.Pods", methods)
        await unixgrpc.serve([service], self._kubelet.settings.root / SOCKET)

    async def _list(self, _: bytes, context: Context) -> bytes:
        await self._limit_rate(context)
        with _counted(LISTS, context):
            await self._require_all_pods(context)
            pods = await asyncio.to_thread(_encode, list(self._pods().values()))
            return pb.ListPodsResponse(pods=pods).SerializeToString()

    async def _get(self, message: bytes, context: Context) -> bytes:
        await self._limit_rate(context)
        with _counted(GETS, context):
            await self._require_all_pods(context)
            uid, pods = pb.GetPodRequest.FromString(message).podUID, self._pods()
            if uid not in pods:
                await context.abort(grpc.StatusCode.NOT_FOUND, f"pod with UID {uid} not found")
            (pod,) = await asyncio.to_thread(_encode, [pods[uid]])
            return pb.GetPodResponse(pod=pod).SerializeToString()

    async def _watch(self, _: bytes, context: Context) -> AsyncIterator[bytes]:
        with _counted(WATCHES, context), self._kubelet.statuses.subscription() as changed:
            await self._require_all_pods(context)
            sent = self._pods()
            for event in await _events(compute_changes({}, sent)):
                yield event
            yield pb.WatchPodsEvent(type=pb.INITIAL_SYNC_COMPLETE).SerializeToString()
            while True:
                await changed.wait()
                changed.clear()
                before, sent = sent, self._pods()
                for event in await _events(compute_changes(before, sent)):
                    yield event

    def _pods(self) -> dict[str, Pod]:
        """The pods that the API or a manifest still has, sorted by uid."""
        latest_status = self._kubelet.statuses.latest_status
        pods: dict[str, Pod] = {
            o.uid(pod): {**pod, "status": {"phase": "Pending", **latest_status(pod)}}
            for pod, _, deletion in self._kubelet.workers.states()
            if deletion is not Deletion.DONE
        }
        return dict(sorted(pods.items()))

    async def _limit_rate(self, context: Context) -> None:
        if not self._bucket.try_take(self._clock.monotonic()):
            await context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "rejected by rate limit")

    async def _require_all_pods(self, context: Context) -> None:
        """A client would take a pod that has not been read yet for one that is gone."""
        if not self._kubelet.all_pods_are_known():
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, "Kubelet is initializing")


def _encode(pods: list[Pod]) -> list[bytes]:
    """Blocking. The encoder is loaded at the first request, because most nodes never get one."""
    from apimachinery.protobuf import encode

    return [encode.message(pod, "io.k8s.api.core.v1.Pod") for pod in pods]


async def _events(changes: list[Change]) -> list[bytes]:
    pods = await asyncio.to_thread(_encode, [pod for _, pod in changes])
    events = (pb.WatchPodsEvent(type=kind, pod=pod) for (kind, _), pod in zip(changes, pods, strict=True))
    return [event.SerializeToString() for event in events]


@contextmanager
def _counted(of_method: Counter, context: Context) -> Iterator[None]:
    """Count a request with its status code, as Go names it."""
    code = "Unknown"
    try:
        yield
        code = "OK"
    except grpc.aio.AbortError:
        code = context.code().name.title().replace("_", "")
        raise
    except asyncio.CancelledError, GeneratorExit:
        code = "Canceled"
        raise
    finally:
        for counter in (REQUESTS, of_method):
            counter.labels(VERSION, code).inc()
