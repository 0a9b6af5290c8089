"""Extended resources that a DeviceClass provides in place of a device plugin (KEP-5004). Pure.

A container asks for `example.com/gpu: 1` as before. If its node has none of that resource, the scheduler
*generates* a ResourceClaim for the pod, and records in the pod's status which request serves which container.
"""

from collections.abc import Iterable, Sequence

from apimachinery import objects as o
from apimachinery.api import ContainerExtendedResourceRequest
from apimachinery.objects import AnyObject

IMPLICIT_PREFIX = "deviceclass.resource.kubernetes.io/"
"""Every class provides the resource that has this prefix and the name of the class."""
GENERATED = "resource.kubernetes.io/extended-resource-claim"
"""The annotation of a generated claim. Its value is "true"."""


def provided_by(device_class: AnyObject) -> list[str]:
    """The resource names that a class offers."""
    explicit = o.spec(device_class).get("extendedResourceName")
    return [IMPLICIT_PREFIX + o.name(device_class), *([explicit] if explicit else [])]


def classes_by_resource[ClassT: AnyObject](classes: Iterable[ClassT]) -> dict[str, ClassT]:
    """The class behind each resource name. Of several, the newest counts, and then the first by name."""
    by_name = sorted(classes, key=o.name, reverse=True)
    winner_last = sorted(by_name, key=lambda each: o.meta(each).get("creationTimestamp") or "")
    return {resource: each for each in winner_last for resource in provided_by(each)}


def owner_of(claim: AnyObject) -> AnyObject | None:
    """The reference to the pod for which the claim was generated; None for any other claim."""
    if o.annotations_of(claim).get(GENERATED) != "true":
        return None
    owner = o.controller_of(claim)
    return owner if owner is not None and owner.get("kind") == "Pod" else None


def claim_name(pod: AnyObject) -> str:
    """The name of the pod's generated claim; "" if it has none."""
    name: str = o.dig(pod, "status", "extendedResourceClaimStatus", "resourceClaimName") or ""
    return name


def mappings(pod: AnyObject) -> Sequence[ContainerExtendedResourceRequest]:
    """Which requests of the generated claim serve which container's resources."""
    return o.dig(pod, "status", "extendedResourceClaimStatus", "requestMappings") or ()


def from_claim(pod: AnyObject) -> set[str]:
    """The pod's resources that its generated claim provides. The node's own capacity does not limit them."""
    return {mapping["resourceName"] for mapping in mappings(pod)}
