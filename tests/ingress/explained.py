"""A cluster whose Ingresses `why` and `trace` explain."""

from __future__ import annotations

from apimachinery.objects import Object
from controllers.ingress.cache import Cache
from deploy.gateway.services import Settings, forwards
from tests.ingress import make
from tests.ingress.statuses import opened


def running(*objects: Object, shift: int = 0) -> tuple[Cache, list[Object]]:
    """The objects with the proxy's Services, and the ports that the cluster's gateway opens for these."""
    own = opened(make.planned(objects))
    services, slices = (
        [each for each in own if each["kind"] == kind] for kind in ("Service", "EndpointSlice")
    )
    rows = [
        {
            "service": forward.service,
            "kind": forward.kind,
            "port": front.port,
            "problem": "",
            "pods": forward.pods,
        }
        | {"socket": [front.protocol, front.address, front.port + shift]}
        for front, forward in forwards(services, slices, [], Settings("127.0.0.1", [])).items()
    ]
    standard = [make.ingress_class(), make.gateway_class(), *map(make.service, make.APPS)]
    return Cache([*standard, make.slice_of("a", 8080, "10.200.0.5"), *objects, *own]), rows


ADDRESS = {"status": {"loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}}}
