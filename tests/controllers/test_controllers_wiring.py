"""Each flag of the controller manager reaches the code that uses it. See `tests/support/wiring.py`."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from controllers import app, credentials, podgc
from controllers.accounttokens import TokensController, load_signing_key
from controllers.autoscaling.controller import HorizontalPodAutoscalerController as Autoscaler
from controllers.certificates import signing
from controllers.certificates.controllers import CSRSigner
from controllers.clusterroleaggregation import ClusterRoleAggregationController
from controllers.cronjob.controller import CronJobController
from controllers.daemonset.controller import DaemonSetController
from controllers.deployment.controller import DeploymentController
from controllers.endpoints import EndpointsController
from controllers.endpointslicemirroring import EndpointSliceMirroringController
from controllers.endpointslices import EndpointSliceController
from controllers.garbage.controller import GarbageCollector
from controllers.job.controller import JobController
from controllers.legacytokens import LegacyTokenCleaner
from controllers.namespace import NamespaceController
from controllers.nodeipam import CidrSet, NodeIPAMController
from controllers.nodelifecycle.controller import NodeLifecycleController
from controllers.quota.controller import ResourceQuotaController
from controllers.registry import ReplicaSetController, ReplicationControllerController
from controllers.serviceaccount import RootCAPublisher
from controllers.statefulset.controller import StatefulSetController
from controllers.ttlafterfinished import TTLAfterFinishedController
from controllers.volumes.binder import VolumeBinderController
from controllers.volumes.ephemeral import EphemeralVolumeController
from kubeclient import transport
from kubeclient.manager.loops import run_controllers
from kubeclient.rest import RestClient
from tests.support import wiring, wiringrows
from tests.support.wiring import (
    Place,
    Row,
    Start,
    Stub,
    called,
    passed_to,
    read_by,
    running,
    tasks_named,
)

pytestmark = pytest.mark.medium

WORKERS = {
    "concurrent-cron-job-syncs": CronJobController,
    "concurrent-daemonset-syncs": DaemonSetController,
    "concurrent-deployment-syncs": DeploymentController,
    "concurrent-endpoint-syncs": EndpointsController,
    "concurrent-ephemeralvolume-syncs": EphemeralVolumeController,
    "concurrent-horizontal-pod-autoscaler-syncs": Autoscaler,
    "concurrent-job-syncs": JobController,
    "concurrent-namespace-syncs": NamespaceController,
    "concurrent-rc-syncs": ReplicationControllerController,
    "concurrent-replicaset-syncs": ReplicaSetController,
    "concurrent-resource-quota-syncs": ResourceQuotaController,
    "concurrent-service-endpoint-syncs": EndpointSliceController,
    "concurrent-serviceaccount-token-syncs": TokensController,
    "concurrent-statefulset-syncs": StatefulSetController,
    "concurrent-ttl-after-finished-syncs": TTLAfterFinishedController,
    "mirroring-concurrent-service-endpoint-syncs": EndpointSliceMirroringController,
}
# Options that a controller reads in each sync: the controller, and its method that reads the option.
READ_LATER = {
    "--cluster-signing-duration=101s": (CSRSigner, "sync"),
    "--concurrent-gc-syncs=3": (GarbageCollector, "run"),
    "--horizontal-pod-autoscaler-downscale-stabilization=102s": (Autoscaler, "_limit"),
    "--horizontal-pod-autoscaler-sync-period=103s": (Autoscaler, "sync"),
    "--max-endpoints-per-slice=104": (EndpointSliceController, "sync"),
    "--mirroring-max-endpoints-per-subset=105": (EndpointSliceMirroringController, "sync"),
    "--pvclaimbinder-sync-period=106s": (VolumeBinderController, "_sync_claim"),
    "--resource-quota-sync-period=107s": (ResourceQuotaController, "sync"),
}
AUTOSCALER = {
    "--horizontal-pod-autoscaler-tolerance=0.3": (
        lambda call: (call.self.tuning.down, call.self.tuning.up),
        (0.3, 0.3),
    ),
    "--horizontal-pod-autoscaler-cpu-initialization-period=108s": "self.tuning.cpu_initialization",
    "--horizontal-pod-autoscaler-initial-readiness-delay=109s": "self.tuning.initial_readiness",
}
NODE_LIFECYCLE = {
    "--node-monitor-period=110s": "self.period",
    "--node-monitor-grace-period=111s": "self.grace.running",
    "--node-startup-grace-period=112s": "self.grace.startup",
    "--node-eviction-rate=0.4": "self.rates.normal",
    "--secondary-node-eviction-rate=0.2": "self.rates.secondary",
    "--large-cluster-size-threshold=113": "self.rates.large_cluster",
    "--unhealthy-zone-threshold=0.7": "self.rates.unhealthy_threshold",
}
SIGNERS = {
    "kube-apiserver-client": (signing.CLIENT, "ca"),
    "kubelet-client": (signing.KUBELET_CLIENT, "etcd-ca"),
    "kubelet-serving": (signing.KUBELET_SERVING, "front-proxy-ca"),
    "legacy-unknown": (signing.LEGACY, "ca"),
}


def signer_rows(prefix: str, signer: str, authority: str, place: Place) -> list[Row]:
    pair = place.pem(authority), place.pem(f"{authority}-key")
    entry = (
        lambda call: call.self.ctx.options.signing_files[signer] if signer in call.self.authorities else None,
        pair,
    )
    return running(
        CSRSigner, {f"--{prefix}-cert-file={pair[0]}": entry, f"--{prefix}-key-file={pair[1]}": entry}
    )


def block_of(call: Any) -> tuple[str, int]:
    return call.cluster, call.node_mask


def all_controllers(place: Place) -> Start:
    authority, key = place.pem("etcd-ca"), place.pem("service-account-key")
    blocks = {
        "--cluster-cidr=10.201.0.0/16,fd00::/56": (block_of, ("10.201.0.0/16", 25)),
        "--node-cidr-mask-size-ipv4=25": (block_of, ("10.201.0.0/16", 25)),
        "--node-cidr-mask-size-ipv6=66": (block_of, ("fd00::/56", 66)),
    }
    rows = [
        *wiringrows.manager_rows(place),
        *wiringrows.tracing_rows(place),
        tasks_named("secure-port informers events/deployment-controller"),
        *signer_rows("cluster-signing", signing.KUBELET_SERVING, "ca", place),
        *running(Autoscaler, AUTOSCALER),
        *running(NodeLifecycleController, NODE_LIFECYCLE),
        *running(RootCAPublisher, {f"--root-ca-file={authority}": ("self.ca_pem", authority.read_text())}),
        *running(LegacyTokenCleaner, {"--legacy-service-account-token-clean-up-period=114s": "self.unused"}),
        *running(ClusterRoleAggregationController, {"--concurrent-namespace-syncs=18": ("self.workers", 5)}),
        *passed_to(load_signing_key, {f"--service-account-private-key-file={key}": "path"}),
        *passed_to(podgc.compute_plan, {"--terminated-pod-gc-threshold=115": "threshold"}),
        called("--allocate-node-cidrs=true", NodeIPAMController.run),
        *passed_to(CidrSet, blocks),
        *passed_to(CidrSet.reserve, {"--service-cluster-ip-range=10.201.7.0/24": "cidr"}),
        *passed_to(run_controllers, {"--leader-elect=true": (lambda call: call.fence is not None, True)}),
    ]
    for count, (flag, controller) in enumerate(WORKERS.items(), 11):
        rows += running(controller, {f"--{flag}={count}": "self.workers"})
    for argument, (controller, method) in READ_LATER.items():
        option = argument[2:].partition("=")[0].replace("-", "_")
        rows += running(
            controller, {argument: read_by(getattr(controller, method), f"self.ctx.options.{option}")}
        )
    return Start(rows, stubs=[wiringrows.NO_TRACING], needs_request=True)


def some_controllers(place: Place) -> Start:
    chosen = {
        "--controllers=nodeipam,csrsigning": ("builders", [NodeIPAMController, CSRSigner]),
        "--leader-elect=false": ("fence", None),
    }
    rows = [
        *passed_to(run_controllers, chosen),
        *passed_to(CidrSet, {"--node-cidr-mask-size=26": "node_mask"}),
    ]
    for name, (signer, authority) in SIGNERS.items():
        rows += signer_rows(f"cluster-signing-{name}", signer, authority, place)
    others = [f"--kubeconfig={place.kubeconfig()}", "--secure-port=0"]
    return Start(rows, [*others, "--allocate-node-cidrs", "--cluster-cidr=10.201.0.0/16"])


def with_accounts(place: Place) -> Start:
    """The fake API issues no tokens, so the clients of the accounts are replaced."""
    clients = {"job-controller": RestClient(transport.Target(place.server))}
    stub = Stub(credentials, "open_clients", lambda *_: contextlib.nullcontext(clients))
    uses_account = (lambda call: call.self.client is clients["job-controller"], True)
    others = [f"--kubeconfig={place.kubeconfig()}", "--secure-port=0", "--controllers=job"]
    return Start(
        running(JobController, {"--use-service-account-credentials=true": uses_account}), others, [stub]
    )


STARTS = (all_controllers, some_controllers, with_accounts)
WITHOUT_ROW = {
    **wiringrows.ONLY_LEASES,
    "cloud-provider": "as in Kubernetes, this manager runs no cloud controller with either value",
}


@pytest.mark.parametrize("start", STARTS)
def test_flags_reach_the_code_that_uses_them(start: Callable[[Place], Start], short_path: Path) -> None:
    place = Place(short_path)
    wiring.check(app.main, app.declare_flags(), place, start(place))


def test_every_flag_has_a_row(tmp_path: Path) -> None:
    place = Place(tmp_path)
    assert not wiring.unchecked(app.declare_flags(), [start(place) for start in STARTS], WITHOUT_ROW)
