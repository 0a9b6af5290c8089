"""Checks the tutorial's binaries, systemd units and running cluster (chapters 2, 7 to 9 and 12)."""

from __future__ import annotations

import base64
from typing import Any

from apimachinery import leases
from apimachinery import objects as o
from hardway.barecheck import network
from hardway.barecheck.facts import (
    CONTROL_PLANE,
    JUMPBOX,
    NODES,
    SECRET,
    SERVER,
    SHIM,
    WORKER,
    Facts,
    Missing,
    Problem,
    input_files,
)

DOWNLOADS = {
    "client": ("etcdctl", "kubectl"),
    "cni-plugins": ("bridge",),
    "controller": ("etcd", *CONTROL_PLANE),
    "worker": (*WORKER, "runc"),
}
SETTLED = 20.0  # seconds; a crash-looping unit is briefly active after each restart
PROBE_TIME = 45.0  # seconds that can pass between reading the leases and the end of the slowest probe


def downloads(facts: Facts) -> None:
    """Check chapter 2: the jumpbox has the downloaded binaries, and kubectl is installed."""
    for folder, names in DOWNLOADS.items():
        for name in names:
            facts.program(JUMPBOX, f"{facts.hosts[JUMPBOX].folder}/downloads/{folder}/{name}")
    facts.program(JUMPBOX, "/usr/local/bin/kubectl")


def _runs(facts: Facts, host: str, name: str) -> None:
    """Raise Problem unless a systemd unit is installed with all its files, enabled and running."""
    unit = facts.hosts[host].units[name]
    state = unit["state"]
    if state["LoadState"] == "not-found":
        raise Missing(host, f"systemd cannot find {name}.service", "It looks in /etc/systemd/system.")
    if state["NeedDaemonReload"] == "yes":
        raise Problem(host, f"{name}.service has changed since the last `systemctl daemon-reload`")
    if unit["ignored"]:
        fix = "If that line has a flag, the line before it must end with a backslash."
        raise Problem(host, f"systemd ignored a line: {unit['ignored']}", fix)
    if state["LoadState"] != "loaded" or not unit["argv"]:
        raise Problem(
            host, f"{name}.service is not loaded ({state['LoadState']})", f"See `systemctl status {name}`."
        )
    if unit["argv"][0].startswith("/"):
        facts.program(host, unit["argv"][0])
    for path in input_files(unit["argv"]):
        facts.file(host, path)
    if state["ActiveState"] == "inactive":
        raise Missing(host, f"{name} is not started")
    if state["ActiveState"] != "active":
        raise _blame(
            facts, host, name, f"{name} is not running: it is {state['ActiveState']} ({state['SubState']})"
        )
    if state["NRestarts"] != "0" and unit["age"] < SETTLED:
        raise _blame(facts, host, name, f"{name} has exited, and systemd has just started it again")
    if state["UnitFileState"] == "disabled":
        raise Missing(host, f"{name} is not enabled", "It will not start when the host boots.")


def _blame(facts: Facts, host: str, name: str, what: str) -> Problem:
    """Return a Problem for a symptom, with a hint from the state or log of the unit that likely caused it."""
    unit = facts.hosts[host].units[name]
    if unit["newer"]:
        return Problem(host, what, f"{name} has not been restarted since {unit['newer'][0]} changed.")
    if unit["complaint"]:
        return Problem(host, what, f"`journalctl -u {name}` shows: {unit['complaint']}")
    return Problem(
        host, what, f"If {name} has just started, check again. Otherwise see `journalctl -u {name}`."
    )


def _body(facts: Facts, query: str, unit: str = "kube-apiserver") -> Any:
    response = facts.hosts[SERVER].responses[query]
    if response["error"]:
        raise _blame(facts, SERVER, unit, f"a request to {unit} failed: {response['error']}")
    return response["body"]


def _objects(facts: Facts, query: str) -> dict[str, Any]:
    return {each["metadata"]["name"]: each for each in _body(facts, query).get("items") or ()}


def etcd(facts: Facts) -> None:
    """Check chapter 7: etcd is running and responds to requests."""
    _runs(facts, SERVER, "etcd")
    _body(facts, "etcd", "etcd")


def control_plane(facts: Facts) -> None:
    """Check chapter 8: the control plane is running and working.

    The API server must respond and be authorized to call kubelets. The scheduler and controller manager must
    hold their leader leases.
    """
    for name in CONTROL_PLANE:
        _runs(facts, SERVER, name)
    leaders = leases.by_name(_body(facts, "leases"), facts.now.timestamp() - PROBE_TIME)
    for name in CONTROL_PLANE[1:]:
        leads = name in leaders and leaders[name].is_held
        if not leads and "--leader-elect=false" not in facts.hosts[SERVER].units[name]["argv"]:
            raise _blame(facts, SERVER, name, f"{name} is running, but does not hold its leader Lease")
    review = _body(facts, "access")
    if not review["status"].get("allowed"):
        what = f"no role lets the API server's user {review['spec']['user']} call kubelets (nodes/proxy)"
        raise Missing(SERVER, what, "`kubectl logs` and `exec` need it: see kube-apiserver-to-kubelet.yaml.")


def workers(facts: Facts) -> None:
    """Check chapter 9: both nodes are Ready, and the API server can reach their kubelets."""
    for name in NODES:
        network.pod_network(facts, name)
        facts.program(name, "/usr/local/bin/runc")
        if not facts.hosts[name].has_shim:
            fix = "The node would be Ready, but containerd could not start any pod."
            raise Missing(name, f"there is no program {SHIM} on the PATH", fix)
        facts.file(name, "/etc/containerd/config.toml")
        for unit in WORKER:
            _runs(facts, name, unit)
        if (node := _objects(facts, "nodes").get(name)) is None:
            raise _blame(facts, name, "kubelet", "the kubelet is running, but has not registered its node")
        if (ready := o.condition(node, "Ready") or {}).get("status") != "True":
            raise _blame(
                facts, name, "kubelet", f"the node is not ready: {ready.get('message', 'it has no status')}"
            )
        if error := facts.hosts[SERVER].responses[name]["error"]:
            raise _blame(facts, name, "kubelet", f"the API server cannot call the kubelet: {error}")


def smoke_test(facts: Facts) -> None:
    """Check chapter 12: the test Secret is encrypted in etcd, and nginx is reachable on a node port."""
    if not (stored := _body(facts, "etcd", "etcd").get("kvs")):
        raise Missing(JUMPBOX, f"there is no Secret {SECRET}")
    if not base64.b64decode(stored[0]["value"]).startswith(b"k8s:enc:"):
        fix = "It is encrypted when an API server with --encryption-provider-config writes it."
        raise Problem(SERVER, f"etcd stores the Secret {SECRET} as plain text", fix)
    if error := facts.hosts[SERVER].responses["secret"]["error"]:
        fix = "It needs the key that the Secret was encrypted with. Each run of chapter 6 creates a new key."
        raise Problem(SERVER, f"the API server cannot read the Secret {SECRET}: {error}", fix)
    if not (pods := _objects(facts, "pods")):
        raise Missing(JUMPBOX, "there is no pod with the label app=nginx")
    for name, pod in pods.items():
        if o.condition_status(pod, "Ready") != "True":
            states = (
                each["state"].get("waiting", {}) for each in pod["status"].get("containerStatuses") or ()
            )
            reason = next((each.get("reason") for each in states), "") or pod["status"]["phase"]
            raise Problem(
                JUMPBOX, f"pod {name} is not ready: {reason}", f"See `kubectl describe pod {name}`."
            )
    if (service := _objects(facts, "services").get("nginx")) is None:
        raise Missing(JUMPBOX, "there is no Service nginx")
    if service["spec"]["type"] not in ("NodePort", "LoadBalancer"):
        raise Problem(
            JUMPBOX, f"the Service nginx has the type {service['spec']['type']}, so it has no node port"
        )
    if error := facts.hosts[SERVER].responses["node port"]["error"]:
        port = service["spec"]["ports"][0]
        fix = f"It forwards to port {port['targetPort']} of the pod. See also `journalctl -u kube-proxy`."
        node = next(iter(pods.values()))["spec"]["nodeName"]
        raise Problem(node, f"the node port {port['nodePort']} does not respond: {error}", fix)
