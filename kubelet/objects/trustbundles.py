"""Provides the file of a `clusterTrustBundle` source.

One watch of all ClusterTrustBundles serves all pods. It runs only while a pod on this node has such a source.
"""

import asyncio
from collections.abc import Callable, Mapping

from apimachinery import selectors
from apimachinery.api import ClusterTrustBundle, Pod
from apimachinery.objects import AnyObject
from componentbase.clock import RealClock
from componentbase.tasks import Background
from kubeclient.informer import Informer
from kubeclient.resources import CLUSTERTRUSTBUNDLES
from kubeclient.rest import RestClient
from kubelet.base.supervisor import supervise
from kubelet.objects.payload import VolumeError
from kubelet.objects.projectors import SourceKey
from kubelet.objects.watched import SYNC_TIMEOUT
from pki import pem


def trust_anchors(bundles: list[ClusterTrustBundle]) -> bytes:
    """Return the distinct certificates of these bundles in a stable order, without any comments."""
    found = {block.der for each in bundles for block in pem.blocks(each["spec"]["trustBundle"])}
    return pem.encode_certificates(sorted(found))


class TrustBundles:
    """The `Projector` for bundles. It calls `on_change(uid)` for each pod that selects a changed bundle."""

    def __init__(self, client: RestClient, tasks: Background, on_change: Callable[[str], None]) -> None:
        self._client = client
        self._tasks = tasks
        self._on_change = on_change
        self._sources: dict[SourceKey, AnyObject] = {}
        self._watch: tuple[Informer[ClusterTrustBundle], asyncio.Task[None]] | None = None

    def follow(self, pod: Pod, key: SourceKey, source: AnyObject) -> None:
        self._sources[key] = source
        if self._watch is None:
            informer = Informer(self._client, CLUSTERTRUSTBUNDLES)
            informer.add_handler(self._wake_pods, self._wake_pods, self._wake_pods)
            work = supervise("watch of ClusterTrustBundles", informer.run, RealClock())
            self._watch = informer, self._tasks.spawn("watch/clustertrustbundles", work)

    def forget_pod(self, uid: str) -> None:
        self._sources = {key: source for key, source in self._sources.items() if key.uid != uid}
        if self._watch is not None and not self._sources:
            self._watch[1].cancel()
            self._watch = None

    async def files(self, key: SourceKey, source: AnyObject) -> Mapping[str, bytes]:
        if self._watch is None:
            raise VolumeError("the pod has terminated")
        informer, _ = self._watch
        try:
            await informer.wait_synced(SYNC_TIMEOUT)
        except TimeoutError:
            raise VolumeError("ClusterTrustBundle informer has not yet synced") from None
        bundles = [each for each in informer.store.list() if selectors.selects_trust_bundle(source, each)]
        if bundles or source.get("optional"):
            return {source["path"]: await asyncio.to_thread(trust_anchors, bundles)}
        if name := source.get("name"):
            missing = f'clustertrustbundle.certificates.k8s.io "{name}" not found'
            raise VolumeError(f"while getting ClusterTrustBundle: {missing}")
        raise VolumeError("combination of signerName and labelSelector matched zero ClusterTrustBundles")

    def _wake_pods(self, *versions: ClusterTrustBundle) -> None:
        for key, source in list(self._sources.items()):
            if any(selectors.selects_trust_bundle(source, bundle) for bundle in versions):
                self._on_change(key.uid)
