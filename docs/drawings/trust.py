"""Who connects to whom, and which certificate authority vouches for them."""

from __future__ import annotations

from componentbase import wellknown
from docs.drawings.canvas import NEW, Box, Canvas
from pki import layout

CLIENTS = (
    ("you", "admin"),
    ("controller manager", "system:kube-controller-manager"),
    ("scheduler", "system:kube-scheduler"),
    ("kube-proxy", "system:kube-proxy"),
    ("each kubelet", "system:node:worker-0"),
)


def trust() -> Canvas:
    canvas = Canvas("Three certificate authorities, and the connections for which each signs", 440)
    cluster, etcd, proxy = Box(10, 10, 450, 370), Box(480, 10, 270, 220), Box(480, 246, 270, 134)
    canvas.host(cluster, f"signed by {layout.CLUSTER_CA}")
    canvas.host(etcd, f"signed by {layout.ETCD_CA}")
    canvas.host(proxy, f"client signed by {layout.FRONT_PROXY_CA}")
    server = Box(320, 44, 124, 266)
    canvas.part(
        server,
        "API server",
        f":{wellknown.API_PORT}",
        "",
        "It has a certificate",
        "for each arrow",
        "that leaves it.",
        look=NEW,
    )
    for number, (client, user) in enumerate(CLIENTS):
        box = Box(24, 44 + 56 * number, 244, 42)
        canvas.part(box, client, f"CN={user}")
        canvas.arrow(box.right, (server.x, box.right[1]))
    kubelet = Box(24, 324, 244, 42)
    canvas.part(kubelet, "each kubelet, as a server", f":{wellknown.KUBELET_PORT}, for logs and exec")
    canvas.arrow(server.bottom, (server.bottom[0], kubelet.right[1]), kubelet.right)

    member, others = Box(540, 56, 190, 42), Box(540, 170, 190, 42)
    canvas.part(member, "etcd member", f":{wellknown.ETCD_PORT}")
    canvas.part(others, "the other members", f":{wellknown.ETCD_PEER_PORT}")
    canvas.arrow((server.right[0], member.left[1]), member.left)
    canvas.arrow(member.bottom, others.top, both_ways=True)

    extension = Box(540, 274, 190, 42)
    canvas.part(extension, "metrics server", "serves a part of the API")
    canvas.arrow((server.right[0], extension.left[1]), extension.left)
    canvas.text((615, 340), "The API server uses this certificate", "note")
    canvas.text((615, 356), "to pass on a user's request.", "note")

    canvas.text(
        (380, 402), "An arrow leads from a client to a server. Each checks the other's certificate.", "note"
    )
    canvas.text(
        (380, 420),
        f"etcd trusts only {layout.ETCD_CA}, so no certificate of a Kubernetes user opens it.",
        "note",
    )
    return canvas
