"""Updates of a pod, of its status and through its subresources; warnings."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import pytest

from apimachinery.errors import Cause
from apimachinery.kinds.pod import resize
from apimachinery.kinds.pod.placement import PREFERRED, REQUIRED
from apimachinery.kinds.pod.status import validate_status
from apimachinery.kinds.pod.warnings import template_warnings
from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import accepted, warned, wrong_update
from tests.apiserver.kinds.podparts import POD, affine, container, node_term, pod, secured, volume

GATED = pod(schedulingGates=[{"name": "g"}])


def limited(requests: Object, limits: Object | None = None) -> Object:
    return pod(container(resources={"requests": requests, **({"limits": limits} if limits else {})}))


def debugged(**members: Any) -> Object:
    return pod(
        ephemeralContainers=[container(**{"name": "e", "terminationMessagePolicy": "File", **members})]
    )


UPDATES = {
    "an image": (pod(container(image="j")), pod(), []),
    "a variable": (pod(container(env=[{"name": "a"}])), pod(), ["spec Forbidden"]),
    "a container": (pod(container(), container(name="d")), pod(), ["spec.containers Forbidden"]),
    "resources": (limited({"cpu": "1"}), pod(), ["spec Forbidden"]),
    "an earlier deadline": (pod(activeDeadlineSeconds=5), pod(activeDeadlineSeconds=9), []),
    "a later deadline": (
        pod(activeDeadlineSeconds=9),
        pod(activeDeadlineSeconds=5),
        ["spec.activeDeadlineSeconds Invalid"],
    ),
    "no deadline": (pod(), pod(activeDeadlineSeconds=5), ["spec.activeDeadlineSeconds Invalid"]),
    "one more toleration": (pod(tolerations=[{"operator": "Exists"}]), pod(), []),
    "one toleration less": (pod(), pod(tolerations=[{"operator": "Exists"}]), ["spec.tolerations Forbidden"]),
    "a gate opened": (pod(), GATED, []),
    "a gate closed": (GATED, pod(), ["spec.schedulingGates[0].name Forbidden"]),
    "where it may go, before the gate": (
        pod(schedulingGates=[{"name": "g"}], nodeSelector={"a": "b"}),
        GATED,
        [],
    ),
    "where it may go, after it": (pod(nodeSelector={"a": "b"}), pod(), ["spec Forbidden"]),
}


@pytest.mark.parametrize(("new", "old", "expected"), UPDATES.values(), ids=UPDATES)
def test_updates(new: Object, old: Object, expected: list[str]) -> None:
    assert wrong_update(POD, new, old) == expected


STATUS = {
    "a node to come": ({"nominatedNodeName": "A_"}, ["status.nominatedNodeName Invalid"]),
    "two addresses of a family": (
        {"podIP": "192.0.2.1", "podIPs": [{"ip": "192.0.2.1"}, {"ip": "192.0.2.2"}]},
        ["status.podIPs Invalid"],
    ),
    "two families": ({"podIPs": [{"ip": "192.0.2.1"}, {"ip": "fd00::1"}]}, []),
    "three addresses": (
        {"podIPs": [{"ip": "192.0.2.1"}, {"ip": "fd00::1"}, {"ip": "fd00::2"}]},
        ["status.podIPs Invalid"],
    ),
    "another first address": (
        {"hostIP": "192.0.2.1", "hostIPs": [{"ip": "192.0.2.2"}]},
        ["status.hostIPs[0].ip Invalid"],
    ),
    "a negative generation": ({"observedGeneration": -1}, ["status.observedGeneration Invalid"]),
    "conditions": (
        {"conditions": [{"type": "x.io/a"}, {"type": "a b"}, {"type": "Ready", "observedGeneration": -1}]},
        ["status.conditions[1].Type Invalid", "status.conditions[2].observedGeneration Invalid"],
    ),
    "no address": ({"hostIP": "x", "hostIPs": [{"ip": "x"}]}, ["status.hostIPs[0] Invalid"]),
}


@pytest.mark.parametrize(("status", "expected"), STATUS.values(), ids=STATUS)
def test_the_status(status: Object, expected: list[str]) -> None:
    assert wrong_update(POD, {**pod(), "status": status}, pod(), status=True) == expected


@pytest.mark.parametrize(
    ("statuses", "expected"),
    [
        ([{"name": "a", "resourceClaimName": "x"}], []),
        ([{"name": "b"}], ["[0].name Invalid"]),
        ([{"name": "a"}, {"name": "a"}], ["[1].name Duplicate"]),
        ([{"name": "a", "resourceClaimName": "X"}], ["[0].resourceClaimName Invalid"]),
    ],
)
def test_the_status_of_claims(statuses: list[Object], expected: list[str]) -> None:
    old = pod(resourceClaims=[{"name": "a", "resourceClaimTemplateName": "t"}])
    found = wrong_update(POD, old | {"status": {"resourceClaimStatuses": statuses}}, old, status=True)
    assert found == [f"status.resourceClaimStatuses{text}" for text in expected]


def test_a_bound_pod_may_only_keep_or_lose_its_nominated_node() -> None:
    bound = pod(nodeName="n")
    nominated = bound | {"status": {"nominatedNodeName": "m"}}
    assert [cause.field for cause in validate_status(nominated, bound)] == ["status.nominatedNodeName"]
    assert list(validate_status(nominated, nominated)) == []
    assert list(validate_status(bound, nominated)) == []


def on_code_7(operator: str, action: str = "Restart") -> Object:
    rule = {"action": action, "exitCodes": {"operator": operator, "values": [7]}}
    return pod(container(restartPolicy="Never", restartPolicyRules=[rule]))


@pytest.mark.parametrize(
    ("given", "code", "restarts"),
    [
        (pod(restartPolicy="Always"), 0, True),
        (pod(restartPolicy="OnFailure"), 0, False),
        (pod(restartPolicy="OnFailure"), 1, True),
        (pod(container(restartPolicy="Never"), restartPolicy="Always"), 1, False),
        (on_code_7("In"), 7, True),
        (on_code_7("In"), 1, False),
        (on_code_7("NotIn"), 7, False),
        (on_code_7("NotIn"), 1, True),
        (on_code_7("In", "RestartAllContainers"), 1, True),
    ],
)
def test_a_terminated_container_runs_again_only_if_it_restarts(
    given: Object, code: int, restarts: bool
) -> None:
    running, ended = (
        given | {"status": {"containerStatuses": [{"name": "c", "state": state}]}}
        for state in ({"running": {}}, {"terminated": {"exitCode": code}})
    )
    found = [cause.field for cause in validate_status(running, ended)]
    assert found == ([] if restarts else ["status.containerStatuses[0].state"])
    for new, old in ((ended, ended), (running, running), (given, ended)):
        assert list(validate_status(new, old)) == []


Prepare = Callable[[Object, Object], None]
Check = Callable[[Object, Object], Iterable[Cause]]


RESIZE = POD.strategy.rules_for("resize")


def by_subresource(prepare: Prepare, check: Check, new: Object, old: Object) -> list[str]:
    stored = accepted(POD, old)
    sent = accepted(POD, new)
    prepare(sent, stored)
    found = check(sent, stored)
    return [f"{cause.field} {cause.reason.removeprefix('FieldValue')}" for cause in found]


ONE = limited({"cpu": "1"})
SIZES = {
    "more": (limited({"cpu": "2"}), []),
    "another class": (limited({"cpu": "1", "memory": "1G"}, {"cpu": "1", "memory": "1G"}), ["spec Invalid"]),
    "nothing": (pod(), ["spec Invalid", "spec.containers[0].resources.requests Forbidden"]),
    "a device": (limited({"cpu": "1"}, {"example.com/gpu": "1"}), ["spec Forbidden"]),
}


@pytest.mark.parametrize(("new", "expected"), SIZES.values(), ids=SIZES)
def test_resizes(new: Object, expected: list[str]) -> None:
    assert by_subresource(RESIZE.prepare, RESIZE.validate, new, ONE) == expected


def sized(name: str, cpu: str = "1", **members: Any) -> Object:
    return container(name=name, resources={"requests": {"cpu": cpu}}, **members)


SIDECAR = {
    "restartPolicy": "Always",
    "resizePolicy": [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}],
}
RENAMED = [f"spec.containers[{at}].name Forbidden" for at in (0, 1)]
LISTS = {
    "an init container": ("initContainers", [sized("i", "2")], [sized("i")], []),
    "a sidecar that restarts": ("initContainers", [sized("i", "2", **SIDECAR)], [sized("i", **SIDECAR)], []),
    "no init container": ("initContainers", [], [container(name="i")], ["spec.initContainers Forbidden"]),
    "another name": ("containers", [sized("b", "2")], [sized("a")], RENAMED[:1]),
    "another order": ("containers", [sized("b"), sized("a")], [sized("a"), sized("b")], RENAMED),
    "one more": ("containers", [sized("a"), sized("b")], [sized("a")], ["spec.containers Forbidden"]),
    "one less": ("containers", [sized("a")], [sized("a"), sized("b")], ["spec.containers Forbidden"]),
}


@pytest.mark.parametrize(("kind", "new", "old", "expected"), LISTS.values(), ids=LISTS)
def test_resizes_of_lists(kind: str, new: list[Object], old: list[Object], expected: list[str]) -> None:
    sent, stored = ({**ONE, "spec": {**ONE["spec"], kind: each}} for each in (new, old))
    assert by_subresource(RESIZE.prepare, RESIZE.validate, sent, stored) == expected


EPHEMERAL = {
    "one more": (debugged(), pod(), []),
    "one less": (pod(), debugged(), ["spec.ephemeralContainers Forbidden"]),
    "another image": (debugged(image="j"), debugged(), ["spec.ephemeralContainers Forbidden"]),
    "a name that is taken": (debugged(name="c"), pod(), ["spec.ephemeralContainers[0].name Duplicate"]),
    "ports": (
        debugged(ports=[{"containerPort": 1}]),
        pod(),
        ["spec.ephemeralContainers[0].ports Forbidden"],
    ),
    "a target that is not there": (
        debugged(targetContainerName="x"),
        pod(),
        ["spec.ephemeralContainers[0].targetContainerName NotFound"],
    ),
}


@pytest.mark.parametrize(("new", "old", "expected"), EPHEMERAL.values(), ids=EPHEMERAL)
def test_ephemeral_containers(new: Object, old: Object, expected: list[str]) -> None:
    assert by_subresource(resize.prepare_ephemeral, resize.validate_ephemeral, new, old) == expected


SPREAD = {"topologyKey": "a", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
WARNINGS = {
    "spec.containers[0].env[1]: hides previous definition of": pod(
        container(env=[{"name": "a", "value": "1"}, {"name": "a", "value": "2"}])
    ),
    'spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "kubernetes.io/os"': pod(
        nodeSelector={"beta.kubernetes.io/os": "linux"}
    ),
    "spec.containers[0].ports[1]: duplicate port definition with spec.containers[0].ports[0]": pod(
        container(ports=[{"containerPort": 1}, {"containerPort": 1}])
    ),
    'spec.containers[0].resources.requests[memory]: fractional byte value "100m" is invalid': limited(
        {"memory": "100m"}
    ),
    'spec.imagePullSecrets[1].name: duplicate name "a"': pod(imagePullSecrets=[{"name": "a"}] * 2),
    "spec.containers[0].ports[0]: hostIP set without hostPort: {Name: HostPort:0 ContainerPort:1 ": pod(
        container(ports=[{"containerPort": 1, "hostIP": "192.0.2.1"}])
    ),
    'spec.containers[0].ports[1]: duplicate port name "a" with spec.containers[0].ports[0]': pod(
        container(ports=[{"name": "a", "containerPort": number} for number in (1, 2)])
    ),
    "spec.containers[0].env[2]: hides previous definition of": pod(
        container(env=[{"name": "a", "value": value} for value in ("1", "$(a):2", "$(a)")])
    ),
    "spec.topologySpreadConstraints[0].topologyKey: beta.kubernetes.io/os is deprecated": pod(
        topologySpreadConstraints=[SPREAD | {"topologyKey": "beta.kubernetes.io/os", "labelSelector": {}}]
    ),
    f"spec.affinity.podAffinity.{REQUIRED}[1].labelSelector: a null": affine(
        podAffinity={REQUIRED: [{"labelSelector": {}}, {}]}
    ),
    f"spec.affinity.podAntiAffinity.{PREFERRED}[1].podAffinityTerm.labelSelector: a null": affine(
        podAntiAffinity={PREFERRED: [{"podAffinityTerm": {"labelSelector": {}}}, {"podAffinityTerm": {}}]}
    ),
    f"spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms[0].matchExpressions[0].key: beta": node_term(
        matchExpressions=[{"key": "beta.kubernetes.io/os", "values": ["a b"]}]
    ),
    f"spec.affinity.nodeAffinity.{PREFERRED}[0].preference.matchExpressions[0].values[0]: a b is": affine(
        nodeAffinity={PREFERRED: [{"preference": {"matchExpressions": [{"key": "k", "values": ["a b"]}]}}]}
    ),
    "spec.volumes[0].gitRepo: deprecated in v1.11": volume(gitRepo={"repository": "a"}),
    'spec.imagePullSecrets[0].name: invalid empty name ""': pod(imagePullSecrets=[{}]),
    "spec.topologySpreadConstraints[0].labelSelector: a null labelSelector": pod(
        topologySpreadConstraints=[SPREAD]
    ),
}


@pytest.mark.parametrize(("text", "given"), WARNINGS.items())
def test_warnings(text: str, given: Object) -> None:
    found = warned(POD, given)
    assert len(found) == 1 and found[0].startswith(text)


HOST = {"hostPort": 8}
BOUND = {"hostPort": 8, "hostIP": "192.0.2.1"}


@pytest.mark.parametrize(
    ("one", "other", "how"),
    [
        (BOUND, BOUND, "duplicate"),
        (HOST, {}, "overlapping"),
        (HOST, BOUND, "dangerously ambiguous"),
        (BOUND, BOUND | {"hostIP": "192.0.2.2"}, ""),
        (BOUND, {"hostPort": 9}, ""),
        ({}, {"protocol": "UDP"}, ""),
    ],
)
def test_two_ports_with_one_number(one: Object, other: Object, how: str) -> None:
    text = f"spec.containers[0].ports[1]: {how} port definition with spec.containers[0].ports[0]"
    for ports in ((one, other), (other, one)):
        given = pod(container(ports=[{"containerPort": 1, **port} for port in ports]))
        assert warned(POD, given) == ([text] if how else [])


SECCOMP = {"seccomp.security.alpha.kubernetes.io/pod": "unconfined"}
APPARMOR = {"container.apparmor.security.beta.kubernetes.io/c": "unconfined"}
UNCONFINED = {"type": "Unconfined"}


@pytest.mark.parametrize(
    ("annotations", "given", "warnings"),
    [
        (SECCOMP, pod(), 1),
        (SECCOMP, pod(securityContext={"seccompProfile": UNCONFINED}), 0),
        (APPARMOR, pod(), 1),
        (APPARMOR, pod(securityContext={"appArmorProfile": UNCONFINED}), 0),
        (APPARMOR, secured(appArmorProfile=UNCONFINED), 0),
        ({"scheduler.alpha.kubernetes.io/critical-pod": ""}, pod(), 1),
        ({}, pod(terminationGracePeriodSeconds=0), 0),
        ({}, pod(terminationGracePeriodSeconds=-1), 1),
        ({}, limited({"memory": "1", "cpu": "100m"}), 0),
    ],
)
def test_warnings_about_a_template(annotations: Object, given: Object, warnings: int) -> None:
    found = template_warnings(given | {"metadata": {"annotations": annotations}}, "template")
    assert [text.partition(".")[0] for text in found] == ["template"] * warnings


@pytest.mark.parametrize(
    "status",
    [
        {"resourceClaimStatuses": [{"name": "a"}]},
        {"extendedResourceClaimStatus": {"resourceClaimName": "a", "requestMappings": []}},
    ],
)
def test_a_status_without_the_names_of_claims_keeps_them(status: Object) -> None:
    new = pod() | {"status": {"phase": "Running"}}
    POD.strategy.status_prepare_update(new, pod() | {"status": status})
    assert new["status"] == {"phase": "Running", **status}
