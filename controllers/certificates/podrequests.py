"""Deletes old PodCertificateRequests. A kubelet has read the decision long before."""

from typing import ClassVar

from apimachinery import objects as o
from controllers.runtime import Context, Controller, ignore_not_found
from kubeclient.resources import PODCERTIFICATEREQUESTS

KEPT = 900.0  # seconds


class PodCertificateRequestCleaner(Controller):
    """Deletes each request 15 minutes after its creation. If it is undecided, the kubelet makes a new one."""

    name: ClassVar[str] = "podcertificaterequest-cleaner-controller"
    account: ClassVar[str] = "podcertificaterequestcleaner"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self.requests = self.watch(PODCERTIFICATEREQUESTS, self.enqueue)

    async def sync(self, key: str) -> float | None:
        request = self.requests.store.get(key)
        if request is None or o.is_terminating(request):
            return None
        if (remaining := o.created_at(request) + KEPT - self.clock.now()) > 0:
            return remaining
        await ignore_not_found(self.client.delete_object(PODCERTIFICATEREQUESTS, request))
        return None
