"""Services and EndpointSlices as the API returns them."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object


def service(
    name: str = "web", *, ip: str = "10.32.0.10", ports: list[Object] | None = None, **spec: Any
) -> Object:
    return {
        "metadata": {"namespace": "default", "name": name, "uid": name, "resourceVersion": "1"},
        "spec": {
            "clusterIP": ip,
            "type": "ClusterIP",
            "ports": ports or [{"name": "http", "port": 80, "protocol": "TCP"}],
            **spec,
        },
    }


def endpoint(ip: str, node: str = "node-a", **conditions: bool) -> Object:
    return {"addresses": [ip], "nodeName": node, "conditions": conditions}


def slice_of(
    name: str = "web", *endpoints: Object, port: int = 8080, port_name: str = "http", protocol: str = "TCP"
) -> Object:
    return {
        "metadata": {
            "namespace": "default",
            "name": f"{name}-1",
            "uid": f"{name}-1",
            "resourceVersion": "1",
            "labels": {"kubernetes.io/service-name": name},
        },
        "addressType": "IPv4",
        "ports": [{"name": port_name, "port": port, "protocol": protocol}],
        "endpoints": list(endpoints),
    }


def entry(frontend: str, replier: str) -> str:
    """A line of `conntrack -L`."""
    address, port = frontend.split(":")
    reply_address, reply_port = replier.split(":")
    original = f"src=10.9.0.2 dst={address} sport=4000 dport={port}"
    reply = f"src={reply_address} dst=10.9.0.2 sport={reply_port} dport=4000"
    return f"udp      17 29 {original} [UNREPLIED] {reply} mark=0 use=1\n"
