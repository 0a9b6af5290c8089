"""Draws the pictures of the part "Operate", one for each lab."""

from __future__ import annotations

from docs.drawings.canvas import DOTTED, LATER, NEW, PRESENT, WIDTH, Box, Canvas
from docs.drawings.cluster import CONTROLLERS, WORKERS

MIDDLE = WIDTH / 2
BAR_HEIGHT = 32

Span = tuple[int, int, str, str]
"""A stretch of a time line: where it starts and ends, its words, and its look."""


def _time_line(canvas: Canvas, y: int, name: str, *spans: Span) -> None:
    canvas.text((12, y + BAR_HEIGHT / 2), name, "title left")
    for start, end, words, look in spans:
        canvas.part(Box(start + 2, y, end - start - 4, BAR_HEIGHT), words, look=look)


def _moment(canvas: Canvas, x: int, bottom: int, name: str, note: str = "") -> None:
    """Mark a moment above the time lines."""
    canvas.text((x, 20 if note else 36), name)
    canvas.text((x, 37), note, "note")
    canvas.line((x, 48), (x, bottom), look=DOTTED)


def _message(canvas: Canvas, start: float, end: float, y: float, words: str, look: str = PRESENT) -> None:
    canvas.arrow((start, y), (end, y), look=look)
    canvas.text(((start + end) / 2, y - 12), words, "small")


def _party(canvas: Canvas, x: int, bottom: int, name: str) -> None:
    """Draw one column of a sequence diagram."""
    canvas.part(Box(x - 75, 12, 150, 34), name)
    canvas.line((x, 46), (x, bottom), look=DOTTED)


def worker() -> Canvas:
    canvas = Canvas("What follows the loss of a worker", 262)
    lost, noticed, deleted, fenced, end = 130, 310, 480, 640, 750
    _moment(canvas, lost, 226, "the power fails")
    _moment(canvas, noticed, 226, "no heartbeat", "for 50 s")
    _moment(canvas, deleted, 226, "the toleration ends", "usually 300 s later")
    _moment(canvas, fenced, 226, "you add the taint", "out-of-service")
    rows: dict[str, list[Span]] = {
        "Node": [(lost, noticed, "still Ready", NEW), (noticed, end, "NotReady, and tainted", PRESENT)],
        "Service": [(lost, noticed, "some requests fail", NEW), (noticed, end, "avoids the pod", PRESENT)],
        "Deployment": [(lost, deleted, "lacks a pod", NEW), (deleted, end, "has a new pod", PRESENT)],
        "StatefulSet": [(lost, fenced, "lacks its pod", NEW), (fenced, end, "new pod", PRESENT)],
    }
    for row, (name, spans) in enumerate(rows.items()):
        _time_line(canvas, 60 + 42 * row, name, *spans)
    canvas.text((MIDDLE, 244), "Time runs to the right, and is not to scale.", "note")
    return canvas


def members() -> Canvas:
    canvas = Canvas("Three accidents of etcd, and their cures", 226)
    looks = {"votes": PRESENT, "alone": PRESENT, "dead": LATER, "empty": NEW}
    accidents = (
        ("one is killed", ("votes", "votes", "dead"), "etcd works.", "Start it again."),
        ("two are killed", ("alone", "dead", "dead"), "etcd stops. Pods run on.", "Start one again."),
        ("a disk is lost", ("votes", "votes", "empty"), "etcd works.", "Remove, add a learner, promote."),
    )
    for column, host in enumerate(CONTROLLERS):
        canvas.text((205 + 120 * column, 20), host.name, "note")
    for row, (name, states, effect, cure) in enumerate(accidents):
        frame = Box(10, 36 + 62 * row, 740, 54)
        canvas.rectangle(frame, "host")
        canvas.text((22, frame.y + 27), name, "title left")
        for column, state in enumerate(states):
            canvas.part(frame.inside(140 + 120 * column, 10, 110, 34), state, look=looks[state])
        canvas.text((520, frame.y + 18), effect, "left")
        canvas.text((520, frame.y + 37), cure, "note left")
    return canvas


def backup() -> Canvas:
    canvas = Canvas("A restore undoes all that came after the snapshot", 240)
    canvas.host(Box(10, 10, 550, 100), "the old etcd")
    canvas.host(Box(580, 10, 170, 100), "the new etcd")
    saved, worked, mistaken, restored = (Box(x, 42, 130, 52) for x in (24, 220, 416, 600))
    canvas.file(saved, "prices", "revision 900")
    canvas.file(worked, "prices, order", "revision 950")
    canvas.file(mistaken, "order", "revision 951")
    canvas.file(restored, "prices", "revision 1,000,900", look=NEW)
    _message(canvas, saved.right[0], worked.x, 68, "work")
    _message(canvas, worked.right[0], mistaken.x, 68, "mistake")
    snapshot = Box(290, 140, 180, 50)
    canvas.file(snapshot, "snapshot.db", "on another machine", look=NEW)
    canvas.arrow(saved.bottom, (saved.bottom[0], 165), snapshot.left, look=NEW)
    canvas.arrow(snapshot.right, (restored.bottom[0], 165), restored.bottom, look=NEW)
    canvas.text((190, 152), "save")
    canvas.text((565, 152), "restore, on each member")
    canvas.text((MIDDLE, 218), "The objects go back. The revision must not: clients have seen 951.", "note")
    return canvas


def drain() -> Canvas:
    canvas = Canvas("A budget makes a drain wait", 320)
    client, server, budget = 90, 370, 630
    _party(canvas, client, 306, "kubectl drain")
    _party(canvas, server, 306, "API server")
    _party(canvas, budget, 306, "the budget's status")
    rounds = (
        ("evict the first pod", "deleted", "1 may go", "both pods are ready", PRESENT),
        ("evict the second pod", "refused: try again later", "0 may go", "a new pod is starting", NEW),
        ("evict the second pod", "deleted", "1 may go", "the new pod is ready", PRESENT),
    )
    for row, (request, response, allowed, reason, look) in enumerate(rounds):
        y = 84 + 84 * row
        _message(canvas, client, server, y, request)
        _message(canvas, server, budget - 85, y + 15, "reads")
        canvas.file(Box(budget - 85, y - 9, 170, 48), allowed, reason, look=look)
        _message(canvas, server, client, y + 30, response, look)
    return canvas


def join() -> Canvas:
    canvas = Canvas("A kubelet trades a token for a certificate", 330)
    kubelet, server, you, manager = 90, 350, 510, 672
    _party(canvas, kubelet, 316, "the new kubelet")
    _party(canvas, server, 316, "API server")
    _party(canvas, you, 176, "you")
    _party(canvas, manager, 316, "controller manager")
    canvas.file(Box(kubelet - 75, 62, 150, 44), "1. makes a key", "which stays here")
    _message(canvas, kubelet, server, 138, "2. with the token: creates a CSR", NEW)
    _message(canvas, you, server, 168, "3. approve it")
    _message(canvas, manager, server, 214, "4. signs it with the authority's key")
    _message(canvas, server, kubelet, 248, "5. the certificate, in the CSR's status")
    _message(canvas, kubelet, server, 296, "6. with the certificate: creates its Node", NEW)
    return canvas


def certificates() -> Canvas:
    canvas = Canvas("Each end of a connection shows a certificate, and checks the other's", 262)
    connections = (
        (("kubectl", "admin.pem"), "all that you type", ("API server", "apiserver.pem")),
        (("kubelet", "kubelet.pem"), "heartbeats and watches", ("API server", "apiserver.pem")),
        (("API server", "apiserver-kubelet-client.pem"), "logs and exec", ("kubelet", "kubelet.pem")),
    )
    canvas.text((145, 20), "the client shows", "title")
    canvas.text((615, 20), "the server shows", "title")
    for row, (client, purpose, server) in enumerate(connections):
        y = 38 + 58 * row
        canvas.part(Box(30, y, 230, 48), *client)
        canvas.part(Box(500, y, 230, 48), *server, look=NEW if "apiserver.pem" in server else PRESENT)
        _message(canvas, 260, 500, y + 24, purpose)
    canvas.text((145, 224), "If this one is refused,", "note")
    canvas.text((145, 241), "look for the reason on the server.", "note")
    canvas.text((615, 224), "If this one is refused,", "note")
    canvas.text((615, 241), "the client prints the reason.", "note")
    return canvas


def upgrade() -> Canvas:
    canvas = Canvas("The order of an upgrade", 250)
    groups = (
        ("1. API servers", CONTROLLERS, "two always serve"),
        ("2. managers, schedulers", CONTROLLERS, "up to one minor version older"),
        ("3. kubelets, kube-proxies", WORKERS, "up to three minor versions older"),
    )
    _message(canvas, 10, 750, 30, "upgrade, one host at a time", NEW)
    for column, (name, hosts, note) in enumerate(groups):
        frame = Box(10 + 252 * column, 44, 236, 160)
        canvas.host(frame, name)
        for row, host in enumerate(hosts):
            canvas.part(frame.inside(14 + 44 * row, 34 + 32 * row, 120, 26), host.name)
        canvas.text((frame.middle[0], 188), note, "note")
    _message(canvas, 750, 10, 234, "roll back")
    return canvas


def static() -> Canvas:
    canvas = Canvas("A kubelet runs the control plane from files", 270)
    canvas.host(Box(10, 10, 630, 250), CONTROLLERS[0].name)
    files, kubelet, runtime = Box(24, 50, 190, 50), Box(260, 50, 110, 50), Box(260, 170, 110, 50)
    crictl, kubectl = Box(64, 177, 110, 36), Box(668, 57, 82, 36)
    canvas.file(files, "/etc/kubernetes/manifests", "one file for each daemon", look=NEW)
    canvas.part(kubelet, "kubelet", "a service")
    canvas.part(runtime, "containerd", "a service")
    canvas.part(crictl, "crictl", look=NEW)
    canvas.part(kubectl, "kubectl")
    canvas.host(Box(466, 26, 162, 220), "static pods")
    for row, name in enumerate(("API server", "etcd", "controller manager", "scheduler")):
        canvas.part(Box(476, 57 + 46 * row, 142, 36), name)
    canvas.arrow(files.right, kubelet.left, look=NEW)
    canvas.arrow(kubelet.bottom, runtime.top)
    canvas.arrow(crictl.right, runtime.left, look=NEW)
    canvas.arrow(kubectl.left, (618, 75))
    _message(canvas, 370, 476, 75, "mirror pods")
    _message(canvas, 370, 466, 195, "runs")
    return canvas


def kubeadm() -> Canvas:
    canvas = Canvas("The steps that kubeadm does, and those that it leaves to you", 190)
    steps = (
        ("you", "prepare each host", ("container runtime", "kubelet", "IP forwarding")),
        (
            "kubeadm init",
            "the control plane",
            ("certificates", "static pods", "DNS, kube-proxy"),
        ),
        ("you", "apply a pod network", ("the node is Ready", "DNS starts")),
        ("kubeadm join", "each further node", ("uses a bootstrap token", "gets a certificate")),
    )
    for column, (actor, step, results) in enumerate(steps):
        frame = Box(10 + 192 * column, 14, 164, 134)
        canvas.host(frame, actor, look=PRESENT if actor == "you" else NEW)
        canvas.part(frame.inside(6, 32, 152, 94), step, *results)
        if column > 0:
            canvas.arrow((frame.x - 28, frame.left[1]), frame.left)
    canvas.text((MIDDLE, 170), "kubeadm configures the cluster, but installs no program on a host.", "note")
    return canvas


def overlay() -> Canvas:
    canvas = Canvas("A packet between pods travels inside a packet between nodes", 230)
    first, second = WORKERS[:2]
    for x, host, pod, job in ((10, first, "sender", "packs"), (560, second, "target", "unpacks")):
        canvas.host(Box(x, 10, 190, 210), host.name, host.address)
        canvas.part(Box(x + 25, 44, 140, 46), f"pod {pod}")
        canvas.file(Box(x + 25, 156, 140, 48), "VXLAN device", job, look=NEW)
    canvas.arrow((105, 90), (105, 156))
    canvas.arrow((655, 156), (655, 90))
    canvas.arrow((175, 180), (585, 180), look=NEW)
    canvas.rectangle(Box(225, 66, 310, 98), f"file {NEW}", radius=0)
    canvas.text((MIDDLE, 86), f"UDP from {first.address} to {second.address}")
    canvas.part(Box(245, 106, 270, 46), "ping from sender to target", "with the addresses of the pods")
    canvas.text((MIDDLE, 200), "The network sees only the outer addresses.", "note")
    return canvas


def csi() -> Canvas:
    canvas = Canvas("A driver makes a volume and mounts it, but carries no data", 250)
    canvas.host(Box(10, 10, 170, 230), "the API")
    canvas.host(Box(290, 10, 460, 230), "a worker")
    canvas.file(Box(24, 44, 142, 34), "claim")
    canvas.file(Box(24, 92, 142, 34), "PersistentVolume")
    driver, kubelet = Box(310, 44, 140, 82), Box(610, 44, 124, 82)
    folder, pod = Box(310, 182, 140, 44), Box(610, 182, 124, 44)
    canvas.part(driver, "driver", look=NEW)
    canvas.part(kubelet, "kubelet")
    canvas.file(folder, "the volume", "here a folder")
    canvas.part(pod, "pod")
    _message(canvas, 166, 310, 61, "1. is seen by")
    canvas.arrow(driver.bottom, folder.top)
    canvas.text((388, 154), "2. makes", "small left")
    _message(canvas, 310, 166, 109, "3. creates")
    _message(canvas, 610, 450, 85, "4. CSI: mount it", NEW)
    canvas.arrow(kubelet.bottom, pod.top)
    canvas.text((680, 154), "5. starts", "small left")
    _message(canvas, 610, 450, 204, "6. reads and writes")
    return canvas


def mtls() -> Canvas:
    canvas = Canvas("The kubelet gets a certificate for a pod, and the key stays on the node", 250)
    canvas.host(Box(10, 10, 170, 230), "a worker")
    canvas.host(Box(290, 10, 220, 230), "the API")
    kubelet, volume, signer = Box(24, 44, 142, 116), Box(24, 186, 142, 44), Box(620, 44, 130, 116)
    canvas.part(kubelet, "kubelet", "makes the key")
    canvas.file(volume, "the pod's volume", "in memory")
    canvas.file(Box(304, 44, 192, 68), "PodCertificateRequest")
    canvas.file(Box(304, 126, 192, 34), "ClusterTrustBundle")
    canvas.part(signer, "signer", "has its own CA", look=NEW)
    _message(canvas, 166, 304, 62, "1. public key")
    _message(canvas, 620, 496, 78, "2. certificate", NEW)
    _message(canvas, 304, 166, 100, "3. certificate")
    _message(canvas, 620, 496, 143, "CA", NEW)
    _message(canvas, 304, 166, 143, "CA")
    canvas.arrow(kubelet.bottom, volume.top)
    canvas.text((103, 173), "4. writes", "small left")
    return canvas


def ingress() -> Canvas:
    canvas = Canvas("One proxy serves many applications", 250)
    canvas.host(Box(310, 10, 190, 230), "the pod ingress")
    rules, controller, proxy = Box(20, 44, 190, 50), Box(330, 44, 150, 50), Box(330, 140, 150, 86)
    client, balancer = Box(20, 163, 80, 40), Box(140, 158, 130, 50)
    canvas.file(rules, "Ingress, HTTPRoute", "your rules, in the API", look=NEW)
    canvas.part(controller, "controller", look=NEW)
    canvas.part(proxy, "HAProxy", "reads host and path")
    canvas.part(client, "curl")
    canvas.part(balancer, "load balancer", "one address")
    _message(canvas, 330, 210, 69, "watches", NEW)
    canvas.arrow(controller.bottom, proxy.top, look=NEW)
    canvas.text((413, 116), "configures", "small left")
    canvas.arrow(client.right, balancer.left)
    canvas.arrow(balancer.right, proxy.left)
    for y, path, name in ((158, "/cart", "cart"), (208, "all other paths", "shop")):
        _message(canvas, 480, 630, y, path)
        canvas.part(Box(630, y - 18, 110, 36), f"pod of {name}")
    return canvas


def requests() -> Canvas:
    canvas = Canvas("A pod must serve until the rules of its Service have changed", 222)
    start, deleted, changed, slept, end = 140, 250, 470, 640, 750
    _moment(canvas, deleted, 186, "the pod is deleted")
    _moment(canvas, changed, 186, "the last kube-proxy", "has changed its rules")
    serves = (start, deleted, "serves", PRESENT)
    rows: dict[str, list[Span]] = {
        "requests": [(start, changed, "come to this pod", PRESENT), (changed, end, "go to others", LATER)],
        "without a hook": [serves, (deleted, changed, "has exited: they are lost", NEW)],
        "with preStop": [
            serves,
            (deleted, slept, "serves, while the hook sleeps", PRESENT),
            (slept, end, "has exited", LATER),
        ],
    }
    for row, (name, spans) in enumerate(rows.items()):
        _time_line(canvas, 60 + 42 * row, name, *spans)
    canvas.text((MIDDLE, 204), "Time runs to the right.", "note")
    return canvas


def chaos() -> Canvas:
    canvas = Canvas("A scenario records what clients see during a fault, and then judges it", 270)
    start, injected, undone, end = 90, 220, 540, 750
    _moment(canvas, injected, 140, "at: 3s")
    _moment(canvas, undone, 140, "for: 20s is over")
    fault = (injected, undone, "the leader is cut off", NEW)
    _time_line(canvas, 60, "fault", fault, (undone, end, "recovery", LATER))
    _time_line(canvas, 102, "load", (start, end, "clients call etcd, the API and a Service", PRESENT))
    history, checks, verdict = Box(92, 184, 190, 66), Box(326, 184, 230, 66), Box(600, 184, 148, 66)
    canvas.file(history, "history", "each request and response")
    canvas.part(checks, "checks", "always: nothing is lost", "and what you expect", look=NEW)
    canvas.file(verdict, "report", "with each violation")
    canvas.arrow((history.top[0], 134), history.top)
    canvas.arrow(history.right, checks.left)
    canvas.arrow(checks.right, verdict.left)
    return canvas


def pictures() -> dict[str, Canvas]:
    """Return each picture under the name of its lab's page."""
    failures = (worker, members, backup, certificates, requests, chaos)
    changes = (drain, join, upgrade, static, kubeadm, overlay, csi, mtls, ingress)
    return {f"operate-{draw.__name__}": draw() for draw in (*failures, *changes)}
