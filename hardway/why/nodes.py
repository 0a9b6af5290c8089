"""Explains why a node is not ready or does not accept pods."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.advice import hardway, kubectl
from hardway.why import budgets
from hardway.why import components as by
from hardway.why.chain import Chain, Step
from hardway.why.clusterstate import ClusterState
from kubeclient.resources import LEASES

# A kubelet renews its lease four times per lease duration, so after this fraction of the duration it has
# missed two renewals.
OVERDUE = 0.6
PRESSURES = {"MemoryPressure": "memory", "DiskPressure": "disk space", "PIDPressure": "process ids"}


def node(cluster: ClusterState, obj: Object) -> Chain:
    for taint in o.spec(obj).get("taints") or ():
        if not taint["key"].startswith("node.kubernetes.io/"):
            shown = f"{taint['key']}={taint.get('value', '')}:{taint['effect']}"
            cluster.note(f"Node {o.name(obj)} has the taint {shown}.")
    return down(cluster, obj) or _pressure(obj) or _cordoned(cluster, obj)


def down(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if the node is not ready or its kubelet has stopped reporting."""
    ready = o.condition(obj, "Ready") or {}
    if silent := _silent(cluster, obj, ready):
        return silent
    if ready.get("status") == "True":
        return []
    words, name = ready.get("message", ""), o.name(obj)
    if "runtime is down" in words or "PLEG" in words:
        title, advice = "Its container runtime is not responding", _inspection_advice(name, "containerd")
        advice += " Also check the runtime's endpoint in the kubelet's configuration."
        return [Step(obj, title, by.NODE_STATUS, words, advice, silent="containerd")]
    if "network" in words.lower():
        advice = f"Install a pod network, or see its configuration in /etc/cni/net.d on {name}."
        return [Step(obj, "Its pod network is not ready", by.NODE_STATUS, words, advice)]
    return [
        Step(
            obj,
            "Its kubelet reports that it is not ready",
            by.NODE_STATUS,
            words,
            _inspection_advice(name, "kubelet"),
        )
    ]


def _silent(cluster: ClusterState, obj: Object, ready: Object) -> Chain:
    lease = o.spec(cluster.get(LEASES, "kube-node-lease", o.name(obj)) or {})
    silence = cluster.since(lease.get("renewTime"))
    overdue = bool(lease.get("renewTime")) and silence > OVERDUE * lease.get("leaseDurationSeconds", 40)
    if not overdue and ready.get("status") in ("True", "False"):
        return []
    words = f"It renewed its lease last {silence:.0f} s ago." if overdue else ready.get("message", "")
    title = "Its kubelet is not running, or cannot use the API"
    advice = (
        f"{_inspection_advice(o.name(obj), 'kubelet')} If the host does not respond, see "
        f"`{hardway('status')}`."
    )
    return [Step(obj, title, by.NODE_HEALTH, words, advice, silent=by.KUBELET)]


def _inspection_advice(host: str, unit: str) -> str:
    return f"On {host}, see `systemctl status {unit}` and `journalctl -u {unit}`."


def _pressure(obj: Object) -> Chain:
    for kind, resource in PRESSURES.items():
        if o.condition_status(obj, kind) == "True":
            advice = "Free up this resource, or check `evictionHard` in the kubelet's configuration."
            words = f"{kind}: {(o.condition(obj, kind) or {}).get('message', '')}"
            return [Step(obj, f"It is low on {resource}, and is evicting pods", by.EVICTION, words, advice)]
    if o.condition_status(obj, "NetworkUnavailable") == "True":
        words = (o.condition(obj, "NetworkUnavailable") or {}).get("message", "")
        return [Step(obj, "There is no route to its pods", by.ROUTES, words)]
    return []


def _cordoned(cluster: ClusterState, obj: Object) -> Chain:
    if not o.spec(obj).get("unschedulable"):
        return []
    if cluster.is_subject(obj) and (blocked := budgets.drain(cluster, obj)):
        return blocked
    uncordon = kubectl("uncordon", o.name(obj))
    advice = f"When maintenance is finished, run `{uncordon}` to allow new pods again."
    return [Step(obj, "It is cordoned, so it does not accept new pods", by.CORDON, advice=advice)]
