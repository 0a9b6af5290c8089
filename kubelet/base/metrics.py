"""The kubelet's counters and histograms, with the names and labels of Kubernetes.

Gauges that describe the present state are computed for each request (`kubelet.server.gauges`).
"""

from __future__ import annotations

from componentbase import metrics

_OPERATION = ("operation_type",)
_START_BUCKETS = (0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 600, 1200, 3600)

RUNTIME_CALLS = metrics.counter("kubelet_runtime_operations_total", "Calls to the runtime.", _OPERATION)
RUNTIME_ERRORS = metrics.counter(
    "kubelet_runtime_operations_errors_total", "Calls to the runtime that failed.", _OPERATION
)
RUNTIME_SECONDS = metrics.histogram(
    "kubelet_runtime_operations_duration_seconds", "The time of a call to the runtime.", _OPERATION
)
RELIST_SECONDS = metrics.histogram("kubelet_pleg_relist_duration_seconds", "The time of one relist.")
RELIST_INTERVAL = metrics.histogram("kubelet_pleg_relist_interval_seconds", "The time between two relists.")
STEP_SECONDS = metrics.histogram(
    "kubelet_pod_worker_duration_seconds", "The time of one step of a pod: create, sync or kill.", _OPERATION
)
START_SECONDS = metrics.histogram(
    "kubelet_pod_start_duration_seconds", "The time from seeing a pod until it runs.", (), _START_BUCKETS
)
CGROUP_SECONDS = metrics.histogram(
    "kubelet_cgroup_manager_duration_seconds", "The time to set the limits of a pod's cgroup.", _OPERATION
)
VOLUME_SECONDS = metrics.histogram(
    "storage_operation_duration_seconds",
    "The time to set up a volume.",
    ("migrated", "operation_name", "status", "volume_plugin"),
)
SANDBOXES = metrics.counter("kubelet_started_pods_total", "Attempts to start a pod's sandbox.")
SANDBOX_ERRORS = metrics.counter("kubelet_started_pods_errors_total", "Sandboxes that did not start.")
STARTS = metrics.counter(
    "kubelet_started_containers_total", "Attempts to start a container.", ("container_type",)
)
START_ERRORS = metrics.counter(
    "kubelet_started_containers_errors_total", "Containers that did not start.", ("code", "container_type")
)
EXITS = metrics.counter(
    "kubelet_terminated_containers_total",
    "Containers that have exited.",
    ("container_type", "exit_code", "reason"),
)
ADMISSIONS = metrics.counter(
    "kubelet_pod_level_resources_admission_total",
    "Pods that were admitted, by where they state their resources.",
    ("config_mode", "qos_class"),
)
MEMORY_MIN = metrics.gauge("kubelet_memory_qos_node_memory_min_bytes", "Protected memory of Guaranteed pods.")
MEMORY_LOW = metrics.gauge("kubelet_memory_qos_node_memory_low_bytes", "Protected memory of Burstable pods.")
DEFERRED_RESIZE_SECONDS = metrics.histogram(
    "kubelet_pod_deferred_resize_duration_seconds",
    "The time for which a resize was deferred, until it was accepted, reverted or terminated.",
    ("priority_bucket", "resolution"),
    (5, 10, 15, 20, 30, 45, 60, 90, 120, 150, 180, 300, 600, 1200, 1800, 3600),
)
REJECTIONS = metrics.counter("kubelet_admission_rejections_total", "Pods that were rejected.", ("reason",))
PLUGIN_REGISTRATIONS = metrics.counter(
    "kubelet_device_plugin_registration_total", "Registrations of device plugins.", ("resource_name",)
)
DEVICE_ALLOCATION_SECONDS = metrics.histogram(
    "kubelet_device_plugin_alloc_duration_seconds", "The time of a plugin's Allocate.", ("resource_name",)
)

# These counters are older than the suffix `_total`, which prometheus_client gives every counter. So they are
# kept as gauges, and `/metrics` corrects their type.
UNSUFFIXED_COUNTERS = (
    "kubelet_evictions",
    "kubelet_certificate_manager_client_expiration_renew_errors",
    "kubelet_server_expiration_renew_errors",
)
EVICTIONS = metrics.gauge(UNSUFFIXED_COUNTERS[0], "Pods that were evicted.", ("eviction_signal",))
CLIENT_RENEW_ERRORS = metrics.gauge(UNSUFFIXED_COUNTERS[1], "Failed requests for a client certificate.")
SERVER_RENEW_ERRORS = metrics.gauge(UNSUFFIXED_COUNTERS[2], "Failed requests for a serving certificate.")
