"""Each flag of the controller manager has its effect. See `tests/support/wholedaemon`."""

from __future__ import annotations

import base64
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import jwt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers import app, legacytokens
from controllers.certificates import signing
from kubeclient import resources as r
from kubeclient.resources import GVR
from tests.controllers import make
from tests.controllers.certificates import csr
from tests.support.fakeapi.server import Call
from tests.support.wholedaemon import shared
from tests.support.wholedaemon.api import Api
from tests.support.wholedaemon.daemon import Daemon, untested

pytestmark = pytest.mark.medium
SHARED = (*shared.MANAGER, shared.tracing_file)
SELECTING = {"selector": {"matchLabels": {"app": "web"}}, "template": make.TEMPLATE}
TOKEN = {
    "type": "kubernetes.io/service-account-token",
    "metadata": {"annotations": {"kubernetes.io/service-account.name": "robot"}},
}
CPU = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
SCALER = {
    "minReplicas": 1,
    "maxReplicas": 20,
    "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
    "metrics": [{"type": "Resource", "resource": CPU}],
}


@pytest.fixture
def daemon(tmp_path: Path) -> Daemon:
    made = Daemon(app.main, tmp_path)
    made.flags += [f"--kubeconfig={made.files.kubeconfig()}", "--secure-port=0"]
    made.epoch = make.T0
    return made


def put(daemon: Daemon, gvr: GVR, name: str, **parts: Any) -> Object:
    metadata = make.meta(name, "default" if gvr.namespaced else "") | parts.pop("metadata", {})
    return daemon.api.put(gvr, {"metadata": metadata, **parts})


@pytest.mark.parametrize("check", SHARED)
def test_shared_flags(check: Callable[[Daemon], None], daemon: Daemon) -> None:
    daemon.flags.append("--controllers=serviceaccount")
    daemon.add_work = lambda name: put(daemon, r.NAMESPACES, name, status={"phase": "Active"})
    check(daemon)


def test_only_the_selected_controllers_run(daemon: Daemon) -> None:
    put(daemon, r.NAMESPACES, "default", status={"phase": "Active"})
    daemon.api.put(r.DEPLOYMENTS, make.deployment())
    daemon.run_for(2, "--controllers=*,-replicaset", "--cloud-provider=external")
    assert daemon.api.all(r.SERVICEACCOUNTS) and daemon.api.all(r.REPLICASETS) and not daemon.api.all(r.PODS)
    assert [each["reason"] for each in daemon.api.all(r.EVENTS)] == ["ScalingReplicaSet"]


@pytest.mark.parametrize(("version", "watches"), [("1.36", False), ("1.37", True)])
def test_a_controller_needs_its_gate(version: str, watches: bool, daemon: Daemon) -> None:
    daemon.run_for(2, "--controllers=svm,ttl", f"--emulated-version={version}")
    assert any("storageversionmigrations" in each.path for each in daemon.api.sent) is watches


def test_controllers_can_use_their_own_accounts(daemon: Daemon) -> None:
    put(daemon, r.JOBS, "job", spec=SELECTING)
    daemon.run_for(2, "--controllers=job", "--use-service-account-credentials=true")
    creations = [each for each in daemon.api.sent if each.method == "POST" and each.path.endswith("/pods")]
    assert {each.authorization for each in creations} == {"Bearer job-controller"}


# -- workers -------------------------------------------------------------------------------------------------

FINISHED = {"conditions": [{"type": "Complete", "status": "True", "lastTransitionTime": make.START}]}
EPHEMERAL = {"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": {}}}}
OWNER = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "gone", "uid": "gone"}
SUBSETS = [{"addresses": [{"ip": f"10.200.0.{number}"} for number in range(1, 6)], "ports": [{"port": 80}]}]
WORKERS: dict[str, tuple[str, GVR, Object]] = {
    "--concurrent-cron-job-syncs": (
        "cronjob",
        r.CRONJOBS,
        {"spec": {"schedule": "* * * * *", "jobTemplate": {"spec": SELECTING}}},
    ),
    "--concurrent-daemonset-syncs": ("daemonset", r.DAEMONSETS, {"spec": SELECTING}),
    "--concurrent-deployment-syncs": ("deployment", r.DEPLOYMENTS, {"spec": make.deployment()["spec"]}),
    "--concurrent-disruption-syncs": ("disruption", r.PODDISRUPTIONBUDGETS, {"spec": {"minAvailable": 1}}),
    "--concurrent-endpoint-syncs": ("endpoint", r.SERVICES, {"spec": make.service()["spec"]}),
    "--concurrent-ephemeralvolume-syncs": ("ephemeral-volume", r.PODS, {"spec": {"volumes": [EPHEMERAL]}}),
    "--concurrent-gc-syncs": ("garbagecollector", r.CONFIGMAPS, {"metadata": {"ownerReferences": [OWNER]}}),
    "--concurrent-horizontal-pod-autoscaler-syncs": (
        "horizontalpodautoscaling",
        r.HORIZONTALPODAUTOSCALERS,
        {"spec": SCALER},
    ),
    "--concurrent-job-syncs": ("job", r.JOBS, {"spec": SELECTING}),
    "--concurrent-namespace-syncs": (
        "namespace",
        r.NAMESPACES,
        {"metadata": {"deletionTimestamp": make.START}, "spec": {"finalizers": ["kubernetes"]}},
    ),
    "--concurrent-rc-syncs": (
        "replicationcontroller",
        r.REPLICATIONCONTROLLERS,
        {"spec": {"replicas": 1, "selector": {"app": "web"}, "template": make.TEMPLATE}},
    ),
    "--concurrent-replicaset-syncs": ("replicaset", r.REPLICASETS, {"spec": SELECTING | {"replicas": 1}}),
    "--concurrent-resource-quota-syncs": (
        "resourcequota",
        r.RESOURCEQUOTAS,
        {"spec": {"hard": {"pods": "1"}}},
    ),
    "--concurrent-service-endpoint-syncs": ("endpointslice", r.SERVICES, {"spec": make.service()["spec"]}),
    "--concurrent-serviceaccount-token-syncs": ("serviceaccount-token", r.SECRETS, TOKEN),
    "--concurrent-statefulset-syncs": ("statefulset", r.STATEFULSETS, {"spec": SELECTING | {"replicas": 1}}),
    "--concurrent-ttl-after-finished-syncs": (
        "ttl-after-finished",
        r.JOBS,
        {"spec": {"ttlSecondsAfterFinished": 0}, "status": FINISHED},
    ),
    "--mirroring-concurrent-service-endpoint-syncs": (
        "endpointslicemirroring",
        r.ENDPOINTS,
        {"subsets": SUBSETS},
    ),
}
"""Each flag with its controller, and an object whose sync begins with one request."""


@pytest.mark.parametrize("flag", WORKERS)
def test_a_controller_syncs_as_many_objects_at_once_as_it_has_workers(flag: str, daemon: Daemon) -> None:
    controller, gvr, parts = WORKERS[flag]
    for number in range(5):
        put(daemon, gvr, f"object-{number}", **parts)
        if gvr == r.ENDPOINTS:
            put(daemon, r.SERVICES, f"object-{number}", spec={"clusterIP": "10.32.0.9"})
    daemon.api.hangs = lambda sent: "/namespaces/" in sent.path and not (sent.is_lease or sent.is_event)
    daemon.epoch += 90  # a CronJob is due
    key = f"--service-account-private-key-file={daemon.files.pem('service-account-key')}"
    daemon.run_for(2, f"--controllers={controller}", f"{flag}=3", key)
    assert len(daemon.api.hanging) == 3


def test_the_aggregation_of_roles_always_has_five_workers(daemon: Daemon) -> None:
    put(daemon, r.CLUSTERROLES, "part", rules=[{"verbs": ["get"]}], metadata={"labels": {"a": "b"}})
    for number in range(8):
        selectors = [{"matchLabels": {"a": "b"}}]
        put(daemon, r.CLUSTERROLES, f"role-{number}", aggregationRule={"clusterRoleSelectors": selectors})
    daemon.api.hangs = lambda sent: "/clusterroles/" in sent.path
    daemon.run_for(2, "--controllers=clusterrole-aggregation", "--concurrent-namespace-syncs=3")
    assert len(daemon.api.hanging) == 5


# -- periods and limits --------------------------------------------------------------------------------------


def test_a_pending_claim_is_checked_in_each_period(daemon: Daemon) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    put(daemon, r.PERSISTENTVOLUMECLAIMS, "claim", spec=spec, status={"phase": "Pending"})
    daemon.run_for(60, "--controllers=persistentvolume-binder", "--pvclaimbinder-sync-period=23s")
    assert [each.at for each in daemon.api.sent if each.is_event] == [0, 23, 46]


def test_a_quota_is_counted_again_in_each_period(daemon: Daemon) -> None:
    put(daemon, r.RESOURCEQUOTAS, "quota", spec={"hard": {"pods": "1"}})
    daemon.api.put(r.PODS, make.pod("stuck", deletionTimestamp=make.START, deletionGracePeriodSeconds=5))
    daemon.run_for(30, "--controllers=resourcequota", "--resource-quota-sync-period=23s")
    assert daemon.api.times("PUT", "/resourcequotas/") == [0, 23]  # no event says that the pod is overdue


def test_the_size_of_endpoint_slices(daemon: Daemon) -> None:
    daemon.api.put(r.SERVICES, make.service())
    daemon.api.put(r.NODES, make.node("n1"))
    for number in range(5):
        pod = make.pod(f"web-{number}", labels={"app": "web"})
        daemon.api.put(r.PODS, make.changed(pod, status={"podIP": f"10.200.0.{number + 1}"}))
    daemon.run_for(5, "--controllers=endpointslice", "--max-endpoints-per-slice=3")
    assert sorted(len(each["endpoints"]) for each in daemon.api.all(r.ENDPOINTSLICES)) == [2, 3]


def test_the_number_of_mirrored_endpoints(daemon: Daemon) -> None:
    put(daemon, r.SERVICES, "web", spec={"clusterIP": "10.32.0.9"})
    put(daemon, r.ENDPOINTS, "web", subsets=SUBSETS)
    daemon.run_for(5, "--controllers=endpointslicemirroring", "--mirroring-max-endpoints-per-subset=3")
    assert [len(each["endpoints"]) for each in daemon.api.all(r.ENDPOINTSLICES)] == [3]


def test_the_number_of_finished_pods(daemon: Daemon) -> None:
    for number in range(5):
        daemon.api.put(r.PODS, make.pod(f"done-{number}", node="", phase="Succeeded"))
    daemon.run_for(5, "--controllers=podgc", "--terminated-pod-gc-threshold=3")
    assert len(daemon.api.all(r.PODS)) == 3


@pytest.mark.parametrize(("days", "is_invalid"), [(9, True), (11, False)])
def test_an_unused_legacy_token_becomes_invalid(days: int, is_invalid: bool, daemon: Daemon) -> None:
    tracking = {"metadata": {"namespace": "kube-system"}, "data": {"since": "2025-01-01"}}
    put(daemon, r.CONFIGMAPS, legacytokens.TRACKING, **tracking)
    put(daemon, r.SERVICEACCOUNTS, "robot", secrets=[{"name": "token"}])
    put(daemon, r.SECRETS, "token", **TOKEN)
    daemon.epoch += 10 * 24 * 3600
    period = f"--legacy-service-account-token-clean-up-period={days * 24}h"
    daemon.run_for(1, "--controllers=legacy-service-account-token-cleaner", period)
    assert (legacytokens.INVALID_SINCE in o.labels(daemon.api.all(r.SECRETS)[0])) == is_invalid


# -- keys and certificates -----------------------------------------------------------------------------------


def test_pods_get_the_root_ca_and_tokens_are_signed_with_the_key(daemon: Daemon) -> None:
    authority, key = daemon.files.pem("etcd-ca"), daemon.files.pem("service-account-key")
    put(daemon, r.NAMESPACES, "default", status={"phase": "Active"})
    put(daemon, r.SERVICEACCOUNTS, "robot")
    put(daemon, r.SECRETS, "token", **TOKEN)
    flags = (f"--root-ca-file={authority}", f"--service-account-private-key-file={key}")
    daemon.run_for(1, "--controllers=root-ca-cert-publisher,serviceaccount-token", *flags)
    assert [each["data"] for each in daemon.api.all(r.CONFIGMAPS)] == [{"ca.crt": authority.read_text()}]
    token = base64.b64decode(daemon.api.all(r.SECRETS)[0]["data"]["token"]).decode()
    public = load_pem_private_key(key.read_bytes(), None).public_key()
    assert (
        jwt.decode(token, jwt.Key.load(public, jwt.get_unverified_header(token)["alg"]))["sub"]
        == "system:serviceaccount:default:robot"
    )


SIGNERS = {
    signing.CLIENT: (
        "--cluster-signing-kube-apiserver-client-cert-file",
        "--cluster-signing-kube-apiserver-client-key-file",
    ),
    signing.KUBELET_CLIENT: (
        "--cluster-signing-kubelet-client-cert-file",
        "--cluster-signing-kubelet-client-key-file",
    ),
    signing.KUBELET_SERVING: (
        "--cluster-signing-kubelet-serving-cert-file",
        "--cluster-signing-kubelet-serving-key-file",
    ),
    signing.LEGACY: (
        "--cluster-signing-legacy-unknown-cert-file",
        "--cluster-signing-legacy-unknown-key-file",
    ),
}


def signed(daemon: Daemon, *flags: str) -> dict[str, x509.Certificate]:
    """The certificates that the signers issue for one request each."""
    serving = {"usages": ("digital signature", "server auth"), "sans": (x509.DNSName("n1"),)}
    for number, signer in enumerate(SIGNERS):
        request = csr(
            signer, conditions=("Approved",), **serving if signer == signing.KUBELET_SERVING else {}
        )
        daemon.api.put(
            r.CERTIFICATESIGNINGREQUESTS, make.changed(request, metadata={"name": f"csr-{number}"})
        )
    daemon.epoch = time.time() + 3600
    daemon.run_for(1, "--controllers=csrsigning", *flags)
    return {
        each["spec"]["signerName"]: x509.load_pem_x509_certificate(base64.b64decode(pem))
        for each in daemon.api.all(r.CERTIFICATESIGNINGREQUESTS)
        if (pem := o.status(each).get("certificate"))
    }


def test_all_signers_share_a_ca_and_a_duration(daemon: Daemon) -> None:
    certificate, key = daemon.files.pair("etcd-ca")
    flags = (f"--cluster-signing-cert-file={certificate}", f"--cluster-signing-key-file={key}")
    found = signed(daemon, *flags, "--cluster-signing-duration=24h")
    assert found.keys() == SIGNERS.keys()
    for each in found.values():
        each.verify_directly_issued_by(x509.load_pem_x509_certificate(certificate.read_bytes()))
        assert each.not_valid_after_utc.timestamp() - daemon.epoch == pytest.approx(24 * 3600, abs=301)


@pytest.mark.parametrize("signer", SIGNERS)
def test_a_signer_can_have_its_own_ca(signer: str, daemon: Daemon) -> None:
    pair = daemon.files.pair("etcd-ca")
    found = signed(daemon, *(f"{flag}={file}" for flag, file in zip(SIGNERS[signer], pair, strict=True)))
    assert list(found) == [signer]
    found[signer].verify_directly_issued_by(x509.load_pem_x509_certificate(pair[0].read_bytes()))


# -- nodes ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("flags", "ranges"),
    [
        ("--cluster-cidr=10.201.0.0/16 --node-cidr-mask-size=26", ["10.201.0.0/26"]),
        ("--cluster-cidr=10.201.0.0/16 --service-cluster-ip-range=10.201.0.0/24", ["10.201.1.0/24"]),
        (
            "--cluster-cidr=10.201.0.0/16,fd00::/56 "
            "--node-cidr-mask-size-ipv4=25 --node-cidr-mask-size-ipv6=66",
            ["10.201.0.0/25", "fd00::/66"],
        ),
        ("--cluster-cidr=10.201.0.0/16 --allocate-node-cidrs=false", None),
    ],
)
def test_the_ranges_of_a_node(flags: str, ranges: list[str] | None, daemon: Daemon) -> None:
    daemon.api.put(r.NODES, make.node("n1"))
    daemon.run_for(1, "--controllers=nodeipam", "--allocate-node-cidrs=true", *flags.split())
    assert o.spec(daemon.api.all(r.NODES)[0]).get("podCIDRs") == ranges


def test_a_silent_node_is_noticed_in_the_first_pass_after_its_grace_period(daemon: Daemon) -> None:
    daemon.api.put(r.NODES, make.node("n1"))
    daemon.api.put(r.NODES, make.node("n2", ready=""))  # it has never reported
    periods = (
        "--node-monitor-period=7s",
        "--node-monitor-grace-period=20s",
        "--node-startup-grace-period=30s",
    )
    daemon.run_for(40, "--controllers=nodelifecycle", *periods)
    assert [daemon.api.times("PUT", f"/nodes/{name}/status") for name in ("n1", "n2")] == [[21], [35]]


@pytest.mark.parametrize(
    ("flags", "tainted"),
    [
        ("", 0),
        ("--large-cluster-size-threshold=7", 1),
        ("--large-cluster-size-threshold=7 --secondary-node-eviction-rate=0.06", 2),
        ("--unhealthy-zone-threshold=0.9", 3),
        ("--unhealthy-zone-threshold=0.9 --node-eviction-rate=1", 5),
    ],
)
def test_the_rate_of_evictions_if_six_nodes_of_eight_fail(flags: str, tainted: int, daemon: Daemon) -> None:
    for number in range(8):
        daemon.api.put(r.NODES, make.node(f"n{number}", ready="False" if number < 6 else "True"))
    daemon.run_for(22, "--controllers=nodelifecycle", *flags.split())
    taints = [taint for node in daemon.api.all(r.NODES) for taint in o.spec(node).get("taints", ())]
    assert sum(taint["effect"] == "NoExecute" for taint in taints) == tainted


# -- autoscaling ---------------------------------------------------------------------------------------------


class Scaling(Api):
    """Serves the scale of a Deployment with four replicas, and the usage of its pods."""

    cpu, replicas = "500m", 4

    def _handle(self, call: Call) -> Object:
        if "metrics.k8s.io" in call.path:
            usage = {"containers": [{"name": "c", "usage": {"cpu": self.cpu}}], "window": "10s"}
            usage["timestamp"] = o.format_time(time.time())
            return {"items": [{"metadata": {"name": o.name(pod)}, **usage} for pod in self.all(r.PODS)]}
        if call.path.endswith("/scale"):
            self.replicas = call.body["spec"]["replicas"] if call.method == "PUT" else self.replicas
            scale = {"spec": {"replicas": self.replicas}, "status": {"selector": "app=web"}}
            return {"metadata": {"name": "web", "namespace": "default"}, **scale}
        return super()._handle(call)


def autoscale(daemon: Daemon, seconds: float, cpu: str, *flags: str, age: int = 0) -> int:
    """Pods with an `age` have started so long ago, and have been unready since their 100th second."""
    daemon.api = api = Scaling()
    api.cpu = cpu
    put(daemon, r.HORIZONTALPODAUTOSCALERS, "web", spec=SCALER)
    for number in range(4):
        since = make.at(100 - age if age else -1000)
        pod = make.pod(f"web-{number}", labels={"app": "web"}, ready=not age, since=since)
        containers = [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]
        start = {"startTime": make.at(-age or -1000)}
        api.put(r.PODS, make.changed(pod, spec={"containers": containers}, status=start))
    daemon.run_for(seconds, "--controllers=horizontalpodautoscaling", *flags)
    return api.replicas


@pytest.mark.parametrize(
    ("flag", "cpu", "age", "replicas"),
    [
        ("--horizontal-pod-autoscaler-tolerance=0.3", "600m", 0, (5, 4)),
        ("--horizontal-pod-autoscaler-cpu-initialization-period=150s", "600m", 200, (4, 5)),
        ("--horizontal-pod-autoscaler-initial-readiness-delay=150s", "600m", 1000, (5, 4)),
    ],
)
def test_what_makes_the_autoscaler_add_a_pod(
    flag: str, cpu: str, age: int, replicas: tuple[int, int], daemon: Daemon
) -> None:
    assert (autoscale(daemon, 1, cpu, age=age), autoscale(daemon, 1, cpu, flag, age=age)) == replicas


def test_the_autoscaler_removes_a_pod_in_the_first_sync_after_the_stabilization(daemon: Daemon) -> None:
    flags = (
        "--horizontal-pod-autoscaler-sync-period=7s",
        "--horizontal-pod-autoscaler-downscale-stabilization=20s",
    )
    assert autoscale(daemon, 25, "375m", *flags) == 3
    assert daemon.api.times("PUT", "/scale") == [21]
    assert autoscale(daemon, 25, "375m", *flags, "--horizontal-pod-autoscaler-tolerance=0.3") == 4


def test_every_flag_has_a_test() -> None:
    assert not untested(app.declare_flags(), __file__, *SHARED)
