"""The rules of `why` and `story`, asked as the terminal and the page ask them."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apimachinery.objects import Object
from deploy.access.api import Api, APIError
from hardway.webui import explain
from hardway.why import components as by
from hardway.why import rules, story
from hardway.why.components import Component
from hardway.why.terminal import Reader, render, render_story
from kubeclient import resources as r
from tests.hardway.why.cluster import (
    APP,
    BOARDS,
    NOW,
    ROUTES,
    FakeApi,
    ago,
    conditions,
    container,
    event,
    lease,
    made,
    pod,
    reader,
    workload,
)
from tests.hardway.why.examples import (
    CRASH,
    GPU_CLAIM,
    HAS_GPU,
    NODE,
    explained,
    without_gpu,
)

ROOT = Path(__file__).parents[3]
C = "spec.containers{c}"
READY = conditions(Ready="True")
RUNS = {"running": {"startedAt": ago(2)}}
SHORT_RUN = {"terminated": {"exitCode": 1, "startedAt": ago(30), "finishedAt": ago(25)}}
CREATING = {"phase": "Pending", **container(state={"waiting": {"reason": "ContainerCreating"}})}
EARLIER_KILL = event(pod({}), "Killing", "Container c failed liveness probe", part=C)
DELETED = {"deletionTimestamp": ago(60)}
MOUNTS = [{"name": "v", "persistentVolumeClaim": {"claimName": "web"}}]
PORTS = [{"name": "c", "ports": [{"containerPort": 8080, "name": "http"}]}]
SLICE = made(r.ENDPOINTSLICES, meta={"labels": {"kubernetes.io/service-name": "web"}}, endpoints=[{}])
DEPLOYMENT = workload(r.DEPLOYMENTS)
SET = workload(r.REPLICASETS, DEPLOYMENT)
STATEFUL = workload(r.STATEFULSETS)
CRON = made(r.CRONJOBS, spec={"schedule": "* * * * *"})
FAILED_JOB = workload(r.JOBS, CRON, conditions(Failed="True"))
BOARD = made(BOARDS)
SIZE = {"accessModes": ["ReadWriteOnce"], "storageClassName": "fast"}
CLAIM = made(r.PERSISTENTVOLUMECLAIMS, spec={**SIZE, "resources": {"requests": {"storage": "2Gi"}}})
LATE_CLASS = made(r.STORAGECLASSES, "fast", provisioner="a/b", volumeBindingMode="WaitForFirstConsumer")
SELECTED = {"annotations": {"volume.kubernetes.io/selected-node": "n"}}
MANAGER_DOWN = lease(by.MANAGER, 60)
HOOK = {"name": "h", "clientConfig": {"service": {"namespace": "default", "name": "gate"}}}
API_SERVICE = made(r.APISERVICES, spec=HOOK["clientConfig"], status=conditions(Available="False"))


def refused(message: str, **spec: Any) -> Object:
    return pod(conditions(f"0/2 nodes are available: {message}.", PodScheduled="False"), nodeName="", **spec)


def waiting(reason: str, message: str = "") -> Object:
    return pod(container(state={"waiting": {"reason": reason, "message": message}}))


def terminated(**run: Any) -> Object:
    return pod(container(state={"terminated": run}))


def service(target: int | str = 8080, **spec: Any) -> Object:
    return made(r.SERVICES, spec={"selector": APP, "ports": [{"port": 80, "targetPort": target}]} | spec)


def blocked(message: str) -> list[Object]:
    return [DEPLOYMENT, workload(r.REPLICASETS, DEPLOYMENT, conditions(message, ReplicaFailure="True"))]


def volume(size: str = "2Gi", phase: str = "Available", **spec: Any) -> Object:
    return made(
        r.PERSISTENTVOLUMES, spec={**SIZE, "capacity": {"storage": size}, **spec}, status={"phase": phase}
    )


def policy(**spec: Any) -> Object:
    return made(r.NETWORKPOLICIES, spec={"podSelector": {}, "policyTypes": ["Ingress"]} | spec)


def terminating(**bad: str) -> Object:
    [(kind, message)] = bad.items()
    return made(r.NAMESPACES, "default", meta=DELETED, status=conditions(message, **{kind: "True"}))


def route(parents: object = None, backends: object = None) -> Object:
    spec = {
        "parentRefs": parents or [{"kind": "Service", "name": "web"}],
        "rules": [{"backendRefs": backends}],
    }
    return made(ROUTES, spec=spec)


SIDECAR = [{"name": "s", "restartPolicy": "Always"}]
STOPPED_SIDECAR = {"initContainerStatuses": [{"name": "s", "state": {"terminated": {"exitCode": 143}}}]}
FAILED = {"phase": "Failed", **container(state={"terminated": {"exitCode": 3}})}
TWO = [{"name": "c"}, {"name": "once", "restartPolicy": "Never"}]
ONE_ENDED = {
    "containerStatuses": [
        {"name": "c", "ready": True, "state": RUNS},
        {"name": "once", "state": {"terminated": {"exitCode": 0}}},
    ]
}
SERVING = [pod(READY, containers=PORTS), SLICE]
# The objects, the first of which is asked about; the decider of the first cause; a part of its text.
# fmt: off
BROKEN: list[tuple[list[Object], Component, str]] = [
    ([pod({}, nodeName="", schedulingGates=[{"name": "a/b"}])], by.GATES, "a/b"),
    ([pod({}, nodeName="", schedulerName="mine")], by.SCHEDULING, "scheduler mine"),
    ([pod({}, nodeName=""), lease(by.SCHEDULER, 60)], Component(by.SCHEDULER, by.ELECTION), "not running"),
    ([refused("2 Insufficient example.com/gpu")], by.FIT, "free example.com/gpu."),
    ([refused("2 node(s) didn't match Pod's node affinity/selector", nodeSelector={"a": "b"})],
     by.NODE_AFFINITY, "a=b"),
    ([refused("2 node(s) didn't match pod anti-affinity rules")], by.POD_AFFINITY, "affinity"),
    ([refused("2 node(s) had untolerated taint {a: b}")], by.TAINTS, "{a: b}"),
    (
        [refused("1 node(s) had untolerated taint(s), 2 node(s) didn't match Pod's node affinity/selector"),
         made(r.NODES, spec={"taints": [{"key": "a", "value": "b", "effect": "NoSchedule"}]})],
        by.NODE_AFFINITY,
        "a=b:NoSchedule",
    ),
    (
        [refused("1 node(s) had untolerated taint(s)"),
         made(r.NODES, spec={"taints": [{"key": "a", "value": "b", "effect": "NoSchedule"}]})],
        by.TAINTS,
        "does not tolerate a=b:NoSchedule",
    ),
    ([refused("2 node(s) were unschedulable"), NODE | {"spec": {"unschedulable": True}}],
     by.CORDON, "uncordon n"),
    ([refused("1 Insufficient cpu, 1 node(s) were unschedulable"), NODE | {"spec": {"unschedulable": True}}],
     by.FIT, "free cpu"),
    ([refused('persistentvolumeclaim "web" not found', volumes=MOUNTS)],
     by.VOLUME_BINDING, "claim web does not"),
    ([refused("pod has unbound immediate PersistentVolumeClaims", volumes=MOUNTS), CLAIM],
     by.BINDER, "Class fast"),
    *(([unplaced, claim, LATE_CLASS, event(claim, "ProvisioningFailed", "no ReadWriteMany", by="a/b")],
       Component("a/b"), "no ReadWriteMany")
      for unplaced in (pod({}, nodeName="", volumes=MOUNTS), refused("binding volumes", volumes=MOUNTS))
      for claim in (CLAIM, CLAIM | {"metadata": CLAIM["metadata"] | SELECTED})),
    ([waiting("ImagePullBackOff", "no such tag")], by.IMAGES, "i: no such tag"),
    ([waiting("CreateContainerConfigError", "no configmap")], by.STARTING, "no configmap"),
    ([pod(CRASH)], by.RESTARTS, "with code 3"),
    ([pod(FAILED | STOPPED_SIDECAR, initContainers=SIDECAR, restartPolicy="Never")],
     by.RESTARTS, "Container c exited"),
    ([pod(STOPPED_SIDECAR, initContainers=SIDECAR)], by.RESTARTS, "Container s was asked"),
    ([pod(READY, meta=DELETED | {"deletionGracePeriodSeconds": 30}, nodeName="gone")],
     by.POD_WORKER, "node gone does not exist"),
    ([route(parents=[{"nmae": "door"}])], by.HTTP_ROUTES, "parentRefs is malformed"),
    *(([route(backends=wrong)], by.HTTP_ROUTES, "backendRefs is malformed")
      for wrong in ({"name": "a"}, ["a"], [{"port": 80}], [{"name": 1}], [{"name": "a", "namespace": 1}])),
    ([terminated(exitCode=0)], by.RESTARTS, "use a Job"),
    ([pod(ONE_ENDED, containers=TWO)], by.RESTARTS, "Container once has exited"),
    ([terminated(exitCode=137, reason="OOMKilled")], by.RESTARTS, "out of memory"),
    ([terminated(exitCode=128, reason="StartError", message="no such file")], by.STARTING, "no such file"),
    ([pod(READY | container(state=RUNS, lastState=SHORT_RUN, ready=True))], by.RESTARTS, "with code 1"),
    ([pod(CRASH), event(pod({}), "Killing", "Container c failed liveness probe", part=C)],
     by.PROBES, "liveness"),
    ([terminated(exitCode=137, startedAt=ago(0)), EARLIER_KILL], by.PROBES, "liveness"),
    ([terminated(exitCode=1, startedAt=ago(0)), EARLIER_KILL], by.RESTARTS, "with code 1"),
    ([pod(container(state=RUNS)), event(pod({}), "Unhealthy", "Readiness probe failed: 404", part=C)],
     by.PROBES, "404"),
    ([pod(CREATING), event(pod({}), "FailedMount", 'secret "tls" not found')], by.MOUNTING, "tls"),
    ([pod(conditions(ContainersReady="True"), readinessGates=[{"conditionType": "a/b"}])],
     by.POD_STATUS, "a/b"),
    ([pod({"phase": "Failed", "reason": "Evicted", "message": "low on memory"})],
     by.EVICTION, "low on memory"),
    ([pod({}, nodeName="typo")], by.POD_WORKER, "node typo does not exist"),
    ([pod(READY), lease("n", 30, "kube-node-lease")], by.NODE_HEALTH, "kubelet is not running"),
    ([pod(READY, meta=DELETED | {"deletionGracePeriodSeconds": 30}),
      NODE | {"status": conditions(Ready="Unknown")}],
     by.NODE_HEALTH, "kubelet is not running"),
    ([pod(READY, meta=DELETED | {"finalizers": ["a/b"]})], by.STORING, "finalizer a/b"),
    ([NODE | {"status": conditions("container runtime is down", Ready="False")}],
     by.NODE_STATUS, "runtime is not responding"),
    ([NODE | {"status": conditions("network not ready", Ready="False")}], by.NODE_STATUS, "/etc/cni"),
    ([NODE | {"status": conditions(Ready="True", DiskPressure="True")}], by.EVICTION, "disk space"),
    ([service(selector={"app": "wbe"}), *SERVING], by.SLICES, "pod web with app=web"),
    ([service(selector=None)], by.SLICES, "no selector"),
    ([service(selector=None), SLICE | {"ports": [{"name": "db"}]}], by.SLICES, "the endpoints have 'db'"),
    ([service(), pod(READY, meta={"namespace": "shop"})], by.SLICES, "Pod shop/web matches"),
    ([service(type="ExternalName", externalName="10.0.0.1")], by.DNS, "is an address"),
    ([service(type="ExternalName", externalName="web.default")], by.DNS, "not a fully qualified name"),
    ([service(type="ExternalName", externalName="a.b.svc.cluster.local")], by.DNS, "b/a, which does not"),
    ([service("htp"), *SERVING], by.SLICES, "targetPort htp"),
    ([service(), pod(CRASH)], by.RESTARTS, "with code 3"),
    ([service(), workload(r.DEPLOYMENTS, replicas=0)], by.DEPLOYMENT, "scaled to 0"),
    ([service(), SERVING[0], MANAGER_DOWN], Component(by.MANAGER, by.ELECTION), "not running"),
    ([service(), *SERVING, policy(ingress=[{"ports": [{"port": 80}]}])], by.NETWORK_POLICY, "port 8080"),
    ([service(type="LoadBalancer"), *SERVING], by.BALANCERS, "no external address"),
    ([DEPLOYMENT, SET, pod(CRASH, SET)], by.RESTARTS, "with code 3"),
    ([DEPLOYMENT, SET], by.REPLICA_SET, "--controllers"),
    ([made(r.DEPLOYMENTS, meta={"generation": 2}), MANAGER_DOWN],
     Component(by.MANAGER, by.ELECTION), "not running"),
    ([workload(r.DEPLOYMENTS, paused=True)], by.DEPLOYMENT, "rollout resume"),
    (blocked("exceeded quota: small, requested: pods=1"), by.QUOTA, "ResourceQuota small does"),
    (blocked('serviceaccount "x" not found'), by.ACCOUNT, "ServiceAccount x"),
    (blocked('violates PodSecurity "restricted:latest": x'), by.POD_SECURITY, "level restricted"),
    ([*blocked('failed calling webhook "h": x'), made(r.VALIDATINGWEBHOOKCONFIGURATIONS, webhooks=[HOOK])],
     by.WEBHOOKS, "Service default/gate does not exist"),
    (blocked("something new"), by.STORING, "something new"),
    ([STATEFUL, event(STATEFUL, "FailedCreate", "maximum cpu usage per Container is 1")],
     by.LIMITS, "LimitRange"),
    ([service(type="NodePort"), workload(r.DAEMONSETS)], by.DAEMON_SET, "No node"),
    ([CRON, FAILED_JOB, pod(CRASH | {"phase": "Failed"}, FAILED_JOB)], by.RESTARTS, "with code 3"),
    ([CRON | {"spec": {"suspend": True}}], by.CRON_JOB, "suspended"),
    ([CRON, MANAGER_DOWN], Component(by.MANAGER, by.ELECTION), "not running"),
    ([CLAIM, volume("1Gi")], by.BINDER, "has 1Gi, but the claim requests 2Gi"),
    ([CLAIM, volume(phase="Released", claimRef={"name": "old"})], by.BINDER, "is Released"),
    ([CLAIM, made(r.STORAGECLASSES, "fast", provisioner="a/b")], by.BINDER, "provisioner a/b"),
    ([made(r.PERSISTENTVOLUMECLAIMS, meta=DELETED | {"finalizers": ["kubernetes.io/pvc-protection"]}),
      pod(READY, volumes=MOUNTS)], by.PROTECTION, "Pod default/web"),
    ([terminating(NamespaceContentRemaining="remaining: boards.example.com has 1 resource instances"),
      made(BOARDS, meta=DELETED | {"finalizers": ["a/b"]})], by.STORING, "finalizer a/b"),
    ([terminating(NamespaceDeletionDiscoveryFailure="x"), API_SERVICE], by.AGGREGATION, "default/gate"),
    ([made(r.ROLEBINDINGS, roleRef={"kind": "Role", "name": "typo"})], by.RBAC, "Role typo"),
    ([made(r.CERTIFICATESIGNINGREQUESTS)], by.SIGNING, "approve web"),
    ([made(BOARDS, status=conditions("no disk", Ready="False"))], Component("its operator"), "no disk"),
    ([BOARD, pod(CRASH, BOARD)], by.RESTARTS, "with code 3"),
    ([BOARD, event(BOARD, "Logging", "handler failed", by="kopf")], Component("kopf"), "handler failed"),
]
FINE: list[tuple[list[Object], str, str]] = [  # the objects, the state, a part of the text
    ([pod(READY, SET), SET, DEPLOYMENT], "healthy",
     "belongs to ReplicaSet web, which belongs to Deployment web"),
    ([pod({"phase": "Succeeded"})], "healthy", ""),
    ([pod(READY | container(state={"running": {"startedAt": ago(20)}}, lastState=SHORT_RUN, ready=True))],
     "healthy", ""),
    ([pod(READY), policy(policyTypes=["Egress"])], "healthy", "does not allow DNS"),
    ([pod(READY), NODE | {"spec": {"unschedulable": True}}], "healthy", ""),
    ([NODE, lease("n", 12, "kube-node-lease")], "healthy", ""),
    ([service(), *SERVING], "healthy", ""),
    ([service("http"), *SERVING, policy(ingress=[{"ports": [{"port": "http"}]}])],
     "healthy", "limits who may"),
    ([service(81), pod(READY), SLICE], "healthy", ""),
    ([service(81, clusterIP="None"), *SERVING], "healthy", "clients must use port 81"),
    ([service(type="ExternalName", externalName="example.org")], "healthy", "Not checked: example.org"),
    ([service(80), *SERVING], "healthy", "only 8080/TCP (http)"),
    ([workload(r.DEPLOYMENTS, replicas=0)], "healthy", "scaled to 0"),
    ([STATEFUL, pod(READY, STATEFUL), event(STATEFUL, "FailedCreate", "once")],
     "healthy", "FailedCreate: once"),
    ([CRON, lease(by.MANAGER, 1)], "healthy", "has not run yet"),
    ([made(BOARDS, status=conditions(Ready="True", Degraded="False", NotReady="False"))], "healthy", ""),
    ([made(r.CONFIGMAPS)], "healthy", ""),
    ([pod(container(state={"terminated": {"exitCode": 0}}),
          containers=[{"name": "c", "restartPolicy": "Never"}])], "progressing", ""),
    ([pod(ONE_ENDED, containers=TWO, restartPolicy="Never")], "progressing", "Container once has exited"),
    ([pod(CREATING)], "progressing", "It is starting"),
    ([CLAIM | {"metadata": CLAIM["metadata"] | {"creationTimestamp": ago(5)}}, LATE_CLASS], "progressing",
     "when a pod"),
]
# fmt: on


FROM_TEMPLATE = pod({}, nodeName="", resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "web"}])
PROTECTED = {**DELETED, "finalizers": ["resource.kubernetes.io/delete-protection"]}


BROKEN += [
    ([without_gpu()], by.DEVICES, "ResourceClaim web does not exist"),
    ([FROM_TEMPLATE], by.RESOURCE_CLAIMS, "ResourceClaimTemplate web does not exist"),
    ([FROM_TEMPLATE, made(r.RESOURCECLAIMTEMPLATES)], by.RESOURCE_CLAIMS, "claim from the template web"),
    (
        [
            FROM_TEMPLATE,
            made(r.RESOURCECLAIMTEMPLATES),
            event(FROM_TEMPLATE, "FailedResourceClaimCreation", "too many claims"),
        ],
        by.RESOURCE_CLAIMS,
        "too many claims",
    ),
    ([without_gpu("device class web does not exist"), GPU_CLAIM], by.DEVICES, "DeviceClass web does not"),
    ([GPU_CLAIM, without_gpu(), made(r.DEVICECLASSES)], by.DEVICES, "No driver publishes devices"),
    (
        [
            without_gpu(),
            GPU_CLAIM,
            made(r.DEVICECLASSES),
            made(r.RESOURCESLICES, spec={"devices": [{"name": "a"}]}),
            made(r.RESOURCECLAIMS, "other", status=HAS_GPU),
        ],
        by.DEVICES,
        "1 device, and claims have allocated 1. See default/other",
    ),
    (
        [without_gpu("1 resourceclaim not available on the node"), {**GPU_CLAIM, "status": HAS_GPU}],
        by.DEVICES,
        "from the pool n",
    ),
    (
        [pod(CREATING), event(pod({}), "FailedPrepareDynamicResources", "driver is away")],
        by.PREPARING,
        "driver is away",
    ),
    (
        [made(r.RESOURCECLAIMS, meta=PROTECTED, status=HAS_GPU), pod(READY)],
        by.RESOURCE_CLAIMS,
        "delete-protection It is waiting for Pod",
    ),
]


@pytest.mark.parametrize(("objects", "decider", "text"), BROKEN, ids=[case[2] for case in BROKEN])
def test_the_chain_ends_at_the_first_cause(objects: list[Object], decider: Component, text: str) -> None:
    explanation = explained(objects)
    cause = explanation.chain[-1]
    assert (explanation.state, cause.by) == ("unhealthy", decider)
    assert text in f"{cause.title} {cause.words} {cause.advice}"


@pytest.mark.parametrize(("objects", "state", "text"), FINE)
def test_an_object_without_a_fault_is_not_blamed(objects: list[Object], state: str, text: str) -> None:
    explanation = explained(objects)
    assert explanation.state == state
    assert text in render(explanation, {})


@pytest.mark.parametrize(
    ("changes", "state", "verdict"),
    [
        ({}, "healthy", ": No fault found. Checked: its status and events."),
        (
            {"missed": ["the host n"]},
            "unknown",
            " could not be checked completely. Checked: its status and events. Not checked: the host n.",
        ),
        ({"failed": ["A port is closed."]}, "unknown", " may not be healthy. A port is closed."),
    ],
)
def test_the_verdict_without_a_cause(changes: Object, state: str, verdict: str) -> None:
    explanation = replace(explained([made(r.LIMITRANGES)]), **changes)
    assert (explanation.state, render(explanation, {})) == (state, f"LimitRange default/web{verdict}")


def test_an_unreadable_object_is_not_called_missing() -> None:
    explanation = explained([pod(READY)], forbidden="/nodes")
    assert (explanation.state, explanation.missed) == ("unknown", ["/api/v1/nodes/n"])
    assert "may be incomplete, because /api/v1/nodes/n returned: 403" in explanation.notes[0]


def test_each_named_source_file_exists() -> None:
    named = {
        name
        for file in (ROOT / "hardway/why").glob("*.py")
        for name in re.findall(r'"([\w/]+\.py)"', file.read_text())
    }
    assert len(named) > 40
    assert [name for name in sorted(named) if not (ROOT / name).is_file()] == []


def test_the_page_gets_the_explanation_of_the_terminal() -> None:
    objects = [service(), *blocked("exceeded quota: small, x")]
    api, replies = FakeApi(objects), dict[str, object]()
    question = {"objects": objects[:1], "replies": replies, "now": NOW}
    while (result := json.loads(explain.respond(json.dumps(question).encode())))["needs"]:
        for path in result["needs"]:
            try:
                replies[path] = [200, api.get(path)]
            except APIError as error:
                replies[path] = [error.code, str(error)]
    assert result["explanations"] == [explained(objects).data()]


WORDS = st.sampled_from(["conditions", "type", "status", "Ready", "True", "phase", "lastTransitionTime"])
JSON = st.recursive(
    st.none() | st.integers(0, 3) | WORDS,
    lambda inner: st.lists(inner) | st.dictionaries(WORDS, inner),
    max_leaves=8,
)


@settings(max_examples=40)
@given(JSON, st.dictionaries(WORDS, JSON))
def test_a_custom_object_may_have_any_status(status: object, condition: Object) -> None:
    for each in (status, {"conditions": [condition | {"type": "Ready"}]}):
        board = made(BOARDS, spec=status, status=each)
        assert re.match("Board default/web( is | may not|: No)", render(explained([board]), {}))
        assert reader([board]).ask(lambda world, obj=board: story.tell(world, obj))  # type: ignore[misc]


def test_users_texts_cannot_control_the_terminal() -> None:
    text = render(
        explained([waiting("Odd", "a\x1b]0;title\x07b")]), {"container c": ["\x1b[31mred\x1b[0m\r"]}
    )
    assert "a]0;titleb" in text
    assert "\n    red\n" in text


JOBS_POD = pod(READY, meta={"namespace": "jobs"})
NAMED = [service(), DEPLOYMENT, BOARD, NODE, pod(READY), JOBS_POD, made(r.NAMESPACES, "default")]


@pytest.mark.parametrize(
    ("line", "namespace", "found"),
    [
        ("web", None, pod(READY)),
        ("default/web", None, pod(READY)),
        ("jobs/web", None, JOBS_POD),
        ("web", "jobs", JOBS_POD),
        ("pod/jobs/web", None, JOBS_POD),
        ("svc web", None, service()),
        ("Services/web", "default", service()),
        ("deploy/web", None, DEPLOYMENT),
        ("deployments.v1.apps/web", None, DEPLOYMENT),
        ("bd/web", None, BOARD),
        ("board.example.com web", None, BOARD),
        ("no/n", "any", NODE),
    ],
)
def test_the_spellings_of_an_object(line: str, namespace: str | None, found: Object) -> None:
    assert reader(NAMED).find(line.split(), namespace)[0] == found


def test_a_usual_kind_is_found_without_asking_extensions_of_the_api() -> None:
    class Hanging(FakeApi):
        def get(self, target: str) -> Object:
            assert "example.com" not in target
            return super().get(target)

    assert Reader(cast(Api, Hanging(NAMED))).find(["deploy/web"], None)[0] == DEPLOYMENT


@pytest.mark.parametrize(
    ("line", "namespace", "message"),
    [
        ("servce/web", None, "no kind or namespace is called 'servce'; did you mean service?"),
        ("widgets.example.org/web", None, "no kind or namespace is called 'widgets.example.org'"),
        ("svc/weeb", None, "there is no Service weeb in the namespace default; did you mean web?"),
        ("svc/web", "shop", "there is no Service web in the namespace shop; did you mean -n default?"),
        ("default/other", None, "there is no Pod other"),
        ("svc/", None, "does not have the form KIND/NAME"),
        ("svc/..", None, "does not have the form KIND/NAME"),
        ("svc/web", "a/b", "is not a valid namespace name"),
    ],
)
def test_a_wrong_name_gets_a_hint(line: str, namespace: str | None, message: str) -> None:
    with pytest.raises(ValueError, match=re.escape(message)):
        reader(NAMED).find(line.split(), namespace)


def test_a_story_keeps_causes_before_their_effects() -> None:
    """Each daemon records its deed after it, so the next daemon may be quicker."""
    ready = {"conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": ago(100)}]}
    child, normal = pod(ready, SET), {"type": "Normal"}
    events = [
        event(child, "Started", "Container started", 99.6, part=C, **normal),
        event(child, "Scheduled", "assigned to n", 99.5, "default-scheduler", **normal),
        event(SET, "SuccessfulCreate", "Created pod: web", 99.4, "replicaset-controller", **normal),
        event(
            DEPLOYMENT,
            "ScalingReplicaSet",
            "Scaled up replica set web",
            99.3,
            "deployment-controller",
            **normal,
        ),
    ]
    moments = reader([DEPLOYMENT, SET, child, *events]).ask(lambda world: story.tell(world, DEPLOYMENT))
    assert [each.by for each in moments] == [
        *(by.STORING, by.DEPLOYMENT, by.REPLICA_SET),
        *(by.SCHEDULING, by.STARTING, by.POD_STATUS),
    ]
    assert "c: Container started" in render_story(moments, [])


def test_a_story_outlives_its_events() -> None:
    placed = {"conditions": [{"type": "PodScheduled", "status": "True", "lastTransitionTime": ago(99)}]}
    objects = [STATEFUL, pod(placed | container(state=RUNS), STATEFUL)]
    moments = reader(objects).ask(lambda world: story.tell(world, STATEFUL))
    assert [each.by for each in moments] == [by.STORING, by.STATEFUL_SET, by.SCHEDULING, by.STARTING]


@pytest.mark.parametrize(("victim", "is_named"), [("web-abcde", True), ("web-db-abcde", False)])
def test_the_preemptor_of_a_predecessor_is_named(victim: str, is_named: bool) -> None:
    status = {"phase": "Pending", **conditions("1 Insufficient cpu.", PodScheduled="False")}
    waiting = pod(status, workload(r.REPLICASETS), {"generateName": "web-"}, nodeName="")
    urgent = made(r.PODS, "urgent", spec={"priority": 1000})
    preempted = event(urgent, "Preempted", "Preempted by pod 1 on node n", related=urgent["metadata"])
    preempted["involvedObject"] = {"name": victim, "uid": "gone"}
    api = reader([waiting, urgent, preempted])
    sentence = f"Pod default/urgent (priority 1000) preempted {victim} on node n"
    assert (sentence in api.ask(lambda cluster: rules.explain(cluster, waiting)).chain[-1].words) == is_named
    assert (sentence in render_story(api.ask(lambda cluster: story.tell(cluster, waiting)), [])) == is_named


@pytest.mark.parametrize(("active", "titles"), [(2, []), (3, ["3 of its Jobs have piled up"])])
def test_jobs_that_pile_up_are_counted(active: int, titles: list[str]) -> None:
    cron = made(r.CRONJOBS, spec={"schedule": "* * * * *"})
    jobs = [made(r.JOBS, f"j{n}", cron, spec={"selector": {"matchLabels": APP}}) for n in range(active)]
    done = made(r.JOBS, "done", cron, status=conditions(Complete="True"))
    api = reader([NODE, cron, *jobs, done, *(pod(READY, job) for job in jobs)])
    assert [step.title for step in api.ask(lambda cluster: rules.explain(cluster, cron)).chain] == titles
