"""The map at the top of labs 01 to 12: the whole cluster, with what that lab adds."""

from __future__ import annotations

from componentbase import wellknown
from deploy.plan import steps
from deploy.topology import Host
from docs.drawings.canvas import LATER, NEW, PRESENT, Box, Canvas, look_at
from docs.drawings.cluster import BALANCER, CONTROLLERS, NETWORK, OUTSIDE, WORKERS

LABS = range(1, 13)
# The labs that add nothing to the bring-up's plan.
PREREQUISITES, REMOTE_ACCESS, ROUTES, SMOKE_TEST = 1, 9, 10, 12

COLUMNS = (10, 264, 518)
HOST_WIDTH = 232
FULL, HALF, SECOND_HALF = 212, 103, 119  # of the rows inside a host
ROW = 24
CONTROLLERS_TOP, ROUTER_TOP, WORKERS_TOP = 126, 358, 412


class Map:
    """The map of one lab."""

    def __init__(self, lab: int) -> None:
        self._lab = lab
        self._shows_goal = lab == PREREQUISITES  # instead of a map with nothing on it
        self._canvas = Canvas(f"The cluster, and the part of lab {lab:02}", 598, font_size=12)

    def draw(self) -> Canvas:
        for x, host in zip(COLUMNS, CONTROLLERS, strict=True):
            self._controller(Box(x, CONTROLLERS_TOP, HOST_WIDTH, 214), host)
        self._balancer()
        self._workstation()
        self._router()
        for x, host in zip(COLUMNS, WORKERS, strict=True):
            self._worker(Box(x, WORKERS_TOP, HOST_WIDTH, 150), host)
        self._legend()
        return self._canvas

    def _look(self, added_in: int) -> str:
        look = look_at(self._lab, added_in)
        return PRESENT if look == LATER and self._shows_goal else look

    def _daemon(self, box: Box, name: str, unit: str) -> None:
        self._canvas.part(box, name, look=self._look(steps.of_unit(unit).lab))

    def _credentials(self, host: Box, y: int) -> None:
        certificates, kubeconfigs = self._look(steps.CERTIFICATES.lab), self._look(steps.KUBECONFIGS.lab)
        self._canvas.file(host.inside(10, y, HALF, ROW), "certificates", look=certificates)
        self._canvas.file(host.inside(SECOND_HALF, y, HALF, ROW), "kubeconfigs", look=kubeconfigs)

    def _workstation(self) -> None:
        box = Box(COLUMNS[0], 10, HOST_WIDTH, 92)
        self._canvas.host(box, "workstation", "your machine", self._look(PREREQUISITES))
        client, look = box.inside(10, 30, FULL, ROW), NEW if self._lab == REMOTE_ACCESS else PRESENT
        self._canvas.part(client, "kubectl, curl", look=look)
        self._credentials(box, 60)
        # The way exists as soon as the balancer does. The lab on remote access explains it.
        if self._look(steps.CONTROL_PLANE.lab) != LATER:
            self._canvas.arrow(client.right, (400, client.right[1]), look=look)
            self._canvas.text((316, 40), OUTSIDE, "small")

    def _balancer(self) -> None:
        box = Box(390, 10, HOST_WIDTH, 92)
        self._canvas.host(box, BALANCER.name, BALANCER.address, self._look(steps.HOSTS.lab))
        proxy = box.inside(10, 30, FULL, ROW)
        self._daemon(proxy, f"HAProxy :{wellknown.API_PORT}", "haproxy")
        look = self._look(steps.CERTIFICATES.lab)
        self._canvas.file(box.inside(10, 60, HALF, ROW), "CA certificate", look=look)
        start = box.x + 170
        look = NEW if self._lab == REMOTE_ACCESS else self._look(steps.CONTROL_PLANE.lab)
        for x in COLUMNS:
            way = ((start, proxy.bottom[1]), (start, 114), (x + 124, 114), (x + 124, CONTROLLERS_TOP + 30))
            self._canvas.arrow(*way, look=look)

    def _controller(self, box: Box, host: Host) -> None:
        self._canvas.host(box, host.name, host.address, self._look(steps.HOSTS.lab))
        self._daemon(box.inside(10, 30, FULL, ROW), f"API server :{wellknown.API_PORT}", "apiserver")
        member = box.inside(10, 60, FULL, ROW)
        self._daemon(member, f"etcd :{wellknown.ETCD_PORT}", "etcdlite")
        if host != CONTROLLERS[0]:
            neighbour = (member.x - 42, member.left[1])
            self._canvas.arrow(neighbour, member.left, look=self._look(steps.ETCD.lab), both_ways=True)
        self._daemon(box.inside(10, 90, 132, ROW), "controller manager", "controllers")
        self._daemon(box.inside(148, 90, 74, ROW), "scheduler", "scheduler")
        self._daemon(box.inside(10, 120, HALF, ROW), "cloud controller", "cloudcontroller")
        self._daemon(box.inside(SECOND_HALF, 120, HALF, ROW), "metrics server", "metricsserver")
        self._daemon(box.inside(10, 150, HALF + 4, ROW), "add-on manager", "addonmanager")
        key = box.inside(SECOND_HALF + 3, 150, HALF - 3, ROW)
        self._canvas.file(key, "encryption key", look=self._look(steps.ENCRYPTION.lab))
        self._credentials(box, 180)
        self._canvas.line(box.bottom, (box.bottom[0], ROUTER_TOP), look=self._look(steps.HOSTS.lab))

    def _router(self) -> None:
        box, look = Box(10, ROUTER_TOP, 740, 36), self._look(steps.HOSTS.lab)
        self._canvas.rectangle(box, f"host {look}", radius=8)
        self._canvas.text((20, box.middle[1]), "router", f"title left {look}")
        self._canvas.text((740, box.middle[1]), f"{NETWORK.router.ip}, joins all seven hosts", "note right")
        routes = box.inside(244, 6, 252, ROW)
        self._canvas.file(routes, f"routes to the pods in {NETWORK.pods}", look=self._look(ROUTES))

    def _worker(self, box: Box, host: Host) -> None:
        self._canvas.host(box, host.name, host.address, self._look(steps.HOSTS.lab))
        self._canvas.line(box.top, (box.top[0], ROUTER_TOP + 36), look=self._look(steps.HOSTS.lab))
        self._daemon(box.inside(10, 30, HALF, ROW), f"kubelet :{wellknown.KUBELET_PORT}", "kubelet")
        self._daemon(box.inside(SECOND_HALF, 30, HALF, ROW), "kube-proxy", "kubeproxy")
        self._daemon(box.inside(10, 59, HALF, ROW), "containerd", "containerd")
        bridge = box.inside(SECOND_HALF, 59, HALF, ROW)
        self._canvas.file(bridge, "pods' bridge", look=self._look(steps.WORKERS.lab))
        self._canvas.part(box.inside(10, 88, HALF, ROW), "your pod", look=self._look(SMOKE_TEST))
        if host != WORKERS[-1]:  # there are two of them, on any two nodes
            pod = box.inside(SECOND_HALF, 88, HALF, ROW)
            self._canvas.part(pod, "DNS pod", look=self._look(steps.CLUSTER_DNS.lab))
        self._credentials(box, 117)

    def _legend(self) -> None:
        looks = {NEW: f"lab {self._lab:02}", PRESENT: "there already", LATER: "a later lab"}
        if self._shows_goal:
            looks = {NEW: looks[NEW], PRESENT: "what you will build"}
        for number, (look, words) in enumerate(looks.items()):
            x = 210 + 125 * number
            self._canvas.rectangle(Box(x, 574, 24, 14), f"part {look}", radius=3)
            self._canvas.text((x + 31, 581), words, "note left")
