"""What a pod's status says about its containers."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.podparts import container, pod
from tests.apiserver.kinds.writes import refused

RUNNING = pod(container(name="main", resources={"requests": {"cpu": "1"}}))
HEALTHY = {"resourceID": "a", "health": "Healthy"}
MAPPING = {"containerName": "main", "resourceName": "cpu", "requestName": "a"}


def devices(name: str, *health: Object) -> Object:
    return {"allocatedResourcesStatus": [{"name": name, "resources": list(health)}]}


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({"user": {"linux": {"uid": 2**32 - 1, "gid": 2**31 - 1}}}, ""),
        ({"user": {"linux": {"uid": 2**32, "gid": 2**31}}}, "user.linux.gid Invalid, user.linux.uid Invalid"),
        ({"user": {"linux": {"uid": -1, "gid": -1}}}, "user.linux.gid Invalid, user.linux.uid Invalid"),
        ({"user": {"linux": {"supplementalGroups": [2**31]}}}, "user.linux.supplementalGroups[0] Invalid"),
        (devices("cpu", HEALTHY), ""),
        (devices("claim:a"), "allocatedResourcesStatus[0].name Invalid"),
        (devices("cpu", HEALTHY, HEALTHY), "allocatedResourcesStatus[0].resources[1].resourceID Duplicate"),
        (devices("cpu", {"resourceID": "a"}), "allocatedResourcesStatus[0].resources[0].health NotSupported"),
    ],
)
def test_users_and_devices(status: Object, expected: str) -> None:
    new = RUNNING | {"status": {"containerStatuses": [{"name": "main", **status}]}}
    assert refused(new, RUNNING, below="status.containerStatuses[0]", status=True) == expected


@pytest.mark.parametrize(
    ("mappings", "expected"),
    [
        ([MAPPING], ""),
        ([], "requestMappings Required"),
        ([MAPPING | {"containerName": "other"}], "requestMappings[0].containerName Invalid"),
        ([MAPPING | {"resourceName": "memory"}], "requestMappings[0].resourceName Invalid"),
        ([MAPPING | {"requestName": "A"}], "requestName Invalid"),
    ],
)
def test_the_claim_of_extended_resources(mappings: list[Object], expected: str) -> None:
    status = {"extendedResourceClaimStatus": {"resourceClaimName": "a", "requestMappings": mappings}}
    assert (
        refused(
            RUNNING | {"status": status}, RUNNING, below="status.extendedResourceClaimStatus", status=True
        )
        == expected
    )


@pytest.mark.parametrize(
    ("name", "expected"), [("claim:g/a", ""), ("claim:g/b", "name Invalid"), ("claim:g", "name Invalid")]
)
def test_health_may_name_a_request_of_the_generated_claim(name: str, expected: str) -> None:
    status = {
        "extendedResourceClaimStatus": {"resourceClaimName": "g", "requestMappings": [MAPPING]},
        "containerStatuses": [{"name": "main", **devices(name, HEALTHY)}],
    }
    below = "status.containerStatuses[0].allocatedResourcesStatus[0]"
    assert refused(RUNNING | {"status": status}, RUNNING, below=below, status=True) == expected
