"""The hosts' network, and a packet's way from one pod to another."""

from __future__ import annotations

from itertools import pairwise

from deploy.hosts.network import BRIDGE
from docs.drawings.canvas import NEW, Box, Canvas
from docs.drawings.cluster import BALANCER, CONTROLLERS, NETWORK, OUTSIDE, POD_RANGES, WORKERS


def network() -> Canvas:
    canvas = Canvas("Seven hosts on one bridge, and the three ranges of addresses", 430)
    canvas.host(Box(10, 10, 740, 326), "your machine", "its own interfaces and routes stay as they are")
    router = Box(26, 150, 708, 44)
    hosts = NETWORK.router.network
    canvas.part(
        router, f"router: the bridge {BRIDGE}", f"{NETWORK.router.ip}, the gateway of {hosts}", look=NEW
    )
    for number, host in enumerate((*CONTROLLERS, BALANCER)):
        box = Box(26 + 142 * number, 58, 128, 52)
        canvas.part(box, host.name, f"eth0 {host.address}")
        canvas.line(box.bottom, (box.bottom[0], router.y), look=NEW)
    canvas.text((98, 130), "a veth pair", "note left")
    socket = Box(614, 58, 120, 52)
    canvas.file(socket, OUTSIDE, "the way in")
    canvas.arrow(socket.left, (580, socket.left[1]))
    for number, host in enumerate(WORKERS):
        box = Box(26 + 242 * number, 234, 224, 88)
        canvas.rectangle(box, "part")
        canvas.text((box.middle[0], box.y + 16), host.name)
        canvas.text((box.middle[0], box.y + 32), f"eth0 {host.address}", "small")
        canvas.file(box.inside(12, 50, 200, 26), f"pods, such as {POD_RANGES[number]}")
        canvas.line(box.top, (box.top[0], router.bottom[1]), look=NEW)
    ranges = (
        (hosts, "Hosts. Each has one address on the bridge."),
        (NETWORK.pods, f"Pods. Each worker will get a /{NETWORK.node_mask_size} of it."),
        (NETWORK.services, "Services. No interface has these addresses: they exist only in NAT rules."),
    )
    for number, (addresses, meaning) in enumerate(ranges):
        canvas.text((190, 360 + 23 * number), str(addresses), "title right")
        canvas.text((206, 360 + 23 * number), meaning, "left")
    return canvas


def packet() -> Canvas:
    canvas = Canvas("A packet's way from a pod, through a Service, to a pod on another node", 440)
    client, server, service = POD_RANGES[0][2], POD_RANGES[1][2], NETWORK.services[80]
    sender, receiver = Box(10, 10, 340, 286), Box(410, 10, 340, 286)
    for box, host in zip((sender, receiver), WORKERS, strict=False):
        canvas.host(box, host.name, host.address)
    down = [sender.inside(20, 34 + 66 * row, 300, 42) for row in range(4)]
    up = [receiver.inside(20, 34 + 66 * row, 300, 42) for row in (3, 1, 0)]
    router = Box(190, 326, 380, 58)
    canvas.part(down[0], f"1. The pod {client}", f"sends to a Service, {service}")
    canvas.file(down[1], f"2. The bridge cni0, {POD_RANGES[0][1]}", "is the pod's gateway")
    canvas.file(down[2], "3. kube-proxy's NAT rule", f"changes the destination to {server}", look=NEW)
    canvas.file(down[3], "4. The default route", f"leads out of eth0, to {NETWORK.router.ip}")
    route = f"{POD_RANGES[1]} via {WORKERS[1].address}"
    canvas.file(router, "5. The router", "has a route to the pods of each node:", route, look=NEW)
    canvas.file(up[0], "6. The node's own route", f"{POD_RANGES[1]} dev cni0")
    canvas.file(up[1], f"7. The bridge cni0, {POD_RANGES[1][1]}", "has a veth pair to each pod")
    canvas.part(up[2], f"8. The pod {server}", f"sees the sender's own address, {client}")
    for before, after in pairwise(down):
        canvas.arrow(before.bottom, after.top)
    for before, after in pairwise(up):
        canvas.arrow(before.top, after.bottom)
    canvas.arrow((110, down[3].bottom[1]), (110, router.left[1]), router.left)
    canvas.arrow(router.right, (650, router.right[1]), (650, up[0].bottom[1]))
    canvas.text(
        (380, 404), "A packet to a pod's own address skips step 3. Kernels do all this, not daemons.", "note"
    )
    canvas.text(
        (380, 422), "Your Service, nodes and pods may have other addresses of the same ranges.", "note"
    )
    return canvas
