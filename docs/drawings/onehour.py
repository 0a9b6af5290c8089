"""The pictures of lab 00: its one host, after each of the steps that add a daemon."""

from __future__ import annotations

from componentbase import wellknown
from docs.drawings.canvas import LATER, NEW, PRESENT, Box, Canvas, look_at

KUBELET, ETCD, API_SERVER, CONTROLLERS, SCHEDULER, PROXY = STEPS = range(1, 7)

CLIENTS_TOP, SERVER_TOP, HEIGHT = 44, 134, 46
SERVER = Box(24, SERVER_TOP, 540, HEIGHT)


def host(step: int | None) -> Canvas:
    """The host with what `step` adds. Without a step, it is the finished host."""
    title = f"The host after step {step}" if step else "The six daemons of Kubernetes on one host"
    canvas = Canvas(title, 384)
    now = step or len(STEPS) + 1
    canvas.host(Box(10, 10, 740, 338), "solo", "one Linux host")
    _control_plane(canvas, now)
    _node(canvas, now)
    legend = "An arrow leads from the program that acts. "
    legend += f"Orange is new in step {step}." if step else "The numbers are the steps of this lab."
    canvas.text((380, 366), legend, "note")
    return canvas


def _control_plane(canvas: Canvas, now: int) -> None:
    look = look_at(now, API_SERVER)
    canvas.part(
        SERVER, "3. API server", f"checks, stores and serves objects, on port {wellknown.API_PORT}", look=look
    )
    store = Box(606, SERVER_TOP, 130, HEIGHT)
    canvas.part(store, "2. etcd", "remembers", look=look_at(now, ETCD))
    canvas.arrow(SERVER.right, store.left, look=look)
    clients = (
        ("you, with kubectl", "say what you want", API_SERVER),
        ("4. controller manager", "makes the missing pods", CONTROLLERS),
        ("5. scheduler", "gives each pod a node", SCHEDULER),
    )
    for number, (name, job, step) in enumerate(clients):
        box = Box(24 + 186 * number, CLIENTS_TOP, 168, HEIGHT)
        canvas.part(box, name, job, look=look_at(now, step))
        canvas.arrow(box.bottom, (box.bottom[0], SERVER.y), look=look_at(now, step))


def _node(canvas: Canvas, now: int) -> None:
    proxy, kubelet = Box(24, 214, 168, HEIGHT), Box(396, 214, 168, HEIGHT)
    runtime, rules = Box(606, 214, 130, HEIGHT), Box(24, 290, 168, HEIGHT)
    pods, manifest = Box(606, 290, 130, HEIGHT), Box(226, 214, 136, HEIGHT)
    first, last = look_at(now, KUBELET), look_at(now, PROXY)
    canvas.part(kubelet, "1. kubelet", "keeps pods running", look=first)
    canvas.file(manifest, "hello.yaml", "a static pod", look=first)
    canvas.part(runtime, "containerd", "starts containers", look=PRESENT)
    canvas.part(pods, "pods", "your programs", look=first)
    canvas.arrow(kubelet.left, manifest.right, look=first)
    canvas.arrow(kubelet.right, runtime.left, look=first)
    canvas.arrow(runtime.bottom, pods.top, look=first)
    canvas.arrow(kubelet.top, (kubelet.top[0], SERVER.bottom[1]), look=look_at(now, SCHEDULER))
    canvas.part(proxy, "6. kube-proxy", "keeps the rules current", look=last)
    canvas.file(rules, "NAT rules", "a Service's address", look=last)
    canvas.arrow(proxy.top, (proxy.top[0], SERVER.bottom[1]), look=last)
    canvas.arrow(proxy.bottom, rules.top, look=last)
    canvas.arrow(rules.right, pods.left, look=last)
    if last != LATER:
        canvas.text((400, 301), "the kernel sends each connection to one of the pods", "note")


def objects() -> Canvas:
    """A Deployment with what it owns, and the Service that selects its pods."""
    canvas = Canvas("A Deployment owns a ReplicaSet, which owns pods. A Service selects them by a label", 230)
    deployment, replica_set = Box(10, 82, 130, 56), Box(196, 82, 140, 56)
    service = Box(630, 82, 120, 56)
    canvas.part(deployment, "Deployment", "web")
    canvas.part(replica_set, "ReplicaSet", "3 of this version")
    canvas.part(service, "Service", "web", look=NEW)
    canvas.arrow(deployment.right, replica_set.left)
    canvas.text((167, 98), "owns", "note")
    for number in range(3):
        pod = Box(410, 20 + 66 * number, 136, 48)
        canvas.part(pod, "Pod", "label app=web")
        canvas.arrow(replica_set.right, (386, replica_set.right[1]), (386, pod.left[1]), pod.left)
        canvas.arrow(service.left, (570, service.left[1]), (570, pod.right[1]), pod.right, look=NEW)
    canvas.text((361, 98), "owns", "note")
    canvas.text((600, 98), "selects", "note")
    canvas.text((380, 216), "All six are objects in the API. Only the pods have processes.", "note")
    return canvas
