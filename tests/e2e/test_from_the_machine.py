"""The machine's connections pass a node and its kube-proxy."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator

import pytest
import yaml

from tests.e2e.cluster import SMALL, Cluster, eventually, run
from tests.e2e.manifests import manifest, pod_spec
from tests.e2e.space import Space, space
from tests.support.ports import free_port

pytestmark = [
    pytest.mark.own_cluster(hosts=SMALL, name="e2e-ports", network={"loadBalancers": "auto"}),
    pytest.mark.minutes(2),
]
ROUTER = "10.240.0.1"
TELL_THE_CLIENT = r"""
mkdir -p /var/www/cgi-bin
printf '#!/bin/sh\necho; echo $REMOTE_ADDR\n' > /var/www/cgi-bin/index.cgi
chmod +x /var/www/cgi-bin/index.cgi
exec httpd -f -p 0.0.0.0:8080 -h /var/www
"""
# It lets responses pass, because masquerading may give a client a port in this range.
FIREWALL = (
    "add table ip test; add chain ip test in { type filter hook prerouting priority raw; }; "
    "add rule ip test in tcp dport 30000-32767 tcp flags syn / syn,ack drop"
)


@pytest.fixture(scope="module")
def web(cluster: Cluster) -> Iterator[Space]:
    """A pod on the second worker that responds with the address of its client."""
    ports = [{"containerPort": 8080, "hostPort": 8081}]
    spec = pod_spec(TELL_THE_CLIENT, nodeName="worker-1", container={"ports": ports})
    with space(cluster, "from-the-machine") as made:
        made.apply(manifest("v1", "Pod", "web", metadata={"labels": {"app": "web"}}, spec=spec))
        made.wait("condition=Ready", "pod/web")
        yield made


def client_seen(url: str) -> str:
    """Empty if there is no response."""
    return run(["curl", "-sf", "--noproxy", "*", "-m", "15", f"{url}/cgi-bin/index.cgi"], code=None).strip()


def expose(web: Space, name: str, **fields: object) -> str:
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 8080}], **fields}
    web.apply(manifest("v1", "Service", name, spec=spec))
    if spec["type"] == "LoadBalancer":
        eventually("an address", lambda: web.get("service", name)["status"]["loadBalancer"])
    url = web.cluster.hardway("open", f"{web.name}/{name}", "--url").strip()
    eventually("a response", lambda: client_seen(url))
    return url


@pytest.mark.parametrize(
    ("name", "fields", "is_masqueraded"),
    [
        ("balancer", {}, True),
        ("local", {"externalTrafficPolicy": "Local"}, False),
        ("no-node-port", {"allocateLoadBalancerNodePorts": False}, True),
    ],
)
def test_kube_proxy_decides_which_client_the_pod_sees(
    web: Space, name: str, fields: dict[str, object], is_masqueraded: bool
) -> None:
    seen = client_seen(expose(web, name, **fields))
    assert seen.startswith("10.") and (seen != ROUTER) is is_masqueraded


def test_a_firewall_shows_once_it_is_on_every_node(web: Space) -> None:
    url = expose(web, "guarded", type="NodePort")
    try:
        web.cluster.on_host("worker-1", "nft", FIREWALL)
        assert client_seen(url) == "10.240.0.20"
        web.cluster.on_host("worker-0", "nft", FIREWALL)
        assert client_seen(url) == ""
    finally:
        for host in ("worker-0", "worker-1"):
            web.cluster.on_host(host, "nft", "delete table ip test", code=None)
    assert "Connection timed out" in web.cluster.hardway("logs", "router", "gateway")


def test_an_address_is_withheld_while_another_program_has_its_port(web: Space) -> None:
    cluster, port = web.cluster, free_port()
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": port, "targetPort": 8080}]}

    def published() -> list[dict[str, str]]:
        return list(web.get("service", "taken")["status"]["loadBalancer"].get("ingress", ()))

    with socket.create_server(("0.0.0.0", port)):
        web.apply(manifest("v1", "Service", "taken", spec=spec))
        web.wait("condition=LoadBalancerPortsError", "service/taken")
        assert published() == []
        conflict = f":{port} is in use by another program"
        assert conflict in cluster.hardway("status", code=4).partition("\n")[0]
        assert conflict in cluster.hardway("why", "service/taken", "-n", web.name)
        eventually("the event", lambda: conflict in cluster.kubectl("-n", web.name, "events"))
        url = cluster.hardway("open", f"{web.name}/taken", "--url").strip()
        assert not url.endswith(f":{port}")
        eventually("a response on the node port", lambda: client_seen(url))
    eventually("the address", published)
    assert client_seen(f"http://{published()[0]['ip']}:{port}")


def test_up_opens_a_host_port_on_a_running_cluster(web: Space) -> None:
    cluster, port = web.cluster, free_port()
    document = yaml.safe_load(cluster.topology.read_text())
    document["hostPorts"] = [{"port": 8081, "listenPort": port}]
    cluster.topology.write_text(yaml.safe_dump(document))
    cluster.hardway("up")
    eventually("the host port", lambda: client_seen(f"http://127.0.0.1:{port}") == ROUTER)
    rows = json.loads(cluster.hardway("status", "-o", "json", code=None))["services"]
    (row,) = (each for each in rows if each["type"] == "hostPort")
    assert row["service"] == "port 8081" and row["trouble"] is None
