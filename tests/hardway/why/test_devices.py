"""What `why` says about ResourceClaims, and when it says nothing."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from hardway.why import devices
from kubeclient import resources as r
from tests.hardway.why.cluster import made, pod, reader
from tests.hardway.why.examples import CRASH, GPU_CLAIM, HAS_GPU, WANTS_GPU, explained, without_gpu

CLASS = made(r.DEVICECLASSES)
ALLOCATED = GPU_CLAIM | {"status": HAS_GPU}
SHORTAGE = "cannot allocate all claims"


@pytest.mark.parametrize(
    ("objects", "state"),
    [
        ([GPU_CLAIM], "unhealthy"),
        ([GPU_CLAIM, CLASS, pod(CRASH)], "progressing"),  # that pod does not use it
        ([ALLOCATED], "healthy"),
    ],
)
def test_a_claim_needs_its_class_until_it_is_allocated(objects: list[Object], state: str) -> None:
    assert explained(objects).state == state


@pytest.mark.parametrize(
    ("claim", "words", "forbidden"),
    [
        (GPU_CLAIM, f"{SHORTAGE}: this scheduler does not support taints", "\0"),
        (GPU_CLAIM, f"1 {SHORTAGE}, 1 CEL runtime error", "\0"),
        (GPU_CLAIM, "resourceclaim not available on the node", "\0"),
        (GPU_CLAIM, "Insufficient cpu", "\0"),
        (ALLOCATED, SHORTAGE, "\0"),
        (GPU_CLAIM, SHORTAGE, "resourceslices"),
        (GPU_CLAIM, SHORTAGE, "v1/resourceclaims"),
    ],
)
def test_no_shortage_is_claimed_without_evidence(claim: Object, words: str, forbidden: str) -> None:
    assert (
        reader([claim, CLASS], forbidden).ask(lambda cluster: devices.refused(cluster, without_gpu(), words))
        == []
    )


@pytest.mark.parametrize(("names", "blamed"), [("a", "ResourceClaim"), ("ab", "Pod"), ("", "Pod")])
def test_a_shortage_is_blamed_on_a_claim_only_if_there_is_no_other(names: str, blamed: str) -> None:
    waiting = pod({}, resourceClaims=[{"name": name, "resourceClaimName": name} for name in names])
    claims = [made(r.RESOURCECLAIMS, name, spec=WANTS_GPU) for name in names]
    admin = made(r.RESOURCECLAIMS, status={"allocation": {"devices": {"results": [{"adminAccess": True}]}}})
    api = reader([*claims, admin, CLASS, made(r.RESOURCESLICES, spec={"devices": [{"name": "d"}]})])
    (step,) = api.ask(lambda cluster: devices.refused(cluster, waiting, SHORTAGE))
    assert step.obj["kind"] == blamed
    assert step.words.endswith("claims have allocated 0.")


def test_a_shortage_names_the_taint_rules() -> None:
    published = made(r.RESOURCESLICES, spec={"devices": [{"name": "d"}]})
    api = reader([GPU_CLAIM, CLASS, published, made(r.DEVICETAINTRULES, "repair")])
    (step,) = api.ask(lambda cluster: devices.refused(cluster, without_gpu(), SHORTAGE))
    assert step.words.endswith("off the others: repair.")


def test_the_consumers_are_the_pods_of_the_reservation() -> None:
    api = reader([made(r.PODS, "other"), pod({})])
    assert api.ask(lambda cluster: devices.consumers(cluster, ALLOCATED)) == [pod({})]
