"""How an application is adapted to a simulation, and what the helpers read from its objects."""

from __future__ import annotations

import math
from typing import Any

import pytest

from apimachinery import objects as o
from hardway.application.inputs.subject import Subject
from hardway.application.release import jobs, preflight
from hardway.application.simulated.standins import NO_PROVISIONER, StandIns
from hardway.chaos.checks.observed import Observed
from hardway.chaos.objects import argocd, claims, helm, pods, references, services, timing
from hardway.chaos.running.maintenance import workloads
from hardway.simulation.storage import objects as disks
from tests.hardway.application import flaws
from tests.hardway.application.cases import Case, autoscaler, budget, claim, in_shop, rows, version
from tests.hardway.application.records import WEB

DOMAIN = "simulate.hardway.dev"


def deployment(*containers: Any, annotations: Any = None, kind: str = "Deployment", **pod: Any) -> Any:
    template = {
        "metadata": {"annotations": annotations or {}},
        "spec": {"containers": [{"name": "a", **each} for each in containers], **pod},
    }
    return in_shop("batch/v1" if kind == "Job" else "apps/v1", kind, "web", spec={"template": template})


def adapted(obj: Any) -> tuple[Any, Observed]:
    observed = Observed()
    found = StandIns(observed, local_disks=False).adapt(Subject(version(obj))).manifests
    return found[0].obj if found else None, observed


@rows(
    {
        "an unknown start": (
            deployment({}),
            {f"a.{DOMAIN}/start-seconds": "10.000", timing.STARTS_ASSUMED: "a"},
        ),
        "a start before the probe kills it": (
            deployment({"livenessProbe": {"periodSeconds": 2}}),
            {f"a.{DOMAIN}/start-seconds": "3.000", timing.STARTS_ASSUMED: "a"},
        ),
        "a probe that kills at once": (
            deployment({"startupProbe": {"failureThreshold": 1}}),
            {f"a.{DOMAIN}/start-seconds": "0.000", timing.STARTS_ASSUMED: "a"},
        ),
        "a stated start": (
            deployment({}, annotations={f"a.{DOMAIN}/start-seconds": "1"}),
            {f"a.{DOMAIN}/start-seconds": "1", timing.STARTS_ASSUMED: ""},
        ),
        "a Job serves nothing": (
            deployment({}, kind="Job"),
            {f"a.{DOMAIN}/run-seconds": "5.000", f"a.{DOMAIN}/start-seconds": "never"},
        ),
        "a Job with a probe serves": (
            deployment({"readinessProbe": {"exec": {}}}, kind="Job"),
            {f"a.{DOMAIN}/run-seconds": "5.000"},
        ),
        "a Job with stated times": (
            deployment(
                {}, kind="Job", annotations={f"{DOMAIN}/run-seconds": "1", f"{DOMAIN}/start-seconds": "1"}
            ),
            {f"{DOMAIN}/run-seconds": "1", f"{DOMAIN}/start-seconds": "1"},
        ),
    }
)
def test_only_unknown_times_are_assumed(case: Any) -> None:
    obj, annotations = case
    assert o.annotations_of(workloads.template_of(adapted(obj)[0])) == annotations


@pytest.mark.parametrize(("kind", "main_succeeds"), [("Deployment", False), ("Job", True)])
def test_a_script_that_can_succeed_does(kind: str, main_succeeds: bool) -> None:
    script = {"command": ["sh"], "args": ["-c", "exit 0; exit 1"]}
    obj, _ = adapted(deployment(script, kind=kind, initContainers=[{"name": "init", **script}]))
    found = [
        (each["command"], each["args"][1].endswith("\ntrue"))
        for each in pods.all_containers(workloads.template_of(obj))
    ]
    assert found == [(["sh"], True), (["sh"], main_succeeds)]


IPV4 = {"ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack"}


@rows(
    {
        "a cluster IP": (
            in_shop("v1", "Service", "a", spec={"clusterIP": "10.0.0.1", "clusterIPs": ["10.0.0.1"]}),
            {},
            0,
        ),
        "a headless Service": (
            in_shop("v1", "Service", "a", spec={"clusterIP": "None"}),
            {"clusterIP": "None"},
            0,
        ),
        "IPv6": (in_shop("v1", "Service", "a", spec={"ipFamilies": ["IPv6"]}), IPV4, 1),
        "both families": (
            in_shop("v1", "Service", "a", spec={"ipFamilyPolicy": "RequireDualStack"}),
            IPV4,
            1,
        ),
        "an autoscaler": (autoscaler(), autoscaler()["spec"], 1),
        "a conversion webhook": (flaws.definition("a") | {"spec": {"conversion": {}}}, {}, 0),
        "no conversion": (flaws.definition("a") | {"spec": {}}, {}, 0),
        "a custom resource": (
            in_shop(
                "example.com/v1", "Db", "a", spec={"conversion": 1, "clusterIP": "a", "ipFamilies": ["IPv6"]}
            ),
            {"conversion": 1, "clusterIP": "a", "ipFamilies": ["IPv6"]},
            0,
        ),
    }
)
def test_what_a_simulation_cannot_provide_is_removed_or_noted(case: Any) -> None:
    obj, observed = adapted(case[0])
    assert (obj, len(observed.notes), observed.unjudged) == (case[0] | {"spec": case[1]}, case[2], [])


def test_an_api_service_is_left_out() -> None:
    obj, observed = adapted(flaws.manifest("apiregistration.k8s.io/v1", "APIService", "a"))
    assert (obj, [each.reason for each in observed.unjudged]) == (None, ["left-out"])


def test_storage_classes_use_the_simulated_driver() -> None:
    cloud = flaws.manifest(
        "storage.k8s.io/v1", "StorageClass", "fast", provisioner="cloud", allowedTopologies=[]
    )
    obj, _ = adapted(cloud)
    assert (obj["provisioner"], "allowedTopologies" in obj) == (
        disks.storage_class("", local=False)["provisioner"],
        False,
    )
    assert adapted(cloud | {"provisioner": NO_PROVISIONER})[0] == cloud | {"provisioner": NO_PROVISIONER}
    named = [claim(name) | {"spec": {"storageClassName": name}} for name in ("fast", "slow")]
    missing = StandIns(Observed(), local_disks=False).missing_storage_classes(
        Subject(version(cloud, claim(), *named))
    )
    assert [(o.name(each), bool(o.annotations_of(each))) for each in missing] == [
        ("local-path", True),
        ("slow", False),
    ]


def test_only_missing_objects_that_are_declared_external_get_a_stand_in() -> None:
    env = [
        {"valueFrom": {"secretKeyRef": {"name": name, "key": "key"}}}
        for name in ("own", "external", "forgotten")
    ]
    volumes = [
        {"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("data-web-0", "disk")
    ]
    objects = (
        deployment({"env": env}, volumes=volumes),
        in_shop("v1", "Secret", "own"),
        Case(kind="StatefulSet", has_claim=True).workload,
    )
    subject = Subject(version(*objects), config=Case().configured(external={"object": "Secret ext*"}).config)
    assert {ref.name for ref in subject.missing()} == {"disk", "external", "forgotten"}
    (stand_in,) = StandIns(Observed(), local_disks=False).adapt(subject).stand_ins
    assert stand_in.obj == in_shop("v1", "Secret", "external", data={"key": ""})


@rows(
    {
        "a service account": ({"serviceAccountName": "a"}, ["ServiceAccount shop/a"]),
        "its deprecated field": ({"serviceAccount": "a"}, ["ServiceAccount shop/a"]),
        "the default service account": ({"serviceAccountName": "default"}, []),
        "a priority class has no namespace": ({"priorityClassName": "a"}, ["PriorityClass a"]),
        "a Secret volume": ({"volumes": [{"secret": {"secretName": "a"}}]}, ["Secret shop/a"]),
        "an optional Secret": ({"volumes": [{"secret": {"secretName": "a", "optional": True}}]}, []),
        "a projected ConfigMap": (
            {"volumes": [{"projected": {"sources": [{"configMap": {"name": "a"}}]}}]},
            ["ConfigMap shop/a"],
        ),
    }
)
def test_the_objects_that_a_pod_needs(case: Any) -> None:
    assert [str(each.ref) for each in references.needs(deployment(**case[0]))] == case[1]


def test_an_optional_secret_is_still_read() -> None:
    volumes = [
        {"secret": {"secretName": "a", "optional": True, "items": [{"key": "k"}]}},
        {"configMap": {"name": "b"}},
    ]
    assert [(each.ref.name, each.keys) for each in references.secrets(deployment(volumes=volumes))] == [
        ("a", ("k",))
    ]


def route(kind: str = "HTTPRoute", group: str = "gateway.networking.k8s.io", **backend: Any) -> Any:
    return in_shop(
        f"{group}/v1", kind, "a", spec={"rules": [{"backendRefs": [{"name": "web", "port": 80, **backend}]}]}
    )


def ingress(port: str) -> Any:
    path = {"backend": {"service": {"name": "web", "port": {"name": port}}}}
    return in_shop("networking.k8s.io/v1", "Ingress", "a", spec={"rules": [{"http": {"paths": [path]}}]})


@rows(
    {
        "a route": (route(), [("shop", 80)]),
        "another namespace": (route(namespace="other"), [("other", 80)]),
        "a Gateway": (route("Gateway"), []),
        "a route of another API": (route(group="example.com"), []),
        "a backend of another kind": (
            route() | {"spec": {"rules": [{"backendRefs": [{"kind": "Bucket"}, {"group": "example.com"}]}]}},
            [],
        ),
        "a port name": (ingress("http"), [("shop", "http")]),
        "an action of a cloud load balancer": (ingress("use-annotation"), []),
    }
)
def test_the_services_that_a_route_points_to(case: Any) -> None:
    assert [(each.service.namespace, each.port) for each in references.backends(case[0])] == case[1]


def mounted(volume: Any, **mount: Any) -> Any:
    container = {"volumeMounts": [{"name": "v", "mountPath": "/data", **mount}]}
    return deployment(container, volumes=[{"name": "v", **volume}, {"name": "unused", "hostPath": {}}])


@rows(
    {
        "a claim": (mounted({"persistentVolumeClaim": {"claimName": "a"}}), True, []),
        "a read-only mount": (
            mounted({"persistentVolumeClaim": {"claimName": "a"}}, readOnly=True),
            False,
            [],
        ),
        "a read-only volume": (
            mounted({"persistentVolumeClaim": {"claimName": "a", "readOnly": True}}),
            False,
            [],
        ),
        "a host path": (mounted({"hostPath": {}}), True, []),
        "an emptyDir": (mounted({"emptyDir": {}}), False, ["/data"]),
        "an emptyDir in memory": (mounted({"emptyDir": {"medium": "Memory"}}), False, []),
        "a read-only emptyDir": (mounted({"emptyDir": {}}, readOnly=True), False, []),
        "a custom resource": (mounted({"hostPath": {}}) | {"apiVersion": "example.com/v1"}, False, []),
    }
)
def test_the_volumes_that_a_workload_writes_to(case: Any) -> None:
    assert (claims.writes_data(case[0]), claims.empty_dirs(case[0])) == case[1:]


def test_mounts_include_devices_and_the_claim_of_each_ordinal() -> None:
    case = Case(kind="StatefulSet", has_claim=True).set("workload.spec.ordinals", {"start": 5})
    case.set("container.volumeMounts.0.subPathExpr", "$(A)/")
    case.set("template.spec.initContainers", [{"volumeDevices": [{"name": "data", "devicePath": "/dev/a"}]}])
    assert [
        (each.claim.name, each.path, each.sub_path, each.is_for_init) for each in claims.mounts(case.workload)
    ] == [
        *((f"data-web-{number}", "/dev/a", "", True) for number in (5, 6)),
        *((f"data-web-{number}", "/data", "$(A)", False) for number in (5, 6)),
    ]
    assert list(claims.requested_by(mounted({"ephemeral": {"volumeClaimTemplate": {"spec": {}}}}))) == [
        {"spec": {}}
    ]


def test_sidecars_last_and_declare_ports_but_init_containers_do_not() -> None:
    init = [
        {"name": "init", "ports": [{"containerPort": 1}]},
        {"name": "side", "restartPolicy": "Always", "ports": [{"containerPort": 2}]},
    ]
    pod = pods.pod_of(
        deployment({}, {"name": "b", "ports": [{"name": "http", "containerPort": 3}]}, initContainers=init)
    )
    assert [pods.field_of(pod, each).rpartition(".")[2] for each in pods.lasting_containers(pod)] == [
        "containers[0]",
        "containers[1]",
        "initContainers",
    ]
    assert [pods.port_number(pod, port) for port in ("http", "other", 9)] == [3, None, 9]
    other, bare = (pods.pod_of(deployment({"ports": ports})) for ports in ([{"containerPort": 4}], []))
    assert [pods.lacks_port(pod, port, [pod, other]) for port in ("other", 2, 4, 5)] == [
        True,
        False,
        True,
        False,
    ]
    assert not pods.lacks_port(bare, 4, [other])


@pytest.mark.parametrize(
    ("container", "seconds"),
    [
        ({}, math.inf),
        ({"livenessProbe": {"exec": {}}}, 20),
        (
            {
                "livenessProbe": {"exec": {}},
                "startupProbe": {"initialDelaySeconds": 1, "periodSeconds": 2, "failureThreshold": 5},
            },
            9,
        ),
    ],
)
def test_the_time_until_a_probe_can_kill_a_container(container: Any, seconds: float) -> None:
    assert timing.longest_start(container) == seconds


def test_the_longest_start_adds_up_probes_and_hooks() -> None:
    startup = {"initialDelaySeconds": 1, "periodSeconds": 2, "failureThreshold": 5}
    readiness = {"initialDelaySeconds": 100, "periodSeconds": 100, "successThreshold": 2}
    container = {
        "startupProbe": startup,
        "readinessProbe": readiness,
        "lifecycle": {"postStart": {"sleep": {"seconds": 1000}}},
    }
    pod: Any = pods.pod_of(deployment(container, annotations={f"{DOMAIN}/start-seconds": "never"}))
    assert workloads.start_seconds(pod, {}) == 1311


def annotated(annotations: Any, obj: Any = None, **labels: str) -> Any:
    return (obj or deployment()) | {"metadata": {"name": "a", "annotations": annotations, "labels": labels}}


def test_objects_are_installed_after_their_dependencies() -> None:
    kinds = (
        "v1 Namespace",
        "v1 PersistentVolume",
        "v1 Secret",
        "batch/v1 Job",
        "example.com/v1 Db",
        "apiregistration.k8s.io/v1 APIService",
    )
    assert [helm.stage(flaws.manifest(*each.split(), "a")) for each in kinds] == list(helm.Stage)


def test_helms_annotations() -> None:
    assert [helm.hook_order(annotated({"helm.sh/hook-weight": each}))[0] for each in ("-5", "soon")] == [
        -5,
        0,
    ]
    assert helm.deletion_policies(flaws.definition("a")) == set()
    assert [helm.is_installed_once(each) for each in ("a/crds/b", "a/templates/crds/b", "a/crds")] == [
        True,
        False,
        False,
    ]
    release, label = {helm.RELEASE_NAME: "a", helm.RELEASE_NAMESPACE: "b"}, {helm.MANAGED_BY: "Helm"}
    assert helm.may_adopt(annotated(release, **label))
    assert not any(
        map(helm.may_adopt, [annotated(release), *(annotated({key: "a"}, **label) for key in release)])
    )


def test_argo_cds_annotations() -> None:
    given = (
        {argocd.WAVE: "1"},
        {argocd.OPTIONS: "Validate=false, Replace=true"},
        {argocd.OPTIONS: "Validate=false"},
    )
    assert [argocd.changes_upgrade(annotated(each)) for each in given] == [True, True, False]
    kept = (deployment(), flaws.manifest("batch/v1", "CronJob", "a"))
    assert not any(argocd.is_recreated(annotated({argocd.HOOK: "Sync"}, each)) for each in kept)


def test_the_node_port_of_a_local_load_balancer() -> None:
    ports = [
        {"port": 53, "protocol": protocol, "nodePort": number}
        for protocol, number in (("UDP", 1), ("TCP", 2))
    ]
    found = [
        services.local_node_port(
            in_shop(
                "v1",
                "Service",
                "a",
                spec={"type": "LoadBalancer", "externalTrafficPolicy": policy, "ports": ports},
            ),
            53,
        )
        for policy in ("Local", "Cluster")
    ]
    assert found == [2, None]


def existing(kind: str = "Pod", app: str = "web", **metadata: Any) -> Any:
    return {
        "apiVersion": "v1",
        "kind": kind,
        "metadata": {"name": "a", "namespace": "shop", "labels": {"app": app}, **metadata},
    }


@rows(
    {
        "a workload adopts a pod": (Case().workload, existing(), True),
        "other labels": (Case().workload, existing(app="other"), False),
        "another namespace": (Case().workload, existing(namespace="other"), False),
        "a Service selects a pod": (Case().port.service, existing(), True),
        "an empty selector of a Service": (
            in_shop("v1", "Service", "a", spec={"selector": {}}),
            existing(),
            False,
        ),
        "a budget selects a pod": (budget(), existing(), True),
        "a custom resource selects nothing": (budget() | {"apiVersion": "example.com/v1"}, existing(), False),
        "a Deployment adopts a ReplicaSet": (Case().workload, existing("ReplicaSet"), True),
        "a ReplicaSet with an owner": (
            Case().workload,
            existing("ReplicaSet", ownerReferences=[{"controller": True}]),
            False,
        ),
        "a StatefulSet adopts no ReplicaSet": (
            Case(kind="StatefulSet").workload,
            existing("ReplicaSet"),
            False,
        ),
        "a StatefulSet reuses a claim": (
            Case(kind="StatefulSet", has_claim=True).workload,
            claim("data-web-7"),
            True,
        ),
        "a claim with another name": (Case().mounting().workload, claim("other"), False),
    }
)
def test_the_existing_objects_that_an_application_would_take_over(case: Any) -> None:
    assert preflight.would_take_over(*case[:2]) == case[2]


def test_an_autoscaler_belongs_to_one_workload_in_its_namespace() -> None:
    refs = (WEB, WEB._replace(namespace="other"), WEB._replace(kind="StatefulSet"))
    assert [workloads.autoscaler_of(ref, [autoscaler()]) for ref in refs] == [autoscaler(), None, None]


def test_a_pod_succeeds_by_its_phase() -> None:
    assert [jobs.has_succeeded({"status": {"phase": phase}}) for phase in ("Succeeded", "Failed")] == [
        True,
        False,
    ]
