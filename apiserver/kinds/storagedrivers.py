"""CSIDrivers, CSINodes and VolumeAttachments (storage.k8s.io/v1), the objects that volume drivers use."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from apimachinery import field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import column, dig, spec_of, status_of
from apimachinery.kinds.pod.volumes import driver_name
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import volumespecs
from componentbase import features

MODES = ("Ephemeral", "Persistent")
POLICIES = ("File", "None", "ReadWriteOnceWithFSType")
MIN_PERIOD = 10
MAX_NODE_ID, MAX_METADATA, MAX_MESSAGE = 256, 256 * 1024, 1024
_IN_SECRETS = "serviceAccountTokenInSecrets"


def _default_driver(driver: Object) -> None:
    spec = common.spec_for(driver)
    for name, value in (
        ("attachRequired", True),
        ("podInfoOnMount", False),
        ("storageCapacity", False),
        ("requiresRepublish", False),
        ("seLinuxMount", False),
        ("fsGroupPolicy", "ReadWriteOnceWithFSType"),
    ):
        spec.setdefault(name, value)
    spec["volumeLifecycleModes"] = spec.get("volumeLifecycleModes") or ["Persistent"]
    if features.enabled("VolumeLimitScaling"):
        spec.setdefault("preventPodSchedulingIfMissing", False)


def _validate_driver(driver: Object) -> Iterator[Cause]:
    spec = spec_of(driver)
    yield from checks.supported("spec.fsGroupPolicy", spec.get("fsGroupPolicy"), POLICIES)
    requests = spec.get("tokenRequests") or ()
    yield from _token_requests(requests)
    for mode in spec.get("volumeLifecycleModes") or ():
        yield from checks.supported("spec.volumeLifecycleModes", mode, MODES)
    period, name = spec.get("nodeAllocatableUpdatePeriodSeconds"), "nodeAllocatableUpdatePeriodSeconds"
    if period is not None and period < MIN_PERIOD:
        detail = f"must be greater than or equal to {MIN_PERIOD} seconds"
        yield field.invalid(f"spec.{name}", period, detail)
    if spec.get(_IN_SECRETS) is not None and not requests:
        detail = f"{_IN_SECRETS} is set but no tokenRequests are specified"
        yield field.invalid(f"spec.{_IN_SECRETS}", spec[_IN_SECRETS], detail)


def _token_requests(requests: Iterable[Mapping[str, Any]]) -> Iterator[Cause]:
    seen: set[str] = set()
    for at, request in enumerate(requests):
        path, audience = f"spec.tokenRequests[{at}]", request.get("audience") or ""
        seconds = request.get("expirationSeconds")
        if audience in seen:
            yield field.duplicate(f"{path}.audience", audience)
        elif seconds is not None:
            yield from checks.token_seconds(f"{path}.expirationSeconds", seconds)
        seen.add(audience)


def _count_driver(new: Object, old: Object) -> None:
    """Increase the generation when the spec changes. A new driver has none."""
    if spec_of(new) != spec_of(old):
        new["metadata"]["generation"] = o.generation(old) + 1


def _validate_driver_update(new: Object, old: Object) -> Iterator[Cause]:
    # Kubernetes reports the first field with this name.
    for name, shown in (("attachRequired", "attachedRequired"), ("volumeLifecycleModes",) * 2):
        yield from common.immutable(f"spec.{shown}", spec_of(new).get(name), spec_of(old).get(name))


def _driver_warnings(driver: Object, old: Object | None) -> Iterator[str]:
    spec = spec_of(driver)
    has_new_tokens = spec.get("tokenRequests") not in (None, spec_of(old or {}).get("tokenRequests"))
    if has_new_tokens and _IN_SECRETS not in spec and features.enabled("CSIServiceAccountTokenSecrets"):
        yield (
            f"spec.{_IN_SECRETS} is unset; if supported by this CSI driver, set to true to prevent possible "
            "logging of tokens in volume attributes"
        )


def _audiences(driver: Object) -> str:
    requests = spec_of(driver).get("tokenRequests")
    return ",".join(item.get("audience", "") for item in requests) if requests else "<unset>"


CSI_DRIVER = Kind(
    group="storage.k8s.io",
    version="v1",
    kind="CSIDriver",
    resource="csidrivers",
    namespaced=False,
    returns_deleted=True,
    columns=(
        common.NAME,
        column("AttachRequired", lambda item: bool(dig(item, "spec", "attachRequired")), "boolean"),
        column("PodInfoOnMount", lambda item: bool(dig(item, "spec", "podInfoOnMount")), "boolean"),
        column("StorageCapacity", lambda item: bool(dig(item, "spec", "storageCapacity")), "boolean"),
        column("TokenRequests", _audiences),
        column("RequiresRepublish", lambda item: bool(dig(item, "spec", "requiresRepublish")), "boolean"),
        column("Modes", lambda item: ",".join(spec_of(item).get("volumeLifecycleModes") or ())),
        common.AGE,
    ),
    strategy=Strategy(
        default=_default_driver,
        prepare_update=_count_driver,
        validate=_validate_driver,
        validate_update=_validate_driver_update,
        warnings=_driver_warnings,
        has_generation=False,
        allow_unconditional_update=False,
    ),
)


# -- CSINode ------------------------------------------------------------------------------------------------


def _validate_node(node: Object) -> Iterator[Cause]:
    drivers = spec_of(node).get("drivers") or []
    yield from common.unique("spec.drivers", "name", drivers)
    for at, driver in enumerate(drivers):
        path, identity = f"spec.drivers[{at}]", driver.get("nodeID") or ""
        yield from driver_name(driver.get("name") or "", f"{path}.name")
        if not identity:
            yield field.required(f"{path}.nodeID")
        elif len(identity.encode()) > MAX_NODE_ID:
            yield field.invalid(f"{path}.nodeID", identity, f"must be {MAX_NODE_ID} characters or less")
        yield from common.non_negative(f"{path}.allocatable.count", dig(driver, "allocatable", "count"))
        keys = driver.get("topologyKeys") or []
        duplicates = field.duplicate_indexes(keys)
        for index, key in enumerate(keys):
            if not key:
                yield field.required(path, key)
            if index in duplicates:
                yield field.duplicate(path, key)
            yield from common.qualified(path, key)


def _validate_node_update(new: Object, old: Object) -> Iterator[Cause]:
    """The identity of a driver cannot change while it is in the list. Its volume limit can."""
    known = {driver["name"]: driver for driver in spec_of(old).get("drivers") or ()}
    for driver in spec_of(new).get("drivers") or ():
        before = known.get(driver.get("name"))
        if before is not None and _identity(before) != _identity(driver):
            yield field.immutable("spec.drivers", driver)


def _identity(driver: Object) -> Any:
    return driver.get("nodeID"), sorted(driver.get("topologyKeys") or ())


CSI_NODE = Kind(
    group="storage.k8s.io",
    version="v1",
    kind="CSINode",
    resource="csinodes",
    namespaced=False,
    subresources=("status",),  # its only field is behind the gate CSIVolumeHealth
    returns_deleted=True,
    columns=(
        common.NAME,
        column("Drivers", lambda item: len(spec_of(item).get("drivers") or ()), "integer"),
        common.AGE,
    ),
    strategy=Strategy(
        prepare_create=common.drop_status,
        status_keeps_metadata=common.USER_METADATA,
        validate=_validate_node,
        validate_update=_validate_node_update,
        has_generation=False,
        allow_unconditional_update=False,
    ),
)


# -- VolumeAttachment ---------------------------------------------------------------------------------------


def _prepare_attachment(attachment: Object) -> None:
    attachment["status"] = {"attached": False}


def _validate_attachment(attachment: Object) -> Iterator[Cause]:
    spec = spec_of(attachment)
    yield from driver_name(spec.get("attacher") or "", "spec.attacher")
    source, path = spec.get("source") or {}, "spec.source"
    inline, volume = source.get("inlineVolumeSpec"), source.get("persistentVolumeName")
    one = "must specify exactly one of inlineVolumeSpec and persistentVolumeName"
    if inline is None and volume is None:
        yield field.required(path, one)
    elif inline is not None and volume is not None:
        yield field.forbidden(path, one)
    elif inline is not None:
        yield from volumespecs.validate_inline(inline, f"{path}.inlineVolumeSpec")
    elif not volume:
        yield field.required(f"{path}.persistentVolumeName", "must specify non empty persistentVolumeName")
    if volume is not None:
        yield from common.subdomain(f"{path}.persistentVolumeName", volume)
    yield from common.subdomain("spec.nodeName", spec.get("nodeName") or "")
    yield from _attachment_status(status_of(attachment))


def _attachment_status(status: Mapping[str, Any]) -> Iterator[Cause]:
    notes = status.get("attachmentMetadata") or {}
    if sum(len(key.encode()) + len(value.encode()) for key, value in notes.items()) > MAX_METADATA:
        yield field.too_long("status.attachmentMetadata", MAX_METADATA)
    for name in ("attachError", "detachError"):
        error = status.get(name) or {}
        if len((error.get("message") or "").encode()) > MAX_MESSAGE:
            yield field.too_long(f"status.{name}.message", MAX_MESSAGE)
        if (error.get("errorCode") or 0) < 0:
            detail = checks.between(0, checks.INT32_MAX)
            yield field.invalid(f"status.{name}.errorCode", error["errorCode"], detail)


def _validate_attachment_update(new: Object, old: Object) -> Iterator[Cause]:
    yield from common.immutable("spec", spec_of(new), spec_of(old))


VOLUME_ATTACHMENT = Kind(
    group="storage.k8s.io",
    version="v1",
    kind="VolumeAttachment",
    resource="volumeattachments",
    namespaced=False,
    returns_deleted=True,
    subresources=("status",),
    columns=(
        common.NAME,
        column("Attacher", common.text("spec", "attacher")),
        column("PV", common.text("spec", "source", "persistentVolumeName")),
        column("Node", common.text("spec", "nodeName")),
        column("Attached", lambda item: bool(dig(item, "status", "attached")), "boolean"),
        common.AGE,
    ),
    strategy=Strategy(
        prepare_create=_prepare_attachment,
        validate=_validate_attachment,
        validate_update=_validate_attachment_update,
        status_keeps_metadata=common.USER_METADATA,
        status_validate_update=common.revalidate(_validate_attachment),
        has_generation=False,
        allow_unconditional_update=False,
    ),
)

KINDS = (CSI_DRIVER, CSI_NODE, VOLUME_ATTACHMENT)
