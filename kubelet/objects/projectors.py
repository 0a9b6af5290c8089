"""The interface for projected sources whose files need work in the background: bundles and certificates."""

from collections.abc import Mapping
from typing import NamedTuple, Protocol

from apimachinery.api import Pod
from apimachinery.objects import AnyObject
from componentbase import features


class SourceKey(NamedTuple):
    """Identifies one source of one volume of the pod with this uid."""

    uid: str
    volume: str
    position: int


class Projector(Protocol):
    """Provides the files for one type of source, and wakes a pod's worker when they change."""

    def follow(self, pod: Pod, key: SourceKey, source: AnyObject) -> None:
        """Start the work for a source. Idempotent."""

    async def files(self, key: SourceKey, source: AnyObject) -> Mapping[str, bytes]:
        """Return the content of each of the source's paths. Raises `VolumeError` while there is none."""

    def forget_pod(self, uid: str) -> None:
        """Stop the work for all sources of a pod. Idempotent."""


def enabled(bundles: Projector, certificates: Projector) -> dict[str, Projector]:
    """Return the projectors whose feature gates are on, by the name of their source."""
    found = {}
    if features.enabled("ClusterTrustBundleProjection"):
        found["clusterTrustBundle"] = bundles
    if features.enabled("PodCertificateRequest"):
        found["podCertificate"] = certificates
    return found
