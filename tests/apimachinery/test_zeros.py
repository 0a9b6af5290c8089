"""Empty values: some are dropped, some are kept if given, some are always written."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.schema.decode import decode
from apimachinery.schema.encode import complete
from apimachinery.schema.table import load
from apimachinery.scheme import Kind

API = "io.k8s.api"
CRD = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1"
ZEROS: dict[Any, Any] = {"string": "", "int32": 0, "int64": 0, "boolean": False}

LEFT_OUT = f"""
{CRD}.JSONSchemaProps exclusiveMaximum exclusiveMinimum nullable uniqueItems x-kubernetes-int-or-string
{CRD}.CustomResourceDefinitionVersion deprecated
{API}.core.v1.EndpointPort name protocol
{API}.core.v1.ContainerImage sizeBytes
{API}.core.v1.ContainerStateTerminated signal
{API}.core.v1.PodCertificateProjection keyType signerName
{API}.core.v1.PersistentVolumeSpec storageClassName
{API}.core.v1.ISCSIVolumeSource chapAuthDiscovery chapAuthSession readOnly
{API}.events.v1.Event deprecatedCount
{API}.autoscaling.v1.ScaleSpec replicas
{API}.networking.v1.ServiceBackendPort number
{API}.authentication.v1.TokenReviewStatus authenticated
{API}.flowcontrol.v1.ResourcePolicyRule clusterScope
"""
KEPT = f"""
{CRD}.JSONSchemaProps minLength x-kubernetes-preserve-unknown-fields
{API}.discovery.v1.EndpointPort name protocol port
{API}.core.v1.HostPathVolumeSource type
{API}.core.v1.PersistentVolumeClaimSpec storageClassName
{API}.core.v1.PodSpec priority enableServiceLinks terminationGracePeriodSeconds
{API}.apps.v1.DeploymentSpec replicas revisionHistoryLimit
{API}.batch.v1.JobStatus ready terminating
io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta deletionGracePeriodSeconds
"""


def _cases(text: str) -> list[tuple[str, str]]:
    return [(line.split()[0], name) for line in text.strip().splitlines() for name in line.split()[1:]]


@pytest.mark.parametrize(("owner", "name"), _cases(LEFT_OUT))
def test_a_zero_that_go_omits_is_left_out(owner: str, name: str) -> None:
    assert decode(owner, {name: ZEROS[load()[owner].fields[name].type]}, strict="Ignore")[0] == {}


@pytest.mark.parametrize(("owner", "name"), _cases(KEPT))
def test_a_zero_behind_a_pointer_is_kept_but_not_made(owner: str, name: str) -> None:
    given = {name: ZEROS[load()[owner].fields[name].type]}
    assert decode(owner, given, strict="Ignore")[0] == given
    assert name not in complete(owner, {})


COUNTS = {"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0}
NUMBERS = ("currentNumberScheduled", "desiredNumberScheduled", "numberMisscheduled", "numberReady")


@pytest.mark.parametrize(
    ("name", "written"),
    [
        ("policy.v1.PodDisruptionBudget", {"metadata": {}, "spec": {}, "status": COUNTS}),
        ("apps.v1.DaemonSetStatus", dict.fromkeys(NUMBERS, 0)),
        ("apps.v1.StatefulSetStatus", {"replicas": 0, "availableReplicas": 0}),
        ("apps.v1.ControllerRevision", {"metadata": {}, "revision": 0}),
        ("core.v1.Event", {"reportingComponent": "", "reportingInstance": "", "source": {}}),
        ("core.v1.NodeStatus", {"daemonEndpoints": {"kubeletEndpoint": {"Port": 0}}}),
        ("autoscaling.v1.Scale", {"metadata": {}, "spec": {}, "status": {"replicas": 0}}),
    ],
)
def test_what_has_no_omitempty_is_always_written(name: str, written: dict[str, Any]) -> None:
    made = complete(f"{API}.{name}", {})
    assert {key: value for key, value in made.items() if key in written} == written


def test_completing_goes_into_lists_and_maps() -> None:
    given = {"spec": {"containers": [{"name": "a", "image": "b"}, {"name": "c", "resources": {}}]}}
    made = complete(f"{API}.core.v1.Pod", given)
    assert [item["resources"] for item in made["spec"]["containers"]] == [{}, {}]
    counters = {"spec": {"sharedCounters": [{"name": "a", "counters": {"b": {}}}]}}
    made = complete(f"{API}.resource.v1.ResourceSlice", counters)
    assert made["spec"]["sharedCounters"][0]["counters"] == {"b": {"value": "0"}}


def test_a_zero_that_is_written_anyway_leaves_room_for_a_default() -> None:
    """`targetPort: 0` means the same as a missing `targetPort`: the value of `port`."""
    port = {"port": 80, "targetPort": 0}
    assert decode(f"{API}.core.v1.ServicePort", port)[0] == {"port": 80}
    assert complete(f"{API}.core.v1.ServicePort", {"port": 80}) == port


def test_custom_resources_have_nothing_to_add() -> None:
    widget = Kind("example.com", "v1", "Widget", "widgets", True, "widgets")
    obj = {"metadata": {"name": "a"}}
    assert complete(widget, obj) is obj


def test_a_condition_without_a_time_has_null() -> None:
    condition = complete("io.k8s.api.core.v1.NamespaceCondition", {"type": "A", "status": "True"})
    assert condition == {"type": "A", "status": "True", "lastTransitionTime": None}
