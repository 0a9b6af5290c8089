"""Lab checks that the worker nodes can run pods, and that those pods are reachable.

The check starts a small web server pod on each node, and deletes these pods when it finishes.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from deploy.access import probes, readiness
from deploy.access.api import APIError
from deploy.advice import kubectl
from deploy.bringup.finding import Finding
from deploy.bringup.imagegoals import Building, ImageImport
from deploy.gateway.plan import router_host
from deploy.images import standard
from deploy.plan import configs
from deploy.plan.state import IMAGES
from deploy.system.background import Background
from deploy.topology import Host
from hardway.labs import given
from hardway.labs.check.crashes import last_words
from hardway.labs.check.verdict import Observations, Problem, on
from hardway.labs.check.work import Work
from hardway.probes import network
from hardway.probes.facts import HostFacts
from hardway.probes.hosts import NotInspected, inspect
from ociimage import ownimages

PODS = "/api/v1/namespaces/kube-system/pods"
PORT = 8080
POD_SECONDS = 900  # deadline that stops the pod if the check is killed before it can clean up
UNINITIALIZED = "node.cloudprovider.kubernetes.io/uninitialized"
STARTING = ("ContainerCreating", "PodInitializing")


def images(work: Work, archive_name: str) -> Observations:
    """Check that each worker has imported the images from the archive `basic` or `clusterdns`."""
    is_basic = archive_name == "basic"
    archive = standard.basic(work.plan.state.images) if is_basic else work.plan.daemons_image
    building = Building(archive_name, Background("", lambda: None), archive)
    command = (
        f"for image in {IMAGES}/{archive_name}*.tar; do ctr --namespace k8s.io images import $image; done"
    )
    for host in work.plan.topology.nodes:
        present = ImageImport(work.plan, host, building).present()
        if isinstance(present, str):
            yield Problem(f"{host.name}: {present}", may_pass=True)
            continue
        # The reader may have imported our own image from older sources, with another tag or a legacy name.
        repositories = {ownimages.current_name(name).rpartition(":")[0] for name in present}
        # Older archives lack these names, and nodes can pull them.
        repositories |= {name.rpartition(":")[0] for name in (ownimages.BUSYBOX, ownimages.SANDBOX)}
        missing = [name for name in archive.references if name.rpartition(":")[0] not in repositories]
        if missing:
            text = f"{host.name}: the image {missing[0]} is not imported"
            yield Problem(text, f"Type {on(host.name, command)}", is_absent=True)
        else:
            yield None


def _specs(work: Work) -> dict[str, Any]:
    return {node["metadata"]["name"]: node["spec"] for node in work.api.get("/api/v1/nodes")["items"]}


def registered(work: Work) -> Observations:
    """Check that each worker has registered a Node, and that the Node has a pod CIDR."""
    specs = _specs(work)
    for host in work.plan.topology.nodes:
        if host.name not in specs:
            log = last_words(work.plan.state, host.name, "kubelet")
            yield Problem(f"{host.name}: its kubelet has not registered a Node", log, may_pass=True)
        elif not specs[host.name].get("podCIDR"):
            yield Problem(f"{host.name}: the controller manager has not assigned it a podCIDR", may_pass=True)
        else:
            yield None


def _inspected(work: Work, host: Host, judge: Callable[[HostFacts], Finding | None]) -> Problem | None:
    """Run one of the checks of `hardway why` against a host's settings, and return the problem or None."""
    try:
        finding = judge(inspect(work.plan.topology, work.plan.state, host, chooser=work.chooser))
    except NotInspected as error:
        return Problem(f"{host.name} could not be checked: {error}", may_pass=True)
    return Problem(str(finding), finding.fix) if finding else None


def pod_ranges(work: Work) -> Observations:
    """Check that each worker's CNI configuration assigns pod addresses from that node's pod CIDR.

    This must run before the check creates any test pod, because the first pod sets the bridge's address.
    """
    specs = _specs(work)
    for host in work.plan.topology.nodes:
        cidr = specs[host.name]["podCIDR"]
        fill = f"sed s,{given.POD_RANGE},{cidr}, {given.copy_of(configs.CNI_CONF)}"
        fix = f"Type {on(host.name, f'{fill} | install -D -m 600 /dev/stdin {configs.CNI_CONF}')}"
        file = min(work.file(host, configs.CNI_CONF).parent.glob("*.conflist"), default=None)
        if file is None:
            yield Problem(f"{host.name}: {configs.CNI_CONF} is absent", fix, is_absent=True)
        elif network.bridge_config(file.read_text(errors="replace")) is None:
            yield Problem(f"{host.name}: {file.name} must be JSON that defines a bridge and its range", fix)
        else:
            yield _inspected(work, host, partial(network.pod_range, cidr=cidr))


def ready(work: Work) -> Observations:
    """Check that each node is Ready."""
    for host in work.plan.topology.nodes:
        reason = readiness.node_problem(work.api, host.name, since="")
        yield Problem(f"{host.name} is not Ready: {reason}", may_pass=True) if reason else None


def confirmed(work: Work) -> Observations:
    """Check that the cloud controller manager has removed the `uninitialized` taint from every node."""
    for name, spec in _specs(work).items():
        is_new = any(taint["key"] == UNINITIALIZED for taint in spec.get("taints") or ())
        yield Problem(f"{name} still has the taint {UNINITIALIZED}", may_pass=True) if is_new else None


def _own_pod(work: Work, host: Host) -> Any:
    """Return the test pod on a node, creating it on the first call."""
    if host.name not in work.pods:
        if not work.has_bridge(host):
            work.without_bridge.add(host)
        # httpd would ignore SIGTERM if it ran as PID 1.
        script = f"trap exit TERM; httpd -f -p {PORT} -h /etc & wait"
        spec = {
            "nodeName": host.name,
            "tolerations": [{"operator": "Exists"}],
            "automountServiceAccountToken": False,
            "activeDeadlineSeconds": POD_SECONDS,
            "containers": [{"name": "web", "image": "busybox:1.35", "command": ["sh", "-c", script]}],
        }
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "lab-check-"}, "spec": spec}
        work.pods[host.name] = f"{PODS}/{work.api.request('POST', PODS, pod)['metadata']['name']}"
    return work.api.get(work.pods[host.name])


def pods_start(work: Work) -> Observations:
    """Check that a test pod starts and gets an IP address on each node."""
    for host in work.plan.topology.nodes:
        pod = _own_pod(work, host)
        if pod["status"].get("phase") == "Running" and pod["status"].get("podIP"):
            yield None
            continue
        selector = f"involvedObject.name={pod['metadata']['name']},type=Warning"
        events = work.api.get(f"/api/v1/namespaces/kube-system/events?fieldSelector={selector}")["items"]
        why = events[-1]["message"] if events else f"it is {pod['status'].get('phase')}"
        yield Problem(f"{host.name}: a new pod does not start: {why}", may_pass=True)


def logs(work: Work) -> Observations:
    """Check that the API server can return the log of the test pod on each node."""
    for node, path in work.pods.items():
        try:
            work.api.text(f"{path}/log")
        except APIError as error:
            yield Problem(f"{node}: `kubectl logs` fails: {error}", may_pass=True)
        else:
            yield None


def routes(work: Work) -> Observations:
    """Check that each node's test pod is reachable from another node."""
    hosts = work.plan.topology.nodes
    for host in (*hosts, router_host(work.plan.topology)):
        yield _inspected(work, host, network.forwarding)
    for index, host in enumerate(hosts):
        caller, address = hosts[index - 1], _own_pod(work, host)["status"].get("podIP", "")
        if reason := probes.http_problem(work.access(caller), address, PORT, "/hostname"):
            text = f"{caller.name} cannot reach a pod on {host.name}: {reason}"
            yield Problem(text, "`on router ip route` shows the routes", may_pass=True)


def services(work: Work) -> Observations:
    """Check that each node can reach the `kubernetes` Service at its cluster IP."""
    address = str(work.plan.topology.network.services[1])
    for host in work.plan.topology.nodes:
        yield _inspected(work, host, network.bridge_filter)
        if reason := probes.http_problem(work.access(host), address, 443, "/livez", work.api.context):
            text = f"{host.name}: kubeproxy does not route to the kubernetes Service: {reason}"
            yield Problem(text, last_words(work.plan.state, host.name, "kubeproxy"), may_pass=True)


def dns(work: Work) -> Observations:
    """Check that each node can resolve the `kubernetes` Service through the cluster's DNS server."""
    settings = work.plan.topology.network
    name = f"kubernetes.default.svc.{settings.cluster_domain}"
    for host in work.plan.topology.nodes:
        if reason := probes.dns_problem(work.network(host), settings.cluster_dns, name):
            fix = f"`{kubectl('get pods --namespace=kube-system')}` shows the server's pods"
            yield Problem(f"{host.name}: cluster DNS does not respond: {reason}", fix, may_pass=True)
        else:
            yield None


def pods(work: Work, *selectors: str) -> Observations:
    """Check that no pod that matches these label selectors is failing. There may be no such pods."""
    nodes = _specs(work)
    fix = "Delete the objects that the step created, and paste its block again"
    for selector in selectors:
        for pod in work.api.get(f"/api/v1/namespaces/default/pods?labelSelector={selector}")["items"]:
            name, node = pod["metadata"]["name"], pod["spec"].get("nodeName")
            if pod["metadata"].get("deletionTimestamp"):
                continue
            if node and node not in nodes:
                yield Problem(f"the pod {name} is waiting for the node {node}, which does not exist", fix)
            elif failure := _failure(pod):
                yield Problem(f"the pod {name} is failing: {failure}", fix)
    yield None  # the page deletes these pods in a later step


def _failure(pod: Any) -> str:
    """Return why one of a pod's containers cannot start or keeps exiting, or "" if all are fine."""
    for status in pod["status"].get("containerStatuses") or ():
        waiting, ended = status["state"].get("waiting"), status["state"].get("terminated")
        if waiting and waiting.get("reason") not in STARTING:
            return f"{waiting.get('reason')}: {waiting.get('message', '')}"
        if ended and status["restartCount"] and ended.get("reason") != "Unknown":  # as after a reboot
            return f"{ended.get('reason')}: {ended.get('message') or 'see `kubectl logs`'}"
    return ""
