"""All controllers, under the names of the real manager.

A new controller is one file and one line here (DESIGN.md, "Adding a controller").
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from componentbase import version
from controllers.accounttokens import TokensController
from controllers.attachdetach import AttachDetachController
from controllers.autoscaling import HorizontalPodAutoscalerController
from controllers.bootstraptokens import BootstrapSigner, TokenCleaner
from controllers.certificates import CSRApprover, CSRCleaner, CSRSigner
from controllers.certificates.podrequests import PodCertificateRequestCleaner
from controllers.certificates.trustbundles import ServingTrustBundlePublisher
from controllers.clusterroleaggregation import ClusterRoleAggregationController
from controllers.cronjob import CronJobController
from controllers.daemonset import DaemonSetController
from controllers.deployment import DeploymentController
from controllers.devicetainteviction import DeviceTaintEvictionController
from controllers.disruption import DisruptionController
from controllers.endpoints import EndpointsController
from controllers.endpointslicemirroring import EndpointSliceMirroringController
from controllers.endpointslices import EndpointSliceController
from controllers.garbage import GarbageCollector
from controllers.job import JobController
from controllers.legacytokens import LegacyTokenCleaner
from controllers.namespace import NamespaceController
from controllers.nodeipam import NodeIPAMController
from controllers.nodelifecycle import NodeLifecycleController, TaintEvictionController
from controllers.options import Options
from controllers.podgc import PodGarbageCollector
from controllers.quota import ResourceQuotaController
from controllers.replicaset import ReplicaSetController, ReplicationControllerController
from controllers.resourceclaims import ResourceClaimController
from controllers.selinuxwarning import SELinuxWarningController
from controllers.serviceaccount import RootCAPublisher, ServiceAccountController
from controllers.servicecidrs import ServiceCIDRController
from controllers.statefulset import StatefulSetController
from controllers.storagemigration import StorageVersionMigrator
from controllers.ttl import TTLController
from controllers.ttlafterfinished import TTLAfterFinishedController
from controllers.volumeprotection import (
    ClaimProtectionController,
    ClassProtectionController,
    VolumeProtectionController,
)
from controllers.volumes.binder import VolumeBinderController
from controllers.volumes.ephemeral import EphemeralVolumeController
from controllers.volumes.expander import VolumeExpanderController
from kubeclient.manager import selection
from kubeclient.manager.selection import Entry


def _ipam(options: Options) -> str:
    return "" if options.allocate_node_cidrs else "--allocate-node-cidrs"


def _signing(options: Options) -> str:
    return "" if options.signing_files else "--cluster-signing-cert-file"


def _account_key(options: Options) -> str:
    return "" if options.service_account_private_key_file else "--service-account-private-key-file"


CONTROLLERS: Sequence[Entry[Options]] = (
    Entry(NamespaceController, "namespace", NamespaceController),
    Entry(ServiceAccountController, "serviceaccount", ServiceAccountController),
    Entry(TokensController, "serviceaccount-token", TokensController, _account_key),
    Entry(LegacyTokenCleaner, "legacy-service-account-token-cleaner", LegacyTokenCleaner),
    Entry(RootCAPublisher, "root-ca-cert-publisher", RootCAPublisher),
    Entry(NodeIPAMController, "nodeipam", NodeIPAMController, _ipam),
    Entry(NodeLifecycleController, "nodelifecycle", NodeLifecycleController),
    Entry(TaintEvictionController, "taint-eviction", TaintEvictionController),
    Entry(
        ReplicaSetController,
        "replicaset",
        lambda ctx: ReplicaSetController(ctx, workers=ctx.options.concurrent_replicaset_syncs),
    ),
    Entry(
        ReplicationControllerController,
        "replicationcontroller",
        lambda ctx: ReplicationControllerController(ctx, workers=ctx.options.concurrent_rc_syncs),
    ),
    Entry(DeploymentController, "deployment", DeploymentController),
    Entry(DaemonSetController, "daemonset", DaemonSetController),
    Entry(StatefulSetController, "statefulset", StatefulSetController),
    Entry(JobController, "job", JobController),
    Entry(TTLAfterFinishedController, "ttl-after-finished", TTLAfterFinishedController),
    Entry(CronJobController, "cronjob", CronJobController),
    Entry(DisruptionController, "disruption", DisruptionController),
    Entry(ResourceQuotaController, "resourcequota", ResourceQuotaController),
    Entry(CSRSigner, "csrsigning", CSRSigner, _signing),
    Entry(CSRApprover, "csrapproving", CSRApprover),
    Entry(CSRCleaner, "csrcleaner", CSRCleaner),
    Entry(
        PodCertificateRequestCleaner,
        "podcertificaterequest-cleaner",
        PodCertificateRequestCleaner,
        gate="PodCertificateRequest",
    ),
    Entry(
        ServingTrustBundlePublisher,
        "kube-apiserver-serving-clustertrustbundle-publisher",
        ServingTrustBundlePublisher,
        gate="ClusterTrustBundle",
    ),
    Entry(HorizontalPodAutoscalerController, "horizontalpodautoscaling", HorizontalPodAutoscalerController),
    Entry(EndpointsController, "endpoint", EndpointsController),
    Entry(EndpointSliceController, "endpointslice", EndpointSliceController),
    Entry(EndpointSliceMirroringController, "endpointslicemirroring", EndpointSliceMirroringController),
    Entry(ClaimProtectionController, "pvc-protection", ClaimProtectionController),
    Entry(VolumeProtectionController, "pv-protection", VolumeProtectionController),
    Entry(ClassProtectionController, "volumeattributesclass-protection", ClassProtectionController),
    Entry(AttachDetachController, "attachdetach", AttachDetachController),
    Entry(VolumeBinderController, "persistentvolume-binder", VolumeBinderController),
    Entry(VolumeExpanderController, "persistentvolume-expander", VolumeExpanderController),
    Entry(EphemeralVolumeController, "ephemeral-volume", EphemeralVolumeController),
    Entry(BootstrapSigner, "bootstrapsigner", BootstrapSigner, by_default=False),
    Entry(TokenCleaner, "tokencleaner", TokenCleaner, by_default=False),
    Entry(SELinuxWarningController, "selinux-warning", SELinuxWarningController, by_default=False),
    Entry(TTLController, "ttl", TTLController),
    Entry(PodGarbageCollector, "podgc", PodGarbageCollector),
    Entry(ClusterRoleAggregationController, "clusterrole-aggregation", ClusterRoleAggregationController),
    Entry(ResourceClaimController, "resource-claim-controller", ResourceClaimController),
    Entry(DeviceTaintEvictionController, "device-taint-eviction", DeviceTaintEvictionController),
    Entry(ServiceCIDRController, "service-cidr", ServiceCIDRController),
    Entry(StorageVersionMigrator, "svm", StorageVersionMigrator, gate="StorageVersionMigrator"),
    Entry(GarbageCollector, "garbagecollector", GarbageCollector),
)


# Controllers of the real manager that are missing here: name, alias, reason.
REFUSED: Sequence[tuple[str, str, str]] = (
    ("storageversion-garbage-collector-controller", "storage-version-gc", "StorageVersions are not served"),
    (
        "validatingadmissionpolicy-status-controller",
        "validatingadmissionpolicy-status",
        "the apiserver has the schemas, so it writes the status of policies itself",
    ),
)
# Names that only the manager of an older version knows, by the version that has removed them.
REMOVED: Mapping[int, Sequence[tuple[str, str, str]]] = {
    37: (
        ("node-route-controller", "route", "it is the cloud-controller-manager's"),
        ("service-lb-controller", "service", "it is the cloud-controller-manager's"),
        ("cloud-node-lifecycle-controller", "cloud-node-lifecycle", "it is the cloud-controller-manager's"),
    ),
}


def select(wanted: Sequence[str]) -> list[Entry[Options]]:
    """Return the controllers that the `--controllers` flag selects. Raises UnknownController."""
    older = [row for minor, rows in REMOVED.items() if minor > version.MINOR for row in rows]
    return selection.select(wanted, CONTROLLERS, [*REFUSED, *older])
