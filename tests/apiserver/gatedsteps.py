"""Requests whose outcomes depend on a feature gate. The real kube-apiserver confirms them."""

from __future__ import annotations

from typing import Any, NamedTuple

import httpx

from apimachinery.objects import Object

CORE = "/api/v1/namespaces/default"
JOBS = "/apis/batch/v1/namespaces/default/jobs"
_CONTAINER = {"name": "c", "image": "i"}
_PORTS = [{"port": 80}]
_JOB = {"suspend": True, "template": {"spec": {"restartPolicy": "Never", "containers": [_CONTAINER]}}}
_STARTED = {"startTime": "2026-01-01T00:00:00Z", "conditions": [{"type": "Suspended", "status": "True"}]}


def _named(name: str, **fields: Any) -> Object:
    return {"metadata": {"name": name}, **fields}


def _template(**spec: Any) -> Object:
    return {"spec": {"template": {"spec": spec}}}


def _on_node(name: str) -> Object:
    term = {"matchExpressions": [{"key": "node", "operator": "In", "values": [name]}]}
    return {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}


def _projecting(**source: Any) -> Object:
    return {"volumes": [{"name": "v", "projected": {"sources": [source]}}]}


VOLUMES = "/api/v1/persistentvolumes"
_VOLUME = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1"}, "local": {"path": "/v"}}
STOP_SIGNAL = {"os": {"name": "linux"}, "containers": [{**_CONTAINER, "lifecycle": {"stopSignal": "SIGINT"}}]}
COMPARISON = {"tolerations": [{"key": "level", "operator": "Gt", "value": "9"}]}
REPLICA_SETS = "/apis/apps/v1/namespaces/default/replicasets"
_LABELS = {"app": "a"}
_TEMPLATE = {"metadata": {"labels": _LABELS}, "spec": {"containers": [_CONTAINER]}}

SET_UP = [
    ("POST", REPLICA_SETS, _named("r", spec={"selector": {"matchLabels": _LABELS}, "template": _TEMPLATE})),
    ("POST", f"{CORE}/serviceaccounts", _named("default")),
    ("POST", f"{CORE}/configmaps", _named("big", data={"a": "a" * 200_000})),
    ("POST", "/api/v1/nodes", {"metadata": {"name": "n", "labels": {"topology.kubernetes.io/zone": "z"}}}),
    ("GET", "/api/v1/nodes/n", None),  # waits for the cache
    ("POST", f"{CORE}/pods", _named("p", spec={"containers": [_CONTAINER]})),
    ("PATCH", f"{CORE}/pods/p/status", {"status": {"nominatedNodeName": "n"}}),
    ("POST", f"{CORE}/pods/p/binding", _named("p", target={"kind": "Node", "name": "n"})),
    ("POST", JOBS, _named("new", spec=_JOB)),
    ("PATCH", f"{JOBS}/new", {"spec": {"template": {"metadata": {"annotations": {"a": "b"}}}}}),
    ("POST", JOBS, _named("started", spec=_JOB)),
    ("PATCH", f"{JOBS}/started/status", {"status": _STARTED}),
    ("POST", VOLUMES, _named("v", spec={**_VOLUME, **_on_node("a")})),
]


class Probe(NamedTuple):
    """The response has `text` if, and only if, the gate has the value `when`."""

    gate: str
    when: bool
    text: str
    path: str
    body: Object | None = None
    method: str = "GET"


PROBES = [
    Probe("APIResponseCompression", True, "gzip", f"{CORE}/configmaps/big"),
    Probe("ClearingNominatedNodeNameAfterBinding", False, '"nominatedNodeName"', f"{CORE}/pods/p"),
    Probe("ComponentFlagz", False, "status 404", "/flagz"),
    Probe("ComponentStatusz", False, "status 404", "/statusz"),
    Probe(
        "MutatingAdmissionPolicy", True, "mutatingadmissionpolicies", "/apis/admissionregistration.k8s.io/v1"
    ),
    Probe("OpenAPIEnums", True, '"enum"', "/openapi/v3/apis/policy/v1"),
    Probe("PodTopologyLabelsAdmission", True, "topology.kubernetes.io/zone", f"{CORE}/pods/p"),
    Probe("StorageVersionHash", True, "storageVersionHash", "/apis/policy/v1"),
    Probe(
        "WatchList",
        False,
        "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled",
        f"{CORE}/pods?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&labelSelector=a"
        "&continue=ends-it-either-way",
    ),
    Probe(
        "RelaxedServiceNameValidation",
        False,
        "a DNS-1035 label",
        f"{CORE}/services",
        _named("1st", spec={"ports": _PORTS}),
        "POST",
    ),
    Probe(
        "StrictIPCIDRValidation",
        False,
        "status 201",
        f"{CORE}/services",
        _named("zeros", spec={"ports": _PORTS, "externalIPs": ["010.0.0.1"]}),
        "POST",
    ),
    Probe(
        "TokenRequestServiceAccountUIDValidation",
        False,
        "status 201",
        f"{CORE}/serviceaccounts/default/token",
        {"metadata": {"uid": "other"}, "spec": {}},
        "POST",
    ),
    Probe(
        "MutablePodResourcesForSuspendedJobs",
        False,
        "field is immutable",
        f"{JOBS}/new",
        _template(containers=[{**_CONTAINER, "resources": {"requests": {"cpu": "1"}}}]),
        "PATCH",
    ),
    Probe(
        "MutableSchedulingDirectivesForSuspendedJobs",
        False,
        "field is immutable",
        f"{JOBS}/started",
        _template(nodeSelector={"a": "b"}),
        "PATCH",
    ),
]


def _creating(gate: str, text: str, path: str, **spec: Any) -> Probe:
    return Probe(gate, True, text, path, _named(gate.lower(), spec=spec), "POST")


def _creating_pod(gate: str, text: str, spec: Object) -> Probe:
    return _creating(gate, text, f"{CORE}/pods", **{"containers": [_CONTAINER], **spec})


_MOUNT = {"name": "v", "mountPath": "/v", "volumeStatus": {"image": {"imageRef": "the-digest"}}}
_METRIC = {"type": "External", "external": {"metric": {"name": "m"}, "target": {"type": "Value", "value": 1}}}
OFF_BY_DEFAULT = [
    _creating_pod("ContainerStopSignals", '"lifecycle"', STOP_SIGNAL),
    _creating_pod("TaintTolerationComparisonOperators", "status 201", COMPARISON),
    _creating_pod(
        "UserNamespacesHostNetworkSupport", "status 201", {"hostUsers": False, "hostNetwork": True}
    ),
    _creating_pod("SELinuxMount", "status 201", {"securityContext": {"seLinuxChangePolicy": "MountOption"}}),
    _creating_pod("GenericWorkload", "the-group", {"schedulingGroup": {"podGroupName": "the-group"}}),
    _creating_pod(
        "ClusterTrustBundleProjection",
        "ca.pem",
        _projecting(clusterTrustBundle={"name": "b", "path": "ca.pem"}),
    ),
    _creating_pod(
        "PodCertificateRequest",
        "key.pem",
        _projecting(
            podCertificate={"signerName": "example.com/s", "keyType": "ED25519", "keyPath": "key.pem"}
        ),
    ),
    _creating(
        "CrossNamespaceVolumeDataSource",
        "elsewhere",
        f"{CORE}/persistentvolumeclaims",
        accessModes=["ReadWriteOnce"],
        resources={"requests": {"storage": "1"}},
        dataSourceRef={"kind": "PersistentVolumeClaim", "name": "c", "namespace": "elsewhere"},
    ),
    _creating(
        "MaxUnavailableStatefulSet",
        '"maxUnavailable"',
        "/apis/apps/v1/namespaces/default/statefulsets",
        selector={"matchLabels": _LABELS},
        template=_TEMPLATE,
        updateStrategy={"rollingUpdate": {"maxUnavailable": 2}},
    ),
    _creating(
        "HPAScaleToZero",
        "status 201",
        "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers",
        minReplicas=0,
        maxReplicas=1,
        metrics=[_METRIC],
        scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"},
    ),
    _creating(
        "CoordinatedLeaderElection",
        "Oldest",
        "/apis/coordination.k8s.io/v1/namespaces/default/leases",
        strategy="OldestEmulationVersion",
    ),
    _creating("VolumeLimitScaling", '"preventPodSchedulingIfMissing"', "/apis/storage.k8s.io/v1/csidrivers"),
    Probe("MutablePVNodeAffinity", True, "status 200", f"{VOLUMES}/v", {"spec": _on_node("b")}, "PATCH"),
    Probe(
        "ImageVolumeWithDigest",
        True,
        "the-digest",
        f"{CORE}/pods/p/status",
        {"status": {"containerStatuses": [{"name": "c", "volumeMounts": [_MOUNT]}]}},
        "PATCH",
    ),
]


def _with_container(**fields: Any) -> Object:
    return {"containers": [{**_CONTAINER, **fields}]}


def _restarting(action: str) -> Object:
    rule = {"action": action, "exitCodes": {"operator": "In", "values": [1]}}
    return _with_container(restartPolicy="Never", restartPolicyRules=[rule])


_FROM_FILE = {"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": "v", "path": "env", "key": "A"}}}
_OWNED_TOKEN = {"path": "token", "user": 7654321}
_RESPONDER = {"name": "example.com/r", "priority": 1000}
_H2C = {"port": 80, "protocol": "HTTP2"}
_GRPC_TLS = {"port": 80, "mode": "TLS"}
_NO_EXEC_MOUNT = {"name": "v", "mountPath": "/v", "bindMountOptions": ["noexec"]}
_GANG = {"schedulingPolicy": {"gang": {"minCount": 1}}}
_DEVICES = "/apis/resource.k8s.io/v1"
_UNHEALTHY = {
    "name": "a",
    "resources": [{"resourceID": "the-device", "health": "Unhealthy", "message": "too hot"}],
}
_HEALTH = {"status": {"containerStatuses": [{"name": "other", "allocatedResourcesStatus": [_UNHEALTHY]}]}}
NEWER_FIELDS = [
    _creating_pod("HostnameOverride", "the-name", {"hostnameOverride": "the-name"}),
    _creating_pod("ContainerRestartRules", '"Never"', _restarting("Restart")),
    _creating_pod("RestartAllContainersOnContainerExits", '"exitCodes"', _restarting("RestartAllContainers")),
    _creating_pod(
        "EnvFiles", "status 201", {"volumes": [{"name": "v"}], **_with_container(env=[_FROM_FILE])}
    ),
    _creating_pod(
        "ImageVolume",
        '"the-volume"',
        {
            "volumes": [{"name": "the-volume", "image": {"reference": "i"}}],
            **_with_container(volumeMounts=[{"name": "the-volume", "mountPath": "/v"}]),
        },
    ),
    _creating(
        "HPAConfigurableTolerance",
        '"tolerance"',
        "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers",
        maxReplicas=1,
        behavior={"scaleUp": {"tolerance": "50m"}},
        scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"},
    ),
    _creating(
        "CSIServiceAccountTokenSecrets",
        '"serviceAccountTokenInSecrets"',
        "/apis/storage.k8s.io/v1/csidrivers",
        tokenRequests=[{"audience": "a"}],
        serviceAccountTokenInSecrets=True,
    ),
    _creating_pod(
        "EmptyDirVolumeMode", '"mode":448', {"volumes": [{"name": "v", "emptyDir": {"mode": 448}}]}
    ),
    _creating_pod("AtomicWriteVolumeUserFields", ":7654321", _projecting(serviceAccountToken=_OWNED_TOKEN)),
    _creating_pod("EvictionRequestAPI", '"evictionResponders"', {"evictionResponders": [_RESPONDER]}),
    _creating_pod("H2CContainerProbe", "HTTP2", _with_container(lifecycle={"preStop": {"httpGet": _H2C}})),
    _creating_pod("GRPCContainerProbeTLS", '"TLS"', _with_container(startupProbe={"grpc": _GRPC_TLS})),
    _creating_pod(
        "VolumeBindMountOptions",
        '"bindMountOptions"',
        {"volumes": [{"name": "v"}], **_with_container(volumeMounts=[_NO_EXEC_MOUNT])},
    ),
    _creating_pod(
        "PodLevelResourcesFixDefaulting",
        '"limits":{"cpu":"7"}',
        {"resources": {"requests": {"cpu": "7"}}, **_with_container(resources={"limits": {"cpu": "1"}})},
    ),
    _creating_pod(
        "PodLevelResourcesFixKubeletQOSClass",
        "Burstable",
        {"resources": {}, **_with_container(resources={"requests": {"cpu": "1"}})},
    ),
    _creating(
        "DRAExtendedResource",
        '"extendedResourceName"',
        f"{_DEVICES}/deviceclasses",
        extendedResourceName="example.com/a",
    ),
    Probe("DRADeviceTaintRules", True, "status 200", f"{_DEVICES}/devicetaintrules"),
    Probe("ResourceHealthStatus", True, "the-device", f"{CORE}/pods/p/status", _HEALTH, "PATCH"),
    Probe("ResourceHealthStatusMessage", True, "too hot", f"{CORE}/pods/p/status", _HEALTH, "PATCH"),
    _creating("WorkloadWithJob", '"minCount"', JOBS, **_JOB, scheduling=_GANG),
    Probe(
        "NodeDeclaredFeatures",
        True,
        "TheFeature",
        "/api/v1/nodes/n/status",
        {"status": {"declaredFeatures": ["TheFeature"]}},
        "PATCH",
    ),
    Probe(
        "DeploymentReplicaSetTerminatingReplicas",
        True,
        '"terminatingReplicas"',
        f"{REPLICA_SETS}/r/status",
        {"status": {"terminatingReplicas": 1}},
        "PATCH",
    ),
]


async def observe_gates(http: httpx.AsyncClient) -> dict[str, bool]:
    """The value of each gate, as the behaviour of a fresh server shows it."""

    async def send(method: str, path: str, body: Object | None) -> httpx.Response:
        headers = {"content-type": "application/merge-patch+json"} if method == "PATCH" else {}
        return await http.request(method, path, json=body, headers=headers)

    for step in SET_UP:
        response = await send(*step)
        assert response.is_success, response.text
    values = {}
    for probe in (*PROBES, *NEWER_FIELDS, *OFF_BY_DEFAULT):
        response = await send(probe.method, probe.path, probe.body)
        shown = f"status {response.status_code} {response.headers.get('content-encoding')} {response.text}"
        values[probe.gate] = (probe.text in shown) == probe.when
    return values
