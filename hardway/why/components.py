"""Maps each kind of decision about an object to the daemon that makes it and to its source file."""

from __future__ import annotations

from typing import NamedTuple


class Component(NamedTuple):
    """A daemon's upstream name, and its source file in this project (empty for an external daemon)."""

    daemon: str
    source: str = ""


API = "kube-apiserver"
MANAGER = "kube-controller-manager"
SCHEDULER = "kube-scheduler"
CLOUD = "cloud-controller-manager"
KUBELET = "kubelet"
ELECTION = "kubeclient/leaderelection.py"

STORING = Component(API, "apiserver/registry/registry.py")
QUOTA = Component(API, "apiserver/admission/resourcequota.py")
LIMITS = Component(API, "apiserver/admission/limitranger.py")
ACCOUNT = Component(API, "apiserver/admission/serviceaccount.py")
POD_SECURITY = Component(API, "apiserver/admission/podsecurity/plugin.py")
POD_ADMISSION = Component(API, "apiserver/admission/pods.py")
WEBHOOKS = Component(API, "apiserver/admission/webhooks.py")
POLICIES = Component(API, "apiserver/admission/policies.py")
LIFECYCLE = Component(API, "apiserver/admission/lifecycle.py")
RBAC = Component(API, "apiserver/auth/rbac.py")
AGGREGATION = Component(API, "apiserver/aggregation/controller.py")

SCHEDULING = Component(SCHEDULER, "scheduler/loop.py")
GATES = Component(SCHEDULER, "scheduler/plugins/scheduling_gates.py")
FIT = Component(SCHEDULER, "scheduler/plugins/resources_fit.py")
TAINTS = Component(SCHEDULER, "scheduler/plugins/taint_toleration.py")
NODE_AFFINITY = Component(SCHEDULER, "scheduler/plugins/node_affinity.py")
POD_AFFINITY = Component(SCHEDULER, "scheduler/plugins/inter_pod_affinity.py")
SPREAD = Component(SCHEDULER, "scheduler/plugins/topology_spread.py")
PORTS = Component(SCHEDULER, "scheduler/plugins/node_ports.py")
CORDON = Component(SCHEDULER, "scheduler/plugins/node_unschedulable.py")
DISKS = Component(SCHEDULER, "scheduler/plugins/volume_restrictions.py")
VOLUME_BINDING = Component(SCHEDULER, "scheduler/plugins/volume_binding.py")
DEVICES = Component(SCHEDULER, "scheduler/plugins/dynamic_resources.py")

DEPLOYMENT = Component(MANAGER, "controllers/deployment/controller.py")
REPLICA_SET = Component(MANAGER, "controllers/replicaset.py")
STATEFUL_SET = Component(MANAGER, "controllers/statefulset/controller.py")
DAEMON_SET = Component(MANAGER, "controllers/daemonset/controller.py")
JOB = Component(MANAGER, "controllers/job/controller.py")
CRON_JOB = Component(MANAGER, "controllers/cronjob/controller.py")
AUTOSCALER = Component(MANAGER, "controllers/autoscaling/controller.py")
DISRUPTION = Component(MANAGER, "controllers/disruption.py")
SLICES = Component(MANAGER, "controllers/endpointslices.py")
BINDER = Component(MANAGER, "controllers/volumes/plan.py")
ATTACHING = Component(MANAGER, "controllers/attachdetach.py")
PROTECTION = Component(MANAGER, "controllers/volumeprotection.py")
RESOURCE_CLAIMS = Component(MANAGER, "controllers/resourceclaims/controller.py")
NAMESPACE = Component(MANAGER, "controllers/namespace.py")
GARBAGE = Component(MANAGER, "controllers/garbage/controller.py")
NODE_HEALTH = Component(MANAGER, "controllers/nodelifecycle/health.py")
TAINT_EVICTION = Component(MANAGER, "controllers/nodelifecycle/eviction.py")
SIGNING = Component(MANAGER, "controllers/certificates/controllers.py")

BALANCERS = Component(CLOUD, "cloudcontroller/services/controller.py")
ROUTES = Component(CLOUD, "cloudcontroller/routes/controller.py")
LOCAL_PATH = Component("local-path-provisioner", "controllers/localpath/controller.py")
MIGRATOR = Component(MANAGER, "controllers/storagemigration/controller.py")
POD_SIGNER = Component("pod-signer", "controllers/podsigner/controller.py")
INGRESS_CLASSES = Component("ingress-controller", "controllers/ingress/classes.py")
INGRESS_RULES = Component("ingress-controller", "controllers/ingress/ingresses.py")
INGRESS_STATUS = Component("ingress-controller", "controllers/ingress/controller.py")
GATEWAYS = Component("ingress-controller", "controllers/ingress/gateways.py")
HTTP_ROUTES = Component("ingress-controller", "controllers/ingress/routes.py")
INGRESS_START = Component("addon-manager", "controllers/ingress/activator.py")
PROXY = Component("kube-proxy", "kubeproxy/compiler.py")
NETWORK_POLICY = Component("kube-proxy", "kubeproxy/policy.py")
DNS = Component("coredns", "clusterdns/coredns.py")

POD_WORKER = Component(KUBELET, "kubelet/sync/podsync.py")
POD_STATUS = Component(KUBELET, "kubelet/pods/status.py")
STARTING = Component(KUBELET, "kubelet/sync/executor.py")
RESTARTS = Component(KUBELET, "kubelet/pods/plan.py")
IMAGES = Component(KUBELET, "kubelet/sync/images.py")
PROBES = Component(KUBELET, "kubelet/sync/probeworkers.py")
MOUNTING = Component(KUBELET, "kubelet/sync/mounting.py")
TRUST_BUNDLES = Component(KUBELET, "kubelet/objects/trustbundles.py")
PREPARING = Component(KUBELET, "kubelet/dra/manager.py")
STOPPING = Component(KUBELET, "kubelet/sync/stopping.py")
EVICTION = Component(KUBELET, "kubelet/node/eviction.py")
NODE_STATUS = Component(KUBELET, "kubelet/node/status.py")

# Keyed by the source component that an event reports.
COMPONENTS = {
    "default-scheduler": SCHEDULING,
    "deployment-controller": DEPLOYMENT,
    "replicaset-controller": REPLICA_SET,
    "replication-controller": REPLICA_SET,
    "replicationcontroller-controller": REPLICA_SET,  # appears in events from earlier releases
    "statefulset-controller": STATEFUL_SET,
    "daemonset-controller": DAEMON_SET,
    "job-controller": JOB,
    "cronjob-controller": CRON_JOB,
    "horizontal-pod-autoscaler": AUTOSCALER,
    "endpointslice-controller": SLICES,
    "persistentvolume-controller": BINDER,
    "attachdetach-controller": ATTACHING,
    "garbage-collector-controller": GARBAGE,
    "resource_claim": RESOURCE_CLAIMS,
    "node-controller": NODE_HEALTH,
    "taint-eviction-controller": TAINT_EVICTION,
    "service-controller": BALANCERS,
    "hardway.dev/local-path": LOCAL_PATH,
    "ingress-controller": INGRESS_RULES,
    "ingress-starter": INGRESS_START,
    KUBELET: STARTING,
}
# Keyed by the reason of a kubelet event.
KUBELET_REASONS = {
    **dict.fromkeys(("Pulling", "Pulled", "ErrImageNeverPull", "FailedToRetrieveImagePullSecret"), IMAGES),
    "SubstituteImage": IMAGES,
    **dict.fromkeys(("Unhealthy", "ProbeWarning"), PROBES),
    **dict.fromkeys(("Killing", "FailedPreStopHook"), STOPPING),
    **dict.fromkeys(("BackOff", "FailedKillPod", "FailedSync", "DeadlineExceeded"), POD_WORKER),
    "FailedPrepareDynamicResources": PREPARING,
    "FailedMount": MOUNTING,
    "Evicted": EVICTION,
}
# Maps each kind to the component that writes its status or creates its child objects.
KINDS = {
    "Deployment": DEPLOYMENT,
    "ReplicaSet": REPLICA_SET,
    "ReplicationController": REPLICA_SET,
    "StatefulSet": STATEFUL_SET,
    "DaemonSet": DAEMON_SET,
    "Job": JOB,
    "CronJob": CRON_JOB,
    "HorizontalPodAutoscaler": AUTOSCALER,
    "PodDisruptionBudget": DISRUPTION,
    "CertificateSigningRequest": SIGNING,
    "PersistentVolume": BINDER,
    "APIService": AGGREGATION,
    "Service": SLICES,
    "Node": NODE_STATUS,
    "Pod": POD_STATUS,
}
