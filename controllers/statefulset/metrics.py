"""The gauges that compare each StatefulSet's unavailable pods with its `maxUnavailable` (KEP-961)."""

from apimachinery import objects
from componentbase import metrics
from controllers.statefulset.plan import View, count_unavailable

_LABELS = ("statefulset_namespace", "statefulset_name", "pod_management_policy")
_POLICIES = ("OrderedReady", "Parallel")
MAX_UNAVAILABLE = metrics.gauge(
    "statefulset_controller_statefulset_max_unavailable",
    "Number of pods that a rolling update of the StatefulSet may leave unavailable",
    _LABELS,
)
UNAVAILABLE = metrics.gauge(
    "statefulset_controller_statefulset_unavailable_replicas",
    "Number of the StatefulSet's replicas that are missing or unavailable",
    _LABELS,
)


def report(view: View) -> None:
    key = objects.key(view.stateful_set)
    forget(key)  # a set of the same name may have had the other policy
    if view.max_unavailable is not None:
        policy = objects.spec(view.stateful_set).get("podManagementPolicy", _POLICIES[0])
        labels = (*objects.split_key(key), policy)
        MAX_UNAVAILABLE.labels(*labels).set(view.max_unavailable)
        UNAVAILABLE.labels(*labels).set(count_unavailable(view))


def forget(key: str) -> None:
    for gauge in (MAX_UNAVAILABLE, UNAVAILABLE):
        for policy in _POLICIES:
            gauge.remove(*objects.split_key(key), policy)
